//! Elections after refused connections.

use super::{Lab, assert_has, assert_lacks, started, three};
use copycat_engine::{Input, LEVEL};

/// Refuses the connections of these servers to server 3.
fn refuse_now(lab: &mut Lab, servers: &[u64]) {
    for &id in servers {
        let (cluster, http) = (lab.cluster(id), String::new());
        lab.input(id, Input::Peer { id: 3, identity: 33, cluster, http, level: LEVEL });
        lab.running(id).connection_refused(3);
    }
}

/// Does that just after a heartbeat.
fn refuse(lab: &mut Lab, servers: &[u64]) {
    lab.run("beat; beat");
    refuse_now(lab, servers);
}

#[test]
fn one_successor_is_elected_as_soon_as_the_promise_ends() {
    for (all, others) in [("1 2 3", &[1, 2][..]), ("1 2 3 4 5", &[1, 2, 4, 5])] {
        let lab = &mut started(&format!("cluster {all} leader=3"));
        refuse(lab, others);
        assert_lacks(&lab.run("crash 3; wait 124ms; settle"), "PreVote");
        lab.run("wait 1ms; settle");
        assert!(lab.leads(1), "{}", lab.trace);
        assert_eq!(lab.running(1).status().term, 2);
    }
}

#[test]
fn longer_log_wins_an_early_election() {
    let lab = &mut three();
    lab.run("beat; put 3 a new; deliver 3 2; flush 2; drop 3 1; crash 3");
    refuse_now(lab, &[1, 2]);
    lab.run("wait 125ms; settle");
    assert!(lab.leads(2), "{}", lab.trace);
}

#[test]
fn voter_that_was_not_refused_waits_for_the_election_timeout() {
    let lab = &mut three();
    refuse(lab, &[1]);
    assert_has(&lab.run("crash 3; beat; beat; beat; beat"), "PreVote");
    assert_eq!(lab.running(1).status().term, 1);
}

#[test]
fn heartbeat_ends_a_suspicion() {
    let lab = &mut three();
    refuse(lab, &[1, 2]);
    assert_lacks(&lab.run("beat; crash 3; beat; beat; beat; beat"), "PreVote");
}

#[test]
fn refusal_by_a_follower_is_no_reason_to_stand() {
    let lab = &mut started("cluster 1 2 3 leader=2");
    refuse(lab, &[1]);
    assert_lacks(&lab.run("crash 2; beat; beat; beat; beat"), "PreVote");
}

#[test]
fn early_candidate_polls_again_soon_unless_it_has_yielded() {
    let lab = &mut three();
    refuse(lab, &[1, 2]);
    lab.run("crash 3; wait 125ms; deliver 1 2; drop 2 1");
    let trace = lab.run("wait 10ms");
    assert_eq!(trace.matches("PreVote").count(), 2, "only server 1 asks its two peers: {trace}");
}
