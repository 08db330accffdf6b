//! Servers whose data is at the memory quota have enough memory for everything else.

use crate::harness::{Cluster, Directory, Server, ask, copycat, get, long, turn, wait_for};
use crate::retrying_client::{RetryingClient, STEADY, set_election_timeout};
use crate::values::wrapped;
use serde_json::Value;
use std::thread;
use std::time::Duration;

const MIB: usize = 1 << 20;

/// Saves a backup, which takes a snapshot, and checks the resident memory that this adds.
fn back_up(server: &Server) {
    let directory = Directory::new();
    let (file, endpoint) = (directory.join("backup"), server.http.to_string());
    let save = ["snapshot", "save", file.to_str().unwrap(), "--endpoint", &endpoint];
    let resident = || usize::try_from(server.process().usage().1).unwrap();
    let (before, mut peak) = (resident(), 0);
    thread::scope(|scope| {
        let saving = scope.spawn(|| {
            wait_for("a backup", || copycat(&save).status.success().then_some(()));
        });
        while !saving.is_finished() {
            peak = peak.max(resident());
            thread::sleep(Duration::from_millis(5));
        }
    });
    println!("a backup took memory from {} to {} MiB", before / MIB, peak / MIB);
    assert!(peak <= before + 32 * MIB);
}

/// Runs servers that may allocate 1 GiB, and whose quota is that for `memory` bytes.
fn survives(memory: usize, value: usize) {
    let directory = Directory::new();
    let limited = wrapped(&directory, "ulimit -d 1048576; exec");
    let flags = ["--available-memory", &memory.to_string()];
    let mut cluster = Cluster::start_as(&limited, 3, &flags, |_, _, _| {});
    set_election_timeout(&cluster.addresses(), STEADY);
    let leader = cluster.leader();
    let (at, behind) = (cluster.servers[leader].http, (leader + 1) % 3);
    let mut c = RetryingClient::new(&[at], 0);
    let batch = (MIB / value).min(1000);
    let write = |number: &usize| {
        let value = "x".repeat(value);
        let put =
            |i| format!(r#"{{"command":{{"put":{{"key":"a/{number}/{i}","value":"{value}"}}}}}}"#);
        let body = format!("[{}]", (0..batch).map(put).collect::<Vec<_>>().join(","));
        wait_for("a batch", || {
            let status = ask(at, "POST", "/v1/commands", &[], body.as_bytes()).status;
            [200, 507].contains(&status).then_some(status == 200)
        })
    };
    let batches = (0..memory / MIB).take_while(write).count();
    assert!((memory / 5..memory / 3).contains(&(batches * MIB)), "{batches} batches");
    // These fill the history.
    assert!((0..batches / 4).all(|number| write(&number)));
    cluster.wait_until_caught_up();
    back_up(&cluster.servers[leader]);

    cluster.servers[behind].kill();
    let deleted = c.index("DELETE /v1/kv?prefix=a/", "");
    let undone = copycat(&["undo", &deleted.to_string(), "--endpoint", &at.to_string()]);
    assert!(undone.status.success(), "{}", undone.err);
    back_up(&cluster.servers[leader]);

    // The stopped member loads its old state, and must then replace it by the leader's.
    c.ok("POST /v1/compact", r#"{"index":1}"#);
    wait_for("the delete to leave the log", || {
        let is_cut = |segment: &Value| {
            segment["last_index"].as_u64() >= Some(deleted) && segment["holes"] != 0
        };
        c.ok("GET /v1/log", "")["segments"].as_array()?.iter().any(is_cut).then_some(())
    });
    cluster.servers[behind].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
    cluster.servers[leader].kill();
    cluster.servers[leader].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
    for server in &cluster.servers {
        let counted = get(server.http, "/v1/kv?prefix=a/&count&consistency=sequential");
        assert_eq!(crate::harness::json(&counted)["count"], batches * batch);
    }
}

#[test]
fn full_servers_survive_backups_an_undo_an_install_and_a_restart() {
    let _turn = turn();
    // Larger values would not fill the quota.
    survives(if long() { 1024 * MIB } else { 192 * MIB }, 1020);
}
