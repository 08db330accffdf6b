//! Defragmentation of the records' memory.
//!
//! An allocator returns only whole pages. Records are freed when they leave the history, and after
//! deletes or overwrites in no order, each page still has one that lives on. So when keys and
//! changes have shrunk by a quarter, a pass copies all records, which the allocator puts side by
//! side. Each further change that leaves pays for a few copies.
//!
//! Servers do this at different times, so it must not change the state.

use crate::history::History;
use crate::keys::Keys;
use crate::keys::record::Record;
use copycat_engine::machine::GREAT_EFFORT;

/// The number of short records that a dropped change copies.
const PACE: u64 = 8;
/// The bytes of a record that count as a further one.
const SHORT: usize = 512;
/// Tests have few keys.
const IS_TEST: bool = cfg!(any(test, feature = "planted-bugs"));
/// The number of short records in a step.
const STEP: u64 = if IS_TEST { 2 } else { 128 };
/// The shrinkage below which no pass begins.
const FEW: u64 = STEP * STEP;
/// The number of changes by which an estimate looks ahead.
const AHEAD: u64 = FEW / 4;
const _: () = assert!(IS_TEST || AHEAD >= GREAT_EFFORT);

/// The position at which a pass continues.
#[derive(Clone, Debug)]
enum Cursor {
    Key(Vec<u8>),
    /// After so many changes, dropped ones included.
    Change(u64),
    /// After so many old versions.
    Version(u64),
}

/// The progress of defragmentation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Defrag {
    /// The greatest number of keys and changes since the last pass began.
    peak: u64,
    next: Option<Cursor>,
    /// The number of dropped changes that were counted.
    dropped: u64,
    /// The number of short records that this pass is behind its pace.
    owed: u64,
}

impl Defrag {
    fn is_due(&self, population: u64) -> bool {
        self.peak.saturating_sub(population) >= FEW.max(self.peak / 4)
    }

    /// Returns the number of records that a change may copy. That includes a pass which begins
    /// within an entry of less than `GREAT_EFFORT`.
    pub(crate) fn copies_per_change(&self, keys: &Keys, history: &History) -> u64 {
        let is_near = self.is_due(population(keys, history).saturating_sub(AHEAD));
        if self.next.is_some() || is_near { PACE } else { 0 }
    }
}

fn weight(record: &Record) -> u64 {
    (1 + record.size() / SHORT) as u64
}

fn population(keys: &Keys, history: &History) -> u64 {
    (keys.len() + history.log().len()) as u64
}

/// Copies the records of the keys and of the history.
pub(crate) struct Defragmenter<'a> {
    pub(crate) progress: &'a mut Defrag,
    pub(crate) keys: &'a mut Keys,
    pub(crate) history: &'a mut History,
}

impl Defragmenter<'_> {
    /// Copies the records that are owed. The store's invariants must hold.
    pub(crate) fn defragment(&mut self) {
        let population = population(self.keys, self.history);
        let dropped = self.history.log().popped();
        let defrag = &mut *self.progress;
        defrag.peak = defrag.peak.max(population);
        if defrag.next.is_none() && defrag.is_due(population) {
            defrag.peak = population;
            defrag.next = Some(Cursor::Key(Vec::new()));
            defrag.owed = 0;
        }
        let paid = dropped.saturating_sub(std::mem::replace(&mut defrag.dropped, dropped));
        defrag.owed = defrag.owed.saturating_add(PACE * paid);
        while self.progress.owed >= STEP
            && let Some(cursor) = self.progress.next.take()
        {
            self.progress.owed -= STEP;
            self.progress.next = match cursor {
                Cursor::Key(first) => Some(self.copy_keys(&first)),
                Cursor::Change(passed) => Some(self.copy_changes(passed)),
                Cursor::Version(passed) => {
                    self.history.copy_archived(passed, STEP).map(Cursor::Version)
                }
            };
        }
    }

    fn copy_keys(&mut self, first: &[u8]) -> Cursor {
        // While this clone exists, the nodes that change are copied, too.
        let before = self.keys.records().clone();
        let mut rest = before.between(first, None);
        let mut copied = 0;
        while copied < STEP
            && let Some(record) = rest.next()
        {
            let copy = record.with(record.meta());
            self.history.follow_copy(record, &copy);
            self.keys.replace(copy, record.meta().session);
            copied += weight(record);
        }
        rest.next().map_or(Cursor::Change(0), |record| Cursor::Key(record.key().to_vec()))
    }

    fn copy_changes(&mut self, mut passed: u64) -> Cursor {
        let mut copied = 0;
        while copied < STEP {
            let Some((next, copy)) = self.history.copy_replaced(passed) else {
                return Cursor::Version(0);
            };
            passed = next;
            copied += copy.map_or(1, weight);
        }
        Cursor::Change(passed)
    }
}
