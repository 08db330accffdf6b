//! The times at which a leader wakes up, and at which keys, sessions and leases end.

use super::{Lab, assert_has, started, three};
use std::time::Duration;

#[test]
fn idle_leader_wakes_up_when_a_key_or_a_session_ends() {
    for order in ["brief 1 a 1030", "register 1 1030"] {
        let lab = &mut started(&format!("cluster 1 leader=1; {order}; settle"));
        let (began, applied) = (lab.time, lab.running(1).applied());
        let has_ended = (0..20).any(|_| {
            lab.time = lab.running(1).deadline().max(lab.time);
            lab.run("poll 1; settle");
            lab.running(1).applied() > applied
        });
        assert!(has_ended, "{order}: it wakes up too often");
        let ms = (lab.time - began).as_millis();
        assert!((1030..1100).contains(&ms), "{order}: {ms} ms, and a heartbeat is due at 1100");
    }
}

/// The wall clock of these tests stands still.
#[test]
fn reported_log_time_runs_with_the_monotonic_clock() {
    let lab = &mut started("cluster 1 leader=1");
    let (before, _) = lab.running(1).status().clock;
    (0..20).for_each(|_| drop(lab.run("wait 100ms")));
    assert_eq!(lab.running(1).status().clock, (before + 2000, lab.time));
}

#[test]
fn each_of_two_overlapping_rounds_extends_the_lease() {
    let lab = &mut three();
    lab.run("wait 100ms; deliver 3 1; wait 100ms; deliver");
    let almost = lab.running(3).settings().lease() / 4 - Duration::from_millis(10);
    lab.time += almost;
    assert_has(&lab.run("get 3 a lease"), "nothing (Lease)");
}

/// Any further entry would make the successor's log too short to win.
#[test]
fn leader_that_has_handed_over_ends_no_key_and_no_session() {
    for order in ["brief 3 a 1000", "register 3 1000"] {
        let lab = &mut three();
        lab.run(order);
        (0..9).for_each(|_| drop(lab.run("beat")));
        assert_has(&lab.run("transfer 3 1; drop 3 1"), "TimeoutNow");
        lab.run("crash 1; beat; beat; beat");
        assert!(lab.leads(3));
        assert_eq!(lab.running(3).storage().last_index(), 3, "{order}");
    }
}

#[test]
fn leader_hands_over_while_its_timers_are_lent_out() {
    let lab = &mut Lab::default();
    lab.options.machine_thread = true;
    lab.run("cluster 1 2 3 leader=3");
    let _job = lab.running(3).lend().expect("it goes on").expect("there are entries to apply");
    assert_has(&lab.run("transfer 3 1"), "TimeoutNow");
}
