//! Membership changes through the handles of a running server.

use super::{PATIENCE, Three, at, block, builder, turn, type_of, until};
use async_std::future::timeout;
use copycat::engine::{ConfigurationError, Setting};
use copycat::{Error, LocalNetwork, MemberStatus, MemberType};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

#[derive(Debug, PartialEq, Eq)]
enum Told {
    Joined(u64, MemberType),
    Type(u64, MemberType),
    Status(u64, MemberStatus),
    Left(u64),
}

#[test]
fn listeners_are_notified_of_membership_changes() {
    let _turn = turn();
    let mut three = Three::start(None);
    let (told, heard) = mpsc::channel();
    let first = three.server(1);
    let [joined, typed, status, left] = [told.clone(), told.clone(), told.clone(), told];
    first.on_join(move |id, member_type| joined.send(Told::Joined(id, member_type)).unwrap());
    first.on_type_change(move |id, member_type| typed.send(Told::Type(id, member_type)).unwrap());
    first.on_status_change(move |id, now| status.send(Told::Status(id, now)).unwrap());
    first.on_leave(move |id| left.send(Told::Left(id)).unwrap());
    let next = || heard.recv_timeout(PATIENCE).expect("it is told");

    assert_eq!(three.add(1, 4), Ok(4));
    let fourth = builder(&three.network, None, 4).join([at(2), at(1)]).unwrap();
    assert_eq!(next(), Told::Joined(4, MemberType::Passive));
    assert_eq!(next(), Told::Type(4, MemberType::Active), "it has caught up");
    let cluster = three.server(1).cluster();
    assert_eq!(cluster.members().map(|m| m.id()).collect::<Vec<_>>(), [1, 2, 3, 4]);

    let cluster = block(cluster.member(4).unwrap().demote()).unwrap();
    assert_eq!(next(), Told::Type(4, MemberType::Passive));
    assert_eq!(cluster.member(4).unwrap().member_type(), MemberType::Passive);
    let refused = block(cluster.member(4).unwrap().lead()).unwrap_err();
    assert_eq!(refused, Error::Configuration(ConfigurationError::NotVoter(4)));
    let before = cluster.clone();
    let cluster = block(cluster.member(4).unwrap().promote()).unwrap();
    assert_eq!(next(), Told::Type(4, MemberType::Active));
    let stale = block(before.member(4).unwrap().remove()).unwrap_err();
    assert!(matches!(stale, Error::Configuration(ConfigurationError::Stale { .. })), "{stale:?}");

    assert_eq!(block(cluster.member(4).unwrap().lead()), Ok(4));
    until("it knows it", || fourth.state().leader.filter(|&leader| leader == 4));
    // A member becomes unreachable, and returns.
    for other in 1..=4 {
        three.network.cut(&at(3), &at(other));
    }
    assert_eq!(next(), Told::Status(3, MemberStatus::Unavailable));
    for other in 1..=4 {
        three.network.mend(&at(3), &at(other));
    }
    assert_eq!(next(), Told::Status(3, MemberStatus::Available));
    // The leader itself leaves, and stops.
    block(fourth.leave()).unwrap();
    assert_eq!(next(), Told::Left(4));
    fourth.wait().unwrap();
    assert_eq!(three.add(2, 5), Ok(9));
    let third = three.take(3);
    block(third.leave()).unwrap();
    until("it has ended", || third.probe().has_ended().then_some(()));
    block(third.leave()).unwrap();
    third.wait().unwrap();
    assert_eq!(next(), Told::Left(3));
    assert_eq!(type_of(three.server(1), 3), None);
    assert_eq!(three.sum(1), Ok(9));
    three.shut_down();
    assert!(
        heard.recv().is_err(),
        "nothing else was told, and the listeners are gone with the servers"
    );
}

#[test]
fn a_listener_that_hangs_or_panics_costs_the_server_nothing() {
    let _turn = turn();
    let three = Three::start(None);
    let leader = three.leader();
    let (release, held) = mpsc::channel::<()>();
    let (told, heard) = mpsc::channel();
    let server = three.server(leader);
    let mut calls = 0;
    server.on_state_change(move |_, _| {
        calls += 1;
        assert!(calls > 1, "this listener's first call fails");
        panic!("and there is no second");
    });
    server.on_leader(move |leader, _| {
        let _ = held.recv();
        let _ = told.send(leader);
    });
    let next = (1..=3).find(|&id| id != leader).unwrap();
    assert_eq!(block(server.cluster().member(next).unwrap().lead()), Ok(next));
    for n in 1..=20 {
        assert!(three.add(leader, n).is_ok(), "while its listener hangs");
    }
    assert!(heard.try_recv().is_err());
    drop(release);
    assert_eq!(heard.recv_timeout(PATIENCE), Ok(next));
    three.shut_down();
}

