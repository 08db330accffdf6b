//! The space that servers free by themselves: dead parts of batches, events, and memory.

use crate::compaction::bytes;
use crate::full::SMALL;
use crate::harness::{Cluster, Server, copycat, get, json, turn, wait_for};
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json};
use std::net::SocketAddr;

const SEGMENT: u64 = 2 << 20;

fn value(batch: u64, bytes: usize) -> String {
    format!("{batch:0bytes$}")
}

/// Writes batches of 150 kB, and deletes all keys except the first of each.
pub(crate) fn thin_out(servers: &[SocketAddr], batches: u64) {
    thin_out_values(servers, batches, 3000);
}

fn thin_out_values(servers: &[SocketAddr], batches: u64, bytes: usize) {
    let mut c = RetryingClient::new(servers, 0);
    for batch in 0..batches {
        let put = |n| {
            let key = if n == 0 { format!("kept/{batch}") } else { format!("gone/{batch}/{n}") };
            json!({"command": {"put": {"key": key, "value": value(batch, bytes)}}})
        };
        let puts: Value = (0..150_000 / bytes).map(put).collect();
        c.ok("POST /v1/commands", &puts.to_string());
    }
    while c.ok("DELETE /v1/kv?prefix=gone/", "")["more"] == true {}
}

#[test]
#[ignore = "slow, and a quicker test covers the same: make long-cluster"]
fn disk_follows_deletes_out_of_batches() {
    follows_deletes(1000, |_| {});
}

#[test]
fn disk_follows_deletes_out_of_batches_of_large_values() {
    // The history would keep them in the log, where it keeps small ones in the snapshot.
    follows_deletes(3000, |at| {
        let line = ["cluster", "settings", "--history-bytes", "0", "--endpoint", &at.to_string()];
        wait_for("no history", || copycat(&line).status.success().then_some(()));
    });
}

fn follows_deletes(value_bytes: usize, prepare: impl Fn(SocketAddr)) {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&SMALL, |_, _, _| {});
    let servers = cluster.addresses();
    prepare(servers[0]);
    thin_out_values(&servers, 200, value_bytes);
    let meta = |at| json(&get(at, "/v1/kv/kept/7?meta"));
    let before = meta(servers[0]);
    for server in &cluster.servers {
        // There were 15 segments. The active one stays, and the next one.
        let is_small = || bytes(&server.data).0 <= 4 * SEGMENT;
        wait_for("the log to shrink", || is_small().then_some(()));
    }
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    for (batch, &at) in (0..200).zip(servers.iter().cycle()) {
        let path = format!("/v1/kv/kept/{batch}?consistency=sequential");
        assert_eq!(get(at, &path).text(), value(batch, value_bytes));
    }
    assert_eq!(meta(servers[0]), before);
}

#[test]
fn events_of_all_sessions_are_shared_and_bounded() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let sessions: Vec<u64> = (0..100).map(|_| c.session()).collect();
    for session in &sessions {
        c.ok(&format!("POST /v1/sessions/{session}/watches"), r#"{"key":"k","values":true}"#);
    }
    let mut put = |times| (0..times).for_each(|_| drop(c.ok("PUT /v1/kv/k", &"x".repeat(100_000))));
    let condensed = || -> Vec<u64> {
        let listed = json(&get(cluster.servers[0].http, "/v1/sessions"))["sessions"].take();
        let queues =
            listed.as_array().unwrap().iter().map(|it| it["queue_depth"].as_u64().unwrap());
        sessions.iter().zip(queues).filter(|(_, queued)| *queued < 25).map(|(&id, _)| id).collect()
    };
    let memory = || cluster.servers[0].process().usage().1;
    let before = memory();
    // These are 250 MB of events, and no queue is full.
    put(25);
    assert_eq!(condensed(), Vec::<u64>::new());
    assert!(memory() < before + 100_000_000, "{} after {before}", memory());
    put(3);
    let some: Vec<u64> = wait_for("resyncs", || Some(condensed()).filter(|it| !it.is_empty()));
    assert!(some.len() <= 40, "{some:?}");
    let events = c.ok(&format!("GET /v1/sessions/{}/events", some[0]), "");
    assert_eq!(events["batches"][0]["events"][0]["type"], "resync", "{events}");
}

