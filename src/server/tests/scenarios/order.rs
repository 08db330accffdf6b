//! The order in which a program is notified, whatever happens to the servers.

use super::caller::Pick;
use super::cluster::{Cluster, Level};
use super::machines::{Heard, Letter, Post};
use super::{Cell, caller::Notification};
use crate::engine::Consistency;
use copycat_client::Error;

const TIMEOUT_MS: u64 = 5000;

/// Submits commands with a query after each, all in flight at once, and checks their results.
fn pipeline(cluster: &mut Cluster<Post>, client: usize, cell: Cell, done: &mut u64) {
    let mut ordinals = Vec::new();
    for _ in 0..10 {
        let command = cluster.submit(client, &Letter::Count);
        ordinals.push((command, cluster.query(client, &(), cell.consistency)));
    }
    cluster.settle(client);
    for (command, query) in ordinals {
        *done += 1;
        let (at, output) = cluster.output(client, command);
        let (seen_at, seen) = cluster.answer(client, query).expect("an answer");
        assert_eq!(output, *done, "each once, in order");
        // The query may also see what was submitted after it, because nothing waits for a query.
        assert!(seen >= *done && seen_at >= at, "{seen} at {seen_at}, after {done} at {at}");
    }
}

pub(super) fn commands_and_queries_on_one_to_five_servers(cell: Cell) {
    for servers in 1..=5 {
        let (mut cluster, mut done) = (Cluster::<Post>::new(cell.level, servers), 0);
        for pick in [Pick::Leader, Pick::Followers] {
            let client = cluster.client(pick, TIMEOUT_MS);
            pipeline(&mut cluster, client, cell, &mut done);
        }
        // The minority that is lost includes the leader, and the servers that both clients are
        // connected to.
        for _ in 0..(servers - 1) / 2 {
            let leader = cluster.leader();
            cluster.kill(leader);
        }
        for client in 0..2 {
            pipeline(&mut cluster, client, cell, &mut done);
        }
        cluster.agree();
    }
}

pub(super) fn answers_and_events_keep_submission_order(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    for pick in [Pick::Any, Pick::Leader, Pick::Followers] {
        let client = cluster.client(pick, TIMEOUT_MS);
        for _ in 0..10 {
            let notified = cluster.clients[client].notified.len();
            let count = cluster.submit(client, &Letter::Count);
            let tell = cluster.submit(client, &Letter::TellMe);
            let query = cluster.query(client, &(), cell.consistency);
            cluster.settle(client);
            let (first, second) = (cluster.output(client, count), cluster.output(client, tell));
            let seen = cluster.answer(client, query).expect("an answer");
            assert!(first.0 < second.0 && second.0 <= seen.0);
            assert_eq!((second.1, seen.1), (first.1 + 1, first.1 + 1));
            let notified = &cluster.clients[client].notified[notified..];
            let as_should = matches!(
                notified,
                [
                    Notification::Output { .. },
                    Notification::Output { index: at, .. },
                    Notification::Event { index, event: Heard::Count(count) },
                    Notification::Answer { .. },
                ] if index == at && *count == second.1
            );
            assert!(as_should, "command, command, event, query");
        }
        cluster.clients[client].check_order();
    }
}

pub(super) fn one_command_tells_several_sessions(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 5);
    let clients: Vec<usize> =
        (1..=3).map(|at| cluster.client(Pick::This(at), TIMEOUT_MS)).collect();
    let sessions: Vec<u64> = clients.iter().map(|&client| cluster.session(client)).collect();
    let mut expected = Vec::new();
    for _ in 0..10 {
        // One command, and then ten in a row.
        for times in [1, 10] {
            let ordinals: Vec<_> =
                (0..times).map(|_| cluster.submit(0, &Letter::Tell(sessions.clone()))).collect();
            cluster.settle(0);
            for ordinal in ordinals {
                let (index, count) = cluster.output(0, ordinal);
                expected.push((index, Heard::Count(count)));
            }
        }
        cluster.ask_one(1, &(), cell.consistency);
    }
    cluster.until("all are told", |s| {
        clients.iter().all(|&c| s.clients[c].events().len() == expected.len())
    });
    for client in clients {
        assert_eq!(cluster.clients[client].events(), expected);
        cluster.clients[client].check_order();
    }
}

pub(super) fn query_from_event_handler_sees_the_event(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let (teller, client) =
        (cluster.client(Pick::Any, TIMEOUT_MS), cluster.client(Pick::Followers, TIMEOUT_MS));
    let session = cluster.session(client);
    for round in 0..10 {
        cluster.submit(teller, &Letter::Tell(vec![session]));
        cluster.turn(teller);
        cluster.until("the event", |s| s.clients[client].events().len() == round + 1);
        let (index, Heard::Count(count)) = cluster.clients[client].events()[round] else {
            panic!("another event")
        };
        let (seen_at, seen) = cluster.ask_one(client, &(), cell.consistency);
        assert!(seen_at >= index && seen >= count, "the state has what the event tells of");
    }
    cluster.clients[client].check_order();
}

