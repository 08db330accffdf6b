//! Defragmentation of the records' memory.
//!
//! An allocator returns only whole pages, and after deletes in no order, each page still has a
//! record. So when a third of the keys is gone, further deletes copy the other records, which the
//! allocator puts side by side. That costs at most two copies per delete in the long run.
//!
//! Servers do this at different times, so it must not change the state.

use crate::Store;
use copycat_engine::machine::GREAT_EFFORT;

/// The number of short records that a delete copies.
const PACE: usize = 8;
/// The bytes of a record that count as a further one.
const SHORT: usize = 512;
/// Tests have few keys.
const IS_TEST: bool = cfg!(any(test, feature = "planted-bugs"));
/// The number of short records in a step.
const STEP: usize = if IS_TEST { 2 } else { 128 };
/// The number of deleted keys below which no pass begins.
const FEW: usize = STEP * STEP;
/// The number of deletes by which an estimate looks ahead.
const AHEAD: usize = FEW / 4;
const _: () = assert!(IS_TEST || AHEAD as u64 >= GREAT_EFFORT);

/// The progress of defragmentation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Defrag {
    /// The greatest number of keys since the last pass began.
    peak: usize,
    /// The key at which a running pass continues.
    next: Option<Vec<u8>>,
    /// The number of short records that this pass is behind its pace.
    owed: usize,
}

impl Defrag {
    fn is_due(&self, keys: usize) -> bool {
        self.peak.saturating_sub(keys) >= FEW.max(self.peak / 3)
    }

    /// Returns the number of records that a delete among so many keys may copy. That includes a
    /// pass which begins within an entry of less than great effort.
    pub(crate) fn copies(&self, keys: usize) -> u64 {
        let is_near = self.is_due(keys.saturating_sub(AHEAD));
        if self.next.is_some() || is_near { PACE as u64 } else { 0 }
    }

    /// Notes a delete, after which there are so many keys.
    pub(crate) fn note(&mut self, keys: usize) {
        self.peak = self.peak.max(keys + 1);
        if self.next.is_some() {
            self.owed += PACE;
        } else if self.is_due(keys) {
            *self = Self { peak: keys, next: Some(Vec::new()), owed: 0 };
        }
    }
}

impl Store {
    /// Copies the records that are owed. The store's invariants must hold.
    pub(crate) fn defragment(&mut self) {
        while self.defrag.0.owed >= STEP
            && let Some(first) = self.defrag.0.next.take()
        {
            self.defrag.0.owed -= STEP;
            // While this clone exists, the nodes that change are copied, too.
            let before = self.keys.clone();
            let (mut rest, mut copied) = (before.between(&first, None), 0);
            while copied < STEP
                && let Some(record) = rest.next()
            {
                let meta = record.meta();
                self.insert(record.with(meta), meta.session);
                copied += 1 + record.size() / SHORT;
            }
            self.defrag.0.next = rest.next().map(|record| record.key().to_vec());
        }
    }
}
