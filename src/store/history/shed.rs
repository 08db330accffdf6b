//! The oldest part of a history that does not fit into this server's memory.
//!
//! The history is replicated, so no server may shorten it by itself. One with less memory than the
//! history was sized for keeps only a [`Stub`] of each old change, with which it trims exactly as
//! the others do. On a voter, the stubs are gone once the leader has logged its memory.
//!
//! # Invariants
//! - The stubs are of whole indexes, and the newest change is never one.
//! - Queries take those changes for trimmed. An entry that needs them stops the server.

use super::{History, Kept, OVERHEAD, Totals};
use copycat_engine::Index;
use copycat_engine::machine::Held;
use copycat_extension::history::Scope;
use integer_encoding::VarInt;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// All that a trim needs of a change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stub {
    pub(super) index: Index,
    pub(super) time: u64,
    pub(super) totals: Totals,
    /// The entry that the replaced record holds.
    pub(super) held: Option<Index>,
}

impl Kept {
    pub(super) fn stub(&self, counts_once: bool) -> Stub {
        let held = self.before.as_ref().filter(|it| it.is_in_log()).map(crate::Record::version);
        Stub { index: self.index, time: self.time, totals: self.totals(counts_once), held }
    }
}

/// A queue of stubs, about ten bytes each. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shed {
    /// Six numbers in LEB128 for each. Indexes and times are differences.
    packed: VecDeque<u8>,
    /// The index and time before the first stub, and those of the last.
    base: (Index, u64),
    pub(super) last: (Index, u64),
    pub(crate) count: u64,
    /// The size of the changes, as the budget counts it.
    pub(super) bytes: u64,
}

fn unpack(bytes: &mut impl Iterator<Item = u8>, base: &mut (Index, u64)) -> Option<Stub> {
    let mut numbers = [0; 6];
    for number in &mut numbers {
        for shift in (0..64).step_by(7) {
            let byte = bytes.next()?;
            *number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
    }
    let [step, passed, stored, beside, unheld, back] = numbers;
    *base = (base.0 + step, base.1 + passed);
    let totals = Totals { bytes: OVERHEAD + stored + beside, stored, held: stored - unheld };
    Some(Stub { index: base.0, time: base.1, totals, held: (back > 0).then(|| base.0 + 1 - back) })
}

impl Shed {
    pub(super) fn push(&mut self, Stub { index, time, totals, held }: Stub) {
        let (step, passed) = (index - self.last.0, time - self.last.1);
        let (beside, unheld) =
            (totals.bytes - OVERHEAD - totals.stored, totals.stored - totals.held);
        for number in
            [step, passed, totals.stored, beside, unheld, held.map_or(0, |it| index + 1 - it)]
        {
            let mut bytes = [0; 10];
            let length = number.encode_var(&mut bytes);
            self.packed.extend(&bytes[..length]);
        }
        (self.last, self.count, self.bytes) =
            ((index, time), self.count + 1, self.bytes + totals.bytes);
    }

    pub(super) fn pop(&mut self) -> Option<Stub> {
        let stub = unpack(&mut std::iter::from_fn(|| self.packed.pop_front()), &mut self.base)?;
        (self.count, self.bytes) = (self.count - 1, self.bytes - stub.totals.bytes);
        if self.count == 0 {
            *self = Self::default();
        }
        Some(stub)
    }

    /// Returns the entries that the stubs hold.
    pub(crate) fn held(&self) -> impl Iterator<Item = Held> {
        self.stubs().filter_map(|stub| stub.held).map(Held::at)
    }

    pub(super) fn stubs(&self) -> impl Iterator<Item = Stub> {
        let (mut bytes, mut base) = (self.packed.iter().copied(), self.base);
        std::iter::from_fn(move || unpack(&mut bytes, &mut base))
    }
}

impl History {
    /// Returns the oldest index that this server can read.
    pub(super) fn floor(&self) -> Index {
        self.extent.floor.max(self.shed.last.0)
    }

    /// Returns the bytes of the changes that are in memory, and those of the others.
    pub(crate) fn bytes_kept_and_shed(&self) -> (u64, u64) {
        (self.totals.bytes - self.shed.bytes, self.shed.bytes)
    }

    /// Turns the oldest changes into stubs until the others fit into so many bytes.
    pub(super) fn shed_to(&mut self, room: u64, archived: u64) {
        while self.counts_once
            && let Some((first, last)) = self.kept.first().zip(self.kept.last())
            && (first.index == self.shed.last.0
                || first.index < last.index && self.bytes_kept_and_shed().0 > room)
            && let Some(stub) = self.pop(archived)
        {
            self.shed.push(stub);
        }
    }

    /// Adds stubs that are older than all that it has.
    pub(crate) fn prepend(&mut self, mut older: Shed) {
        older.stubs().for_each(|stub| self.totals.combine(stub.totals, u64::strict_add));
        if older.count > 0 {
            self.shed.stubs().for_each(|stub| older.push(stub));
            self.shed = older;
        }
    }

    /// Returns whether the outcome of an undo depends on changes that are stubs here.
    pub(crate) fn lacks_for_undo(&self, scope: &Scope) -> bool {
        let (floor, last) = (self.extent.floor, self.shed.last.0);
        match *scope {
            Scope::To { index, unchanged_since } => {
                index >= floor && index.min(unchanged_since.unwrap_or(index)) < last
            }
            _ => scope.indexes().iter().any(|index| (floor + 1..=last).contains(index)),
        }
    }

    /// Returns the same for a read at a revision of the etcd API.
    pub(crate) fn lacks_revision(&self, revision: i64) -> bool {
        let lacking = self.extent.revisions.lost.max(1)..self.shed.last.0;
        u64::try_from(revision).is_ok_and(|it| lacking.contains(&it))
    }
}
