//! The removal of many keys, with the same effect as if they were removed one by one.

use super::KeyWriter;
use crate::keys::list;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::{ChangeKind, Event, KeyRange};
use copycat_engine::machine::Context;

/// The number of records that are removed together, while they are in the processor's cache. Tests
/// have few keys.
const RUN: usize = if cfg!(any(test, feature = "planted-bugs")) { 7 } else { 256 };

impl KeyWriter<'_> {
    /// Removes the first keys in a range. Returns how many it removed, and whether there are more.
    pub(crate) fn remove_range(
        &mut self,
        range: &KeyRange,
        limit: u64,
        context: &mut Context<Event>,
    ) -> (u64, bool) {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut matching = list::within(self.keys, range).cloned();
        let records: Vec<Record> = matching.by_ref().take(limit).collect();
        let more = matching.next().is_some();
        drop(matching);
        let count = records.len() as u64;
        self.remove_all(records, context);
        (count, more)
    }

    /// Removes the keys of these current records. Where the history takes copies, they reuse the
    /// memory of earlier runs.
    pub(super) fn remove_all(&mut self, records: Vec<Record>, context: &mut Context<Event>) {
        let mut left = records.len();
        let mut rest = records.into_iter();
        while left > 0 {
            self.remove_run(&Vec::from_iter(rest.by_ref().take(RUN)), &mut left, context);
        }
    }

    /// Removes the keys of a session that has ended.
    pub(crate) fn remove_owned(&mut self, keys: RecordTree, context: &mut Context<Event>) {
        let mut left = keys.len();
        let mut run = Vec::new();
        keys.consume(|record| {
            run.push(record.clone());
            if run.len() == RUN.min(left) {
                self.remove_run(&run, &mut left, context);
                run.clear();
            }
        });
    }

    /// Removes some of the keys that are `left` to remove, and counts them off.
    fn remove_run(&mut self, run: &[Record], left: &mut usize, context: &mut Context<Event>) {
        self.watches.publish_deletes(run, context);
        self.keys.remove_all(run);
        self.in_run(|writer| {
            for record in run {
                writer.record_removal(record, ChangeKind::Deleted, context);
            }
        });
        *left -= run.len();
        self.keys.note_removals(run, *left, context.index());
    }
}
