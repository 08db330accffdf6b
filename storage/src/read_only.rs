//! Read-only access to a data directory.

use crate::disk::Disk;
use crate::entry::EntryRef;
use crate::error::{Corrupt, OpenError};
use crate::log;
use crate::meta::Meta;
use crate::snapshot::{SnapshotFile, SnapshotInfo};
use crate::storage::{Examined, examine, missing_log};

/// Log, snapshot, meta record and configuration of a directory that no server uses, as the next
/// open would find them.
pub struct ReadOnlyDirectory {
    found: Examined,
}

impl std::fmt::Debug for ReadOnlyDirectory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadOnlyDirectory")
            .field("last_index", &self.last_index())
            .finish_non_exhaustive()
    }
}

impl ReadOnlyDirectory {
    /// Reads and validates the directory. A disk opened read-only is sufficient.
    ///
    /// # Errors
    /// Those of [`Storage::open`](crate::Storage::open).
    pub fn read(disk: &dyn Disk) -> Result<ReadOnlyDirectory, OpenError> {
        let found = examine(disk, 0)?;
        match missing_log(&found.record, found.snapshot.as_ref(), &found.plan) {
            Some(missing) => Err(missing.into()),
            None => Ok(ReadOnlyDirectory { found }),
        }
    }

    /// Returns the meta record, or `None` for an empty directory.
    pub fn meta(&self) -> Option<&Meta> {
        (!self.found.fresh).then_some(&self.found.record.meta)
    }

    /// Returns the contents of the configuration file, empty if there is none.
    pub fn configuration(&self) -> &[u8] {
        &self.found.configuration
    }

    /// Returns information about the snapshot, if there is one.
    pub fn snapshot(&self) -> Option<SnapshotInfo> {
        self.found.snapshot.as_ref().map(SnapshotFile::info)
    }

    /// Returns the snapshot's payload, empty if there is no snapshot.
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn snapshot_payload(&self) -> Result<&[u8], Corrupt> {
        self.found.snapshot.as_ref().map_or(Ok(&[]), SnapshotFile::payload)
    }

    /// Returns the last index of the log, or 0 if it is empty.
    pub fn last_index(&self) -> u64 {
        self.found.plan.parts.last().map_or(0, |part| part.last)
    }

    /// Returns the term of the last entry, or 0 if there is none.
    pub fn last_term(&self) -> u64 {
        let last = self.last_index();
        // An entry can be missing only at or below the snapshot.
        let covered =
            self.snapshot().filter(|snapshot| snapshot.index == last).map(|snapshot| snapshot.term);
        covered.or_else(|| self.get(last).map(|entry| entry.term)).unwrap_or(0)
    }

    /// Returns the highest index that the files record as flushed, at most
    /// [`ReadOnlyDirectory::last_index`]. Later entries may have been flushed too.
    pub fn flushed(&self) -> u64 {
        let marks = self.found.plan.parts.last().map_or(0, |part| part.file.marks(0));
        marks.max(self.snapshot().map_or(0, |snapshot| snapshot.index)).min(self.last_index())
    }

    /// Returns the entry at `index`, or `None` if there is none that can be read.
    pub fn get(&self, index: u64) -> Option<EntryRef<'_>> {
        log::entry_at(&self.found.plan.parts, index)
    }

    /// Returns the total size of the log files and the snapshot, in bytes.
    pub fn bytes(&self) -> u64 {
        let log: u64 = self.found.plan.parts.iter().map(|part| part.file.file.len()).sum();
        log + self.snapshot().map_or(0, |snapshot| snapshot.size)
    }
}
