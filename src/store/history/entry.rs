//! One change of a key, and the sizes that it counts for.

use crate::ChangeKind;
use crate::keys::record::{Author, Record};
use copycat_engine::Index;

/// The approximate memory of a change beside its key and values, in bytes.
pub(super) const OVERHEAD: u64 = 256;

/// The approximate size of a change in a snapshot, beside the replaced key and value.
pub(super) const FRAMING: u64 = 32;

/// One change of a key.
#[derive(Clone, Debug)]
pub(crate) struct HistoryEntry {
    pub(crate) index: Index,
    /// Log time in milliseconds.
    pub(super) time: u64,
    pub(super) kind: ChangeKind,
    /// The version that was replaced or removed; 0 if the key is new.
    pub(super) replaced: Index,
    pub(crate) before: Option<Record>,
    /// The new record. Its TTL may be that of a later touch, and it holds no entry.
    pub(crate) after: Option<Record>,
    /// The token that deleted the key.
    pub(super) remover: Option<Author>,
}

impl HistoryEntry {
    /// Returns the record that was put, or else the one that was removed.
    pub(crate) fn record(&self) -> &Record {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has a record")
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.record().key()
    }

    pub(super) fn author(&self) -> Option<&str> {
        match &self.after {
            Some(record) => record.author(),
            None => self.remover.as_ref().and_then(Author::name),
        }
    }

    /// Returns the bytes by which it made the data grow, counted like those of the history.
    pub(super) fn growth(&self) -> i64 {
        let size =
            |side: &Option<Record>| side.as_ref().map_or(0, |record| OVERHEAD + record.bytes());
        size(&self.after).cast_signed() - size(&self.before).cast_signed()
    }

    pub(super) fn unlogged(&self) -> u64 {
        self.before.as_ref().is_some_and(|record| record.lengths().is_unlogged()).into()
    }

    /// With `counts_once`, the new value counts as data, or else for the change that replaces it.
    pub(super) fn totals(&self, counts_once: bool) -> ChangeSizes {
        let before = self.before.as_ref().map(Record::lengths).unwrap_or_default();
        let after = self.after.as_ref().filter(|_| !counts_once);
        let after = after.map(Record::lengths).unwrap_or_default();
        let values = before.value + before.content_type + after.value + after.content_type;
        ChangeSizes {
            bytes: OVERHEAD + (self.key().len() + values) as u64,
            stored: before.bytes(),
            held: before.held(),
            large: before.large(),
        }
    }
}

impl PartialEq for HistoryEntry {
    fn eq(&self, other: &Self) -> bool {
        let [this, that] = [self, other].map(|change| {
            (
                change.index,
                change.time,
                change.kind,
                &change.before,
                change.key(),
                change.record().value_mark(),
                change.author(),
            )
        });
        this == that
    }
}

/// The sizes of some changes in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ChangeSizes {
    /// The size that counts towards the budget.
    pub(super) bytes: u64,
    /// The replaced keys and values.
    pub(super) stored: u64,
    /// The replaced values that are in the log.
    pub(super) held: u64,
    /// The replaced values that belong into the log.
    pub(super) large: u64,
}

impl ChangeSizes {
    pub(super) fn combine(&mut self, other: Self, by: fn(u64, u64) -> u64) {
        let bytes = by(self.bytes, other.bytes);
        let stored = by(self.stored, other.stored);
        let held = by(self.held, other.held);
        let large = by(self.large, other.large);
        *self = Self { bytes, stored, held, large };
    }

    /// Returns the memory, where large values are `logged` or are not.
    pub(super) fn memory(self, logged: bool) -> u64 {
        self.bytes - if logged { self.large } else { 0 }
    }
}
