//! The copies and votes that make a majority, and the members that may become part of one.

use super::{Lab, assert_has, assert_lacks, started, three};
use copycat_engine::{AppendOutcome, Message};
use std::time::Duration;

fn beats(lab: &mut Lab, count: usize) -> String {
    (0..count).map(|_| lab.run("beat")).collect()
}

#[test]
fn entry_is_committed_by_the_flush_that_completes_a_majority() {
    for (ids, majority) in [("1 2", 2), ("1 2 3", 2), ("2 3 1", 2), ("1 2 3 4", 3)] {
        let lab = &mut started(&format!("cluster {ids} leader=1; put 1 a 1; wait 100ms; deliver"));
        let commits = |id| lab.run(&format!("flush {id}; deliver")).contains("answers request 1");
        assert_eq!(ids.split(' ').position(commits), Some(majority - 1), "{ids}");
    }
}

/// Figure 8 of the Raft paper.
#[test]
fn copies_of_an_entry_of_an_earlier_term_commit_nothing() {
    let lab = &mut three();
    lab.run("put 3 a 1; deliver; flush");
    lab.elect_successor();
    lab.run("flush 1; deliver 1 2; drop 2 1; flush 2");
    let mut reply = lab.intercept(2, 1);
    for (matched, commit) in [(3, 2), (4, 4)] {
        let Message::AppendReply { outcome, .. } = &mut reply else { panic!() };
        *outcome = AppendOutcome::Matched(matched);
        lab.send(2, 1, reply.clone());
        assert_eq!(lab.running(1).commit_index(), commit);
    }
}

#[test]
fn leader_that_hears_a_majority_grants_no_vote() {
    let lab = &mut three();
    beats(lab, 6);
    let vote = Message::Vote { term: 2, last_index: 9, last_term: 1, transfer: false };
    assert_has(&lab.call(1, 3, vote), "VoteReply { term: 1, granted: false }");
    assert!(lab.leads(3));
}

#[test]
fn candidate_whose_disk_hangs_by_the_last_vote_does_not_win() {
    for (ms, wins) in [(0, true), (20, false)] {
        let lab = &mut three();
        lab.run("put 3 a 1; deliver; hang 1");
        let almost = lab.running(1).flush_stall() - Duration::from_millis(10);
        lab.time += almost;
        lab.run("poll 1");
        assert_has(&lab.send(2, 1, Message::PreVoteReply { term: 2, granted: true }), "Vote {");
        lab.sleep(ms);
        for from in [2, 3] {
            lab.send(from, 1, Message::VoteReply { term: 2, granted: true });
        }
        assert_eq!(lab.running(1).storage().last_term() == 2, wins, "{}", lab.trace);
    }
}

#[test]
fn voter_is_not_removed_if_the_rest_depends_on_a_hung_disk() {
    let lab = &mut three();
    lab.run("put 3 a 1; deliver; hang 1; beat; remove 3 2 0");
    assert_has(&beats(lab, 22), "LosesQuorum");
    assert!(lab.running(3).configuration().is_voter(2));
}

#[test]
fn replacement_gets_its_vote_only_after_it_has_caught_up() {
    let lab = &mut Lab::default();
    lab.options.promotion_lag = 0;
    lab.run("replace; cluster 1 2 3 4 leader=3; turn 3 4 passive 0; beat; beat; beat");
    lab.run("put 3 a 1; settle; wait 100ms; deliver; hang 4; crash 1");
    assert_lacks(&beats(lab, 40), "in place of");
    assert_has(&lab.run("members"), "1 active unavailable");
    assert!(!lab.running(3).configuration().is_voter(4));
    lab.run("unhang 4");
    beats(lab, 10);
    assert!(lab.running(3).configuration().is_voter(4));
}

#[test]
fn new_reserve_resumes_a_discard_that_a_full_disk_has_stopped() {
    for then in ["poll 1", "crash 1; start 1; poll 1"] {
        let lab = &mut three();
        lab.run("turn 3 1 reserve 0; deliver; flush; free 1 4000; beat; beat");
        assert_ne!(lab.running(1).storage().last_index(), 0, "the smallest segment does not fit");
        lab.run("free 1 1000000000");
        lab.run(then);
        assert_eq!(lab.running(1).storage().last_index(), 0, "{then}");
    }
}