/// Writes keys of a kilobyte with empty values.
fn put_long_keys(c: &mut RetryingClient, hundreds: u64) {
    for batch in 0..hundreds {
        let put =
            |n| json!({"command": {"put": {"key": format!("k{batch}/{n:01000}"), "value": ""}}});
        c.ok("POST /v1/commands", &(0..100).map(put).collect::<Value>().to_string());
    }
}

/// Deletes the keys, and pushes them out of the smallest history. Returns the index of that.
fn delete_and_forget(c: &mut RetryingClient) -> u64 {
    c.ok("DELETE /v1/kv?prefix=k", "");
    // A value counts for the history once it is replaced.
    c.ok("PUT /v1/kv/newer", &"x".repeat(40_000));
    c.index("PUT /v1/kv/newer", "")
}

#[test]
fn snapshot_follows_deletes_also_after_a_restart() {
    let _turn = turn();
    for restarts in [false, true] {
        let mut cluster =
            Cluster::start_some(1, &[&SMALL[..], &["--changes", "65536"]].concat(), |_, _, _| {});
        let mut c = RetryingClient::new(&cluster.addresses(), 0);
        put_long_keys(&mut c, 10);
        c.ok("POST /v1/snapshots", "");
        if restarts {
            cluster.servers[0].kill();
            cluster.servers[0].start();
        }
        let deleted = delete_and_forget(&mut c);
        wait_for("a snapshot", || {
            c.ok("GET /v1/server", "")["snapshot"]["index"].as_u64().filter(|&at| at >= deleted)
        });
    }
}

#[test]
fn events_of_one_entry_are_bounded() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    put_long_keys(&mut c, 10);
    let sessions: Vec<u64> = (0..300).map(|_| c.session()).collect();
    let begun = c.index("PUT /v1/kv/begun", "");
    for session in &sessions {
        c.ok(&format!("POST /v1/sessions/{session}/watches"), r#"{"prefix":"k"}"#);
    }
    // No client's command looks like this.
    let is_upkeep = |it: &Value| it["kind"] == "command" && it["command"].is_null();
    wait_for("the bound", || {
        let request = format!("GET /v1/log/entries?from={}&limit=100", begun + 250);
        let entries = c.ok(&request, "")["entries"].take();
        entries.as_array()?.iter().any(is_upkeep).then_some(())
    });
    // These would be 300 MB of events, and no queue would be full.
    let index = c.ok("DELETE /v1/kv?prefix=k", "")["index"].take();
    let batch = c.ok(&format!("GET /v1/sessions/{}/events", sessions[0]), "")["batches"][0].take();
    assert_eq!((&batch["index"], &batch["events"][0]["type"]), (&index, &json!("resync")));
}

#[test]
fn idle_server_returns_the_memory_of_deleted_keys() {
    let _turn = turn();
    // A snapshot would give the allocator work.
    let flags = ["--changes", "65536", "--snapshot-bytes", "1000000000"];
    let cluster = Cluster::start_some(1, &flags, |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let memory = || cluster.servers[0].process().usage().1;
    // Larger values would not be in memory.
    let (before, value) = (memory(), "x".repeat(1000));
    for batch in 0..120 {
        let put = |n| serde_json::json!({"put": {"key": format!("k{batch}/{n}"), "value": value}});
        let put = |n| serde_json::json!({ "command": put(n) });
        c.ok("POST /v1/commands", &serde_json::Value::from_iter((0..1000).map(put)).to_string());
    }
    assert!(memory() > before + 100_000_000);
    // The kernel would undo a slow shrinking as it goes.
    let status = format!("/proc/{}/status", cluster.servers[0].process().pid().as_raw_nonzero());
    let may_regrow = || std::fs::read_to_string(&status).unwrap().contains("THP_enabled:\t1");
    wait_for("huge pages to be forbidden", || (!may_regrow()).then_some(()));
    delete_and_forget(&mut c);
    wait_for("the memory to shrink", || (memory() < before + 70_000_000).then_some(()));
}

#[test]
fn metrics_keep_their_figures_beside_entries_of_great_effort() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    for _ in 0..100 {
        let session = c.session();
        c.ok(&format!("POST /v1/sessions/{session}/watches"), r#"{"prefix":"k"}"#);
    }
    let has = |line: &str| get(cluster.servers[0].http, "/metrics").text().contains(line);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..5).for_each(|_| put_long_keys(&mut c, 10)));
        while !writer.is_finished() {
            assert!(has("\ncopycat_keys "));
        }
    });
    wait_for("the last figures", || has("\ncopycat_keys 1000\n").then_some(()));
}
