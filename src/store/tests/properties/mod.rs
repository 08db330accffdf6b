//! Safety rules of the store and its executor, tested with random entries. The seeds are fixed, and
//! the tests use only encoded entries and queries.

mod commands;
mod dice;
mod entries;
mod etcd_rights;
mod extended_commands;
mod growth;
mod logged_values;
mod permits;
mod pinned;
mod rights;
mod shipping;
mod short_history;
mod snapshots;
mod undo;
mod variants;

use super::{exceeded, traits};
use crate::{Answer, LockState, Query, Store};
use copycat_engine::SessionId;
use copycat_engine::machine::{Applied, Ask, Executor, Outcome};
use copycat_engine::machine::{decode_operation, decode_query_output, encode_operation, operation};
use copycat_engine::{Kind, LEVEL, OLDEST_LEVEL, encode};
use copycat_protocol::access::{AccessChange, MEMBER};
use copycat_storage::EntryRef;
use dice::{Dice, NAMES};
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
struct Entry {
    kind: Kind,
    session: SessionId,
    /// The number in the session, or without a session the token.
    sequence: u64,
    data: Vec<u8>,
}

impl Entry {
    /// Returns an entry with all rights.
    fn new(kind: Kind, data: Vec<u8>) -> Self {
        Self { kind, session: 0, sequence: MEMBER, data }
    }

    fn command(session: SessionId, data: Vec<u8>) -> Self {
        let sequence = if session == 0 { MEMBER } else { 0 };
        Self { kind: Kind::Command, session, sequence, data }
    }

    fn access(change: &AccessChange) -> Self {
        Self::new(Kind::Access, encode(change))
    }
}

/// A store in its executor, with the entries that it holds and the log time of the next one.
struct World {
    executor: Executor<Store>,
    held: BTreeMap<u64, Vec<u8>>,
    time: u64,
}

impl World {
    fn of_log() -> Self {
        Self { executor: Executor::of_log(Store::default()), held: BTreeMap::new(), time: 1000 }
    }

    fn new(level: u32) -> Self {
        let mut world = Self::of_log();
        world.executor.raise_level(level);
        world
    }

    fn apply(&mut self, &Entry { kind, session, sequence, ref data }: &Entry) -> Applied {
        let (index, time, kind) = (self.executor.applied() + 1, self.time, kind as u8);
        let entry = EntryRef { index, term: 7, time, session, sequence, kind, mode: 0, data };
        let applied = self.executor.apply(entry).unwrap();
        self.held.extend(applied.held.then(|| (index, operation(&entry).unwrap())));
        self.held.retain(|index, _| !applied.released.contains(index));
        applied
    }

    /// Replaces the state by a snapshot of another world.
    fn load(&mut self, other: &Self) {
        let (bytes, _) = other.executor.freeze().write();
        self.executor.install(&bytes, &|index| other.held.get(&index).cloned()).unwrap();
        (self.held, self.time) = (other.held.clone(), other.time);
    }

    /// Answers an encoded query with all rights.
    fn ask(&self, query: Vec<u8>) -> Vec<u8> {
        match self.executor.ask(&Ask::Machine(query).by(MEMBER)) {
            Some(Outcome::Output(bytes)) => bytes,
            other => panic!("{other:?}"),
        }
    }

    fn query(&self, query: &Query) -> Answer {
        decode_query_output::<Store>(&self.ask(encode_operation(query))).unwrap()
    }

    fn locks(&self) -> Vec<LockState> {
        match self.query(&Query::LockStates { after: None, limit: 99 }) {
            Answer::LockStates { locks, .. } => locks,
            other => panic!("{other:?}"),
        }
    }
}
