//! Snapshots, backups and compaction of this server's own log.

use crate::calls::Call;
use crate::client::{Client, SOON, request, until};
use crate::server::{Server, server};
use async_std::task::block_on;
use copycat_protocol::Refusal;
use futures_lite::stream;
use serde_json::json;

/// Starts a server with this many values of 1 MiB.
fn filled(values: u8) -> Server {
    let server = server();
    for n in 0..values {
        assert_eq!(server.put(&format!("/v1/kv/{n}"), &vec![n; 1 << 20]).status, 201);
    }
    server
}

/// Returns the backup of a server's last snapshot, as its node makes it.
fn backup_of(server: &Server) -> Vec<u8> {
    let backup = block_on(server.node.backup(SOON)).expect("no error").expect("a snapshot");
    stream::block_on(backup.chunks)
        .map(|piece| piece.expect("a piece"))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn a_log_is_compacted_in_one_of_two_ways() {
    let server = server();
    for _ in 0..2 {
        server.put("/v1/kv/a", b"x");
    }
    server.call("POST", "/v1/snapshots", &[], b"");
    server.record();
    for kind in ["minor", "major"] {
        let answer = server.post("/v1/log/compactions?timeout=7s", &json!({ "kind": kind }));
        let done = answer.json();
        assert_eq!((answer.status, &done["kind"]), (200, &json!(kind)));
        let is_smaller = done["bytes_after"].as_u64() < done["bytes_before"].as_u64();
        assert_eq!(done["compacted"], is_smaller, "{done}");
        assert!(done["segments"].as_u64() >= Some(1), "{done}");
    }
    let are_major = server.recorded(|call| match call {
        Call::Local { event, .. } => Some(event.contains("major: true")),
        _ => None,
    });
    assert_eq!(are_major, [false, true]);
    assert_eq!(server.timeouts_ms(), [7000; 2]);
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
    let index = server.put("/v1/kv/a", &[b'x'; 100_000]).index();
    let first = server.call("POST", "/v1/snapshots", &[], b"");
    until("the view has it", || server.node.server().snapshot.is_some());
    let bytes = server.node.server().snapshot.expect("a snapshot").bytes;
    let term = server.node.status().term;
    let told =
        json!({ "index": index, "term": term, "bytes": bytes, "references": 1, "caught_up": true });
    assert_eq!((first.status, first.json(), first.index()), (201, told.clone(), index));
    let second = server.call("POST", "/v1/snapshots", &[], b"");
    assert_eq!((second.status, second.json()), (200, told));
}

#[test]
fn snapshots_and_compactions_may_take_longer_than_other_requests() {
    let server = server();
    server.record();
    for (path, body) in
        [("/v1/snapshots", &b""[..]), ("/v1/log/compactions", br#"{"kind":"major"}"#)]
    {
        let call = |timeout| server.call("POST", &format!("{path}?timeout={timeout}"), &[], body);
        assert_eq!(call("15m").status / 100, 2, "{path}");
        call("901s").problem(400, "bad_duration");
    }
    // A snapshot has used some of its time to catch up.
    let [snapshot, compaction] = server.timeouts_ms()[..] else { panic!("two calls") };
    assert!((890_000..=900_000).contains(&snapshot) && compaction == 900_000);
}

#[test]
fn snapshot_and_compaction_failures_are_retryable() {
    let server = server();
    for (failure, status, code) in [
        (Refusal::Overloaded(None), 503, "overloaded"),
        (Refusal::StorageFull, 507, "storage_full"),
        (Refusal::Timeout { maybe_applied: true }, 504, "timeout"),
    ] {
        server.fail(failure);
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
    let server = filled(2);
    let index = server.get("/v1/kv/1").version();
    server.get("/v1/snapshots/latest?stored").problem(404, "no_such_endpoint");
    let answer = server.get("/v1/snapshots/latest");
    assert_eq!(
        (answer.status, answer.header("content-type")),
        (200, Some("application/octet-stream"))
    );
    assert_eq!(
        answer.header("content-disposition"),
        Some(&*format!("attachment; filename=\"copycat-{index}.backup\""))
    );
    assert_eq!(
        (answer.header("copycat-index"), answer.header("copycat-term")),
        (Some(&*index.to_string()), Some(&*server.term()))
    );
    assert!(answer.body == backup_of(&server) && answer.body.len() > 2 << 20);
}

#[test]
fn server_without_a_leader_sends_its_stored_snapshot_only_on_request() {
    let server = server();
    server.fail_if(Refusal::NoLeader, |call| matches!(call, Call::Request { .. }));
    let problem = server.get("/v1/snapshots/latest").problem(503, "no_leader");
    assert!(problem["detail"].as_str().expect("text").contains("?stored"));
    assert_eq!(server.call("HEAD", "/v1/snapshots/latest?stored", &[], b"").status, 200);
}

#[test]
fn backup_is_created_as_fast_as_client_receives() {
    let server = filled(20);
    server.record();
    let mut client = Client::connect_narrow(&server);
    client.send(&request("GET", "/v1/snapshots/latest", &[], b""));
    assert_eq!(client.head().status, 200);
    // The server creates as many pieces as the buffers of both ends hold, and then no more.
    let taken = server.chunks_at_rest();
    assert!(taken < 12, "{taken} pieces for a client that takes none");
    assert!(client.chunks() == backup_of(&server));
}

#[test]
fn failed_backup_ends_without_final_chunk() {
    let server = filled(3);
    server.fail_pieces(Refusal::Internal, 2);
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
