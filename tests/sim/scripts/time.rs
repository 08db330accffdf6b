//! Things that end by log time, across restarts, sleeps and stalls.

use super::Lab;
use copycat_engine::Role;
use copycat_store::Store;
use std::time::Duration;

fn run(lab: &mut Lab, ms: u64) {
    for _ in 0..ms / 20 {
        lab.order("wait 20ms");
        lab.deliver(None);
        lab.order("flush");
    }
}

fn cluster() -> Lab {
    let mut lab = Lab::default();
    lab.order("cluster 1 2 3 leader=3");
    run(&mut lab, 1000);
    lab
}

/// Gives each order a second.
fn orders(lab: &mut Lab, all: &[&str]) {
    for order in all {
        lab.order(order);
        run(lab, 1000);
    }
}

/// Restarts server 1 too quickly for an entry about that, and makes it the leader.
fn hand_to_restarted(lab: &mut Lab) {
    lab.order("crash 1");
    orders(lab, &["start 1", "transfer 3 1"]);
    assert_eq!(lab.running(1).role(), Role::Leader);
}

/// Returns the number of keys after each of these times in milliseconds.
fn keys_after(lab: &mut Lab, times: [u64; 2]) -> [usize; 2] {
    times.map(|ms| {
        run(lab, ms);
        lab.running(3).executor::<Store>().expect("it is here").machine().len()
    })
}

fn assert_session_is_spared_for_a_while(lab: &mut Lab) {
    let open = [1500, 3000].map(|ms| {
        run(lab, ms);
        lab.running(3).status().sessions
    });
    assert_eq!((open, lab.running(3).status().term), ([1, 0], 1));
}

#[test]
fn former_leader_ends_no_key_early() {
    let mut lab = cluster();
    run(&mut lab, 30_000);
    hand_to_restarted(&mut lab);
    orders(&mut lab, &["brief 1 key 10000", "transfer 1 3"]);
    assert_eq!(keys_after(&mut lab, [7000, 2000]), [1, 0]);
}

#[test]
fn restarted_successor_ends_a_key_in_time() {
    let mut lab = cluster();
    lab.order("brief 3 key 20000");
    run(&mut lab, 15_000);
    hand_to_restarted(&mut lab);
    assert_eq!(keys_after(&mut lab, [2000, 2000]), [1, 0]);
}

/// Cuts the power of all servers, and starts them at once.
fn crash_all(lab: &mut Lab) {
    for id in 1..=3 {
        lab.order(&format!("crash {id}"));
        lab.order(&format!("start {id}"));
    }
}

#[test]
fn crashes_delay_a_key_by_a_second_each() {
    let mut lab = cluster();
    lab.order("brief 3 key 20000");
    for _ in 0..2 {
        run(&mut lab, 8500);
        crash_all(&mut lab);
    }
    assert_eq!(keys_after(&mut lab, [2900, 2200]), [1, 0]);
}

#[test]
fn crash_does_not_restart_the_window_of_an_idempotency_key() {
    let mut lab = Lab::default();
    orders(&mut lab, &["limit window 10000", "cluster 1 2 3 leader=3", "keyed 3 name a 1"]);
    let last = lab.running(3).applied();
    run(&mut lab, 7000);
    assert_eq!(lab.running(3).applied(), last, "the log stays at rest");
    crash_all(&mut lab);
    run(&mut lab, 3200);
    let leader = lab.running(3).leader().expect("a leader");
    lab.order(&format!("keyed {leader} name b 1"));
    assert_eq!(keys_after(&mut lab, [0, 500]), [1, 2]);
}

#[test]
fn session_outlives_a_keep_alive_that_waits_for_disks() {
    let mut lab = cluster();
    orders(&mut lab, &["register 3 3000"]);
    let session = lab.running(3).applied();
    lab.order(&format!("alive 3 {session}"));
    lab.deliver(None);
    ["hang 1", "hang 2"].into_iter().for_each(|order| lab.order(order));
    run(&mut lab, 4000);
    ["unhang 1", "unhang 2"].into_iter().for_each(|order| lab.order(order));
    assert_session_is_spared_for_a_while(&mut lab);
}

#[test]
fn session_outlives_a_sleep_of_all_servers() {
    let mut lab = cluster();
    orders(&mut lab, &["register 3 3000"]);
    lab.order("put 3 key value");
    lab.deliver(None);
    lab.order("flush");
    lab.time += Duration::from_secs(4);
    // The replies and the next heartbeats come before any timeout is noticed.
    (0..3).for_each(|_| lab.deliver(None));
    assert_session_is_spared_for_a_while(&mut lab);
}
