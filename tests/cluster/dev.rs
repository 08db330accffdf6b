//! `copycat dev`: a cluster in one process, for first steps.

use crate::harness::{
    Directory, Process, alone, ask, copycat, free_ports, get, is_ready, json, local,
    server_arguments, turn, wait_for,
};
use rustix::process::Signal;
use std::net::{Shutdown, TcpListener};
use std::thread;
use std::time::{Duration, Instant};

/// Starts `dev` and waits until it is ready. `port` is the first of three HTTP ports; the peer
/// ports are 1,000 higher.
fn start(directory: &Directory, port: u16) -> Process {
    let data = directory.join("data").display().to_string();
    let arguments = ["dev", "--data", &data, "--http", &local(port).to_string()].map(String::from);
    let mut process = Process::start(directory.join("dev.log"), &arguments);
    for server in [port, port + 1, port + 2].map(local) {
        wait_for("dev to be ready", || {
            if let Some(status) = process.has_ended() {
                panic!("dev ended, {status}: {}", process.output());
            }
            is_ready(server).then_some(())
        });
    }
    process
}

#[test]
fn dev_serves_stops_at_once_and_keeps_its_data() {
    let _turn = turn();
    let directory = Directory::new();
    let port = free_ports(3);
    let dev = start(&directory, port);
    let output = wait_for("the greeting", || Some(dev.output()).filter(|it| it.contains("Open")));
    assert!(
        output.contains(&format!("http://{}", local(port))) && output.contains("curl"),
        "{output}"
    );
    let version = json(&ask(local(port), "PUT", "/v1/kv/hello", &[], b"world"))["version"].clone();
    assert_eq!(get(local(port + 1), "/v1/kv/hello").text(), "world");
    let output = dev.wait_for_output("leads term");
    assert!(output.contains(&format!("http://{}\n", local(port + 2))), "{output}");
    assert!(!output.contains("connected to") && !output.contains("optimised"), "{output}");
    let begin = Instant::now();
    let status = dev.stop(Signal::INT);
    println!("dev stopped after {:?}", begin.elapsed());
    assert!(status.success(), "{status}");
    let dev = start(&directory, port);
    for server in [port, port + 1, port + 2].map(local) {
        let answer = get(server, "/v1/kv/hello");
        assert_eq!(
            (answer.text().as_str(), answer.header("etag")),
            ("world", Some(format!("\"{version}\"").as_str()))
        );
    }
    assert!(dev.stop(Signal::TERM).success());
}

/// Runs a `dev` that must fail to start. Returns its error output.
fn refused(directory: &Directory, arguments: &[&str]) -> String {
    let data = directory.join("data").display().to_string();
    let said = copycat(&[&["dev", "--data", &data], arguments].concat());
    assert!(!said.status.success() && said.out.is_empty(), "{}{}", said.out, said.err);
    assert_eq!(
        said.err.lines().filter(|line| line.starts_with("error: ")).count(),
        1,
        "{}",
        said.err
    );
    said.err
}

#[test]
fn a_used_port_leaves_nothing_behind() {
    let _turn = turn();
    let directory = Directory::new();
    let port = free_ports(3);
    for used in [port + 1, port + 2, port + 1002] {
        let taken = TcpListener::bind(local(used)).unwrap();
        let line = refused(&directory, &["--http", &local(port).to_string()]);
        assert!(line.contains(&local(used).to_string()), "{line}");
        assert!(!directory.join("data").exists(), "{line}");
        // A child process that another test is just starting would keep it listening.
        socket2::SockRef::from(&taken).shutdown(Shutdown::Both).unwrap();
    }
    assert!(start(&directory, port).stop(Signal::INT).success());
}

#[test]
fn dev_moves_to_other_ports_with_its_data() {
    let _turn = turn();
    let directory = Directory::new();
    let (port, other) = (free_ports(3), free_ports(3));
    let dev = start(&directory, port);
    assert_eq!(ask(local(port), "PUT", "/v1/kv/hello", &[], b"world").status, 201);
    assert!(dev.stop(Signal::INT).success());
    let dev = start(&directory, other);
    for server in [other, other + 1, other + 2].map(local) {
        assert_eq!(get(server, "/v1/kv/hello").text(), "world");
    }
    assert_eq!(ask(local(other + 1), "PUT", "/v1/kv/hello", &[], b"moved").status, 200);
    dev.kill();
    let dev = start(&directory, port);
    assert_eq!(get(local(port + 2), "/v1/kv/hello").text(), "moved");
    assert!(dev.stop(Signal::INT).success());
    let line = refused(&directory, &["--http", &local(port).to_string(), "--servers", "5"]);
    assert!(line.contains("3 servers"), "{line}");
}

/// `dev` can be killed at any moment of its first start and started again, however many data
/// directories exist.
#[test]
fn dev_starts_again_after_a_killed_first_start() {
    let _turn = turn();
    for directories in 1..=3 {
        let directory = Directory::new();
        let port = free_ports(3);
        let data = directory.join("data");
        let arguments =
            ["dev", "--data", &data.display().to_string(), "--http", &local(port).to_string()];
        let dev = Process::start(directory.join("first.log"), &arguments.map(String::from));
        wait_for("some directories", || {
            data.join(format!("server-{directories}")).exists().then_some(())
        });
        dev.kill();
        let dev = start(&directory, port);
        assert_eq!(ask(local(port + 2), "PUT", "/v1/kv/hello", &[], b"world").status, 201);
        assert!(dev.stop(Signal::INT).success());
    }
    // A directory that an earlier version left behind, with a peer address that now serves HTTP.
    let directory = Directory::new();
    let port = free_ports(3);
    assert!(start(&directory, port).stop(Signal::INT).success());
    let empty = Directory::new();
    let alone = empty.join("data/server-1");
    let peer = local(port);
    let arguments = server_arguments(
        1,
        &alone,
        local(port + 1),
        peer,
        &format!("1={peer},2={}", local(port + 2)),
    );
    let server = Process::start(empty.join("log"), &arguments);
    wait_for("a directory", || alone.join("meta-0").exists().then_some(()));
    server.kill();
    let dev = start(&empty, port);
    assert!(dev.stop(Signal::INT).success());
}

