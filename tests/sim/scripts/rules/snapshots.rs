//! Snapshots that arrive while their receiver moves on.

use super::{Lab, append, assert_has, assert_lacks, entry, three};
use copycat_engine::{Message, Work};

/// Lets a server take a snapshot, and returns the offer of it.
pub(super) fn offer(lab: &mut Lab, id: u64) -> Message {
    lab.take_snapshot(id);
    Message::Offer { snapshot: lab.running(id).storage().snapshot().expect("a snapshot").into() }
}

/// Transfers a new snapshot. The receiver installs it with the order `done`.
pub(super) fn fetch(lab: &mut Lab, from: u64, to: u64) {
    let offer = offer(lab, from);
    lab.wire.clear();
    lab.send(from, to, offer);
    lab.run(&format!("deliver; work {to}"));
    assert!(matches!(lab.node(to).work, Some(Work::Stage(_))), "{}", lab.trace);
}

/// Commits two writes without server 1.
fn write_past(lab: &mut Lab) {
    lab.run("put 3 a 1; put 3 a 2; drop 3 1; settle");
}

#[test]
fn member_installs_one_snapshot_after_another() {
    let lab = &mut three();
    for index in [4, 6] {
        write_past(lab);
        fetch(lab, 3, 1);
        lab.run("done 1; flush 1");
        assert_eq!(lab.running(1).applied(), index);
        lab.run("beat");
    }
}

#[test]
fn offer_of_entries_that_are_in_the_log_commits_them() {
    let lab = &mut three();
    lab.run("put 3 a 1; settle; crash 1; start 1");
    let offer = offer(lab, 3);
    lab.call(3, 1, append(1, (2, 1), &[], 2));
    let trace = lab.call(3, 1, offer);
    assert_has(&trace, "matched 3");
    assert_lacks(&trace, "Fetch");
    assert_eq!(lab.running(1).commit_index(), 3);
}

#[test]
fn snapshot_is_installed_when_an_own_one_has_been_flushed() {
    let lab = &mut three();
    lab.run("snapshot 1; work 1; done 1; hang 1");
    write_past(lab);
    fetch(lab, 3, 1);
    lab.run("done 1");
    assert_eq!(lab.running(1).applied(), 2);
    lab.run("unhang 1");
    assert_eq!(lab.running(1).applied(), 4);
}

#[test]
fn snapshot_is_installed_when_the_state_machine_has_returned() {
    let lab = &mut three();
    lab.node(1).options.machine_thread = true;
    lab.run("crash 1; start 1; beat");
    write_past(lab);
    fetch(lab, 3, 1);
    let job = lab.running(1).lend().expect("it goes on").expect("there are entries to apply");
    lab.run("done 1");
    assert_eq!(lab.running(1).commit_index(), 2);
    lab.running(1).take_back(job.run()).expect("it goes on");
    lab.run("poll 1");
    assert_eq!(lab.running(1).commit_index(), 4);
}

#[test]
fn snapshot_ends_the_writes_of_a_deposed_leader() {
    let lab = &mut three();
    lab.run("put 3 a 1; put 3 a 2; flush 3");
    lab.elect_successor();
    lab.run("deliver 1 2; flush 1; flush 2; deliver 2 1; poll 3");
    fetch(lab, 1, 3);
    let trace = lab.run("done 3; flush 3");
    // The snapshot covers the index of the first write, and rules out the second one.
    assert_has(&trace, "request 1: Lost");
    assert_has(&trace, "request 2: NotLeader");
    lab.call(1, 3, append(2, (3, 2), &[entry(4, 2, "new")], 4));
    assert_has(&lab.run("get 3 a sequential 4"), "new (Sequential)");
}

/// The wall clock of these tests stands still.
#[test]
fn log_time_continues_from_an_installed_snapshot() {
    let lab = &mut three();
    lab.run("crash 1; beat; beat; wait 400ms; put 3 a 1; settle; start 1; flush 1");
    fetch(lab, 3, 1);
    lab.run("done 1; flush 1; beat; transfer 3 1; settle");
    let storage = lab.running(1).storage();
    let first = storage.get(4).expect("it is read").expect("an entry");
    assert_eq!(first.term, 2);
    assert!(first.time >= storage.snapshot().expect("a snapshot").time);
}

/// Server 1 has no room for a snapshot beside its log, and server 2 is down.
fn cramped() -> Lab {
    let mut cramped = three();
    let lab = &mut cramped;
    (0..80).for_each(|_| drop(lab.run("fill 3 10; settle")));
    lab.run("crash 1; fill 3 10; settle; fill 3 10; settle; free 1 10000; start 1; crash 2");
    let offer = offer(lab, 3);
    lab.wire.clear();
    lab.trace.clear();
    lab.send(3, 1, offer);
    (0..10).for_each(|_| drop(lab.run("beat")));
    assert_has(&lab.trace, "it needs 1 MiB of free space beside the old log");
    assert!(lab.leads(3) && !lab.running(1).status().lost_log, "{}", lab.trace);
    cramped
}

#[test]
fn full_member_gives_up_its_log_only_when_the_others_commit_without_it() {
    let lab = &mut cramped();
    // No client writes.
    lab.run("start 2");
    (0..150).for_each(|_| drop(lab.run("beat")));
    assert_has(&lab.trace, "its log was given up");
}

#[test]
fn full_member_keeps_the_log_that_the_next_election_needs() {
    let lab = &mut cramped();
    // Its configuration says that the others are a majority. The offers go on, and then the
    // leader is gone.
    (0..150).for_each(|_| drop(lab.run("beat")));
    lab.run("crash 3");
    lab.sleep(5000);
    lab.run("poll 1; start 3");
    (0..50).for_each(|_| drop(lab.run("beat")));
    assert_lacks(&lab.trace, "its log was given up");
    assert!(lab.leads(3), "{}", lab.trace);
}

#[test]
fn member_keeps_its_log_if_its_disk_has_just_got_room() {
    let (full, freed) = (&mut cramped(), &mut cramped());
    full.run("start 2");
    let beats = (0..150).position(|_| full.run("beat").contains("its log was given up"));
    freed.run("start 2");
    (0..beats.expect("it is given up")).for_each(|_| drop(freed.run("beat")));
    // The room comes after the member's regular look at its disk, and before the heartbeat.
    freed.run("wait 100ms; free 1 100000000; settle");
    (0..50).for_each(|_| drop(freed.run("beat")));
    assert_lacks(&freed.trace, "its log was given up");
    assert_eq!(freed.running(1).commit_index(), freed.running(3).commit_index());
}
