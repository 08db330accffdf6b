//! The senders that count as members, and members that give up their state.

use super::{Lab, assert_has, assert_lacks, started, three};
use copycat_engine::{AppendOutcome, Input, LEVEL, Message};

/// Reports a handshake with server 1 to the leader. Returns the identity that is recorded then.
fn meet(lab: &mut Lab, identity: u64, cluster: u128) -> Option<u64> {
    lab.input(3, Input::Peer { id: 1, identity, cluster, http: String::new(), level: LEVEL });
    lab.run("beat; beat");
    lab.running(3).configuration().members[&1].identity
}

/// Returns a cluster that has recorded the identity of server 1, and the cluster's id.
fn identified() -> (Lab, u128) {
    let mut lab = three();
    let cluster = lab.cluster(3);
    assert_eq!(meet(&mut lab, 11, cluster), Some(11));
    (lab, cluster)
}

#[test]
fn only_the_first_directory_of_this_cluster_is_recorded() {
    let lab = &mut three();
    let cluster = lab.cluster(3);
    assert_eq!(meet(lab, 99, cluster ^ 2), None);
    assert_eq!(meet(lab, 11, 0), Some(11));
    assert_eq!(meet(lab, 99, 0), Some(11), "a wiped disk has forgotten its votes and entries");
}

#[test]
fn acknowledgement_of_another_directory_does_not_count() {
    let (mut lab, cluster) = identified();
    lab.run("put 3 a 1; deliver; flush");
    let reply = lab.intercept(1, 3);
    let of = |identity| Input::Message { from: 1, identity, cluster, message: reply.clone() };
    assert_eq!(lab.input(3, of(99)), "  3 refuses 1\n");
    assert_has(&lab.input(3, of(11)), "Put { created: true }");
}

#[test]
fn removed_and_foreign_servers_get_no_vote() {
    let ask = |lab: &mut Lab, from, cluster| {
        let message = Message::Vote { term: 2, last_index: 9, last_term: 1, transfer: false };
        lab.input(2, Input::Message { from, identity: from * 11, cluster, message })
    };
    let (mut lab, cluster) = identified();
    lab.run("remove 3 1 0; beat; beat");
    assert_has(&ask(&mut lab, 1, cluster), "2 refuses 1");
    assert_has(&ask(&mut lab, 7, cluster ^ 2), "2 refuses 7");
    // Neither of these two knows the id of its cluster yet.
    assert_has(&ask(&mut started("cluster 1 2 3"), 7, 0), "2 refuses 7");
}

#[test]
fn change_without_effect_is_answered() {
    let trace = three().run("turn 3 1 active 0");
    assert_has(&trace, "3 answers request 1: index 0");
    assert_lacks(&trace, "Append");
}

#[test]
fn configuration_is_not_reported_by_a_flush_that_began_before_its_commit() {
    let reported = |lab: &mut Lab| {
        lab.run("drop 1 3; wait 100ms; deliver 3 1");
        let Message::AppendReply { configuration, .. } = lab.intercept(1, 3) else { panic!() };
        configuration
    };
    let lab = &mut three();
    lab.run("join 3 4 reserve; deliver; hang 1; beat; beat; unhang 1");
    assert_eq!((lab.running(1).commit_index(), reported(lab)), (3, 2));
    lab.run("flush 1");
    assert_eq!(reported(lab), 3);
}

#[test]
fn new_reserve_declines_its_reads() {
    let lab = &mut three();
    lab.run("get 1 a sequential 9; turn 3 1 reserve 0");
    assert_has(&lab.run("beat; beat"), "1 answers request 1: NotLeader");
    assert_has(&lab.run("get 1 a sequential 0"), "Behind");
}

#[test]
fn former_leader_that_becomes_a_reserve_reports_unknown_outcomes() {
    let lab = &mut three();
    lab.run("put 3 a 1; deliver; flush");
    lab.elect_successor();
    lab.run("deliver 1 2; flush 1; flush 2; deliver 2 1; turn 1 3 reserve 0; drop 1 3");
    assert_has(&lab.run("beat; beat"), "3 answers request 1: Lost");
    assert_has(&lab.run("get 1 a; settle"), "1 (Linearizable)");
}

#[test]
fn leader_keeps_its_log_until_it_has_handed_over() {
    let lab = &mut three();
    // The write keeps every successor behind when the demotion is committed.
    lab.run("turn 3 3 reserve 0; deliver; flush; put 3 a 1; deliver; poll 3");
    assert!(lab.leads(3));
    assert_eq!(lab.running(3).commit_index(), 3);
    lab.run("beat; beat");
    assert!(lab.leads(1) || lab.leads(2));
    assert_eq!(lab.running(3).storage().last_index(), 0);
}

