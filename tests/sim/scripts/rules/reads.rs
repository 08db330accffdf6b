//! The conditions under which a read would be stale.

use super::{Lab, append, assert_has, assert_lacks, entry, started, three};
use copycat_engine::machine::{Ask, encode_operation};
use copycat_engine::{Consistency, Input, Output, Query};

fn get() -> Ask {
    Ask::Machine(encode_operation(&copycat_store::Query::Get { key: "a".into() }))
}

/// Returns whether server 1 answers a sequential read without queuing it.
fn answers_at_once(lab: &mut Lab, index: u64) -> bool {
    lab.running(1).query_now(index, &get()).is_some()
}

/// Returns a cluster whose leader has accepted a read under its lease, and has not been polled.
fn with_a_lease_read() -> Lab {
    let mut lab = three();
    let (now, query) = (lab.now(), Query { consistency: Consistency::Lease, index: 0, ask: get() });
    lab.node(3).step(now, Input::Query { id: 1, query }).expect("it goes on");
    lab
}

#[test]
fn new_leader_answers_no_read_before_its_first_commit() {
    let lab = &mut three();
    assert_has(&lab.run("put 3 a new; settle"), "Put { created: true } at 3");
    lab.elect_successor();
    // Server 2 answers every round, but the leader's own copy of entry 4 is not durable.
    let round = "deliver 1 2; flush 2; deliver 2 1";
    let trace = lab.run(&format!("{round}; get 1 a lease; get 1 a; {round}; {round}"));
    assert_eq!(lab.running(1).commit_index(), 2);
    assert_lacks(&trace, "answers");
    assert_eq!(lab.run("settle").matches("new (Linearizable)").count(), 2);
}

#[test]
fn lease_counts_from_the_start_of_its_round() {
    let lab = &mut three();
    lab.run("wait 100ms; deliver 3 1; wait 75ms; deliver 1 3");
    assert_has(&lab.run("get 3 a lease"), "(Lease)");
    // Server 1 heard that round a quarter of an election timeout ago, and may vote again.
    assert_lacks(&lab.run("wait 50ms; get 3 a lease"), "answers");
}

#[test]
fn lease_read_names_the_end_of_its_lease() {
    let lab = &mut with_a_lease_read();
    let now = lab.now();
    let end = now.monotonic + lab.running(3).settings().lease() / 4;
    match lab.node(3).poll(now).expect("it goes on").as_slice() {
        [Output::Reply { valid_until, .. }] => assert_eq!(*valid_until, Some(end)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn read_that_outlasts_the_lease_waits_for_a_round() {
    let lab = &mut with_a_lease_read();
    let lease = lab.running(3).settings().lease() / 4;
    lab.time += lease;
    assert_lacks(&lab.run("poll 3"), "answers");
    assert_has(&lab.run("settle"), "nothing (Linearizable)");
}

#[test]
fn lease_read_that_outlasts_the_leadership_is_declined() {
    assert_has(&with_a_lease_read().run("wait 500ms"), "3 answers request 1: NotLeader");
}

#[test]
fn restarted_follower_does_not_serve_the_old_commit_of_a_new_leader() {
    let lab = &mut three();
    assert_has(&lab.run("put 3 a new; beat; beat; get 1 a sequential 0"), "new (Sequential)");
    lab.run("crash 1; start 1");
    lab.call(2, 1, append(2, (3, 1), &[entry(4, 2, "newer")], 2));
    assert_lacks(&lab.run("get 1 a sequential 0"), "answers");
    assert_has(&lab.call(2, 1, append(2, (4, 2), &[], 4)), "newer (Sequential)");
}

#[test]
fn restarted_follower_serves_nothing_below_the_commit_that_it_learned() {
    let lab = &mut three();
    lab.run("crash 1; start 1");
    lab.call(3, 1, append(1, (2, 1), &[], 0));
    let mut trace = lab.run("get 1 a sequential 0; get 1 a sequential 4");
    trace += &lab.call(3, 1, append(1, (2, 1), &[], 3));
    trace += &lab.run("get 1 a sequential 0");
    assert_lacks(&trace, "answers");
    assert!(!answers_at_once(lab, 0));
    let trace = lab.call(3, 1, append(1, (2, 1), &[entry(3, 1, "new")], 3));
    assert_has(&trace, "request 1: new");
    assert_has(&trace, "request 3: new");
    assert_lacks(&trace, "request 2");
    assert!(answers_at_once(lab, 3) && !answers_at_once(lab, 4));
}

#[test]
fn follower_that_is_far_behind_serves_no_read() {
    let lab = &mut started("limit lag 5; cluster 1 2 3 leader=3");
    assert!(answers_at_once(lab, 0));
    // The second heartbeat is a late one.
    for commit in [8, 2] {
        lab.call(3, 1, append(1, (2, 1), &[], commit));
        assert!(!answers_at_once(lab, 0));
        assert_has(&lab.run("get 1 a sequential 0"), "Behind");
    }
}

#[test]
fn running_lease_shrinks_with_the_election_timeout() {
    let lab = &mut three();
    assert_has(&lab.run("set 3 election_timeout 200 0; get 3 a lease"), "(Lease)");
    assert_lacks(&lab.run("wait 200ms; get 3 a lease"), "answers");
}
