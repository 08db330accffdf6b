//! Snapshots, backups and compaction of this server's own log.

use crate::client::{Client, request};
use crate::fake::server;
use copycat_http::Refusal;
use serde_json::json;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[test]
fn a_log_is_compacted_in_one_of_two_ways() {
    let server = server();
    for (kind, compacted) in [("minor", false), ("major", true)] {
        let body = json!({ "kind": kind }).to_string();
        let answer = server.call("POST", "/v1/log/compactions?timeout=7s", &[], body.as_bytes());
        let told = json!({ "kind": kind, "compacted": compacted, "segments": 2, "bytes_before": 20,
            "bytes_after": 10 });
        assert_eq!((answer.status, answer.json()), (200, told));
    }
    assert_eq!(server.fake.state().timeouts, [Duration::from_secs(7); 2]);
    for bad in [&b"{}"[..], br#"{"kind":"full"}"#, br#"{"kind":"minor","x":1}"#, b""] {
        server.call("POST", "/v1/log/compactions", &[], bad).problem(400, "bad_request");
    }
    server
        .call("POST", "/v1/log/compactions?timeout=1", &[], br#"{"kind":"minor"}"#)
        .problem(400, "bad_duration");
}

#[test]
fn a_snapshot_is_taken_once() {
    let server = server();
    let told = json!({ "index": 8, "term": 3, "bytes": 200, "references": 2, "caught_up": true });
    let first = server.call("POST", "/v1/snapshots", &[], b"");
    assert_eq!(
        (first.status, first.json(), first.header("copycat-index")),
        (201, told.clone(), Some("8"))
    );
    let second = server.call("POST", "/v1/snapshots", &[], b"");
    assert_eq!((second.status, second.json()), (200, told));
}

#[test]
fn snapshots_and_compactions_may_take_longer_than_other_requests() {
    let server = server();
    for (path, body) in
        [("/v1/snapshots", &b""[..]), ("/v1/log/compactions", br#"{"kind":"major"}"#)]
    {
        let call = |timeout| server.call("POST", &format!("{path}?timeout={timeout}"), &[], body);
        assert_eq!(call("15m").status / 100, 2, "{path}");
        call("901s").problem(400, "bad_duration");
    }
    assert_eq!(server.fake.state().timeouts, [Duration::from_secs(900); 2]);
}

#[test]
fn snapshot_and_compaction_failures_are_retryable() {
    let server = server();
    for (failure, status, code) in [
        (Refusal::Overloaded(None), 503, "overloaded"),
        (Refusal::StorageFull, 507, "storage_full"),
        (Refusal::Timeout { maybe_applied: true }, 504, "timeout"),
    ] {
        server.fake.state().failure = Some(failure);
        for (path, body) in
            [("/v1/snapshots", &b""[..]), ("/v1/log/compactions", br#"{"kind":"major"}"#)]
        {
            let problem = server.call("POST", path, &[], body).problem(status, code);
            assert_eq!(problem["retryable"], true, "{path}");
        }
    }
}

#[test]
fn a_backup_comes_as_a_file() {
    let server = server();
    server.get("/v1/snapshots/latest?stored").problem(404, "no_such_endpoint");
    let answer = server.get("/v1/snapshots/latest");
    assert_eq!(
        (answer.status, answer.header("content-type")),
        (200, Some("application/octet-stream"))
    );
    assert_eq!(
        answer.header("content-disposition"),
        Some("attachment; filename=\"copycat-8.backup\"")
    );
    assert_eq!(
        (answer.header("copycat-index"), answer.header("copycat-term")),
        (Some("8"), Some("3"))
    );
    assert_eq!(
        (answer.body.len(), answer.body[0], answer.body[40 * (1 << 20) - 1]),
        (40 << 20, 0, 39)
    );
}

#[test]
fn server_without_a_leader_sends_its_stored_snapshot_only_on_request() {
    let server = server();
    server.fake.state().is_cut_off = true;
    let problem = server.get("/v1/snapshots/latest").problem(503, "no_leader");
    assert!(problem["detail"].as_str().expect("text").contains("?stored"));
    assert_eq!(server.call("HEAD", "/v1/snapshots/latest?stored", &[], b"").status, 200);
}

#[test]
fn backup_is_created_as_fast_as_client_receives() {
    let server = server();
    server.call("POST", "/v1/snapshots", &[], b"");
    let given = server.fake.state().pieces_given.clone();
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/snapshots/latest", &[], b""));
    assert_eq!(client.head().status, 200);
    // The server creates as many pieces as the buffers of both ends hold, and then no more.
    std::thread::sleep(Duration::from_millis(500));
    let taken = given.load(Ordering::SeqCst);
    std::thread::sleep(Duration::from_millis(300));
    let later = given.load(Ordering::SeqCst);
    assert!(
        taken == later && taken < 30,
        "{taken} pieces, then {later}, for a client that takes none"
    );
    assert_eq!(client.chunks().len(), 40 << 20);
}

#[test]
fn failed_backup_ends_without_final_chunk() {
    let server = server();
    server.call("POST", "/v1/snapshots", &[], b"");
    server.fake.state().backup_breaks_off = true;
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/snapshots/latest", &[], b""));
    assert_eq!(client.head().status, 200);
    // What the server has not sent by then is dropped.
    let (mut byte, mut last) = ([0], [0; 7]);
    while client.read_exact(&mut byte).is_ok() {
        last.rotate_left(1);
        last[6] = byte[0];
    }
    assert!(&last != b"\r\n0\r\n\r\n" && client.closed());
}
