//! The removal of many keys, with the same effect as if they were removed one by one.

use crate::{ChangeKind, Context, Event, Keys, Record, Store};

/// The number of records that are removed together, while they are in the processor's cache. Tests
/// have few keys.
const RUN: usize = if cfg!(any(test, feature = "planted-bugs")) { 7 } else { 256 };

impl Store {
    /// Removes the keys of these current records.
    pub(crate) fn remove_all(&mut self, records: &[Record], context: &mut Context<Event>) {
        let mut left = records.len();
        records.chunks(RUN).for_each(|run| self.remove_run(run, &mut left, context));
    }

    /// Removes the keys of a session that has ended.
    pub(crate) fn remove_owned(&mut self, keys: Keys, context: &mut Context<Event>) {
        let (mut left, mut run) = (keys.len(), Vec::new());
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
        self.watches.tell_deleted(run, &self.parts, context);
        let counts = (0..self.keys.len()).rev();
        self.keys.remove_all(run);
        for (record, count) in run.iter().zip(counts) {
            *left -= 1;
            self.record_removal(record, ChangeKind::Deleted, context);
            self.removed.note_before(*left, record.key(), context.index());
            self.defrag.0.note(count);
        }
    }
}
