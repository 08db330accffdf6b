//! The large values, which stay only in the log from feature level 7 on.
//!
//! A record has the location at which its value was first logged. Each record among the keys, the
//! replaced ones of the history, its stubs and its archive is one *use* of that value.
//!
//! [`Values`] counts the uses, and knows no record. To find the records of a value, it is handed
//! the keys and the history. Only [`Relocator`](relocation::Relocator) changes those.
//!
//! # Invariants
//! - Each use retains the entry in which the value now is, once.
//! - A moved value has an entry of its own. A [lost](damage) one is in the entry that gave it up.
//! - No outcome depends on the uses, which differ with the archive between servers.

mod batches;
pub(crate) mod damage;
pub(crate) mod incoming;
pub(crate) mod lost;
pub(crate) mod relocation;
pub(crate) mod resolver;
mod upkeep;

use crate::keys::record::{Contents, Record};
use crate::local::Local;
use crate::{Event, Item};
use batches::{BatchShape, BatchShapes, ValueBatches};
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_engine::machine::values::{Location, ValueReader};
use incoming::Incoming;
use resolver::{Moves, ValueResolver};
use serde::{Deserialize, Serialize};

/// The uses of the values in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Values {
    /// True once the feature level is in use.
    is_enabled: bool,
    resolver: Local<ValueResolver>,
    uses: u64,
    batches: ValueBatches,
    /// The index of the compact that waits for the marked batches.
    erasing: Option<Index>,
    incoming: Local<Incoming>,
    adoption: Local<upkeep::Adoption>,
}

/// The part of that state which the records do not tell. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredValues {
    pub(crate) batches: Vec<(Index, BatchShape)>,
    erasing: Option<Index>,
}

/// That state at the time of a snapshot.
#[derive(Clone)]
pub(crate) struct FrozenValues {
    pub(crate) moves: Moves,
    batches: BatchShapes,
    erasing: Option<Index>,
    pub(crate) lost: lost::Lost,
}

impl FrozenValues {
    pub(crate) fn stored(&self) -> StoredValues {
        StoredValues { batches: self.batches.list(), erasing: self.erasing }
    }
}

impl Values {
    /// Returns whether large values stay in the log.
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    /// Returns whether a compact waits for moves.
    pub(crate) fn awaits_moves(&self) -> bool {
        self.erasing.is_some()
    }

    /// Returns a key with its value, for an answer.
    pub(crate) fn item(&self, record: &Record) -> Item {
        record.item(Some(self.resolver()))
    }

    /// Returns an empty state with this one's log.
    pub(crate) fn restarted(&self) -> Self {
        let mut empty = Self::default();
        empty.resolver.log.clone_from(&self.resolver.log);
        empty
    }

    /// Returns a state that can only read the present values, for a copy of the store.
    pub(crate) fn view(&self) -> Self {
        Self { resolver: Local(self.resolver.pinned()), uses: self.uses, ..Self::default() }
    }

    pub(crate) fn resolver(&self) -> &ValueResolver {
        &self.resolver
    }

    pub(crate) fn read_from(&mut self, log: ValueReader) {
        self.resolver.log = Some(log);
    }

    /// Returns whether records must keep their values, because there is no log to read.
    pub(crate) fn keeps_copies(&self) -> bool {
        self.resolver.log.is_none()
    }

    /// Returns whether any record lacks its value.
    pub(crate) fn any_only_in_log(&self) -> bool {
        self.uses > 0 && !self.keeps_copies()
    }

    /// Returns the number of batches.
    pub(crate) fn batches(&self) -> u64 {
        self.batches.len() as u64
    }

    /// Sets the large values of the command that is applied next.
    pub(crate) fn expect(&mut self, incoming: Incoming) {
        *self.incoming = incoming;
    }

    /// Returns whether that command compares values, which must not outlive their keys in it.
    pub(crate) fn compares_values(&self) -> bool {
        self.incoming.compares
    }

    /// Returns the location of the value of a put of that command, if it can stay there.
    fn locate(&self, put_number: u32, value: &[u8], context: &Context<Event>) -> Option<Location> {
        let offset = self.incoming.offsets.get(put_number as usize).copied().flatten();
        let offset = offset.filter(|_| value.len() >= copycat_engine::machine::values::LOGGED)?;
        let index = context.index();
        let start = context.command_start();
        let length = value.len().try_into().ok()?;
        let checksum = crc32c::crc32c(value);
        Some(Location { index, start, offset, length, checksum })
    }

    /// Returns the contents for a record, if the value of a put can stay in the log. The record
    /// must be [added](Self::add).
    pub(crate) fn log(
        &mut self,
        put_number: u32,
        value: &[u8],
        context: &Context<Event>,
    ) -> Option<Contents<'static>> {
        let at = self.locate(put_number, value, context)?;
        let mut shape = self.incoming.shape;
        // A condition counts as a put whose value is dead.
        shape.puts += u32::from(self.compares_values());
        if shape.puts > 1 || shape.bytes / 2 > at.length {
            self.batches.open(at.index, BatchShape { start: at.start, ..shape });
        }
        Some(Contents::Logged(at, self.keeps_copies().then(|| context.share(value))))
    }

    /// Adds a use of a record's value, if that is in the log.
    pub(crate) fn add(&mut self, record: &Record, context: &mut Context<Event>) {
        if let Some(at) = record.location() {
            self.add_at(at, context);
        }
    }

    /// Takes that back.
    pub(crate) fn remove(&mut self, record: &Record, context: &mut Context<Event>) {
        if let Some(at) = record.location() {
            self.remove_at(at, context);
        }
    }

    pub(crate) fn add_at(&mut self, at: Location, context: &mut Context<Event>) {
        self.uses += 1;
        self.resolver.count_lost(at, 1);
        if let Some(forward) = self.resolver.moves.forwards.get_mut(&(at.index, at.offset)) {
            forward.uses += 1;
            return context.retain(forward.index);
        }
        self.batches.add(at);
        context.retain(at.index);
    }

    pub(crate) fn remove_at(&mut self, at: Location, context: &mut Context<Event>) {
        self.uses -= 1;
        self.resolver.count_lost(at, -1);
        let moves = &mut self.resolver.moves.forwards;
        let old = (at.index, at.offset);
        let Some(forward) = moves.get_mut(&old) else {
            self.batches.remove(at);
            return context.let_go(at.index);
        };
        context.let_go(forward.index);
        forward.uses -= 1;
        if forward.uses == 0 {
            moves.remove(&old);
        }
    }

    pub(crate) fn freeze(&self) -> FrozenValues {
        let moves = self.resolver.moves.clone();
        let batches = self.batches.all.clone();
        FrozenValues { moves, batches, erasing: self.erasing, lost: self.resolver.lost.clone() }
    }

    /// Completes the state of a snapshot with all uses.
    pub(crate) fn thaw(
        &mut self,
        stored: StoredValues,
        lost: lost::StoredLost,
        uses: impl Iterator<Item = Location>,
    ) {
        self.erasing = stored.erasing;
        self.resolver.lost = lost.into();
        let uses = uses.inspect(|&at| {
            self.uses += 1;
            self.resolver.count_lost(at, 1);
        });
        self.batches = ValueBatches::of(stored.batches, uses);
        self.resolver.lost.drop_unused();
    }
}
