//! The part of a salvage that knows keys and commands.
//!
//! A small value that cannot be read is a mark while the log is replayed. So its key keeps its
//! version, a later put heals it, and its copies are known in the end.

use crate::command::{conditions, puts};
use crate::keys::record::Record;
use crate::{Command, Condition, Store};
use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use copycat_engine::machine::{decode_operation, encode_operation};
use memchr::memmem;
use std::collections::BTreeSet;

/// The mark. It is no number, so that no counter goes on from it.
pub(crate) const UNKNOWN: &[u8] = b"\xff\x00unknown\x8c\x1e\xd5\x47\xb9\x02\x6a\xf3\x91\x5d";

/// Returns the command that stands for an unreadable entry which a snapshot refers to.
#[must_use]
pub fn stand_in(entry: Index) -> Vec<u8> {
    crate::values::damage::lose_command(entry)
}

/// Returns the keys that a damaged command seems to put, and a command that marks them.
#[must_use]
pub fn marking(damaged: &[u8], index: Index) -> Option<(Vec<Vec<u8>>, Vec<u8>)> {
    let keys = Vec::from_iter(puts::decode(damaged, index)?.1.into_iter().map(|(key, _)| key));
    let mark = |key: &Vec<u8>| Command::Put {
        key: key.clone(),
        value: UNKNOWN.to_vec(),
        content_type: String::new(),
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition: Condition::Always,
    };
    let command = encode_operation(&Command::Batch(keys.iter().map(mark).collect()));
    (!keys.is_empty()).then_some((keys, command))
}

/// Returns whether a command has a condition that may be about the value of one of these keys.
#[must_use]
pub fn compares(command: &[u8], keys: &BTreeSet<Vec<u8>>) -> bool {
    !keys.is_empty()
        && decode_operation(command).is_some_and(|decoded| conditions::has_values(&decoded))
        && keys.iter().any(|key| memmem::find(command, key).is_some())
}

/// Returns the command that drops a key.
#[must_use]
pub fn dropping(key: Vec<u8>) -> Vec<u8> {
    encode_operation(&Command::Delete { key, condition: Condition::Always })
}

impl Store {
    fn location_of(&self, record: &Record) -> Option<Location> {
        record.location().map(|at| self.values.resolver().moves.resolve(at))
    }

    /// Returns the commands that log the values again which are intact in `damaged` entries.
    pub fn rescues(
        &self,
        damaged: &BTreeSet<Index>,
        read: impl Fn(&Location) -> Option<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let locations = self.keys.iter().filter_map(|record| self.location_of(record));
        let locations = BTreeSet::from_iter(locations.filter(|at| damaged.contains(&at.index)));
        locations.into_iter().filter_map(|at| Some(self.values.relog(at, read(&at)?))).collect()
    }

    /// Returns the keys whose values are marked, were given up, or are in `damaged` entries.
    #[must_use]
    pub fn unknown_keys(&self, damaged: &BTreeSet<Index>) -> BTreeSet<Vec<u8>> {
        let is_unknown = |record: &&Record| match self.location_of(record) {
            Some(at) => damaged.contains(&at.index) || self.values.resolver().is_lost(record),
            None => record.resident() == Some(UNKNOWN),
        };
        self.keys.iter().filter(is_unknown).map(|record| record.key().to_vec()).collect()
    }
}
