//! Snapshots and compactions of this server.

use crate::backend;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The scope of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CompactionKind {
    /// The files that are most worthwhile to compact.
    Minor,
    /// Everything at or below the snapshot, including tombstones.
    Major,
}

/// A request for a compaction.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCompaction {
    /// The scope of the compaction.
    pub(crate) kind: CompactionKind,
}

/// Result of a compaction.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Compaction {
    /// The scope of the compaction.
    kind: CompactionKind,
    /// True if anything was rewritten, false if nothing was worthwhile or there is no snapshot yet.
    compacted: bool,
    /// Number of files in the log after the compaction.
    segments: u64,
    /// Size of the log's entries in bytes before the compaction.
    bytes_before: u64,
    /// Size of the log's entries in bytes after the compaction, including any that were added
    /// meanwhile.
    bytes_after: u64,
}

impl Compaction {
    pub(crate) fn new(kind: CompactionKind, done: backend::Compaction) -> Self {
        let backend::Compaction { compacted, segments, bytes_before, bytes_after } = done;
        Self { kind, compacted, segments, bytes_before, bytes_after }
    }
}

/// A snapshot.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Snapshot {
    /// The last entry that the snapshot covers.
    index: u64,
    /// The term of that entry.
    term: u64,
    /// Size of the snapshot file in bytes.
    bytes: u64,
    /// Number of log entries that the snapshot refers to.
    references: u64,
    /// False if it may lack acknowledged writes: the server could not catch up with a leader.
    caught_up: bool,
}

impl From<backend::SnapshotTaken> for Snapshot {
    fn from(taken: backend::SnapshotTaken) -> Self {
        let backend::SnapshotTaken { new: _, caught_up, index, term, bytes, references } = taken;
        Self { index, term, bytes, references, caught_up }
    }
}
