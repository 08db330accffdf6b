//! The entries that have more than one large value, or much beside it. One live value holds all of
//! such an entry, so the leader moves the last ones out of it.

use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A value of a batch that some records use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    offset: u32,
    length: u32,
    checksum: u32,
    uses: u32,
}

/// The facts about a batch that its live values do not tell. Snapshots contain this type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BatchShape {
    /// The size of the command in bytes, and its offset in the entry.
    pub(crate) bytes: u32,
    pub(crate) start: u32,
    pub(crate) puts: u32,
    /// True if a compact waits for its end.
    pub(super) awaits_erasure: bool,
}

/// The reasons to empty a batch, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// A compact waits for its end.
    Erasure,
    /// More than half of it is dead.
    Sparse,
    /// An eighth is, which is worth it only on a full disk.
    Fragmented,
}

/// Invariants: the slots are sorted by offset, and `live` is the sum of their lengths.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Batch {
    shape: BatchShape,
    live: u32,
    slots: Vec<Slot>,
}

impl Batch {
    fn dead(&self) -> u32 {
        self.shape.bytes - self.live
    }

    fn urgency(&self) -> Option<Urgency> {
        match self.dead() {
            _ if self.shape.awaits_erasure => Some(Urgency::Erasure),
            dead if dead > self.live => Some(Urgency::Sparse),
            dead => {
                (self.is_partial() && dead >= self.shape.bytes / 8).then_some(Urgency::Fragmented)
            }
        }
    }

    /// Returns whether it may contain a value that nothing uses.
    fn is_partial(&self) -> bool {
        self.slots.len() < self.shape.puts as usize
    }

    fn waste(&self) -> u64 {
        if self.urgency() == Some(Urgency::Sparse) { self.dead().into() } else { 0 }
    }

    fn slot(&self, offset: u32) -> Result<usize, usize> {
        self.slots.binary_search_by_key(&offset, |slot| slot.offset)
    }
}

/// The batches by their indexes. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchShapes {
    by_index: OrdMap<Index, Arc<Batch>>,
}

impl BatchShapes {
    pub(super) fn list(&self) -> Vec<(Index, BatchShape)> {
        self.by_index.iter().map(|(&index, batch)| (index, batch.shape)).collect()
    }
}

/// The batches with a value in use. Invariant: `urgent` and `waste` follow from `all`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ValueBatches {
    pub(super) all: BatchShapes,
    urgent: BTreeSet<(Urgency, Index)>,
    /// The dead bytes of the sparse ones.
    pub(super) waste: u64,
}

impl ValueBatches {
    /// Returns the batches with these shapes, which are sorted, and their part of all uses.
    pub(super) fn of(
        shapes: Vec<(Index, BatchShape)>,
        uses: impl Iterator<Item = Location>,
    ) -> Self {
        let mut found = vec![Vec::new(); shapes.len()];
        for Location { index, offset, length, checksum, .. } in uses {
            if let Ok(at) = shapes.binary_search_by_key(&index, |&(index, _)| index) {
                found[at].push(Slot { offset, length, checksum, uses: 1 });
            }
        }
        let mut all = Self::default();
        for ((index, shape), mut each) in shapes.into_iter().zip(found) {
            each.sort_unstable_by_key(|slot| slot.offset);
            let joined =
                |same: &[Slot]| Slot { uses: same.iter().map(|slot| slot.uses).sum(), ..same[0] };
            let slots: Vec<_> = each.chunk_by(|a, b| a.offset == b.offset).map(joined).collect();
            let live = slots.iter().map(|slot| slot.length).sum();
            all.open(index, shape);
            all.change(index, |batch| *batch = Batch { shape, live, slots });
        }
        all
    }

    /// Changes a batch, if the entry is one. It is forgotten with its last value.
    fn change<T>(&mut self, index: Index, change: impl FnOnce(&mut Batch) -> T) -> Option<T> {
        let batch = Arc::make_mut(self.all.by_index.get_mut(&index)?);
        if !batch.slots.is_empty() {
            self.waste -= batch.waste();
            batch.urgency().map(|urgency| self.urgent.remove(&(urgency, index)));
        }
        let result = change(batch);
        if batch.slots.is_empty() {
            self.all.by_index.remove(&index);
        } else {
            self.waste += batch.waste();
            self.urgent.extend(batch.urgency().map(|urgency| (urgency, index)));
        }
        Some(result)
    }

    /// Makes an entry a batch, unless it is one. A use of one of its values must follow.
    pub(super) fn open(&mut self, index: Index, shape: BatchShape) {
        let empty = || Arc::new(Batch { shape, live: 0, slots: Vec::new() });
        self.all.by_index.entry(index).or_insert_with(empty);
    }

    pub(super) fn add(&mut self, Location { index, offset, length, checksum, .. }: Location) {
        self.change(index, |batch| match batch.slot(offset) {
            Ok(at) => batch.slots[at].uses += 1,
            Err(at) => {
                batch.slots.insert(at, Slot { offset, length, checksum, uses: 1 });
                batch.live += length;
            }
        });
    }

    pub(super) fn remove(&mut self, at: Location) {
        self.change(at.index, |batch| {
            let at = batch.slot(at.offset).expect("a value in use has a slot");
            batch.slots[at].uses -= 1;
            if batch.slots[at].uses == 0 {
                batch.live -= batch.slots.remove(at).length;
            }
        });
    }

    /// Takes out the value that is at an offset and equals another. Returns the number of its uses.
    pub(super) fn take(&mut self, index: Index, offset: u32, like: Location) -> Option<u32> {
        self.change(index, |batch| {
            let at = batch.slot(offset).ok()?;
            let Slot { length, checksum, uses, .. } = batch.slots[at];
            ((length, checksum) == (like.length, like.checksum)).then(|| {
                batch.live -= batch.slots.remove(at).length;
                uses
            })
        })?
    }

    /// Lets a compact wait for all batches that may contain a dead value.
    pub(super) fn mark_for_erasure(&mut self) {
        let partial = self.all.by_index.iter().filter(|(_, batch)| batch.is_partial());
        for index in partial.map(|(&index, _)| index).collect::<Vec<_>>() {
            self.change(index, |batch| batch.shape.awaits_erasure = true);
        }
    }

    pub(super) fn has(&self, index: Index) -> bool {
        self.all.by_index.contains_key(&index)
    }

    pub(super) fn len(&self) -> usize {
        self.all.by_index.len()
    }

    pub(super) fn awaits_erasure(&self, index: Index) -> bool {
        self.urgent.contains(&(Urgency::Erasure, index))
    }

    pub(super) fn any_awaits_erasure(&self) -> bool {
        self.urgent.first().is_some_and(|&(urgency, _)| urgency == Urgency::Erasure)
    }

    /// Returns the live values of the batches with at least this urgency.
    pub(super) fn survivors(&self, least: Urgency) -> impl Iterator<Item = Location> {
        self.urgent.range(..=(least, Index::MAX)).flat_map(|&(_, index)| {
            let Batch { shape: BatchShape { start, .. }, ref slots, .. } =
                *self.all.by_index[&index];
            slots.iter().map(move |&Slot { offset, length, checksum, .. }| Location {
                index,
                start,
                offset,
                length,
                checksum,
            })
        })
    }
}
