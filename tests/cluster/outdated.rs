//! Members that come back after the others were replaced.

use crate::harness::{ChangingCluster, put};
use crate::harness::{free_ports, local, turn, wait_for};

fn add(shape: &mut ChangingCluster, id: u64, through: u64) {
    shape.join(id, &[through], "active");
    shape.wait_until_ready(id);
    shape.wait_for_member(id, id, Some("active available"));
}

fn remove(shape: &mut ChangingCluster, id: u64, at: u64) {
    // The server may not know of the last change yet.
    wait_for("the removal", || {
        shape.cli(at, &["remove", &id.to_string()]);
        shape.has_ended(id)
    });
    put(shape.http(at), "key", "v");
}

/// Starts so many voters, and stops those from `first` on once they know the cluster.
fn without(first: u64, voters: u64) -> ChangingCluster {
    let mut shape = ChangingCluster::start(voters, &[]);
    put(shape.http(1), "key", "v");
    for id in first..=voters {
        shape.wait_until_caught_up(id);
        shape.stop(id);
    }
    shape
}

#[test]
fn two_members_do_not_keep_each_other_from_their_new_leader() {
    let _turn = turn();
    let mut shape = without(4, 5);
    (6..=8).for_each(|id| add(&mut shape, id, 1));
    (1..=3).for_each(|id| remove(&mut shape, id, 6));
    (4..=5).for_each(|id| shape.run(id, &["--bootstrap", &shape.bootstrap(5)]));
    (4..=5).for_each(|id| shape.wait_until_ready(id));
}

#[test]
fn member_finds_a_leader_with_a_known_id_at_another_address() {
    let _turn = turn();
    let mut shape = without(3, 3);
    let list = shape.bootstrap(3);
    add(&mut shape, 4, 1);
    remove(&mut shape, 2, 1);
    shape.wipe(2);
    shape.moved.insert(2, local(free_ports(1)));
    add(&mut shape, 2, 1);
    wait_for("the transfer", || shape.cli(2, &["transfer", "2"]).status.success().then_some(()));
    shape.run(3, &["--bootstrap", &list]);
    shape.wait_until_ready(3);
}

#[test]
fn member_goes_on_when_others_have_the_addresses_of_its_peers() {
    let _turn = turn();
    let mut shape = without(3, 3);
    add(&mut shape, 4, 1);
    for (old, new) in [(1, 5), (2, 6)] {
        remove(&mut shape, old, 4);
        shape.moved.insert(new, shape.peer(old));
        add(&mut shape, new, 4);
    }
    shape.run(3, &["--bootstrap", &shape.bootstrap(3)]);
    shape.wait_until_ready(3);
}