#[test]
fn discarded_log_is_no_loss_and_its_member_can_vote_again() {
    let lab = &mut three();
    lab.run("put 3 a 1; settle; turn 3 1 reserve 0; beat; beat");
    assert_eq!(lab.running(1).storage().last_index(), 0);
    assert_lacks(&lab.run("turn 3 1 active 4; beat; beat; beat; beat; beat"), "Trouble");
    assert_has(&lab.run("crash 2; put 3 a 2; settle"), "Put { created: false }");
}

#[test]
fn replies_about_a_discarded_log_belong_to_another_start() {
    let start = |lab: &mut Lab| {
        lab.run("wait 100ms; deliver 3 1");
        let Message::AppendReply { incarnation: start, .. } = lab.intercept(1, 3) else { panic!() };
        start
    };
    let lab = &mut three();
    let before = start(lab);
    lab.run("turn 3 1 reserve 0; beat; beat");
    assert_ne!(start(lab), before);
}

#[test]
fn leader_that_is_promoted_again_before_it_hands_over_keeps_its_log() {
    let lab = &mut three();
    lab.run("turn 3 3 reserve 0; turn 3 3 passive 3; settle");
    assert!(!lab.leads(3));
    lab.run("poll 3");
    assert_eq!(lab.running(3).applied(), 4);
}

#[test]
fn member_that_lags_gets_its_vote_only_after_it_has_caught_up() {
    let lab = &mut Lab::default();
    lab.options.promotion_lag = 1;
    lab.run("cluster 1 2 3 leader=3; turn 3 1 passive 0; beat; beat; beat");
    lab.run("put 3 a 1; put 3 a 2; deliver; flush; deliver; turn 3 1 active 3");
    assert!(!lab.running(3).configuration().is_voter(1));
    lab.run("beat; beat; beat; beat");
    assert!(lab.running(3).configuration().is_voter(1));
}

#[test]
fn new_server_takes_no_cluster_id_from_a_minority() {
    let lab = &mut started("cluster 1 2 3");
    for (id, known) in [(2, 0), (3, 7)] {
        let (identity, http) = (id * 11, String::new());
        lab.input(1, Input::Peer { id, identity, cluster: 7, http, level: LEVEL });
        assert_eq!(lab.running(1).cluster(), known);
    }
}

#[test]
fn member_gets_its_vote_only_when_it_knows_the_configuration() {
    let lab = &mut three();
    lab.run("turn 3 1 passive 0; beat; beat; beat; join 3 4 reserve; settle; wait 100ms");
    lab.run("deliver 3 2; deliver 2 1; flush 1; deliver 3 1");
    // The entry of a configuration can be durable before the record of its commit is.
    let mut reply = lab.intercept(1, 3);
    let Message::AppendReply { configuration, outcome, .. } = &mut reply else { panic!() };
    (*configuration, *outcome) = (3, AppendOutcome::Matched(4));
    lab.send(1, 3, reply);
    lab.run("turn 3 1 active 4; drop 1 3; deliver 2 3");
    assert!(!lab.running(3).configuration().is_voter(1));
    lab.run("beat; beat; beat; beat");
    assert!(lab.running(3).configuration().is_voter(1));
}

#[test]
fn member_gets_no_vote_that_a_late_append_could_take_away() {
    let lab = &mut three();
    lab.run("turn 3 1 passive 0; beat; beat; beat; put 3 a 1; wait 100ms; deliver 3 1");
    let whole = lab.intercept(1, 3);
    let mut report = whole.clone();
    let Message::AppendReply { lost, .. } = &mut report else { panic!() };
    *lost = true;
    // The leader asks for the log through entry 4, and the member recovers only through entry 3.
    lab.send(1, 3, report);
    lab.send(1, 3, whole);
    lab.run("deliver 3 2; deliver 2 3; turn 3 1 active 3");
    assert!(!lab.running(3).configuration().is_voter(1));
    lab.run("beat; beat; beat; beat");
    assert!(lab.running(3).configuration().is_voter(1));
}

#[test]
fn founder_follows_a_later_member_before_it_sees_the_id_committed() {
    let lab = &mut started("cluster 1 2 3; crash 1; crash 2");
    lab.sleep(2000);
    lab.run("start 1; poll 3");
    for _ in 0..9 {
        if lab.running(1).configuration().cluster == 0 {
            lab.run("deliver 1 3; flush 3; deliver 3 1; flush 1");
        }
    }
    let cluster = lab.running(1).configuration().cluster;
    assert!(cluster != 0 && lab.cluster(1) == 0, "{}", lab.trace);
    lab.sleep(20_000);
    let message = super::append(2, (lab.running(1).storage().last_index(), 1), &[], 0);
    let of = |cluster| Input::Message { from: 7, identity: 77, cluster, message: message.clone() };
    assert_has(&lab.input(1, of(cluster ^ 2)), "1 refuses 7");
    let trace = lab.input(1, of(cluster));
    assert_eq!(lab.running(1).status().leader, Some(7), "{trace}");
}
