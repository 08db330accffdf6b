//! The pace of appends: the members that get an entry at once, and when the others do.

use super::Lab;
use super::rounds::settle;
use copycat_engine::Options;
use std::time::Duration;

/// Starts a cluster whose leader, server 3, has just sent an entry to all.
fn busy(voters: &str, mut options: Options) -> Lab {
    options.append_pace = Duration::from_millis(4);
    let mut lab = Lab { options, ..Lab::default() };
    lab.order(&format!("cluster {voters} leader=3"));
    for order in ["wait 100ms", "wait 10ms", "put 3 a 1"] {
        lab.order(order);
        settle(&mut lab);
    }
    assert_eq!(state(&mut lab), (lab.ids(), true), "after a pause, nothing is held back");
    lab
}

/// Returns the servers that have the leader's last entry, and whether it is committed.
fn state(lab: &mut Lab) -> (Vec<u64>, bool) {
    let leader = lab.running(3).status();
    let mut ids = lab.ids();
    ids.retain(|&id| lab.running(id).status().last_index == leader.last_index);
    (ids, leader.commit == leader.last_index)
}

fn after(lab: &mut Lab, orders: &[&str]) -> (Vec<u64>, bool) {
    orders.iter().for_each(|order| lab.order(order));
    settle(lab);
    state(lab)
}

#[test]
fn majority_gets_an_entry_at_once_and_the_others_after_the_pace() {
    for (voters, majority) in [("1 2 3", vec![1, 3]), ("1 2 3 4 5", vec![1, 2, 3])] {
        let lab = &mut busy(voters, Options::default());
        assert_eq!(after(lab, &["put 3 b 2"]), (majority.clone(), true));
        let due = lab.now().monotonic + Duration::from_millis(4);
        assert_eq!(lab.running(3).deadline(), due);
        assert_eq!(after(lab, &["wait 3ms", "put 3 c 3"]), (majority, true));
        assert_eq!(after(lab, &["wait 1ms"]), (lab.ids(), true));
    }
}

#[test]
fn member_that_stalls_loses_its_place_in_the_majority() {
    let lab = &mut busy("1 2 3", Options::default());
    assert_eq!(after(lab, &["put 3 b 2", "drop 3 1"]), (vec![3], false));
    assert_eq!(after(lab, &["wait 4ms"]), (vec![2, 3], true));
    assert_eq!(after(lab, &["put 3 c 3", "drop 3 1"]), (vec![2, 3], true));
}

#[test]
fn entries_are_not_held_back_from_a_member_whose_reader_waits() {
    let lab = &mut busy("1 2 3", Options::default());
    assert_eq!(after(lab, &["put 3 b 2"]), (vec![1, 3], true));
    let read = format!("get 2 b sequential {}", lab.running(3).status().commit);
    assert_eq!(after(lab, &[&read]), (vec![1, 2, 3], true));
    assert!(lab.trace.contains(": 2 (Sequential)"), "{}", lab.trace);
}

#[test]
fn read_asks_a_majority_at_once_and_the_others_after_the_pace() {
    let answers = |lab: &Lab| lab.trace.matches(": 1 (Linearizable)").count();
    let lab = &mut busy("1 2 3", Options::default());
    after(lab, &["get 3 a linearizable", "drop 3 2"]);
    assert_eq!(answers(lab), 1);
    after(lab, &["get 3 a linearizable", "drop 3 1"]);
    let due = lab.now().monotonic + Duration::from_millis(4);
    assert_eq!((answers(lab), lab.running(3).deadline()), (1, due));
    after(lab, &["wait 4ms"]);
    assert_eq!(answers(lab), 2);
    after(lab, &["get 3 a linearizable", "drop 3 1"]);
    assert_eq!(answers(lab), 3, "server 2 has taken the place of server 1");
}

/// Starts a cluster whose passive member, server 4, has just been fed.
pub(super) fn feeding() -> Lab {
    let feed_pace = Duration::from_millis(20);
    let mut lab = busy("1 2 3", Options { feed_pace, ..Options::default() });
    for order in ["join 3 4 passive", "enter 4 3", "wait 100ms", "wait 100ms", "wait 30ms"] {
        after(&mut lab, &[order]);
    }
    assert!(is_fed(&mut lab, &[1, 2]), "after a pause");
    lab
}

/// Puts a key, and reads it at some members, which thus learn of the commit. Returns whether server
/// 4 has the entry.
fn is_fed(lab: &mut Lab, readers: &[u64]) -> bool {
    lab.order("put 3 b 2");
    settle(lab);
    let commit = lab.running(3).status().commit;
    for id in readers {
        lab.order(&format!("get {id} b sequential {commit}"));
        settle(lab);
    }
    lab.running(4).status().last_index == commit
}

#[test]
fn passive_member_has_a_pace_of_its_own_unless_its_reader_waits() {
    let lab = &mut feeding();
    assert!(!is_fed(lab, &[1, 2]));
    assert_eq!(after(lab, &["wait 19ms"]).0, [1, 2, 3]);
    assert_eq!(after(lab, &["wait 1ms"]).0, [1, 2, 3, 4]);
    assert!(is_fed(lab, &[1, 2, 4]));
}

#[test]
fn passive_member_is_fed_at_once_while_it_may_have_to_replace_a_voter() {
    let lab = &mut feeding();
    lab.order("crash 2");
    for _ in 0..40 {
        lab.order("wait 100ms");
        settle(lab);
    }
    assert!(!lab.running(1).configuration().is_available(2));
    assert!((0..3).all(|_| is_fed(lab, &[1])));
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bug_holds_up_a_commit() {
    let bug = Some(copycat_engine::Bug::MajorityPaced);
    let lab = &mut busy("1 2 3", Options { bug, ..Options::default() });
    assert_eq!(after(lab, &["put 3 b 2"]), (vec![3], false));
}