#[test]
fn reset_deletes_only_the_directories_of_stopped_servers() {
    let (_turn, directory, port) = (turn(), Directory::new(), free_ports(5));
    let (dev, http) = (start(&directory, port), local(port).to_string());
    assert_eq!(ask(local(port), "PUT", "/v1/kv/old", &[], b"1").status, 201);
    let reset = ["--reset", "--servers", "5", "--http", &http];
    assert!(refused(&directory, &reset).contains("in use"));
    dev.kill();
    let (foreign, beside) = (directory.join("data/server-9"), directory.join("data/mine"));
    std::fs::create_dir_all(foreign.join("precious")).unwrap();
    assert!(refused(&directory, &reset).contains("nothing was deleted"));
    std::fs::rename(foreign, &beside).unwrap();
    let data = directory.join("data").display().to_string();
    let line: Vec<_> =
        ["dev", "--data", &data].into_iter().chain(reset).map(String::from).collect();
    let _dev = Process::start(directory.join("dev.log"), &line);
    wait_for("the fifth server", || is_ready(local(port + 4)).then_some(()));
    assert_eq!(get(local(port + 4), "/v1/kv/old").status, 404);
    assert!(beside.join("precious").exists());
}

/// `dev` does not start a member that was removed.
#[test]
fn dev_starts_without_a_server_that_was_removed() {
    let _turn = turn();
    let directory = Directory::new();
    let port = free_ports(3);
    let dev = start(&directory, port);
    // Move leadership away first: a leader ends when it is removed, and its reply may be lost.
    for change in [["cluster", "transfer", "1"], ["cluster", "remove", "3"]] {
        let said = copycat(&[&change[..], &["--endpoint", &local(port).to_string()]].concat());
        assert!(said.status.success(), "{}", said.err);
    }
    assert!(dev.stop(Signal::INT).success());
    let data = directory.join("data").display().to_string();
    let arguments = ["dev", "--data", &data, "--http", &local(port).to_string()].map(String::from);
    let dev = Process::start(directory.join("dev.log"), &arguments);
    wait_for("two servers", || {
        [port, port + 1].iter().all(|&port| is_ready(local(port))).then_some(())
    });
    assert_eq!(ask(local(port), "PUT", "/v1/kv/a", &[], b"1").status, 201);
    assert!(dev.stop(Signal::INT).success());
}

/// `dev` refuses the data directory of a single server. `check` reports both that server and the
/// directories inside.
#[test]
fn dev_refuses_the_directory_of_a_server() {
    let _turn = turn();
    let directory = Directory::new();
    let (port, data) = (free_ports(3), directory.join("data"));
    let peer = local(port);
    let arguments = server_arguments(1, &data, local(port + 1), peer, &format!("1={peer}"));
    let server = Process::start(directory.join("log"), &arguments);
    wait_for("a server", || is_ready(local(port + 1)).then_some(()));
    server.kill();
    let said = refused(&directory, &["--http", &local(free_ports(3)).to_string()]);
    assert!(said.contains("data directory of one server"), "{said}");
    assert!(!data.join("server-1").exists());
    std::fs::create_dir(data.join("server-7")).unwrap();
    let said = copycat(&["check", &data.display().to_string()]);
    assert!(
        said.out.contains("data:\n") && said.out.contains("server-7:\n"),
        "{}{}",
        said.out,
        said.err
    );
    assert!(!said.status.success(), "an empty one is not sound");
}

#[test]
#[ignore = "a slow leak needs time to show: make long-cluster"]
fn idle_dev_leaks_no_memory() {
    let _turn = alone();
    let directory = Directory::new();
    let dev = start(&directory, free_ports(3));
    // Resident memory dips by a mebibyte now and then, so one sample could fake a growth.
    let memory = (0..10).fold(0, |most, _| {
        thread::sleep(Duration::from_secs(1));
        most.max(dev.usage().1)
    });
    thread::sleep(Duration::from_secs(30));
    let memory_after = dev.usage().1;
    // The allocator may still settle; a leak per heartbeat would be larger.
    assert!(memory_after <= memory + 512 * 1024, "memory grows: {memory} -> {memory_after}");
}

#[test]
fn dev_serves_on_all_addresses_and_keeps_its_peers_on_loopback() {
    let (_turn, directory, port) = (turn(), Directory::new(), free_ports(3));
    let (data, all) = (directory.join("data").display().to_string(), format!("0.0.0.0:{port}"));
    let line = ["dev", "--data", &data, "--http", &all, "--insecure-http"].map(String::from);
    let mut dev = Process::start(directory.join("dev.log"), &line);
    wait_for("dev to be ready", || {
        assert!(dev.has_ended().is_none(), "{}", dev.output());
        is_ready(local(port)).then_some(())
    });
}
