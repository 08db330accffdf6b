//! The votes that a server grants, and those that a candidate counts.

use super::{Lab, append, assert_has, assert_lacks, entry, started, three, with_loss};
use copycat_engine::{Kind, Message, WireEntry};

fn vote(term: u64) -> Message {
    Message::Vote { term, last_index: 9, last_term: 1, transfer: false }
}

fn poll_granted(term: u64) -> Message {
    Message::PreVoteReply { term, granted: true }
}

fn vote_granted(term: u64) -> Message {
    Message::VoteReply { term, granted: true }
}

/// Lets server 1 time out, and win the poll for a term. Its own vote is not durable yet.
fn stand(lab: &mut Lab, term: u64, supporters: &[u64]) {
    lab.sleep(1000);
    lab.run("poll 1");
    for &from in supporters {
        lab.send(from, 1, poll_granted(term));
    }
    assert_eq!(lab.running(1).status().term, term);
}

#[test]
fn vote_of_an_earlier_term_does_not_count() {
    let lab = &mut three();
    stand(lab, 2, &[2]);
    stand(lab, 3, &[2]);
    lab.call(2, 1, vote_granted(2));
    assert!(!lab.leads(1), "server 2 may elect another server in term 3");
    lab.call(2, 1, vote_granted(3));
    assert!(lab.leads(1));
}

#[test]
fn late_vote_and_granted_poll_do_not_add_up() {
    let lab = &mut started("cluster 1 2 3 4 5 leader=5");
    stand(lab, 2, &[2, 3]);
    assert_has(&lab.run("flush 1; wait 1000ms"), "1 -> 2  PreVote { term: 3");
    lab.call(2, 1, poll_granted(3));
    lab.call(3, 1, vote_granted(2));
    assert!(!lab.leads(1), "it has two of five votes");
}

#[test]
fn poll_of_an_earlier_term_starts_no_election() {
    let lab = &mut three();
    stand(lab, 2, &[2]);
    lab.run("flush 1; wait 1000ms");
    assert_lacks(&lab.call(3, 1, poll_granted(2)), "Vote");
    assert_has(&lab.call(3, 1, poll_granted(3)), "Vote { term: 3");
}

#[test]
fn passive_member_makes_no_majority() {
    let lab = &mut started("cluster 1 2 3 4 leader=3; turn 3 4 passive 0; beat; beat");
    assert_has(&lab.run("wait 1000ms"), "1 -> 2  PreVote");
    assert_lacks(&lab.call(4, 1, poll_granted(2)), "Vote");
    lab.call(2, 1, poll_granted(2));
    lab.call(4, 1, vote_granted(2));
    assert!(!lab.leads(1));
    lab.call(2, 1, vote_granted(2));
    assert!(lab.leads(1));
}

#[test]
fn own_vote_does_not_count_by_the_flush_of_an_earlier_one() {
    let lab = &mut three();
    stand(lab, 2, &[2]);
    lab.run("wait 1000ms; hang 1");
    lab.send(2, 1, poll_granted(3));
    lab.run("unhang 1");
    lab.send(2, 1, vote_granted(3));
    assert!(!lab.leads(1), "after a power cut, it could vote in term 3 again");
    lab.run("flush 1");
    assert!(lab.leads(1));
}

#[test]
fn vote_waits_for_a_flush_that_began_after_it() {
    let lab = &mut three();
    lab.run("put 3 a 1; deliver; hang 1");
    lab.sleep(500);
    assert_lacks(&(lab.send(2, 1, vote(2)) + &lab.run("unhang 1")), "VoteReply");
    assert_has(&lab.run("flush 1"), "VoteReply { term: 2, granted: true }");
}

#[test]
fn vote_is_refused_while_the_leader_may_have_a_lease() {
    let lab = &mut three();
    lab.sleep(499);
    assert_has(&lab.call(2, 1, vote(2)), "VoteReply { term: 1, granted: false }");
    lab.sleep(1);
    assert_has(&lab.call(2, 1, vote(2)), "VoteReply { term: 2, granted: true }");
}

#[test]
fn vote_goes_to_one_candidate_of_the_current_term() {
    let lab = &mut three();
    lab.run("wait 1000ms");
    lab.call(2, 1, Message::PreVoteReply { term: 3, granted: false });
    for (from, term, granted) in [(3, 2, false), (2, 3, true), (3, 3, false), (2, 3, true)] {
        let reply = format!("VoteReply {{ term: 3, granted: {granted} }}");
        assert_has(&lab.call(from, 1, vote(term)), &reply);
    }
}

#[test]
fn server_that_lost_entries_neither_votes_nor_stands() {
    let lab = &mut three();
    assert_has(&lab.call(3, 1, with_loss(append(1, (5, 1), &[], 5), 5)), "lost its log");
    assert_lacks(&lab.call(3, 1, Message::TimeoutNow { term: 1 }), "Vote");
    assert_lacks(&lab.run("wait 1000ms; wait 1000ms"), "1 -> 2  PreVote {");
    let poll = Message::PreVote { term: 2, last_index: 9, last_term: 1 };
    assert_has(&lab.call(2, 1, poll), "granted: false");
    assert_has(&lab.call(2, 1, vote(2)), "granted: false");
}

#[test]
fn winner_without_room_for_its_first_entry_steps_down() {
    let lab = &mut three();
    let kind = Kind::Tick as u8;
    let tick = |index| WireEntry { kind, data: Vec::new().into(), ..entry(index, 1, "") };
    lab.run("free 1 0");
    lab.call(3, 1, append(1, (2, 1), &(3..1000).map(tick).collect::<Vec<_>>(), 2));
    stand(lab, 2, &[2]);
    assert_has(&lab.call(2, 1, vote_granted(2)), "no room for the first entry");
    assert!(!lab.leads(1));
}
