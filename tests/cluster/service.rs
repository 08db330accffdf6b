//! A server as a service manager runs it: its configuration, its notifications, SIGHUP, and its
//! exit codes.

use crate::harness::{
    Directory, beside, binary, copycat, free_ports, is_ready, local, server_arguments, wait_for,
};
use crate::program::Program;
use rustix::process::Signal;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

/// Flags, variables and the file, in this order of precedence.
#[test]
fn printed_configuration_names_the_source_of_each_value() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("copycat.toml").display().to_string();
    let text = "id = 7\ndata = 'here'\njoin = ['a:1', 'b:2']\nservers = 5\n";
    fs::write(&file, text).unwrap();
    let run = |words: &[&str], variables: &[(&str, &str)]| {
        let line = [&["server", "--config", &file, "--print-config"], words].concat();
        Program::start(binary(), &line, variables).said()
    };
    let said =
        run(&["--http", "a:1"], &[("COPYCAT_DATA", "there"), ("COPYCAT_BOOTSTRAP", "1=a:1")]);
    assert!(said.status.success(), "{}", said.err);
    let lines: Vec<String> = said
        .out
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    for expected in [
        &format!("id = 7 # {file}, line 1"),
        "data = \"there\" # COPYCAT_DATA",
        "http = \"a:1\" # --http",
        "bootstrap = \"1=a:1\" # COPYCAT_BOOTSTRAP",
        // The variable contradicts the file.
        "#join = # default",
        "#durability = \"always\" # default",
    ] {
        assert!(lines.iter().any(|line| line == expected), "{expected}: {}", said.out);
    }
    // The output is a file itself.
    let again = directory.join("again.toml").display().to_string();
    fs::write(&again, &said.out).unwrap();
    let checked = copycat(&["config", "check", &again]);
    assert!(checked.status.success(), "{}", checked.err);

    fs::write(&file, "id = 7\nelection_timeout = '1s'\n").unwrap();
    let said = run(&[], &[]);
    assert_eq!(said.status.code(), Some(2), "{}", said.err);
    assert!(said.err.contains("line 2") && said.err.contains("election-timeout?"), "{}", said.err);
    assert!(copycat(&["server", "--help"]).status.success(), "whatever is in a file");
}

#[test]
#[cfg(target_os = "linux")]
fn service_manager_is_told_and_a_hangup_reloads() {
    let _turn = beside();
    let directory = Directory::new();
    let (notified, config, log) =
        (directory.join("notify"), directory.join("copycat.toml"), directory.join("log"));
    let socket = UnixDatagram::bind(&notified).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let heard = |wanted: &str| {
        wait_for(wanted, || {
            let mut message = [0; 1024];
            let length = socket.recv(&mut message).ok()?;
            String::from_utf8_lossy(&message[..length]).lines().any(|l| l == wanted).then_some(())
        });
    };
    let port = free_ports(2);
    let (http, peer) = (local(port), local(port + 1));
    let mut words = server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
    let place = |path: &std::path::Path| path.display().to_string();
    words.extend(["--config".into(), place(&config), "--log-file".into(), place(&log)]);
    fs::write(&config, "log = 'warn'\n").unwrap();
    let notified = place(&notified);
    let variables = [("NOTIFY_SOCKET", notified.as_str()), ("WATCHDOG_USEC", "3000000")];
    let mut program = Program::start(binary(), &words, &variables);
    heard("READY=1");
    assert!(is_ready(http));
    heard("WATCHDOG=1");
    let text = || fs::read_to_string(&log).unwrap_or_default();
    assert!(text().lines().all(|line| line.contains("not fully optimised")), "{}", text());

    fs::write(&config, "log = 'info'\nsegment-size = 4194304\n").unwrap();
    fs::rename(&log, directory.join("log.1")).unwrap();
    program.signal(Signal::HUP);
    wait_for("a line in a new file", || text().contains("segment-size").then_some(()));
    assert!(program.has_ended().is_none() && is_ready(http));
    fs::write(&config, "log = 'loud'\n").unwrap();
    program.signal(Signal::HUP);
    wait_for("a refusal", || text().contains("stay as they are").then_some(()));

    program.signal(Signal::TERM);
    heard("STOPPING=1");
    let said = program.said();
    assert!(said.status.success() && said.err.is_empty(), "{}", said.err);
}

/// A restart does not help against a wrong option, but against a directory that is still in use.
#[test]
fn exit_codes_tell_whether_a_restart_helps() {
    let _turn = beside();
    let directory = Directory::new();
    let port = free_ports(4);
    let list = format!("1={}", local(port + 1));
    let line = |http, peer, more: &[&str]| {
        let data = directory.join("data");
        let words = server_arguments(1, &data, local(http), local(peer), &list);
        words.into_iter().chain(more.iter().map(ToString::to_string)).collect::<Vec<_>>()
    };
    let first = Program::start(binary(), &line(port, port + 1, &[]), &[]);
    wait_for("a server", || is_ready(local(port)).then_some(()));
    let second = copycat(&line(port + 2, port + 3, &[]));
    assert_eq!(second.status.code(), Some(6), "{}", second.err);
    first.signal(Signal::TERM);
    assert!(first.said().status.success());
    let other = copycat(&line(port, port + 1, &["--election-timeout", "5s"]));
    assert_eq!(other.status.code(), Some(2), "{}", other.err);
}

#[test]
fn config_check_refuses_the_addresses_that_a_start_refuses() {
    let directory = Directory::new();
    let file = directory.join("copycat.toml").display().to_string();
    for (more, why) in [
        ("bootstrap = ['2=localhost:3']", "does not list server 1"),
        ("join = ['localhost:3']\nadvertise-http = '0:1'", "not a dialable address"),
    ] {
        let own = "id = 1\ndata = 'd'\nhttp = 'localhost:1'\npeer = 'localhost:2'\n";
        fs::write(&file, [own, more].concat()).unwrap();
        let said = copycat(&["config", "check", &file]);
        assert!(said.status.code() == Some(2) && said.err.contains(why), "{}", said.err);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn service_manager_is_told_at_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;
    let (_turn, directory, port) = (beside(), Directory::new(), free_ports(2));
    let name = format!("@copycat-test-{port}");
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name[1..]).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    socket.set_nonblocking(true).unwrap();
    let (http, peer) = (local(port), local(port + 1));
    let words = server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
    let _server = Program::start(binary(), &words, &[("NOTIFY_SOCKET", &name)]);
    wait_for("READY=1", || {
        let mut message = [0; 1024];
        socket.recv(&mut message).ok().filter(|_| message.starts_with(b"READY=1\n"))
    });
}
