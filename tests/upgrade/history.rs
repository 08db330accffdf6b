//! An upgrade with a full history, and the way back before finalizing.

use super::{
    LEVEL, PREVIOUS_LEVEL, finalize, lower_level, previous_release, raise_level, under_load,
    wait_for_level,
};
use crate::harness::{Cluster, alone, binary, copycat};
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json};

const KEYS: u64 = 100;

/// Returns a value that is large for every other key.
fn value(key: u64, round: u64) -> String {
    format!("{key:04}{round:06}").repeat(if key.is_multiple_of(2) { 2000 } else { 50 })
}

/// Overwrites all keys in a transaction, and returns its index.
fn write(c: &mut RetryingClient, round: u64) -> u64 {
    let put = |key| json!({"put": {"key": format!("full/{key:03}"), "value": value(key, round)}});
    c.index(
        "POST /v1/transactions",
        &json!({"then": Vec::from_iter((0..KEYS).map(put))}).to_string(),
    )
}

fn assert_state(cluster: &Cluster, index: u64, round: u64) {
    let expected = Vec::from_iter((0..KEYS).map(|key| Value::from(value(key, round))));
    for server in &cluster.servers {
        let list =
            format!("GET /v1/kv?prefix=full/&at={index}&consistency=sequential&index={index}");
        let page = RetryingClient::new(&[server.http], 0).ok(&list, "");
        let found = page["items"].as_array().unwrap().iter().map(|it| &it["value"]);
        assert!(found.eq(&expected), "server {}, round {round}", server.id);
    }
}

fn roll(cluster: &mut Cluster, program: &str, check: impl Fn(&Cluster)) {
    for at in 0..3 {
        assert!(cluster.servers[at].stop().success());
        cluster.servers[at].program = program.to_string();
        cluster.servers[at].start();
        cluster.wait_until_ready();
        check(cluster);
    }
}

#[test]
#[ignore = "it needs a build of the previous release: make upgrade"]
fn full_history_survives_the_upgrade_and_the_way_back() {
    let _turn = alone();
    let previous = previous_release();
    let flags = ["--available-memory", "1GiB"];
    let mut cluster = Cluster::start_as(&previous, 3, &flags, |_, _, _| {});
    wait_for_level(&cluster, PREVIOUS_LEVEL);
    let endpoint = cluster.servers[0].http.to_string();
    let set = copycat(&["cluster", "settings", "--history-bytes=128MiB", "--endpoint", &endpoint]);
    assert!(set.status.success(), "{}", set.err);
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let constant = "c".repeat(1 << 20);
    (0..30).for_each(|key| _ = c.ok(&format!("PUT /v1/kv/constant/{key}"), &constant));
    let rounds = Vec::from_iter((0..150).map(|round| write(&mut c, round)));
    let full = c.ok("GET /v1/history", "");
    assert!(full["oldest"].as_u64() > Some(rounds[0]), "{full}");
    assert!(full["bytes"].as_u64() > Some(120 << 20), "{full}");
    // The load pushes out the rounds before this one.
    let check = |cluster: &Cluster| assert_state(cluster, rounds[90], 90);
    under_load(&mut cluster, |cluster| {
        roll(cluster, binary(), check);
        wait_for_level(cluster, LEVEL);
        assert_state(cluster, write(&mut c, 150), 150);
        lower_level(cluster);
        roll(cluster, &previous, check);
        roll(cluster, binary(), check);
        raise_level(cluster);
        let mistake = write(&mut c, 151);
        finalize(cluster);
        roll(cluster, binary(), |cluster| assert_state(cluster, mistake, 151));
        let undone = c.index("POST /v1/undo", &json!({"index": mistake}).to_string());
        assert_state(cluster, undone, 150);
        assert!(c.ask("GET /v1/kv/constant/29", "").text() == constant);
    });
}