pub(super) fn servers_are_lost(cell: Cell) {
    for (gracefully, the_leader) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut cluster = Cluster::<Post>::new(cell.level, 5);
        let pick = if the_leader { Pick::Leader } else { Pick::Followers };
        let client = cluster.client(pick, TIMEOUT_MS);
        let session = cluster.session(client);
        let mut expected = Vec::new();
        for _ in 0..2 {
            // One command is in flight when the server is lost, and one is submitted after that.
            let before = cluster.submit(client, &Letter::TellMe);
            cluster.turn(client);
            cluster.wait(1);
            let gone = cluster.clients[client].connection.expect("a connection");
            if gracefully {
                cluster.stop(gone);
            } else {
                cluster.kill(gone);
            }
            let after = cluster.submit(client, &Letter::TellMe);
            let query = cluster.query(client, &(), cell.consistency);
            cluster.settle(client);
            for ordinal in [before, after] {
                let (index, count) = cluster.output(client, ordinal);
                expected.push((index, Heard::Count(count)));
            }
            let seen = cluster.answer(client, query).expect("an answer");
            assert_eq!(seen.1, expected.len() as u64, "each command once");
            // A server with its data on disk comes back. One with its data in memory is lost for
            // good.
            if cell.level == Level::Mapped {
                cluster.start(gone);
            }
        }
        cluster.until("all events", |s| s.clients[client].events().len() == expected.len());
        assert_eq!(cluster.clients[client].events(), expected, "each once, in order");
        assert_eq!(cluster.session(client), session);
        cluster.clients[client].check_order();
        cluster.agree();
    }
}

pub(super) fn a_command_outlives_its_leader(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 5);
    let client = cluster.client(Pick::Followers, TIMEOUT_MS);
    let mut done = 0;
    // The commands are in flight, in the leader's log, replicated, or answered when the leader is
    // lost.
    for ms in [0, 1, 2, 3] {
        let ordinals: Vec<_> = (0..50).map(|_| cluster.submit(client, &Letter::Count)).collect();
        let leader = cluster.leader();
        cluster.turn(client);
        cluster.wait(ms);
        cluster.kill(leader);
        cluster.settle(client);
        for ordinal in ordinals {
            done += 1;
            assert_eq!(cluster.output(client, ordinal).1, done, "each once");
        }
        if cell.level == Level::Mapped {
            cluster.start(leader);
        } else if ms > 0 {
            // Only two of five servers may be lost for good.
            break;
        }
    }
    let other = cluster.client(Pick::Any, TIMEOUT_MS);
    let seen = cluster.ask_one(other, &(), cell.consistency).1;
    assert!(seen == done || cell.consistency == Consistency::Sequential && seen <= done);
    cluster.agree();
    assert_eq!(cluster.ask_one(other, &(), cell.consistency).1, done);
}

pub(super) fn a_failed_query_blocks_nothing(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    for pick in [Pick::Leader, Pick::Followers] {
        let client = cluster.client(pick, TIMEOUT_MS);
        let before = cluster.do_one(client, &Letter::Count).1;
        let bad = cluster.ask(client, b"no query".to_vec(), cell.consistency);
        let good = cluster.query(client, &(), cell.consistency);
        let command = cluster.submit(client, &Letter::Count);
        cluster.settle(client);
        assert_eq!(cluster.answer(client, bad).unwrap_err(), Error::Malformed);
        assert!(cluster.answer(client, good).expect("an answer").1 >= before);
        assert_eq!(cluster.output(client, command).1, before + 1);
    }
}

pub(super) fn random_faults_lose_and_repeat_nothing(cell: Cell) {
    let mut cluster = Cluster::<Post>::with(cell.level, 3, 16384);
    cluster.rng = copycat_testkit::Rng::new(cell.consistency as u64 * 2 + cell.level as u64);
    let clients = [Pick::Leader, Pick::Followers].map(|pick| cluster.client(pick, 60_000));
    let mut submitted = Vec::new();
    for _ in 0..60 {
        for client in clients.repeat(3) {
            let command = cluster.submit(client, &Letter::TellMe);
            submitted.push((client, command, cluster.query(client, &(), cell.consistency)));
            cluster.turn(client);
        }
        let [ms, at, other, kind, rest] = [4, 3, 2, 6, 1500].map(|n| cluster.rng.below(n));
        let (at, other) = (at + 1, (at + other + 1) % 3 + 1);
        cluster.wait(ms);
        match kind {
            0 => cluster.kill(at),
            1 => cluster.stop(at),
            2 => cluster.pause(at, 1_500_000),
            3 => cluster.cut_off(clients[usize::from(at == 1)]),
            _ => cluster.cut(at, other),
        }
        cluster.wait(rest);
        cluster.start(at);
        cluster.cut.clear();
    }
    let mut counts = Vec::new();
    for client in clients {
        cluster.settle(client);
        let (mut expected, mut latest) = (Vec::new(), 0);
        for &(_, command, query) in submitted.iter().filter(|one| one.0 == client) {
            let (index, count) = cluster.output(client, command);
            let seen = cluster.answer(client, query).expect("an answer").1;
            assert!(seen >= count.max(latest), "{seen} after {count} and {latest}");
            latest = seen;
            expected.push((index, Heard::Count(count)));
            counts.push(count);
        }
        assert_eq!(cluster.clients[client].events(), expected, "each once, in order");
    }
    counts.sort_unstable();
    assert!(counts.into_iter().eq(1..=submitted.len() as u64), "each command once");
}
