//! Servers that start on a copy of their directory.

use crate::harness::ChangingCluster;
use crate::harness::{get, is_ready, peek, turn, wait_for};
use crate::recover::copy;
use crate::retrying_client::RetryingClient;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

fn put_many(at: SocketAddr, keys: Range<u32>) {
    for key in keys {
        RetryingClient::new(&[at], 0).ok(&format!("PUT /v1/kv/many/{key}"), &key.to_string());
    }
}

fn assert_many(at: SocketAddr, keys: Range<u32>) {
    for key in keys {
        assert_eq!(RetryingClient::new(&[at], 0).ok(&format!("GET /v1/kv/many/{key}"), ""), key);
    }
}

/// Returns whether a server gets a leader within several election timeouts of its first poll.
fn is_led(shape: &ChangingCluster, id: u64) -> bool {
    let http = shape.http(id);
    let has_stood = || peek(http, "/v1/server").is_some_and(|it| it["role"] == "candidate");
    wait_for("an election", || (has_stood() || is_ready(http)).then_some(()));
    get(http, "/v1/kv/many/0?timeout=2s").status == 200
}

#[test]
fn older_copy_elects_no_leader_with_a_member_that_lags() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let (list, data, saved) = (shape.bootstrap(3), shape.data(2), shape.data(9));
    let how = ["--bootstrap", &list];
    put_many(shape.http(1), 0..1);
    for id in [2, 3] {
        shape.wait_until_caught_up(id);
    }
    // A follower stamps its directory after a flush, and may apply entries before that.
    wait_for("the stamp", || std::fs::read(format!("{data}/LOCK")).ok()?.pop());
    (1..=3).for_each(|id| shape.kill(id));
    copy(Path::new(&data), Path::new(&saved));
    (1..=2).for_each(|id| shape.run(id, &how));
    shape.wait_until_ready(1);
    put_many(shape.http(1), 1..20);
    (1..=2).for_each(|id| shape.kill(id));
    copy(Path::new(&saved), Path::new(&data));
    (2..=3).for_each(|id| shape.run(id, &how));
    assert!(!is_led(&shape, 2));
    shape.stop(2);
    shape.run(2, &how);
    assert!(!is_led(&shape, 2), "the mark outlives a restart");
    assert!(get(shape.http(2), "/readyz?verbose").text().contains("--trust-copy"));
    shape.running[&2].wait_for_output("--trust-copy");
    shape.run(1, &how);
    shape.wait_until_ready(3);
    assert_many(shape.http(3), 0..20);
    wait_for("the copy to catch up", || shape.running[&2].output().find("directory has caught up"));
    shape.kill(1);
    put_many(shape.http(2), 20..21);
}

#[test]
fn trusted_copy_votes_without_the_third_voter() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let (list, data, saved) = (shape.bootstrap(3), shape.data(2), shape.data(9));
    put_many(shape.http(1), 0..5);
    (1..=3).for_each(|id| shape.stop(id));
    copy(Path::new(&data), Path::new(&saved));
    copy(Path::new(&saved), Path::new(&data));
    shape.run(2, &["--bootstrap", &list, "--trust-copy"]);
    shape.run(3, &["--bootstrap", &list]);
    shape.wait_until_ready(2);
    assert_many(shape.http(2), 0..5);
    shape.running[&2].wait_for_output("because of --trust-copy");
}
