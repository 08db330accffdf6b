//! Sums over all values, which are kept up to date with each change.

use super::record::{Lengths, Record};
use crate::quotas::Weight;

/// Size in bytes from which a value costs more to pass between servers than to look up twice.
const LARGE: usize = 32 * 1024;
/// The approximate size in bytes of a record in a snapshot, beside its key and value.
const FRAMING: usize = 16;
/// The same for the location of a value, with the snapshot's reference to its entry.
const LOCATION: usize = 40;
/// The same for its time.
const TIME: usize = 9;

pub(crate) fn is_large(record: &Record) -> bool {
    record.value_len() >= LARGE
}

/// The total size in bytes of the values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sizes {
    pub(crate) all: u64,
    /// Only the values whose log entries are held.
    pub(crate) held: u64,
    /// The number of values that have an author.
    pub(crate) authored: u64,
    /// The number of values that are [`LARGE`].
    pub(crate) large: u64,
    /// The bytes of the values that belong into the log, and the number of those not yet there.
    pub(crate) loggable: u64,
    pub(crate) unlogged: u64,
    /// The approximate bytes that the records take in a snapshot, beside their values.
    heads: u64,
    pub(crate) weight: Weight,
}

impl Sizes {
    pub(crate) fn add(&mut self, record: &Record) {
        let lengths = record.lengths();
        self.count(record, lengths, |sum, part| *sum += part);
        self.weight += Weight::from(lengths);
    }

    pub(crate) fn remove(&mut self, record: &Record) {
        let lengths = record.lengths();
        self.count(record, lengths, |sum, part| *sum -= part);
        self.weight -= Weight::from(lengths);
    }

    pub(super) fn merge(&mut self, other: Self) {
        let Self { all, held, authored, large, loggable, unlogged, heads, weight } = other;
        self.loggable += loggable;
        self.unlogged += unlogged;
        self.all += all;
        self.held += held;
        self.authored += authored;
        self.large += large;
        self.heads += heads;
        self.weight += weight;
    }

    /// Returns the approximate size of the records in a snapshot, in bytes.
    pub(crate) fn in_snapshot(&self) -> u64 {
        self.heads + self.all - self.held
    }

    fn count(&mut self, record: &Record, lengths: Lengths, change: impl Fn(&mut u64, u64)) {
        change(&mut self.all, lengths.value as u64);
        change(&mut self.held, lengths.held());
        change(&mut self.unlogged, lengths.is_unlogged().into());
        change(&mut self.loggable, lengths.large());
        change(&mut self.authored, record.author().is_some().into());
        change(&mut self.large, (lengths.value >= LARGE).into());
        let location = if lengths.is_logged { LOCATION } else { 0 };
        let framing = FRAMING + location + record.time().map_or(0, |_| TIME);
        change(&mut self.heads, (framing + lengths.key + lengths.content_type) as u64);
    }
}
