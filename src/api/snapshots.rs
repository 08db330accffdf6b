//! Snapshots and compactions of a server's log.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The scope of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CompactionKind {
    /// The files that are most worthwhile to compact.
    Minor,
    /// Everything at or below the snapshot, including tombstones.
    Major,
}

/// Result of a compaction.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Compaction {
    /// The scope of the compaction.
    pub kind: CompactionKind,
    /// True if anything was rewritten, false if nothing was worthwhile or there is no snapshot yet.
    pub compacted: bool,
    /// Number of files in the log after the compaction.
    pub segments: u64,
    /// Size of the log's entries in bytes before the compaction.
    pub bytes_before: u64,
    /// Size of the log's entries in bytes after the compaction, including any that were added
    /// meanwhile.
    pub bytes_after: u64,
}

/// A snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    /// The last entry that the snapshot covers.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Size of the snapshot file in bytes.
    pub bytes: u64,
    /// Number of log entries that the snapshot refers to.
    pub references: u64,
    /// False if it may lack acknowledged writes: the server could not catch up with a leader.
    pub caught_up: bool,
}
