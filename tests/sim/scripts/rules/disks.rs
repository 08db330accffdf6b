//! Elections on slow disks, and on directories that are copies.

use super::{Lab, assert_has, assert_lacks, started, three};
use copycat_engine::Message;

fn poll(term: u64, last_index: u64) -> Message {
    Message::PreVote { term, last_index, last_term: 1 }
}

fn vote(term: u64, last_index: u64) -> Message {
    Message::Vote { term, last_index, last_term: 1, transfer: false }
}

/// Restarts a server with the mark of a copy.
fn mark(lab: &mut Lab, id: u64) {
    lab.running(id).storage_mut().set_copy(true);
    lab.restart_with(id, |_| {});
}

fn beats(lab: &mut Lab, count: usize) {
    (0..count).for_each(|_| drop(lab.run("beat")));
}

/// Lets server 1 ask for votes in term 2, after the leader has died.
fn stand(lab: &mut Lab) {
    lab.run("crash 3");
    lab.sleep(1000);
    lab.run("poll 1; deliver 1 2; drop 2 3");
    lab.send(2, 1, Message::PreVoteReply { term: 2, granted: true });
    lab.run("drop 2 1; deliver 1 2");
}

#[test]
fn copy_votes_by_the_best_log_and_the_highest_term_of_all_voters() {
    let granted = |third: Option<Message>| {
        let lab = &mut three();
        mark(lab, 2);
        lab.sleep(1000);
        lab.call(1, 2, poll(2, 5));
        third.into_iter().for_each(|poll| drop(lab.call(3, 2, poll)));
        lab.call(1, 2, vote(2, 5)).contains("granted: true")
    };
    let polls = [None, Some(poll(2, 6)), Some(poll(3, 5)), Some(poll(2, 5))];
    assert_eq!(polls.map(granted), [false, false, false, true]);
}

#[test]
fn cluster_of_copies_elects_a_leader_when_all_voters_run() {
    let lab = &mut three();
    (1..=3).for_each(|id| mark(lab, id));
    lab.run("crash 3");
    beats(lab, 30);
    assert_eq!([1, 2].map(|id| lab.running(id).status().term), [1, 1]);
    lab.run("start 3");
    beats(lab, 50);
    assert!((1..=3).all(|id| !lab.running(id).storage().is_copy()), "{}", lab.trace);
}

#[test]
fn only_voter_leads_on_a_copy() {
    let lab = &mut started("cluster 1 leader=1");
    mark(lab, 1);
    beats(lab, 10);
    assert!(lab.leads(1) && !lab.running(1).storage().is_copy());
}

#[test]
fn copy_is_trusted_once_the_committed_entries_are_durable() {
    let lab = &mut three();
    mark(lab, 2);
    lab.run("put 3 a 1; drop 3 2; deliver; flush; deliver");
    lab.run("wait 100ms; deliver; wait 100ms; deliver; wait 100ms; deliver");
    assert_eq!(lab.running(2).commit_index(), 3);
    assert!(lab.running(2).storage().is_copy());
    lab.run("flush 2");
    assert!(!lab.running(2).storage().is_copy());
}

#[test]
fn candidate_that_polls_again_wins_by_a_slow_vote() {
    let lab = &mut three();
    stand(lab);
    let trace = lab.run("flush 1; hang 2; wait 1500ms; deliver; unhang 2; deliver");
    assert_has(&trace, "1 -> 2  PreVote { term: 3");
    assert_lacks(&trace, "2 -> 1  PreVote {");
    assert_lacks(&trace, "PreVoteReply { term: 3");
    assert!(lab.leads(1) && lab.running(1).status().term == 2, "{trace}");
}

#[test]
fn candidate_waits_for_its_own_slow_vote() {
    let lab = &mut three();
    stand(lab);
    let trace = lab.run("hang 1; flush 2; deliver; wait 1500ms; deliver; unhang 1; deliver");
    assert!(lab.leads(1) && lab.running(1).status().term == 2, "{trace}");
}

#[test]
fn slow_leader_steps_down_only_for_a_flush_that_its_latency_does_not_explain() {
    let lab = &mut three();
    for (tenths, leads) in [(15, true), (30, true), (90, false)] {
        lab.run("put 3 a 1; hang 3");
        beats(lab, tenths);
        assert_eq!(lab.leads(3), leads, "{tenths}");
        lab.run("unhang 3");
        let now = lab.now();
        assert!(lab.running(3).slow_fsync(now).is_some());
    }
}
