//! The part of a log in defragmentation. Records that were one allocation stay one.

use super::{CHANGED, ChangeLog};
use crate::keys::record::Record;

impl ChangeLog {
    /// Returns the number of changes that were removed.
    pub(crate) fn popped(&self) -> u64 {
        self.popped
    }

    /// Follows a current record to its copy.
    pub(crate) fn follow_copy(&mut self, record: &Record, copy: &Record) {
        let latest = self.keys.get(record.key()).filter(|latest| latest.record.is(record));
        if let Some(at) = latest.and_then(|latest| self.position(latest.stamps[CHANGED])) {
            self.changes[at].change.after = Some(copy.clone());
            self.refresh(at);
        }
    }

    /// Copies the record that a change has replaced. `passed` counts the changes before it, removed
    /// ones included. Returns that count for the next change, and the copy.
    pub(crate) fn copy_replaced(&mut self, passed: u64) -> Option<(u64, Option<&Record>)> {
        let at = Some(self.position(passed + 1).unwrap_or(0)).filter(|&at| at < self.len())?;
        if let Some(record) = self[at].before.clone() {
            let copy = Some(record.with(record.meta()));
            let shares = |&position: &usize| {
                self[position].after.as_ref().is_some_and(|after| after.is(&record))
            };
            if let Some(previous) = self.previous(at).filter(shares) {
                self.changes[previous].change.after.clone_from(&copy);
            }
            self.changes[at].change.before = copy;
            if self[at].after.is_none() {
                self.refresh(at);
            }
        }
        Some((self.number(at), self[at].before.as_ref()))
    }
}
