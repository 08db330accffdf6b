//! Settings that would stop a later start are refused by the check, a reload and the first start.

use crate::harness::{Directory, Process, beside, copycat, free_ports, is_ready, local, wait_for};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::symlink;

/// Writes a server's file with one line added or replaced. `@` stands for the directory.
fn configure(files: &Directory, port: u16, line: &str) -> String {
    let (http, peer) = (local(port), local(port + 1));
    let usual =
        format!("id = 1\ndata = '@/d'\nhttp = '{http}'\npeer = '{peer}'\nbootstrap = '1={peer}'");
    let is_replaced =
        |old: &str| line.lines().any(|it| it.split(' ').next() == old.split(' ').next());
    let lines: Vec<_> = usual.lines().filter(|it| !is_replaced(it)).chain([line]).collect();
    fs::write(files.join("c.toml"), lines.join("\n").replace('@', "${CONFIG_DIR}")).unwrap();
    files.join("c.toml").display().to_string()
}

#[track_caller]
fn assert_refused(file: &str, why: &str) {
    let said = copycat(&["config", "check", file]);
    assert!(said.status.code() == Some(2) && said.err.contains(why), "{why}: {}", said.err);
}

#[test]
fn check_and_start_refuse_the_same_settings() {
    let (_turn, files, port) = (beside(), Directory::new(), free_ports(2));
    symlink("d/below", files.join("link")).unwrap();
    symlink("missing/log", files.join("dangling")).unwrap();
    for (line, why) in [
        ("backup-to = '@/d'", "outside the data"),
        ("backup-to = '@/other/../d/b'", "outside the data"),
        ("backup-to = '@/link/b'", "outside the data"),
        ("log-file = '@/d/log'", "outside the data"),
        ("audit = '@/d/audit'", "outside the data"),
        ("audit = '@/missing/audit'", "create the directory"),
        ("log-file = '@/dangling'", "create the directory"),
        ("audit = '@'", "name a file"),
        ("log-file = '@/c.toml'", "the file of --config"),
        ("data = '@/c.toml/d'", "not a directory"),
        ("http = '8700'", "HOST:PORT"),
        ("backup-keep = 3", "need --backup-to"),
    ] {
        let file = configure(&files, port, line);
        assert_refused(&file, why);
        assert!(!copycat(&["server", "--config", &file]).status.success(), "{line}");
        assert!(!files.join("d").exists(), "{line}");
    }
}

#[test]
fn reload_and_check_of_a_running_server_foresee_its_next_start() {
    let (_turn, files, port) = (beside(), Directory::new(), free_ports(2));
    let start = || {
        let file = configure(&files, port, "segment-size = '30M'\nbackup-to = '@/d/../d2'");
        assert!(copycat(&["config", "check", &file]).status.success());
        let server = Process::start(files.join("log"), &["server".into(), "--config".into(), file]);
        wait_for("a server", || is_ready(local(port)).then_some(()));
        server
    };
    fs::create_dir(files.join("d")).unwrap();
    fs::write(files.join("d/first-start"), "").unwrap();
    // A stop stores the cluster's settings for certain.
    assert!(start().stop(Signal::TERM).success());
    let server = start();
    for (line, why) in [
        ("log-file = '@/d/log'", "outside the data"),
        ("audit = '@/missing/audit'", "create the directory"),
        ("election-timeout = '7s'", "its cluster has --election-timeout"),
        (&format!("id = 2\nbootstrap = '2={}'", local(port + 1)), "belongs to server 1"),
    ] {
        assert_refused(&configure(&files, port, line), why);
        server.signal(Signal::HUP);
        wait_for(why, || server.output().find(why));
    }
    server.kill();
    let _server = start();
    fs::write(files.join("d/notes"), "").unwrap();
    assert_refused(&configure(&files, port, ""), "notes does not belong");
}
