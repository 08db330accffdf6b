//! Reads of the log on other threads, and the repair of single entries.

use std::time::Duration;

use crate::damaged_files::DamagedFiles;
use crate::entry::EntryRef;
use crate::log::LogReader;
use crate::outline::Outline;
use crate::storage::Storage;

impl Storage {
    /// Returns a reader of the entries that the snapshot covers or that are
    /// [exposed](Self::expose), or `None` if the disk supports none.
    pub fn reader(&self) -> Option<LogReader> {
        self.log.reader()
    }

    /// Lets readers see the entries through an index, which must be committed.
    pub fn expose(&mut self, through: u64) {
        self.log.expose(through);
    }

    /// Closes the replaced files that no [pinned](LogReader::pinned) reader needs, those whose
    /// readers were `idle` for so long, and those that were kept for the `most` time. Their space
    /// is free only after that. `now` is any monotonic time.
    pub fn unpin(&self, now: Duration, idle: Duration, most: Duration) {
        self.log.unpin(now, idle, most);
    }

    /// Returns the terms of the log, unless it is empty.
    pub fn outline(&self) -> Option<Outline> {
        Outline::new(self.log.runs_through(u64::MAX), self.last_index())
    }

    /// Returns the files that a repair has set aside, until it is complete.
    pub fn damaged_files(&self) -> Option<&DamagedFiles> {
        self.damaged_files.as_deref()
    }

    /// Returns the bytes in the place of an entry's data, whatever they are, and maybe some more.
    pub fn damaged_data(&self, index: u64) -> Option<Vec<u8>> {
        self.log.damaged_data(index)
    }

    /// Writes another server's copy of an entry over the damaged one: in memory now, on the disk
    /// with the next flush. A power cut meanwhile leaves it damaged or repaired, since all bytes
    /// that were right are written as they were.
    ///
    /// Returns false if the log has no entry of that index, term and size, or if the disk cannot
    /// read its place.
    pub fn repair(&mut self, entry: EntryRef<'_>) -> bool {
        let is_done = !self.has_failed() && self.log.repair(entry);
        self.sequence += u64::from(is_done);
        is_done
    }
}
