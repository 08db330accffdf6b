//! Reading a snapshot, and the entries that it refers to.

use std::sync::Arc;

use crate::entry::EntryRef;
use crate::error::Corrupt;
use crate::log::Segment;
use crate::snapshot::SnapshotFile;

/// A snapshot with its own mappings of the log, from which another thread can load a state. Nothing
/// that happens to the storage changes it.
pub struct SnapshotSource {
    pub(crate) snapshot: Arc<SnapshotFile>,
    pub(crate) segments: Vec<Segment>,
}

impl std::fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SnapshotSource").field(&self.snapshot.info()).finish_non_exhaustive()
    }
}

impl SnapshotSource {
    /// Works like [`Storage::snapshot_payload`](crate::Storage::snapshot_payload).
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn payload(&self) -> Result<&[u8], Corrupt> {
        self.snapshot.payload()
    }

    /// Works like [`Storage::referred`](crate::Storage::referred).
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn referred(&self, index: u64, hint: &mut usize) -> Result<Option<EntryRef<'_>>, Corrupt> {
        referred(&self.snapshot, &self.segments, index, hint)
    }
}

pub(crate) fn referred<'a>(
    snapshot: &SnapshotFile,
    segments: &'a [Segment],
    index: u64,
    hint: &mut usize,
) -> Result<Option<EntryRef<'a>>, Corrupt> {
    let begun = segments.partition_point(|segment| segment.first() <= index);
    let Some(segment) = segments[..begun].last() else { return Ok(None) };
    // A load goes through the log in order, which may be larger than the memory.
    let last = hint.checked_sub(1).filter(|&at| at < snapshot.references());
    if let Some(last) = last.map(|at| snapshot.reference(at).index)
        && last < segment.first()
    {
        segments[..begun].iter().rfind(|it| it.first() <= last).inspect(|it| it.release_memory());
    }
    match snapshot.reference_to(index, hint).map(|known| segment.described(&known)) {
        Some(Some(entry)) => Ok(Some(entry)),
        // The entry's own checksum tells damage from another entry.
        Some(None) => segment.get(index).map(|_| None),
        None => segment.get(index),
    }
}
