//! Machines that are restored from snapshots and from the rest of the log.

use super::Cell;
use super::caller::Pick;
use super::cluster::{Cluster, Level};
use super::machines::{LAST, Last, Letter, Post};
use crate::engine::MemberType;
use crate::engine::machine::StateMachine;

const TIMEOUT_MS: u64 = 10_000;
/// The number of bytes of log entries after which a snapshot is taken.
const SNAPSHOT_BYTES: u64 = 4096;

/// Returns whether all servers have a snapshot, and a log with holes.
fn is_compacted<M: StateMachine + Default>(cluster: &Cluster<M>) -> bool {
    let compacted = |id| {
        let storage = cluster.engine(id).storage();
        storage.snapshot().is_some() && storage.highest_hole() > 0
    };
    cluster.running().all(compacted)
}

/// Kills a server and starts it again. A server whose data was in memory is replaced by a new one.
fn restart<M: StateMachine + Default>(cluster: &mut Cluster<M>, level: Level, id: u64) {
    cluster.kill(id);
    if level == Level::Mapped {
        cluster.start(id);
    } else {
        cluster.remove(id);
        cluster.join(id, MemberType::Active);
    }
    cluster.agree();
}

pub(super) fn snapshots(cell: Cell) {
    let mut cluster = Cluster::<Post>::with(cell.level, 3, SNAPSHOT_BYTES);
    let client = cluster.client(Pick::Any, TIMEOUT_MS);
    let session = cluster.session(client);
    let mut done = 0;
    for id in 1..=3 {
        for _ in 0..10 {
            for _ in 0..100 {
                cluster.submit(client, &Letter::Count);
            }
            cluster.settle(client);
            done += 100;
        }
        cluster.until("the logs are compacted", is_compacted);
        restart(&mut cluster, cell.level, id);
        assert_eq!(cluster.ask_one(client, &(), cell.consistency).1, done);
        done += 1;
        assert_eq!(cluster.do_one(client, &Letter::TellMe).1, done);
    }
    // The snapshots contain sessions, numbers and events.
    assert_eq!(cluster.session(client), session);
    cluster.until("its events", |s| s.clients[client].events().len() == 3);
    cluster.clients[client].check_order();
}

pub(super) fn incremental(cell: Cell) {
    let mut cluster = Cluster::<Last>::with(cell.level, 3, SNAPSHOT_BYTES);
    let client = cluster.client(Pick::Any, TIMEOUT_MS);
    let mut number = 0;
    for id in 1..=3 {
        for _ in 0..10 {
            for _ in 0..100 {
                number += 1;
                cluster.submit(client, &number);
            }
            cluster.settle(client);
        }
        cluster.until("the logs are compacted", is_compacted);
        restart(&mut cluster, cell.level, id);
        let expected: Vec<u64> = (number + 1 - LAST as u64..=number).collect();
        assert_eq!(cluster.ask_one(client, &(), cell.consistency).1, expected);
    }
    cluster.agree();
}
