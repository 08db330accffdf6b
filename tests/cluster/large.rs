//! Reads of large values, which a follower takes from its own state if that is current.

use crate::harness::{Cluster, get, turn};
use crate::insistent::Insistent;

#[test]
fn large_value_is_current_at_every_member() {
    let _turn = turn();
    let cluster = Cluster::start();
    let mut c = Insistent::new(&cluster.addresses(), 0);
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