#[test]
fn settings_are_changed_by_the_handle_of_any_server() {
    let _turn = turn();
    let three = Three::start(None);
    until("there are settings", || three.server(1).cluster().id());
    let before = three.server(1).cluster();
    assert_eq!(before.settings().election_timeout, Duration::from_millis(500));
    let named = |value| [(Setting::ElectionTimeout, value)].into_iter().collect();
    let after = block(before.set(named(700))).unwrap();
    assert_eq!(after.settings().election_timeout, Duration::from_millis(700));
    assert!(after.index() > before.index());
    for id in 1..=3 {
        until("it knows them", || {
            (three.server(id).cluster().settings() == after.settings()).then_some(())
        });
    }
    let stale = block(before.set(named(900))).unwrap_err();
    assert!(matches!(stale, Error::Configuration(ConfigurationError::Stale { .. })), "{stale:?}");
    let out = block(after.set(named(1))).unwrap_err();
    assert_eq!(out, Error::Configuration(ConfigurationError::OutOfRange(Setting::ElectionTimeout)));
}

#[test]
fn member_with_the_highest_priority_gets_leadership() {
    let _turn = turn();
    let three = Three::start(None);
    let preferred = three.leader() % 3 + 1;
    // Priorities need a feature level, which rises once the leader has reached all members.
    let cluster = until("the priority is set", || {
        block(three.server(1).cluster().member(preferred)?.set_priority(9)).ok()
    });
    let priorities: Vec<u8> = cluster.members().map(|member| member.priority()).collect();
    assert_eq!(
        (priorities.iter().sum::<u8>(), cluster.member(preferred).unwrap().priority()),
        (19, 9)
    );
    until("it leads", || (three.leader() == preferred).then_some(()));
    three.shut_down();
}

/// Follows the manual: one member starts, and the others join right after it.
#[test]
fn servers_join_one_that_has_only_just_begun() {
    let _turn = turn();
    for _ in 0..4 {
        let network = LocalNetwork::new();
        let servers: Vec<_> = thread::scope(|scope| {
            let first = scope.spawn(|| builder(&network, None, 1).bootstrap([(1, at(1))]).unwrap());
            let others = (2..=4).map(|id| {
                let network = &network;
                scope.spawn(move || builder(network, None, id).join([at(1)]).unwrap())
            });
            let others: Vec<_> = others.collect();
            let joined = others.into_iter().map(|other| other.join().unwrap());
            let mut all = vec![first.join().unwrap()];
            all.extend(joined);
            all
        });
        until("all vote", || {
            let cluster = servers[0].cluster();
            let voting =
                cluster.members().filter(|m| m.member_type() == MemberType::Active).count();
            let ended = servers.iter().find(|server| server.state().leader.is_none());
            (voting == 4 && ended.is_none()).then_some(())
        });
        servers.into_iter().for_each(|server| server.shutdown().unwrap());
    }
}

/// The cluster is young: its servers connected before it had an id.
#[test]
fn a_leader_that_is_removed_through_another_server_answers_that_it_is() {
    let _turn = turn();
    let mut three = Three::start(None);
    let leader = three.leader();
    let other = leader % 3 + 1;
    until("the cluster has an id", || three.server(other).cluster().id());
    let removed = three.server(other).cluster().member(leader).unwrap();
    let left = block(removed.remove()).unwrap();
    assert_eq!((left.members().count(), left.member(leader).is_none()), (2, true));
    three.take(leader).wait().unwrap();
}

#[test]
fn removal_that_is_only_logged_does_not_count_as_leaving() {
    let _turn = turn();
    let three = Three::start(None);
    until("the cluster has an id", || three.server(three.leader()).cluster().id());
    let id = three.leader();
    let server = three.server(id);
    (1..=3).for_each(|other| three.network.cut(&at(id), &at(other)));
    let (me, moment) =
        (server.cluster().member(id).unwrap().by_force(), Duration::from_millis(300));
    assert!(!matches!(block(timeout(moment, me.remove())), Ok(Ok(_))));
    assert_ne!(block(timeout(moment, server.leave())), Ok(Ok(())));
    three.shut_down();
}
