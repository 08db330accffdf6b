//! The oldest part of a history that does not fit into this server's memory.
//!
//! The history is replicated, so no server may shorten it by itself. One with less memory than the
//! history was sized for keeps only a [`Stub`] of each old change, with which it trims exactly as
//! the others do. On a voter, the stubs are gone once the leader has logged its memory.
//!
//! # Invariants
//! - The stubs are of whole indexes, and the newest change is never one.
//! - Queries take those changes for trimmed. An entry that needs them stops the server.

use crate::history::entry::{ChangeSizes, HistoryEntry, OVERHEAD};
use crate::keys::record::Record;
use crate::values::resolver::Moves;
use copycat_engine::Index;
use copycat_engine::machine::Held;
use copycat_engine::machine::values::Location;
use integer_encoding::VarInt;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// All that a trim needs of a change.
#[derive(Clone, Copy, Debug)]
pub(in crate::history) struct Stub {
    pub(in crate::history) index: Index,
    pub(in crate::history) time: u64,
    pub(in crate::history) totals: ChangeSizes,
    /// The entry that the replaced record holds.
    pub(in crate::history) held: Option<Index>,
    /// The large value that it uses.
    pub(in crate::history) logged: Option<Location>,
}

impl HistoryEntry {
    pub(in crate::history) fn stub(&self, counts_once: bool) -> Stub {
        let held = self.before.as_ref().filter(|record| record.is_in_log()).map(Record::version);
        let logged = self.before.as_ref().and_then(Record::location);
        Stub { index: self.index, time: self.time, totals: self.totals(counts_once), held, logged }
    }
}

/// An index with its log time in milliseconds. Snapshots contain this type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::history) struct Moment {
    pub(in crate::history) index: Index,
    pub(in crate::history) time: u64,
}

/// A queue of stubs, about ten bytes each. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stubs {
    /// Seven numbers in LEB128 for each, and five for a location. Indexes and times are
    /// differences.
    packed: VecDeque<u8>,
    /// The index and time before the first stub, and those of the last.
    base: Moment,
    pub(in crate::history) last: Moment,
    pub(crate) count: u64,
    /// The size of the changes as the budget counts it, and that of their large values.
    bytes: u64,
    large: u64,
}

fn numbers<const N: usize>(bytes: &mut impl Iterator<Item = u8>) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        for shift in (0..64).step_by(7) {
            let byte = bytes.next()?;
            *number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
    }
    Some(numbers)
}

fn unpack(bytes: &mut impl Iterator<Item = u8>, base: &mut Moment) -> Option<Stub> {
    let [step, passed, stored, beside, unheld, back, large] = numbers(bytes)?;
    let mut logged = None;
    if large % 2 == 1 {
        let [index, rest @ ..] = numbers::<5>(bytes)?;
        let [start, offset, length, checksum] =
            rest.map(|number| u32::try_from(number).unwrap_or(0));
        logged = Some(Location { index, start, offset, length, checksum });
    }
    base.index += step;
    base.time += passed;
    let bytes = OVERHEAD + stored + beside;
    let large = large / 2;
    let totals = ChangeSizes { bytes, stored, held: stored - unheld, large };
    let held = (back > 0).then(|| base.index + 1 - back);
    Some(Stub { index: base.index, time: base.time, totals, held, logged })
}

impl Stubs {
    pub(in crate::history) fn push(&mut self, Stub { index, time, totals, held, logged }: Stub) {
        let step = index - self.last.index;
        let passed = time - self.last.time;
        let beside = totals.bytes - OVERHEAD - totals.stored;
        let unheld = totals.stored - totals.held;
        let back = held.map_or(0, |version| index + 1 - version);
        let large = totals.large * 2 + u64::from(logged.is_some());
        let location = logged.into_iter().flat_map(|at| {
            [at.index, at.start.into(), at.offset.into(), at.length.into(), at.checksum.into()]
        });
        self.large += totals.large;
        for number in
            [step, passed, totals.stored, beside, unheld, back, large].into_iter().chain(location)
        {
            let mut bytes = [0; 10];
            let length = number.encode_var(&mut bytes);
            self.packed.extend(&bytes[..length]);
        }
        self.last = Moment { index, time };
        self.count += 1;
        self.bytes += totals.bytes;
    }

    pub(in crate::history) fn pop(&mut self) -> Option<Stub> {
        let stub = unpack(&mut std::iter::from_fn(|| self.packed.pop_front()), &mut self.base)?;
        self.count -= 1;
        self.bytes -= stub.totals.bytes;
        self.large -= stub.totals.large;
        if self.count == 0 {
            *self = Self::default();
        }
        Some(stub)
    }

    /// Returns the entries that the stubs hold, once for each hold.
    pub(crate) fn held(&self) -> impl Iterator<Item = Held> {
        let logged = self.uses().map(|at| at.index);
        self.stubs().filter_map(|stub| stub.held).chain(logged).map(Held::at)
    }

    pub(in crate::history) fn uses(&self) -> impl Iterator<Item = Location> {
        self.stubs().filter_map(|stub| stub.logged)
    }

    /// Returns the memory that the changes would take, where large values are `logged` or are not.
    pub(in crate::history) fn memory(&self, logged: bool) -> u64 {
        self.bytes - if logged { self.large } else { 0 }
    }

    /// Returns the same stubs with the present locations of their values.
    pub(crate) fn resolved(&self, moves: &Moves) -> Self {
        self.changed(|stub| Stub { logged: stub.logged.map(|at| moves.resolve(at)), ..stub })
    }

    pub(in crate::history) fn changed(&self, change: impl FnMut(Stub) -> Stub) -> Self {
        let mut all = Self { base: self.base, last: self.base, ..Self::default() };
        self.stubs().map(change).for_each(|stub| all.push(stub));
        all
    }

    pub(in crate::history) fn stubs(&self) -> impl Iterator<Item = Stub> {
        let mut bytes = self.packed.iter().copied();
        let mut base = self.base;
        std::iter::from_fn(move || unpack(&mut bytes, &mut base))
    }
}
