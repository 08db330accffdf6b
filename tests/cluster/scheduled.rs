//! The schedule of automatic backups on real servers, and its status.

use crate::harness::{
    Cluster, Directory, Process, Server, ask, copycat, free_ports, get, local, peek,
    server_arguments, turn, wait_for,
};
use copycat::server::allow_new_cluster;
use copycat_testkit::metrics::{Format, parse, value};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};

fn status(server: SocketAddr, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, || Some(peek(server, "/v1/server")?["backup"].take()).filter(&holds))
}

fn metric(server: SocketAddr, name: &str) -> Option<f64> {
    value(&parse(&get(server, "/metrics").text(), Format::Prometheus).unwrap(), name, &[])
}

fn await_output(server: SocketAddr, command: &str, text: &str) {
    let line = [command, "--endpoint", &server.to_string()];
    wait_for(text, || copycat(&line).out.contains(text).then_some(()));
}

#[test]
fn backups_survive_failing_targets_and_dead_members() {
    let _turn = turn();
    let directory = Directory::new();
    let target = |id: u64| directory.join(&format!("to-{id}"));
    // A file is in the way of each member's directory.
    (1..=3).for_each(|id| fs::write(target(id), "").unwrap());
    let to = directory.join("to-{id}").display().to_string();
    let flags = ["--backup-to", &to, "--backup-every=1s", "--backup-keep=2"];
    let mut cluster = Cluster::start_with(&flags, |_, data, _| allow_new_cluster(data).unwrap());
    let servers = cluster.addresses();
    for &server in &servers {
        let found = status(server, "the alarm", |it| it["overdue"] == true);
        assert!(found["last"].is_null() && found["failure"]["error"].is_string(), "{found}");
        assert_eq!(metric(server, "copycat_backup_overdue"), Some(1.0));
        assert_eq!(metric(server, "copycat_backup_age_seconds"), None);
    }
    await_output(servers[0], "status", "backups: OVERDUE, every 1s; no good one is known");
    await_output(servers[0], "doctor", "fault    backups");

    // The only member with a working target takes over, and prunes.
    fs::remove_file(target(3)).unwrap();
    let first = status(servers[0], "a backup", |it| it["last"]["server"] == 3);
    let first = first["last"]["location"].as_str().unwrap();
    assert!(metric(servers[0], "copycat_backup_age_seconds").is_some());
    wait_for("pruning", || (!fs::exists(first).unwrap()).then_some(()));
    await_output(servers[1], "doctor", "advice   backups");
    await_output(servers[1], "status", "would lose nothing; server 1 cannot write changes");

    cluster.servers[2].kill();
    status(servers[0], "another attempt", |it| it["failure"].is_object());
    fs::remove_file(target(1)).unwrap();
    status(servers[1], "the takeover", |it| it["last"]["server"] == 1);

    // A member that restarts alone finds its last backup at the target.
    cluster.servers[..2].iter_mut().for_each(Server::kill);
    cluster.servers[0].start();
    let found = status(servers[0], "the listing", |it| it["last"].is_object());
    let said = copycat(&["snapshot", "verify", found["last"]["location"].as_str().unwrap()]);
    assert!(said.status.success(), "{}", said.err);
    await_output(servers[0], "status", "the last good one is");
}

#[test]
fn hung_upload_blocks_neither_requests_nor_shutdown() {
    let _turn = turn();
    let (directory, port) = (Directory::new(), free_ports(2));
    let (http, peer, s3) = (local(port), local(port + 1), TcpListener::bind(local(0)).unwrap());
    let endpoint = format!("AWS_ENDPOINT_URL=http://{}", s3.local_addr().unwrap());
    let home = format!("HOME={}", directory.join("home").display());
    let env = ["env", "-i", &home, &endpoint, "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"];
    let mut line = server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
    line.push("--backup-to=s3://bucket".into());
    // The bucket cannot be listed.
    allow_new_cluster(directory.join("data")).unwrap();
    let server = Process::start_within(&env, directory.join("log"), &line);
    s3.set_nonblocking(true).unwrap();
    let _upload = wait_for("an upload", || {
        let (mut socket, _) = s3.accept().ok()?;
        socket.set_nonblocking(false).unwrap();
        if !BufReader::new(&socket).lines().next()?.ok()?.starts_with("GET") {
            return Some(socket);
        }
        let _ = socket.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
        None
    });
    for (method, path, body) in [
        ("PUT", "/v1/kv/a", "1"),
        ("POST", "/v1/snapshots", ""),
        ("POST", "/v1/log/compactions", r#"{"kind":"major"}"#),
    ] {
        wait_for(path, || {
            (ask(http, method, path, &[], body.as_bytes()).status < 300).then_some(())
        });
    }
    status(http, "the running backup", |it| it["running_on"] == 1 && it["last"].is_null());
    assert!(server.stop(Signal::TERM).success());
}

#[test]
fn wrong_options_are_refused() {
    let directory = Directory::new();
    let file = directory.join("copycat.toml");
    let server = "id = 1\ndata = 'd'\nhttp = '127.0.0.1:1'\npeer = '127.0.0.1:2'\n\
                  bootstrap = ['1=127.0.0.1:2']";
    for (options, error) in [
        ("backup-to = 's3://'", "backup-to"),
        ("backup-to = 'b'\nbackup-every = '0s'", "1s to 365d"),
        ("backup-to = 'b'\nbackup-keep = 0", "backup-keep"),
    ] {
        fs::write(&file, format!("{server}\n{options}")).unwrap();
        let said = copycat(&["config", "check", file.to_str().unwrap()]);
        assert!(!said.status.success() && said.err.contains(error), "{options}: {}", said.err);
    }
}
