//! The end of an entry of which no member has a good copy.
//!
//! Each large value has its own checksum, so those that are intact on some member are logged again.
//! The others are lost: their records stay, and refer to the entry that gave them up. Small values
//! are in memory, and go into the snapshots from then on.

use super::Values;
use super::resolver::ValueResolver;
use crate::history::History;
use crate::keys::Keys;
use crate::keys::record::Record;
use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use copycat_engine::machine::{decode_operation, encode_operation};
use copycat_protocol::report::NAMED_KEYS;
use copycat_protocol::store::values::Command;
use std::collections::{BTreeMap, BTreeSet};

impl ValueResolver {
    /// Counts the beginning or the end of a use, if it is that of a lost value.
    pub(super) fn count_lost(&mut self, at: Location, change: i64) {
        if self.lost.is_empty() {
            return;
        }
        let entry = self.moves.resolve(at).index;
        if let Some((_, uses)) = self.lost.entries.get_mut(&entry) {
            *uses = uses.saturating_add_signed(change);
            if *uses == 0 {
                self.lost.entries.remove(&entry);
            }
        }
    }
}

/// Returns the encoded command that gives up an entry.
pub(crate) fn lose_command(entry: Index) -> Vec<u8> {
    encode_operation(&crate::Command::Values(Command::Lose(entry)))
}

/// Returns whether an encoded command gives up any.
pub(crate) fn is_lose_command(command: &[u8]) -> bool {
    matches!(decode_operation(command), Some(crate::Command::Values(Command::Lose(_))))
}

impl Values {
    pub(super) fn is_in(&self, record: &Record, entry: Index) -> bool {
        record.location().is_some_and(|at| self.resolver().moves.resolve(at).index == entry)
    }

    /// Returns the values that are now in an entry, by their first locations, with their uses.
    pub(super) fn values_in(
        &self,
        keys: &Keys,
        history: &History,
        entry: Index,
    ) -> BTreeMap<Location, u32> {
        let all = keys.iter().filter_map(Record::location).chain(history.uses());
        let mut found = BTreeMap::new();
        for at in all.filter(|&at| self.resolver().moves.resolve(at).index == entry) {
            *found.entry(at).or_default() += 1;
        }
        found
    }

    /// Returns the first keys whose values are in an entry.
    pub(crate) fn keys_in(&self, keys: &Keys, entry: Index) -> Vec<Vec<u8>> {
        let holds = |record: &&Record| {
            self.is_in(record, entry) || record.is_in_log() && record.version() == entry
        };
        keys.iter().filter(holds).take(NAMED_KEYS).map(|record| record.key().to_vec()).collect()
    }

    /// Returns the commands that release a damaged entry. `copies` are the members' data of it.
    pub(crate) fn release_commands(
        &self,
        keys: &Keys,
        history: &History,
        entry: Index,
        copies: &[&[u8]],
    ) -> Vec<Vec<u8>> {
        let moves = &self.resolver().moves;
        let locations: BTreeSet<_> =
            self.values_in(keys, history, entry).into_keys().map(|at| moves.resolve(at)).collect();
        let intact = locations.into_iter().filter_map(|at| {
            let mut found = copies.iter().filter_map(|data| data.get(at.range()));
            let value = found.find(|value| crc32c::crc32c(value) == at.checksum)?;
            Some(self.relog(at, value.to_vec()))
        });
        intact.chain([lose_command(entry)]).collect()
    }

    /// Returns the command that takes an intact value out of its damaged entry.
    pub(crate) fn relog(&self, at: Location, value: Vec<u8>) -> Vec<u8> {
        encode_operation(&crate::Command::Values(match self.batches.has(at.index) {
            true => Command::Move { from: at.index, offset: at.offset, value },
            false => Command::Rescue { from: at.index, value },
        }))
    }

    /// Returns the number of keys whose values are lost, and the first of them.
    pub(crate) fn lost_keys(&self, keys: &Keys) -> (u64, Vec<Vec<u8>>) {
        let resolver = self.resolver();
        let once = resolver.lost.entries.values().flat_map(|(names, _)| names.iter());
        let still = once.filter(|key| keys.get(key).is_some_and(|record| resolver.is_lost(record)));
        let still: BTreeSet<_> = still.collect();
        (still.len() as u64, still.into_iter().take(NAMED_KEYS).map(|key| key.to_vec()).collect())
    }
}
