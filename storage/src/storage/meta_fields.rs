//! The fields of the meta record that only the engine uses. Each change becomes durable with the
//! flush that covers it.

use crate::storage::Storage;

impl Storage {
    pub(super) fn note_record_changed(&mut self) {
        self.record.counter += 1;
        self.meta_dirty = true;
        self.sequence += 1;
    }

    /// Returns whether the directory is marked as a copy that may lack acknowledged writes.
    pub fn is_copy(&self) -> bool {
        self.record.is_copy
    }

    /// Sets or clears that mark.
    pub fn set_copy(&mut self, is_copy: bool) {
        if std::mem::replace(&mut self.record.is_copy, is_copy) != is_copy {
            self.note_record_changed();
        }
    }

    /// Returns the index at which this server went on after it lost writes as the only voter, or 0.
    /// Below it, other members may have committed other entries.
    pub fn resumed_at(&self) -> u64 {
        self.record.resumed_at
    }

    /// Records that the next entry has that index.
    pub fn mark_resumed(&mut self) {
        self.record.resumed_at = self.last_index() + 1;
        self.note_record_changed();
    }

    /// Returns the log time that was recorded while the log had its present end.
    pub fn idle_time(&self) -> Option<u64> {
        let [index, term, time] = self.record.idle;
        (time > 0 && (index, term) == (self.last_index(), self.last_term())).then_some(time)
    }

    /// Records a log time that was reached without a further entry.
    pub fn set_idle_time(&mut self, time: u64) {
        self.record.idle = [self.last_index(), self.last_term(), time];
        self.note_record_changed();
    }
}
