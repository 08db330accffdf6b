//! Long polls and reads at their edges: other positions, full servers, stops and outages.

use crate::harness::{Cluster, PATIENCE, ask, beside, get, json, put, turn, wait_for};
use crate::retrying_client::RetryingClient;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread::{scope, sleep};
use std::time::Duration;

fn single(flags: &[&str]) -> (Cluster, SocketAddr, RetryingClient) {
    let cluster = Cluster::start_some(1, flags, |_, _, _| {});
    let at = cluster.servers[0].http;
    (cluster, at, RetryingClient::new(&[at], 0))
}

fn open(server: SocketAddr, path: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server).unwrap();
    let head =
        format!("GET {path} HTTP/1.1\r\nHost: {server}\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

fn rest(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn id_of_a_session_is_the_index_of_its_registration() {
    let _turn = beside();
    let (_cluster, at, mut c) = single(&[]);
    ["a", "same"].into_iter().for_each(|key| _ = put(at, key, "old"));
    let id = &c.ok("POST /v1/sessions", "{}")["session"];
    c.ok(&format!("POST /v1/sessions/{id}/watches"), r#"{"key":"a"}"#);
    put(at, "a", "new");
    let seen = format!(r#"{{"event_index":{id}}}"#);
    assert_eq!(
        ask(at, "POST", &format!("/v1/sessions/{id}/keep-alive"), &[], seen.as_bytes()).status,
        200
    );
    for (path, status, text) in [
        ("sessions/ID/events?after=ID", 200, "put"),
        ("kv/a?at=ID", 200, "old"),
        ("kv?prefix=a&at=ID", 200, "old"),
        ("kv/a?consistency=sequential&index=ID", 200, "new"),
        ("kv/same?wait=1ms&after=ID", 304, ""),
        ("kv?prefix=same&wait=1ms&after=ID", 304, ""),
        ("locks/free?wait=1ms&after=ID", 304, ""),
        ("diff?prefix=a&from=ID", 200, "new"),
    ] {
        let answer = get(at, &format!("/v1/{}", path.replace("ID", &id.to_string())));
        assert!(answer.status == status && answer.text().contains(text), "{path}: {answer:?}");
    }
}

#[test]
fn near_misses_get_their_cause() {
    let _turn = beside();
    let (_cluster, at, _) = single(&[]);
    for (path, headers, cause) in [
        ("/v1/kv/a?index=1&wait=1ms", "", "use after=N"),
        ("/v1/kv?prefix=a&index=1&wait=1ms", "", "use after=N"),
        ("/v1/locks/a?index=1&wait=1ms", "", "use after=N"),
        ("/v1/changes?index=1", "", "use after=N"),
        ("/v1/changes?index=1&consistency=stale", "", "use after=N"),
        ("/v1/changes", "If-None-Match: \"1\"\r\n", "after=N"),
        ("/v1/kv?prefix=a&wait=1ms", "If-None-Match: \"1\"\r\n", "after=N"),
        ("/v1/kv?prefix=app/*", "", "not a wildcard"),
        ("/v1/locks/jobs/nightly", "", "%2F"),
        ("/v1/kv/my key", "", "%20"),
        ("/v1/kv/why?not", "", "%3F"),
        ("/v1/kv/a", "Origin: https://app.example\r\n", "--allow-origin"),
    ] {
        let text = rest(open(at, path, headers));
        assert!(text.starts_with("HTTP/1.1 4") && text.contains(cause), "{path}: {text}");
    }
    for path in [
        "changes?index=1&after=1",
        "kv?prefix=app/%2A",
        "kv?wait=1ms&index=1&consistency=sequential",
    ] {
        assert_eq!(get(at, &format!("/v1/{path}")).status, 200, "{path}");
    }
}

#[test]
fn list_that_a_stop_cuts_short_says_so() {
    let _turn = beside();
    let (mut cluster, at, _) = single(&[]);
    let waits = ["", "&after=1"].map(|it| open(at, &format!("/v1/kv?prefix=a&wait=1m{it}"), ""));
    put(at, "b", "");
    cluster.servers[0].stop();
    let [first, change] = waits.map(rest);
    assert!(
        first.starts_with("HTTP/1.1 503") && change.contains("copycat-wait"),
        "{first}{change}"
    );
}

#[test]
fn restarted_survivor_serves_stale_reads_of_committed_writes() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    let survivor = cluster.leader();
    let at = cluster.servers[survivor].http;
    let index = put(at, "mode", "safe");
    (1..3).for_each(|it| cluster.servers[(survivor + it) % 3].kill());
    assert!(ask(at, "PUT", "/v1/kv/mode?timeout=100ms", &[], b"uncommitted").status >= 500);
    cluster.servers[survivor].stop();
    cluster.servers[survivor].start();
    wait_for("its port", || TcpStream::connect(at).ok());
    for _ in 0..2 {
        let refusal = get(at, "/v1/kv/mode?consistency=sequential");
        assert!(
            refusal.status == 503 && refusal.text().contains("consistency=stale"),
            "{refusal:?}"
        );
        assert_eq!(get(at, "/v1/kv/mode?consistency=stale").text(), "safe");
    }
    assert_eq!(json(&get(at, "/v1/kv?prefix=&consistency=stale"))["items"][0]["value"], "safe");
    assert_eq!(get(at, &format!("/v1/kv/mode?consistency=stale&index={}", index + 99)).status, 503);
    (1..3).for_each(|it| cluster.servers[(survivor + it) % 3].start());
    cluster.wait_until_ready();
    assert!(put(at, "mode", "normal") > index);
}

#[test]
fn sessions_are_kept_alive_beyond_the_limits_on_connections() {
    let _turn = turn();
    for (flag, limit) in
        [("--connections=20", "http_connections"), ("--available-memory=32MiB", "connection_bytes")]
    {
        let (_cluster, at, mut c) = single(&[flag]);
        let session = format!("/v1/sessions/{}", c.ok("POST /v1/sessions", "{}")["session"]);
        let _polls = Vec::from_iter((0..700).map(|_| open(at, "/v1/kv/a?wait=1m", "")));
        let mut more = Vec::new();
        wait_for("a refusal", || {
            more.push(open(at, "/v1/kv/a?wait=1m", ""));
            get(at, &format!("{session}/events?wait=1ms")).text().contains(limit).then_some(())
        });
        assert_eq!(ask(at, "POST", &format!("{session}/keep-alive"), &[], b"").status, 200);
        assert_eq!(ask(at, "DELETE", &session, &[], b"").status, 200);
    }
}

#[test]
fn steady_readers_finish_and_a_poll_that_waits_for_them_keeps_its_session() {
    let _turn = turn();
    let (_cluster, at, mut c) = single(&["--bytes-out=1MiB"]);
    let large = "x".repeat(1_000_000);
    (0..8).for_each(|key| _ = put(at, &format!("k{key}"), &large));
    let id = &c.ok("POST /v1/sessions", r#"{"timeout":"4s"}"#)["session"];
    c.ok(&format!("POST /v1/sessions/{id}/watches"), r#"{"key":"k0","values":true}"#);
    put(at, "k0", &large);
    let mut list = open(at, "/v1/kv?prefix=k", "Accept: application/x-ndjson\r\n");
    scope(|threads| {
        let reader = threads.spawn(move || {
            for _ in 0..80 {
                list.read_exact(&mut vec![0; 20_000]).unwrap();
                sleep(Duration::from_millis(100));
            }
            assert!(rest(list).contains(r#""end":true"#));
        });
        while !reader.is_finished() {
            let status = get(at, &format!("/v1/sessions/{id}/events?wait=1s")).status;
            assert!(matches!(status, 200 | 503), "{status}");
        }
    });
}
