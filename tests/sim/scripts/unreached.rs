//! Changes and transfers that depend on a member which cannot do its part.

use super::Lab;
use copycat_engine::{Change, Input, Options, Role};

/// Lets time pass in steps of 20 ms, without the messages between some pairs of servers.
fn run(lab: &mut Lab, seconds: u64, is_cut: impl Fn(u64, u64) -> bool) {
    for _ in 0..seconds * 50 {
        lab.order("wait 20ms");
        lab.wire.retain(|&(from, to, _)| !is_cut(from.min(to), from.max(to)));
        lab.deliver(None);
        lab.order("flush");
    }
}

fn cluster(ids: &str, options: Options) -> Lab {
    let mut lab = Lab { options, ..Lab::default() };
    lab.order(&format!("cluster {ids} leader=3"));
    run(&mut lab, 2, |_, _| false);
    lab.order("wait 1ms");
    lab.trace.clear();
    lab
}

/// Returns the trace of the removal of server 2, just after a server has fallen silent.
fn removal(silent: u64, options: Options) -> String {
    let mut lab = cluster("1 2 3", options);
    let configuration = lab.running(3).configuration().index;
    lab.change(3, Change::Remove { id: 2, configuration, force: false });
    run(&mut lab, 2, |low, _| low == silent);
    lab.trace
}

#[test]
fn voter_that_has_just_stopped_does_not_count_for_the_removal_of_another() {
    assert!(removal(1, Options::default()).contains("LosesQuorum"));
    assert!(removal(2, Options::default()).contains("Left"));
    #[cfg(feature = "planted-bugs")]
    if crate::planted::is_planted(copycat_engine::Bug::QuorumOfTheRemembered) {
        let bug = Some(copycat_engine::Bug::QuorumOfTheRemembered);
        assert!(removal(1, Options { bug, ..Options::default() }).contains("no majority"));
    }
}

#[test]
fn member_that_has_just_been_paused_is_not_told_to_take_over() {
    let mut lab = cluster("1 2 3", Options::default());
    lab.order("transfer 3 1");
    run(&mut lab, 1, |low, _| low == 1);
    assert!(lab.trace.contains("NotTransferred") && !lab.trace.contains("TimeoutNow"));
}

#[test]
fn preferred_member_that_cannot_win_is_tried_ever_more_rarely() {
    let mut lab = cluster("1 2 3 4 5", Options::default());
    let is_cut = |low, high| low == 1 && high != 3;
    let prefer = |lab: &mut Lab, id, priority| {
        let configuration = lab.running(3).configuration().index;
        lab.change(3, Change::Priority { id, priority, configuration });
    };
    prefer(&mut lab, 3, 7);
    run(&mut lab, 1, is_cut);
    prefer(&mut lab, 1, 8);
    run(&mut lab, 100, is_cut);
    assert_eq!(lab.trace.matches("3 -> 1  TimeoutNow").count(), 4, "after 0, 10, 30 and 70 s");
    assert_eq!(lab.trace.matches("did not take over").count(), 1);
    prefer(&mut lab, 1, 9);
    run(&mut lab, 2, |_, _| false);
    assert_eq!(lab.running(1).status().role, Role::Leader);
}

#[test]
fn preferred_member_leads_again_only_when_its_disk_has_stopped_hanging() {
    let mut lab = cluster("1 2 3", Options::default());
    let configuration = lab.running(3).configuration().index;
    lab.change(3, Change::Priority { id: 3, priority: 9, configuration });
    run(&mut lab, 1, |_, _| false);
    let leader = |lab: &mut Lab| lab.running(1).status().leader.expect("there is one");
    for _ in 0..4 {
        let id = leader(&mut lab);
        lab.order(&format!("put {id} key value"));
        lab.deliver(None);
        lab.order("hang 3");
        run(&mut lab, 4, |_, _| false);
        lab.order("unhang 3");
        run(&mut lab, 5, |_, _| false);
        assert_ne!(leader(&mut lab), 3);
    }
    let stopping = leader(&mut lab);
    lab.step(stopping, Some(Input::Transfer { target: None, reply: None }));
    run(&mut lab, 1, |_, _| false);
    assert_eq!(leader(&mut lab), 3 - stopping);
    run(&mut lab, 60, |_, _| false);
    assert_eq!(leader(&mut lab), 3);
}

#[test]
fn voter_with_a_hung_disk_is_not_ready_and_does_not_count_for_a_removal() {
    let mut lab = cluster("1 2 3", Options::default());
    lab.order("put 3 key value");
    lab.deliver(None);
    lab.order("hang 1");
    let remove = |lab: &mut Lab| {
        run(lab, 4, |_, _| false);
        let configuration = lab.running(3).configuration().index;
        lab.change(3, Change::Remove { id: 2, configuration, force: false });
        run(lab, 3, |_, _| false);
        let now = lab.now();
        (lab.running(3).configuration().members.len(), lab.running(1).status_at(now).ready)
    };
    assert_eq!(remove(&mut lab), (3, false));
    assert!(lab.trace.contains("LosesQuorum"));
    lab.order("unhang 1");
    assert_eq!(remove(&mut lab), (2, true));
}
