//! The entries that a follower accepts, and the state that a start derives from them.

use super::{Lab, append, assert_has, entry, started, three, with_loss};
use copycat_engine::{Fatal, Input};

/// Returns a cluster in which server 1 has an uncommitted entry 3 of term 1.
fn with_an_entry() -> Lab {
    let mut lab = three();
    assert_has(&lab.call(3, 1, append(1, (2, 1), &[entry(3, 1, "own")], 2)), "matched 3");
    lab
}

#[test]
fn append_after_an_entry_of_another_term_is_rejected() {
    let lab = &mut with_an_entry();
    let trace = lab.call(2, 1, append(3, (3, 2), &[entry(4, 3, "next")], 4));
    assert_has(&trace, "rejected 3, has 1 from 3");
    assert_eq!(lab.running(1).commit_index(), 2);
}

#[test]
fn entry_of_an_earlier_term_does_not_disprove_a_loss() {
    let lab = &mut with_an_entry();
    assert_has(&lab.call(2, 1, with_loss(append(2, (2, 1), &[], 3), 3)), "lost its log");
}

#[test]
fn conflict_on_a_full_disk_is_not_acknowledged() {
    let lab = &mut with_an_entry();
    let conflict = append(2, (2, 1), &[entry(3, 2, "other")], 3);
    lab.run("free 1 0");
    assert_has(&lab.call(2, 1, conflict.clone()), "matched 2");
    assert_eq!(lab.running(1).commit_index(), 2);
    lab.run("free 1 100000000; wait 200ms");
    assert_has(&lab.call(2, 1, conflict), "matched 3");
}

/// An orderly stop records the commit index. Only servers on older copies of their directories can
/// elect a leader that commits other entries there, or uses their term again.
#[test]
fn server_stops_rather_than_replace_an_entry_recorded_as_committed() {
    for (message, stops) in [
        (append(1, (2, 1), &[entry(3, 1, "own")], 2), false),
        (append(1, (2, 1), &[entry(3, 1, "other")], 2), true),
        (append(2, (2, 1), &[entry(3, 2, "other")], 3), true),
        (append(2, (3, 2), &[], 3), true),
    ] {
        let lab = &mut with_an_entry();
        lab.restart_with(1, |meta| meta.committed = 3);
        let (now, cluster) = (lab.now(), lab.cluster(1));
        match lab.node(1).step(now, Input::Message { from: 2, identity: 22, cluster, message }) {
            Ok(()) if !stops => {}
            Err(Fatal::Forgotten(3)) if stops => {}
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn commit_recorded_for_a_lost_log_does_not_bind_the_next_one() {
    let lab = &mut with_an_entry();
    lab.restart_with(1, |meta| (meta.committed, meta.lost) = (9, true));
    lab.call(2, 1, with_loss(append(2, (2, 1), &[entry(3, 2, "other")], 3), 3));
    let meta = lab.running(1).storage().meta();
    assert_eq!((meta.lost, meta.committed), (false, 3));
}

#[test]
fn start_takes_the_term_of_a_log_that_reached_the_disk_first() {
    let lab = &mut three();
    lab.call(2, 1, append(2, (2, 1), &[entry(3, 2, "new")], 2));
    lab.restart_with(1, |meta| (meta.term, meta.vote) = (1, 3));
    let status = lab.running(1).status();
    assert_eq!((status.term, status.vote), (2, 0));
}

/// The wall clock of these tests stands still.
#[test]
fn log_time_continues_after_a_restart() {
    let last_time = |lab: &mut Lab| {
        let storage = lab.running(1).storage();
        storage.get(storage.last_index()).expect("it is read").expect("an entry").time
    };
    for has_snapshot in [false, true] {
        let lab = &mut started("cluster 1 leader=1; wait 400ms; put 1 a 1; settle");
        let before = last_time(lab);
        if has_snapshot {
            lab.take_snapshot(1);
        }
        lab.run("crash 1; start 1; wait 500ms; settle");
        assert!(lab.leads(1) && last_time(lab) >= before);
    }
}

#[test]
fn stale_query_sees_exactly_the_entries_that_are_recorded_as_committed() {
    let ask = copycat_engine::machine::Ask::Sessions { after: 0, limit: 1 };
    for (committed, lost, seen) in [(2, false, Some(2)), (3, false, Some(3)), (3, true, None)] {
        let lab = &mut with_an_entry();
        lab.restart_with(1, |meta| (meta.committed, meta.lost) = (committed, lost));
        lab.running(1).recall_commit();
        lab.run("wait 1ms");
        let engine = lab.running(1);
        let read = |least| engine.query_stale(least, &ask).unwrap().ok().map(|it| it.index);
        assert_eq!([read(0), read(committed + 1)], [seen, None]);
        assert!(engine.query_now(0, &ask).is_none());
    }
}
