//! Committed entries that reach a member while it still follows a deposed leader.
//!
//! This is figure 8 of the Raft paper. Server 2 leads term 2 and has its own entry 3. A later
//! leader commits the entry 3 of term 1 instead, and neither a feed nor a snapshot shows its term.

use super::snapshots::{fetch, offer};
use super::{Lab, append, assert_has, assert_lacks, entry, three};
use copycat_engine::Message;

fn feed() -> Message {
    let entries = vec![entry(3, 1, "committed")];
    Message::Feed { previous_index: 2, previous_term: 1, entries, commit: 4 }
}

/// Returns the heartbeat that a passive member gets.
fn heartbeat(term: u64, commit: u64, number: u64) -> Message {
    let mut message = append(term, (0, 0), &[], commit);
    let Message::Append { round, .. } = &mut message else { panic!("{message:?}") };
    *round = number;
    message
}

/// Asserts that server 1 reports its committed entry 3 only to a leader that has it.
#[track_caller]
fn assert_told_to_successor_only(lab: &mut Lab) {
    assert_eq!(lab.running(1).commit_index(), 3);
    assert_has(&lab.call(2, 1, heartbeat(2, 2, 10)), "AppendReply term 2 matched 2");
    assert_has(&lab.call(3, 1, heartbeat(3, 4, 1)), "AppendReply term 3 matched 3");
}

#[test]
fn fed_entry_is_acknowledged_to_the_feeder_but_not_to_a_deposed_leader() {
    for sent in [vec![], vec![entry(3, 2, "uncommitted")]] {
        let lab = &mut three();
        lab.call(2, 1, append(2, (2, 1), &sent, 2));
        let trace = lab.call(3, 1, feed());
        assert_has(&trace, "FeedReply matched 3");
        assert_lacks(&trace, "AppendReply term 2 matched 3");
        assert_told_to_successor_only(lab);
    }
}

#[test]
fn entry_that_an_offer_commits_is_not_acknowledged_to_a_deposed_leader() {
    let lab = &mut three();
    lab.run("put 3 a 1; settle");
    lab.call(2, 1, append(2, (2, 1), &[], 2));
    let offer = offer(lab, 3);
    lab.call(3, 1, offer);
    assert_told_to_successor_only(lab);
}

#[test]
fn snapshot_is_not_acknowledged_to_a_deposed_leader() {
    let lab = &mut three();
    lab.run("put 3 a 1; drop 3 1; settle");
    lab.call(2, 1, append(2, (2, 1), &[], 2));
    fetch(lab, 3, 1);
    lab.run("done 1; flush 1");
    assert_told_to_successor_only(lab);
}

#[test]
fn deposed_leader_neither_stops_a_restarted_member_nor_replaces_a_fed_entry() {
    let lab = &mut three();
    lab.call(3, 1, feed());
    lab.restart_with(1, |meta| meta.committed = 3);
    assert_has(&lab.call(2, 1, append(2, (3, 2), &[], 2)), "rejected 3");
    let trace = lab.call(2, 1, append(2, (2, 1), &[entry(3, 2, "uncommitted")], 2));
    assert_has(&trace, "matched 2");
    assert_eq!(lab.running(1).storage().term(3), Some(1));
}
