//! Large values. They stay in the buffers in which they arrive, and a follower reads them from its
//! own state if that is current.

use crate::chaos::LARGE;
use crate::harness::{Cluster, get, turn};
use crate::retrying_client::RetryingClient;

#[test]
fn large_value_is_current_at_every_member() {
    let _turn = turn();
    let cluster = Cluster::start();
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    for round in 0..40 {
        let value = format!("{round:040000}");
        c.ok("PUT /v1/kv/k", &value);
        // Otherwise the followers have not heard of the commit yet.
        if round % 8 == 0 {
            cluster.wait_until_caught_up();
        }
        for at in cluster.addresses() {
            assert!(get(at, "/v1/kv/k").text() == value, "round {round} at {at}");
        }
    }
    c.ok("DELETE /v1/kv/k", "");
    for at in cluster.addresses() {
        assert_eq!(get(at, "/v1/kv/k").status, 404);
    }
}

#[test]
fn large_value_does_not_travel_to_a_follower_that_has_it() {
    const READS: usize = 200;
    let _turn = turn();
    let cluster = Cluster::start();
    for value in ["x".repeat(4096), "x".repeat(LARGE)] {
        RetryingClient::new(&cluster.addresses(), 0).ok("PUT /v1/kv/k", &value);
        cluster.wait_until_caught_up();
        let between = || cluster.servers.iter().map(|it| it.proxy.bytes()).sum::<u64>();
        let before = between();
        for at in cluster.addresses().into_iter().cycle().take(READS) {
            assert!(get(at, "/v1/kv/k").text() == value, "at {at}");
        }
        // Two thirds of the reads are at followers.
        let copies = (between() - before) / value.len() as u64;
        assert!(copies < READS as u64 / 3, "{copies} of {} bytes", value.len());
    }
}

#[test]
fn large_values_keep_their_bytes_on_every_way_to_a_member() {
    let _turn = turn();
    let cluster = Cluster::start();
    let mut written = Vec::new();
    for at in cluster.addresses() {
        for size in [4 << 10, 64 << 10, 767 << 10, 768 << 10, 1 << 20] {
            let path = format!("/v1/kv/{}", written.len());
            let mut value: String = (0..size / 8).map(|n| format!("{path}-{n}")).collect();
            value.truncate(size);
            RetryingClient::new(&[at], 0).ok(&format!("PUT {path}"), &value);
            written.push((path + "?consistency=sequential", value));
        }
    }
    cluster.wait_until_caught_up();
    for at in cluster.addresses() {
        for (path, value) in &written {
            assert!(get(at, path).text() == *value, "{path} at {at}");
        }
    }
}
