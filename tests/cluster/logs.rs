//! The log of a server.

use crate::harness::{Cluster, ask, json, server_arguments, turn, wait_for};
use crate::harness::{Directory, Process, beside, copycat, free_ports, local};
use crate::harness::{binary, get, is_ready};
use crate::program::Program;
use rustix::process::Signal;
use serde_json::Value;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;

#[test]
fn reason_of_a_failed_start_is_a_line_of_the_log() {
    let directory = Directory::new();
    let file = directory.join("log").display().to_string();
    let at = local(free_ports(1));
    let line = server_arguments(1, &directory.join("data"), at, at, &format!("1={at}"));
    let run = |more: [&str; 2]| copycat(&[&line[..], &more.map(String::from)].concat());
    let said = run(["--log-format", "json"]);
    let logged: Value = serde_json::from_str(&said.err).expect(&said.err);
    assert_eq!((said.status.code(), &logged["level"]), (Some(2), &"error".into()));
    let reason = logged["message"].as_str().unwrap();
    assert!(run(["--log-file", &file]).err.contains(reason));
    assert!(std::fs::read_to_string(file).unwrap().contains(reason));
}

/// A server that cannot join tries its addresses in turn, and would warn of each attempt.
#[test]
fn joining_server_warns_once_and_survives_a_hangup() {
    let (_turn, directory, port) = (beside(), Directory::new(), free_ports(4));
    let rude = std::net::TcpListener::bind(local(port + 2)).unwrap();
    rude.set_nonblocking(true).unwrap();
    let mut line = server_arguments(2, &directory.join("data"), local(port), local(port + 1), "");
    line.truncate(line.len() - 2);
    line.push(format!("--join={},{}", local(port + 3), local(port + 2)));
    let server = Process::start(directory.join("log"), &line);
    for _ in 0..3 {
        wait_for("an attempt", || rude.accept().ok());
        server.signal(Signal::HUP);
    }
    let warning = format!("cannot reach {}", local(port + 3));
    wait_for("the warning", || server.output().find(&warning));
    assert_eq!(server.output().matches(&warning).count(), 1, "{}", server.output());
}

#[test]
fn trace_is_in_the_logs_of_follower_and_leader() {
    let _turn = turn();
    let cluster = Cluster::start_with(&["--log", "debug", "--log-format", "json"], |_, _, _| {});
    for (digit, path, level) in [("a", "/v1/kv/a", "debug"), ("b", "/v1/kv/b?trace", "info")] {
        let trace = digit.repeat(32);
        let parent = format!("00-{trace}-00f067aa0ba902b7-01");
        let asked = &cluster.servers[(cluster.leader() + 1) % 3];
        let answer = ask(asked.http, "PUT", path, &[("traceparent", &parent)], b"1");
        let leader: usize = answer.header("copycat-served-by").unwrap().parse().unwrap();
        for server in [asked, &cluster.servers[leader - 1]] {
            let line = wait_for("a line with the trace", || {
                let log = server.process().output();
                let mut lines = log.lines().flat_map(serde_json::from_str::<Value>);
                lines.find(|line| line["trace_id"] == trace)
            });
            assert_eq!((&line["level"], &line["index"]), (&level.into(), &json(&answer)["index"]));
        }
    }
}

/// Starts a server whose `output` is a full pipe, named `$PIPE`. Returns the pipe, too.
fn start_on_full_pipe(directory: &Directory, port: u16, output: &str) -> (Program, File) {
    let [path, data] = ["pipe", "data"].map(|name| directory.join(name).display().to_string());
    assert!(Program::start("mkfifo", &[&path], &[]).said().status.success());
    let flags = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let mut pipe = File::options().read(true).write(true).custom_flags(flags).open(&path).unwrap();
    while pipe.write(&[b'\n'; 512]).is_ok() {}
    let line = format!(
        "exec {binary} dev --servers 1 --data {data} --http $HTTP {output}",
        binary = binary()
    );
    let variables = [("PIPE", &*path), ("HTTP", &*local(port).to_string())];
    let server = Program::start("sh", &["-c", &line], &variables);
    wait_for("a server", || is_ready(local(port)).then_some(()));
    (server, pipe)
}

#[test]
fn server_starts_reloads_and_stops_while_nobody_reads_its_output() {
    let _turn = beside();
    for output in [">$PIPE 2>&1", "--log-file $PIPE --audit $PIPE"] {
        let (directory, port) = (Directory::new(), free_ports(1));
        let (server, _pipe) = start_on_full_pipe(&directory, port, output);
        let status = || ask(local(port), "PUT", "/v1/kv/a", &[], b"").status;
        wait_for("an answer", || matches!(status(), 200).then_some(()));
        server.signal(Signal::HUP);
        server.signal(Signal::TERM);
        assert!(server.said().status.success(), "{output}");
    }
}

#[test]
fn dropped_lines_are_counted_and_reported() {
    let (_turn, directory, port) = (beside(), Directory::new(), free_ports(1));
    let (_server, mut pipe) = start_on_full_pipe(&directory, port, "--log debug 2>$PIPE");
    let path = format!("/v1/kv/{}", "k".repeat(4000));
    let parent = format!("00-{}-00f067aa0ba902b7-01", "a".repeat(32));
    let has_dropped = (0..500).any(|_| {
        for _ in 0..200 {
            assert_eq!(
                ask(local(port), "GET", &path, &[("traceparent", &parent)], b"").status,
                404
            );
        }
        let metrics = get(local(port), "/metrics").text();
        let (_, count) = metrics.split_once("\ncopycat_log_lines_dropped_total ").unwrap();
        !count.starts_with('0')
    });
    assert!(has_dropped);
    let mut log = Vec::new();
    wait_for("the report", || {
        pipe.read_to_end(&mut log).expect_err("the pipe stays open");
        String::from_utf8_lossy(&log).find("lines of output were dropped")
    });
}
