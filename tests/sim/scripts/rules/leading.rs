//! The acknowledgements that a leader counts, and the end of its leadership.

use super::{assert_has, assert_lacks, started, three};
use copycat_engine::Input;

#[test]
fn acknowledgement_from_before_a_restart_does_not_count() {
    let lab = &mut three();
    lab.run("crash 2; save 1; put 3 a 1; deliver; flush");
    let late = lab.intercept(1, 3);
    lab.run("crash 1; restore 1; start 1; flush 1; wait 100ms; deliver 3 1; deliver 1 3");
    assert_lacks(&lab.send(1, 3, late), "answers");
    assert_has(&lab.run("settle"), "Put { created: true } at 3");
}

#[test]
fn loss_of_one_acknowledged_entry_is_noticed() {
    let lab = &mut three();
    lab.run("save 1; put 3 a 1; settle; crash 1; restore 1; start 1");
    assert_has(&lab.run("beat"), "server 1 has less than it had acknowledged (through entry 3)");
}

#[test]
fn loss_is_noticed_after_a_start_that_acknowledged_nothing() {
    let lab = &mut three();
    lab.run("save 1; put 3 a 1; settle; crash 1; put 3 a 2; settle; start 1; flush 1");
    assert_has(&lab.run("wait 100ms; deliver 3 1; deliver 1 3; drop 3 1"), "rejected 4");
    lab.run("crash 1; restore 1; start 1");
    assert_has(&lab.run("beat"), "server 1 has less than it had acknowledged (through entry 3)");
}

#[test]
fn member_that_recovers_before_it_hears_of_its_loss_counts_again() {
    let lab = &mut three();
    lab.run("crash 2; save 1; put 3 a 1");
    let duplicate = lab.intercept(3, 1);
    lab.call(3, 1, duplicate.clone());
    lab.run("settle; crash 1; restore 1; start 1; flush 1");
    assert_has(&lab.run("wait 100ms; deliver 3 1; deliver 1 3; drop 3 1"), "recover to 3");
    lab.call(3, 1, duplicate);
    assert_has(&lab.run("put 3 a 2; beat; beat"), "Put { created: false }");
}

#[test]
fn writes_beyond_the_log_of_the_next_leader_are_declined_once() {
    let lab = &mut three();
    lab.run("put 3 a 1; put 3 a 2");
    lab.elect_successor();
    assert_has(&lab.run("beat; beat"), "3 answers request 2: NotLeader");
    assert_eq!(lab.running(3).commit_index(), 3);
    assert_lacks(&lab.run("put 1 a 3; beat; beat"), "3 answers");
}

#[test]
fn leader_with_a_hung_disk_steps_down() {
    for only_promises in [false, true] {
        let lab = &mut three();
        lab.run("put 3 a 1");
        let (now, engine) = (lab.now(), lab.running(3));
        let job = if only_promises { engine.flush_promises(now) } else { engine.flush(now) };
        assert!(job.is_some());
        (0..20).for_each(|_| drop(lab.run("beat")));
        assert!(lab.leads(3));
        assert_has(&lab.run("beat"), "its disk does not finish a flush");
    }
}

#[test]
fn sole_voter_that_slept_keeps_its_sessions() {
    let lab = &mut started("cluster 1 leader=1; register 1 1000; settle");
    lab.run("wait 5000ms; beat; beat");
    assert_has(&lab.run("number 1 3 1 a 1; settle"), "Put { created: true }");
}

#[test]
fn short_stalls_of_a_sole_voter_keep_no_dead_session_alive() {
    let lab = &mut started("cluster 1 leader=1; register 1 8000; settle");
    for _ in 0..3 {
        assert_eq!(lab.running(1).status().sessions, 1);
        lab.run("wait 800ms");
        (0..20).for_each(|_| drop(lab.run("beat")));
    }
    let status = lab.running(1).status();
    assert_eq!((status.sessions, status.term), (0, 1));
}

#[test]
fn stopping_leader_replaces_a_successor_whose_connection_breaks() {
    let lab = &mut three();
    let stop = Input::Transfer { target: None, reply: None };
    assert_has(&lab.input(3, stop), "3 -> 2  TimeoutNow");
    assert_has(&lab.input(3, Input::Disconnected(2)), "3 -> 1  TimeoutNow");
}

#[test]
fn stopping_leader_lets_a_restarted_successor_hear_it_first() {
    let stop = || Input::Transfer { target: None, reply: None };
    let restarted = || {
        let mut lab = three();
        // The first handshake is recorded in an entry.
        for then in ["settle; beat; crash 2; start 2", "flush 2"] {
            let (cluster, http, level) = (lab.cluster(3), String::new(), copycat_engine::LEVEL);
            lab.input(3, Input::Peer { id: 2, identity: 22, cluster, http, level });
            lab.run(then);
        }
        lab
    };
    assert_has(&restarted().input(3, stop()), "3 -> 1  TimeoutNow");

    let lab = &mut restarted();
    lab.run("crash 1");
    lab.input(3, Input::Disconnected(1));
    assert_lacks(&lab.input(3, stop()), "TimeoutNow");
    lab.run("wait 100ms; settle");
    assert!(lab.leads(2));
}

/// Any further entry would make the successor's log too short to win.
#[test]
fn leader_that_has_handed_over_appends_no_tick_and_no_change() {
    for (before, after) in [
        ("brief 3 a 50; settle", "wait 100ms"),
        ("join 3 4 reserve; join 3 5 reserve; deliver; flush 1; deliver", "flush 3"),
    ] {
        let lab = &mut three();
        lab.run(before);
        assert_has(&lab.run("transfer 3 1"), "TimeoutNow");
        lab.run(after);
        let status = lab.running(3).status();
        assert_eq!((status.commit, status.last_index), (3, 3), "{before}");
    }
}

#[test]
fn old_entries_wait_for_a_read_on_another_thread_and_heartbeats_do_not() {
    let lab = &mut three();
    lab.running(3).read_elsewhere();
    lab.run("crash 1; put 3 a 1; put 3 a 2");
    (0..30).for_each(|_| drop(lab.run("beat")));
    let trace = lab.run("start 1; beat; beat; beat");
    assert_has(&trace, "3 -> 1  Append");
    assert_eq!(lab.running(1).storage().last_index(), 2, "{trace}");
    let (now, leader) = (lab.now(), lab.running(3));
    while let Some(job) = leader.read_job() {
        leader.has_read(now, job.run());
    }
    lab.run("poll 3; settle");
    assert!(lab.running(1).storage().last_index() >= 4, "{}", lab.trace);
}
