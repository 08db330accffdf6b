//! Disk space: how much the log may take, and how much stays free for other work.

use std::io;

use crate::error::AppendError;
use crate::log::PrepareJob;
use crate::snapshot::Work;
use crate::storage::Storage;

/// The space that stays free when the log takes another segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Headroom {
    /// All of [`Storage::reserve`].
    Reserve,
    /// The space that a snapshot and a compaction need. Without it a full disk never has space
    /// again.
    Work,
}

impl Storage {
    /// Returns the number of bytes that are kept free: one segment for the log, one for a
    /// compaction, and the next snapshot. Work in progress already has its share.
    pub fn reserve(&self) -> u64 {
        self.kept(Headroom::Reserve)
    }

    /// Returns the number of bytes by which work in progress lowers [`Storage::reserve`]. The work
    /// may not have taken them from the disk yet.
    pub fn lent(&self) -> u64 {
        let work = self.snapshots.work;
        let writing = work == Work::Snapshot || self.snapshots.commit.is_some();
        let compaction = if work == Work::Compaction { self.log.segment_size() } else { 0 };
        u64::from(compaction) + if writing { self.snapshot_bytes() } else { 0 }
    }

    /// Returns the size of the log's files and of the snapshot, in bytes.
    pub fn file_bytes(&self) -> u64 {
        self.log.file_bytes() + self.snapshot().map_or(0, |snapshot| snapshot.size)
    }

    /// Returns the bytes of the released entries that minor compactions have found and left.
    pub fn stuck_bytes(&self) -> u64 {
        self.log.stuck_bytes()
    }

    /// Returns the expected size of the next snapshot.
    fn snapshot_bytes(&self) -> u64 {
        let segment = u64::from(self.log.segment_size());
        self.snapshots.current.as_ref().map_or(segment, |snapshot| snapshot.info().size)
    }

    fn kept(&self, keep: Headroom) -> u64 {
        let segments = if keep == Headroom::Reserve { 2 } else { 1 };
        segments * u64::from(self.log.segment_size()) + self.snapshot_bytes() - self.lent()
    }

    /// Returns whether `more` bytes are free in addition to [`Storage::reserve`]. Once the active
    /// segment is half full, the next segment must fit in addition to the reserve too. Queries the
    /// system once.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn has_space(&self, more: u64) -> io::Result<bool> {
        Ok(self.is_enough(self.disk.available()?, more))
    }

    /// Like [`Storage::has_space`], if `free` bytes are free.
    pub fn is_enough(&self, free: u64, more: u64) -> bool {
        let next = if self.log.wants_segment() { u64::from(self.log.segment_size()) } else { 0 };
        free >= self.reserve().saturating_add(more.max(next))
    }

    /// Returns whether an entry with `bytes` bytes of data can be appended while the space to
    /// `keep` stays free. Queries the system only if the entry takes another segment, and returns
    /// false if that query fails.
    pub fn fits(&self, bytes: usize, keep: Headroom) -> bool {
        let wanted = self.kept(keep).saturating_add(u64::from(self.log.segment_size()));
        !self.log.needs_segment(bytes) || self.disk.available().is_ok_and(|free| free >= wanted)
    }

    /// Returns whether the system denies the next segment although bytes are free: for a quota, or
    /// for lack of inodes or descriptors. That lasts until a segment is prepared.
    pub fn is_denied(&self) -> bool {
        self.is_denied
    }

    pub(super) fn note_no_segment(&mut self) {
        let needed = u64::from(self.log.segment_size()) + self.lent();
        let has_bytes = self.has_space(needed).unwrap_or(false);
        self.is_denied |= has_bytes && !self.log.has_spare();
    }

    pub(super) fn note_failure(&mut self, error: &AppendError) {
        if let AppendError::Full(_) = error {
            self.note_no_segment();
        }
    }

    /// Lets [`Storage::prepare`] try again, although the log has not grown.
    pub fn prepare_again(&mut self) {
        self.log.prepare_again();
    }

    /// Returns a job that creates the next segment, if the active one is half full and there is no
    /// next one yet. The job leaves the reserve free, or fails.
    pub fn prepare(&mut self) -> Option<PrepareJob> {
        let keep = self.reserve();
        self.log.prepare(keep)
    }
}
