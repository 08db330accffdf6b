//! Whether writes will fit into the history, by the rules of its retention.

use super::UndoPlanner;
use crate::KeyRange;
use crate::command::validity::DELETED_KEYS;
use crate::history::entry::OVERHEAD;
use crate::keys::list;
use crate::quotas::{HistoryCapacity, Weight};
use copycat_engine::Index;
use copycat_protocol::store::history::Answer;

/// This fraction of each bound is left to other writers, so that there is time for an undo.
const SPARE_SHARE: u64 = 32;

fn is_within(bytes: u64, most: u64) -> bool {
    bytes <= most - most / SPARE_SHARE
}

impl UndoPlanner<'_> {
    /// Counts the keys of a range whose delete could be undone. With a limit below the maximum,
    /// that takes steps of the greatest size, and otherwise one write.
    pub(in crate::history) fn undoable(&self, range: &KeyRange, limit: u64, level: u32) -> Answer {
        let budget = self.history.budget();
        let mut freed = Weight::default();
        let mut keys = 0;
        let mut bytes = 0;
        let mut in_log = 0;
        let mut later_steps = 0;
        let is_whole = (0..limit).zip(list::within(self.keys, range)).all(|(number, record)| {
            let size = OVERHEAD + record.bytes() + record.content_type().len() as u64;
            bytes += size;
            later_steps += if number < DELETED_KEYS || limit == u64::MAX { 0 } else { size };
            freed += Weight::of(record);
            in_log += if self.values.is_enabled() { record.lengths().large() } else { 0 };
            let capacity = self.meter.history_capacity(freed, level);
            let fits = budget > 0
                && (is_within(bytes, budget) || is_within(later_steps, budget / 2))
                && is_within(bytes - in_log, capacity.bytes)
                && is_within(freed.bytes, capacity.stored);
            keys += u64::from(fits);
            fits
        });
        Answer::Undoable { keys, is_whole }
    }

    /// Returns whether the changes after `base` stay while some indexes are undone one by one. An
    /// undo adds as much to the history as its write did, and its keys take as much of the quotas.
    pub(in crate::history) fn outlasts_undo(
        &self,
        base: Index,
        indexes: &[Index],
        level: u32,
    ) -> bool {
        let mut existing = 0;
        let mut added = 0;
        for change in self.history.after(base) {
            existing += change.totals(self.history.recent.counts_once()).bytes;
            added += indexes.binary_search(&change.index).map_or(0, |_| change.totals(false).bytes);
        }
        let HistoryCapacity { bytes: memory, stored } =
            self.meter.history_capacity(Weight::default(), level);
        is_within(existing + added, self.history.budget())
            && is_within(existing + 2 * added, memory.min(stored))
    }
}
