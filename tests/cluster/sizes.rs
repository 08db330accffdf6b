//! A state that is larger than the sizes that ship: tree nodes of 32 keys, pages of 64 timers,
//! snapshot pieces of 4,096 entries, and defragmentation after 16,384 deletes. The simulator and
//! the store's unit tests shrink all four.

use crate::harness::{Cluster, turn, wait_for};
use crate::load::read_all;
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const KEYS: usize = 30_000;
const PIECE: u64 = 4096;

/// Returns the `n`th key. The keys are scattered, so that nodes split all over the tree.
fn key(n: usize) -> String {
    format!("k/{:05}", n * 7919 % KEYS)
}

/// Returns a value that is long enough for a snapshot to refer to its entry in the log.
fn value(n: usize) -> String {
    format!("{n:0300}")
}

fn submit(client: &mut RetryingClient, commands: impl Iterator<Item = Value>) {
    let all: Vec<Value> = commands.map(|command| json!({ "command": command })).collect();
    for batch in all.chunks(500) {
        client.ok("POST /v1/commands", &json!(batch).to_string());
    }
}

fn listed(cluster: &Cluster, prefix: &str) -> BTreeMap<String, String> {
    let all = read_all(cluster.servers[0].http, prefix);
    all.into_iter().map(|(key, (value, _))| (key, value)).collect()
}

/// Checks that exactly these keys exist, before and after a restart from a snapshot.
fn assert_state(cluster: &mut Cluster, numbers: impl Iterator<Item = usize>) {
    let expected = BTreeMap::from_iter(numbers.map(|n| (key(n), value(n))));
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    assert!(listed(cluster, "k/") == expected, "the keys differ before the restart");
    client.ok("POST /v1/snapshots", "");
    cluster.servers[0].kill();
    cluster.servers[0].start();
    cluster.wait_until_ready();
    assert!(listed(cluster, "k/") == expected, "the keys differ after the restart");
}

#[test]
fn large_state_survives_snapshots_deletes_and_expiry() {
    let _turn = turn();
    let mut cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let put = |n| json!({"put": {"key": key(n), "value": value(n)}});
    // A batch is a single entry, so half of the keys are put one by one.
    submit(&mut client, (KEYS / 2..KEYS).map(put));
    std::thread::scope(|scope| {
        for first in 0..32 {
            let mut client = RetryingClient::new(&cluster.addresses(), 0);
            scope.spawn(move || {
                for n in (first..KEYS / 2).step_by(32) {
                    client.ok(&format!("PUT /v1/kv/{}", key(n)), &value(n));
                }
            });
        }
    });
    assert!(client.index("PUT /v1/kv/last", "") > 3 * PIECE);
    assert_state(&mut cluster, 0..KEYS);
    let (_, snapshot) = crate::compaction::bytes(&cluster.servers[0].data);
    let values = (KEYS * value(0).len()) as u64;
    assert!(
        (1..values / 2).contains(&snapshot),
        "the values were to come from the log: {snapshot}"
    );

    let delete = |n| json!({"delete": {"key": key(n)}});
    submit(&mut client, (0..KEYS).filter(|n| n % 10 != 0).map(delete));
    let ttl = |n: usize| if n.is_multiple_of(2) { "1h" } else { "2s" };
    let timed = |n| json!({"put": {"key": format!("t/{n}"), "value": ttl(n), "ttl": ttl(n)}});
    submit(&mut client, (0..1000).map(timed));
    assert_state(&mut cluster, (0..KEYS).step_by(10));
    let left = wait_for("the short TTLs to expire", || {
        Some(listed(&cluster, "t/")).filter(|all| all.iter().all(|(_, ttl)| ttl == "1h"))
    });
    assert_eq!(left.len(), 500);
}
