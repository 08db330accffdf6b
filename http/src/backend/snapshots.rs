//! Snapshots, backups and compaction.

use super::Refusal;
use futures_lite::stream::Boxed;

/// Result of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// True if anything was rewritten.
    pub compacted: bool,
    /// Number of files in the log after the compaction.
    pub segments: u64,
    /// Size of the log's entries in bytes before the compaction.
    pub bytes_before: u64,
    /// Size of the log's entries in bytes after the compaction.
    pub bytes_after: u64,
}

/// A snapshot of this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTaken {
    /// True if the snapshot was taken now, false if there was an equally recent one.
    pub new: bool,
    /// True if it has all writes that were acknowledged before the request.
    pub caught_up: bool,
    /// The last entry that the snapshot covers.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Size of the snapshot file in bytes.
    pub bytes: u64,
    /// Number of log entries that the snapshot refers to.
    pub references: u64,
}

/// A backup that is being streamed.
pub struct Backup {
    /// The last entry that the backup covers.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The backup's bytes, in pieces of bounded size. Readers must be able to detect a truncated
    /// backup: nothing follows an error.
    pub pieces: Boxed<Result<Vec<u8>, Refusal>>,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("index", &self.index)
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}
