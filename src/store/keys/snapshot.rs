//! The building of the keys from the records of a snapshot.

use super::Keys;
use super::batches::BatchFills;
use super::record::Record;
use super::sizes::Sizes;
use super::tree::RecordTree;
use crate::removals::{FrozenRemovals, RecentRemovals};
use copycat_engine::machine::{SnapshotError, SnapshotReader};

/// The part of [`Keys`] that follows from some of its records.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) sizes: Sizes,
    pub(crate) batches: BatchFills,
    /// The records that are bound to a session.
    pub(crate) bound: Vec<Record>,
    /// True if their keys do not rise.
    pub(crate) is_unsorted: bool,
}

impl Keys {
    /// Takes over the records of a snapshot, whose keys rise, with their tallies.
    pub(crate) fn load(
        &mut self,
        records: Vec<Record>,
        tallies: Vec<Tally>,
        reader: &SnapshotReader<'_>,
    ) {
        for Tally { sizes, batches, bound, .. } in tallies {
            self.sizes.merge(sizes);
            self.batches.merge(batches);
            for record in bound {
                self.by_session.entry(record.meta().session).or_default().insert(record);
            }
        }
        self.records = RecordTree::of_sorted(records, reader);
    }

    /// Reads the latest removals. The records must have been loaded.
    pub(crate) fn read_removals(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        self.removals = RecentRemovals::thaw(FrozenRemovals::read(reader)?, |key| {
            self.records.contains_key(key)
        });
        Ok(())
    }
}
