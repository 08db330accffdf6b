//! Snapshots: the whole state at one index, so that the entries before it need not be kept.
//!
//! One snapshot is in effect: the file `snapshot`, which is replaced by a rename. Everything that
//! it needs (the log through its index, and the entries that it refers to) is durable before that
//! rename, because the flush job that renames it flushes the log first.

pub(crate) mod check;
mod file;
mod incoming;
mod job;
pub(crate) mod layout;
pub(crate) mod resolver;
mod source;
mod writer;

use std::sync::{Arc, Weak};

pub use file::{
    Reference, SnapshotInfo, correct_snapshot, renumber_snapshot, snapshot_of_entries,
    snapshot_without_log,
};
pub use incoming::{Incoming, InstallError, Refused, StageJob, Staged};
pub use job::{SnapshotJob, Written};
pub use source::SnapshotSource;

pub(crate) use file::{NAME, RECEIVING, SnapshotFile, WRITING, corrupt};
pub(crate) use incoming::Begun;
pub(crate) use job::Contents;
pub(crate) use source::referred;

use crate::error::Corrupt;

/// A snapshot from the engine, to be written.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Index of the last entry whose effect it holds.
    pub index: u64,
    /// Log time at that entry, in milliseconds.
    pub time: u64,
    /// Indexes of the log entries that the payload refers to, in any order, each at or below
    /// `index`.
    pub references: Vec<u64>,
    /// The state itself.
    pub payload: Vec<u8>,
}

/// A function that a long job calls now and then. It may sleep, and returns false to end the job.
pub type YieldFn = Arc<dyn Fn() -> bool + Send + Sync>;

/// A function that takes the next bytes of a payload. It rests after each call.
pub type Sink = Box<dyn FnMut(&[u8]) + Send + Sync>;

/// A state that is encoded directly into a snapshot's file.
pub trait SnapshotState: Send {
    /// Returns the number of log entries that it refers to, and their indexes in rising order.
    fn references(&self) -> (usize, Box<dyn Iterator<Item = u64> + Send>);

    /// Returns the size of the payload in bytes. This is called once, before `write`.
    fn measure(&mut self, rest: YieldFn) -> usize;

    /// Passes the payload to `sink`, chunk by chunk.
    fn write(self: Box<Self>, sink: Sink);
}

/// A complete snapshot under a temporary name.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct PendingRename {
    pub(crate) from: &'static str,
    pub(crate) snapshot: Arc<SnapshotFile>,
    /// Set while a flush job that renames it is outstanding.
    pub(crate) in_flight: bool,
    /// Set if it was given up in the meantime, together with the log.
    pub(crate) dropped: bool,
}

/// The background work in progress besides flushes. A snapshot and a compaction exclude each other,
/// so that neither reads what the other removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Idle,
    Snapshot,
    Compaction,
}

/// The snapshots that a storage knows.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Snapshots {
    /// The snapshot that the log builds on.
    pub(crate) current: Option<Arc<SnapshotFile>>,
    /// Set if the next flush must delete the file of a snapshot that was given up.
    pub(crate) forget: bool,
    /// The snapshot that the next flush makes durable.
    pub(crate) commit: Option<PendingRename>,
    pub(crate) work: Work,
    /// True if the file of `current` is damaged or missing. One at the same index may replace it.
    pub(crate) is_damaged: bool,
    /// Snapshots being streamed. The entries that they refer to stay.
    streams: Vec<Weak<SnapshotFile>>,
    /// Set if compaction ignores the snapshots.
    #[cfg(feature = "planted-bugs")]
    pub(crate) ignored: bool,
}

impl Snapshots {
    pub(crate) fn new(current: Option<SnapshotFile>) -> Snapshots {
        Snapshots {
            current: current.map(Arc::new),
            forget: false,
            commit: None,
            work: Work::Idle,
            is_damaged: false,
            streams: Vec::new(),
            #[cfg(feature = "planted-bugs")]
            ignored: false,
        }
    }

    /// Returns the index below which the log may not be truncated.
    pub(crate) fn floor(&self) -> u64 {
        let current = self.current.as_ref().map_or(0, |snapshot| snapshot.info().index);
        self.pending().map_or(current, |commit| commit.snapshot.info().index)
    }

    /// Returns the snapshot that is becoming durable.
    pub(crate) fn pending(&self) -> Option<&PendingRename> {
        self.commit.as_ref().filter(|commit| !commit.dropped)
    }

    /// Gives up all snapshots. Returns the name of a file that is no longer needed.
    pub(crate) fn give_up(&mut self) -> Option<&'static str> {
        self.current = None;
        self.is_damaged = false;
        self.streams.clear();
        self.forget = true;
        if let Some(commit) = self.commit.as_mut().filter(|commit| commit.in_flight) {
            commit.dropped = true;
            return None;
        }
        self.commit.take().map(|commit| commit.from)
    }

    pub(crate) fn stream(&mut self) -> Option<SnapshotStream> {
        let snapshot = Arc::clone(self.current.as_ref()?);
        self.streams.retain(|stream| stream.strong_count() > 0);
        self.streams.push(Arc::downgrade(&snapshot));
        Some(SnapshotStream { snapshot })
    }

    /// Returns whether a snapshot is still streamed that a newer one has replaced.
    pub(crate) fn has_old_streams(&self) -> bool {
        let current = self.current.as_ref().map(Arc::as_ptr);
        let is_old = |stream: &Weak<_>| Some(stream.as_ptr()) != current;
        self.streams.iter().any(|stream| stream.strong_count() > 0 && is_old(stream))
    }

    /// Returns the snapshots whose references must stay in the log.
    pub(crate) fn keep(&self) -> Vec<Arc<SnapshotFile>> {
        let mut keep: Vec<_> = self.current.iter().cloned().collect();
        for stream in self.streams.iter().filter_map(Weak::upgrade) {
            if !keep.iter().any(|other| Arc::ptr_eq(other, &stream)) {
                keep.push(stream);
            }
        }
        keep
    }
}

/// A snapshot being sent to another server. While it (or a clone) exists, compaction keeps the
/// entries that it refers to, even after a newer snapshot has replaced it.
pub struct SnapshotStream {
    snapshot: Arc<SnapshotFile>,
}

impl Clone for SnapshotStream {
    fn clone(&self) -> Self {
        SnapshotStream { snapshot: Arc::clone(&self.snapshot) }
    }
}

impl std::fmt::Debug for SnapshotStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotStream").field("info", &self.info()).finish_non_exhaustive()
    }
}

impl SnapshotStream {
    /// Returns information about the snapshot being streamed.
    pub fn info(&self) -> SnapshotInfo {
        self.snapshot.info()
    }

    /// Returns the log entry reference at this position, in order of index, or `None` behind the
    /// last one.
    pub fn reference(&self, position: usize) -> Option<Reference> {
        let snapshot = &self.snapshot;
        (position < snapshot.references()).then(|| {
            snapshot.release_behind(
                snapshot.reference_at(position)..snapshot.reference_at(position + 1),
            );
            snapshot.reference(position)
        })
    }

    /// Returns at most `most` bytes of the file from `offset` on, or none at its end. The first
    /// chunk should have at least 128 bytes.
    ///
    /// # Errors
    /// [`Corrupt`] if the bytes have changed since they were written.
    pub fn chunk(&self, offset: u64, most: usize) -> Result<&[u8], Corrupt> {
        self.snapshot.raw(offset, most)
    }
}
