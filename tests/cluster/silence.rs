//! Servers that fall silent, and responses that a command must not wait for.

use crate::harness::{
    ChangingCluster, Directory, PATIENCE, Process, copycat, get, put, turn, wait_for,
};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

#[test]
fn watcher_leaves_a_frozen_server_and_misses_nothing() {
    let _turn = turn();
    let (shape, directory) = (ChangingCluster::start(3, &[]), Directory::new());
    let frozen = shape.leader();
    let other = shape.http(frozen % 3 + 1);
    let after = put(other, "w/start", "0").to_string();
    let endpoints = format!("{},{other}", shape.http(frozen));
    let line = ["watch", "--prefix", "w/", "--after", &after, "--endpoint", &endpoints];
    let watcher = Process::start(directory.join("out"), &line.map(String::from));
    put(other, "w/before", "1");
    watcher.wait_for_output("w/before");
    shape.signal(frozen, Signal::STOP);
    let write = || copycat(&["put", "w/after", "2", "--endpoint", &other.to_string()]);
    wait_for("a write", || write().status.success().then_some(()));
    watcher.wait_for_output("w/after");
    assert_eq!(watcher.output().matches("w/before").count(), 1);
}

#[test]
fn quiet_stream_shows_that_it_is_alive() {
    let _turn = turn();
    let shape = ChangingCluster::start(1, &[]);
    let (at, mut stream) = (shape.http(1), TcpStream::connect(shape.http(1)).unwrap());
    let accept = "Accept: text/event-stream";
    write!(stream, "GET /v1/changes?prefix=q HTTP/1.1\r\nHost: {at}\r\n{accept}\r\n\r\n").unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert_eq!(lines.filter(|it| it == ":").take(3).count(), 3);
}

#[test]
fn acknowledgement_counts_after_its_command_has_exited() {
    let _turn = turn();
    let shape = ChangingCluster::start(3, &[]);
    let follower = shape.http(shape.leader() % 3 + 1);
    for _ in 0..5 {
        let said = copycat(&["put", "k", "v", "--endpoint", &follower.to_string()]);
        assert!(said.status.success(), "{}", said.err);
    }
    assert_eq!(get(follower, "/v1/kv/k").text(), "v");
    let none = "copycat_limit_used{limit=\"idempotency_keys\"} 0\n";
    wait_for("the responses to be freed", || {
        get(follower, "/metrics").text().contains(none).then_some(())
    });
}
