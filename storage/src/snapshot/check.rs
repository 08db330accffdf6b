//! The check of a snapshot's file while its server runs.

use crate::bytes::u32_at;
use crate::disk::FileReader;
use crate::snapshot::file::{BLOCK, HEADER, Head, SnapshotFile, SnapshotInfo};
use std::sync::Arc;

/// A check of all bytes of a snapshot, for any thread.
#[derive(Clone)]
pub struct SnapshotCheck {
    reader: Arc<dyn FileReader>,
    head: Head,
    /// The offset of the checksums of the payload's blocks.
    sums: usize,
}

impl std::fmt::Debug for SnapshotCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SnapshotCheck").field(&self.head.info).finish()
    }
}

impl SnapshotCheck {
    pub(crate) fn of(snapshot: &SnapshotFile) -> Option<Self> {
        let sums = snapshot.reference_at(snapshot.references());
        Some(Self { reader: snapshot.file.reader()?.into(), head: snapshot.head, sums })
    }

    /// Returns the snapshot that it checks.
    #[must_use]
    pub fn info(&self) -> SnapshotInfo {
        self.head.info
    }

    fn read(&self, offset: usize, end: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; end - offset];
        self.reader.read(offset as u64, &mut bytes).ok().map(|()| bytes)
    }

    /// Returns whether the file is intact. Blocks.
    #[must_use]
    pub fn run(&self) -> bool {
        let front = self.head.front();
        let size = usize::try_from(self.head.info.size).unwrap_or(0);
        let blocks = |from, to: usize| {
            (from..to).step_by(BLOCK).map(move |at| self.read(at, to.min(at + BLOCK)))
        };
        let tables = blocks(HEADER, front)
            .try_fold(0, |checksum, bytes| Some(crc32c::crc32c_append(checksum, &bytes?)));
        let Some(sums) = self.read(self.sums, front) else { return false };
        let is_intact = |(i, block): (usize, Option<Vec<u8>>)| {
            block.is_some_and(|bytes| crc32c::crc32c(&bytes) == u32_at(&sums, 4 * i))
        };
        self.read(0, HEADER).is_some_and(|header| header == self.head.encode())
            && tables == Some(self.head.info.checksum)
            && blocks(front, size).enumerate().all(is_intact)
    }
}
