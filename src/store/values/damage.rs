//! The end of an entry of which no member has a good copy.
//!
//! Each large value has its own checksum, so those that are intact on some member are logged again.
//! The others are lost: their records stay, and refer to the entry that gave them up. Small values
//! are in memory, and go into the snapshots from then on.

use super::reader::{Forward, Reader};
use crate::{Context, Event, Record, Store, encode_operation};
use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use copycat_protocol::report::NAMED_KEYS;
use copycat_protocol::store::values::Command;
use serde_bytes::ByteBuf;
use std::collections::{BTreeMap, BTreeSet};

impl Reader {
    /// Counts the beginning or the end of a use, if it is that of a lost value.
    pub(super) fn count_lost(&mut self, at: Location, change: i64) {
        if self.lost.is_empty() {
            return;
        }
        let entry = self.moves.resolve(at).index;
        if let Some((_, uses)) = self.lost.0.get_mut(&entry) {
            *uses = uses.saturating_add_signed(change);
            if *uses == 0 {
                self.lost.0.remove(&entry);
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
    matches!(crate::decode_operation(command), Some(crate::Command::Values(Command::Lose(_))))
}

impl Store {
    fn is_in(&self, record: &Record, entry: Index) -> bool {
        record.location().is_some_and(|at| self.values.reader().moves.resolve(at).index == entry)
    }

    /// Returns the values that are now in an entry, by their first locations, with their uses.
    fn values_in(&self, entry: Index) -> BTreeMap<Location, u32> {
        let all = self.keys.iter().filter_map(Record::location).chain(self.history.uses());
        let mut found = BTreeMap::new();
        for at in all.filter(|&at| self.values.reader().moves.resolve(at).index == entry) {
            *found.entry(at).or_default() += 1;
        }
        found
    }

    /// Returns the first keys whose values are in an entry.
    pub(crate) fn keys_in(&self, entry: Index) -> Vec<Vec<u8>> {
        let holds = |it: &&Record| self.is_in(it, entry) || it.is_in_log() && it.version() == entry;
        self.keys.iter().filter(holds).take(NAMED_KEYS).map(|it| it.key().to_vec()).collect()
    }

    /// Returns the commands that release a damaged entry. `copies` are the members' data of it.
    pub(crate) fn forfeit(&self, entry: Index, copies: &[&[u8]]) -> Vec<Vec<u8>> {
        let moves = &self.values.reader().moves;
        let places: BTreeSet<_> =
            self.values_in(entry).into_keys().map(|at| moves.resolve(at)).collect();
        let intact = places.into_iter().filter_map(|at| {
            let mut found = copies.iter().filter_map(|data| data.get(at.range()));
            let value = found.find(|value| crc32c::crc32c(value) == at.checksum)?;
            Some(self.relog(at, value.to_vec()))
        });
        intact.chain([lose_command(entry)]).collect()
    }

    /// Returns the command that takes an intact value out of its damaged entry.
    pub(crate) fn relog(&self, at: Location, value: Vec<u8>) -> Vec<u8> {
        encode_operation(&crate::Command::Values(match self.values.batches.has(at.index) {
            true => Command::Move { from: at.index, offset: at.offset, value },
            false => Command::Rescue { from: at.index, value },
        }))
    }

    /// Makes the current entry the place of a value, which was first logged `at`.
    fn forward(&mut self, (at, uses): (Location, u32), offset: u32, context: &mut Context<Event>) {
        let (values, index) = (&mut self.values, context.index());
        let old = values.reader.0.moves.resolve(at);
        values.batches.take((old.index, old.offset), old);
        for _ in 0..uses {
            context.retain(index);
            context.let_go(old.index);
        }
        values.reader.0.moves.0.insert((at.index, at.offset), Forward { index, offset, uses });
    }

    pub(super) fn rescue(&mut self, from: Index, value: &[u8], context: &mut Context<Event>) {
        self.settle_uses(context);
        let new = self.values.locate(0, value, context).filter(|it| it.start == 0);
        let Some(new) = new.filter(|_| !self.values.reader().lost.has(from)) else { return };
        for found @ (at, _) in self.values_in(from) {
            if (at.length, at.checksum) == (new.length, new.checksum) {
                self.forward(found, new.offset, context);
            }
        }
        self.values.reader.0.publish();
    }

    pub(super) fn lose(&mut self, entry: Index, context: &mut Context<Event>) {
        self.settle_uses(context);
        let named = |it: &Record| ByteBuf::from(it.key());
        let small = self.keys.iter().filter(|it| it.is_in_log() && it.version() == entry);
        let small: Vec<_> = small.map(named).collect();
        let large = self.keys.iter().filter(|it| self.is_in(it, entry)).map(named).collect();
        if !small.is_empty() {
            self.inline(&small, context);
        }
        self.history.release_entry(entry, context);
        let values = self.values_in(entry);
        let uses = values.values().map(|&uses| u64::from(uses)).sum();
        values.into_iter().for_each(|found| self.forward(found, 0, context));
        let lost = &mut self.values.reader.0.lost.0;
        lost.remove(&entry);
        lost.extend((uses > 0).then_some((context.index(), (large, uses))));
    }

    /// Returns the number of keys whose values are lost, and the first of them.
    pub(crate) fn lost_keys(&self) -> (u64, Vec<Vec<u8>>) {
        let reader = self.values.reader();
        let once = reader.lost.0.values().flat_map(|(keys, _)| keys.iter());
        let still = once.filter(|key| self.keys.get(key).is_some_and(|it| reader.is_lost(it)));
        let still: BTreeSet<_> = still.collect();
        (still.len() as u64, still.into_iter().take(NAMED_KEYS).map(|it| it.to_vec()).collect())
    }
}
