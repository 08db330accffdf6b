//! Snapshots and compactions of this server.

use copycat_api::snapshots::{Compaction, CompactionKind, Snapshot};
use copycat_server::node;
use serde::Deserialize;
use utoipa::ToSchema;

/// A request for a compaction.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCompaction {
    /// The scope of the compaction.
    pub(crate) kind: CompactionKind,
}

/// Describes a compaction that has ended.
pub(crate) fn compaction(kind: CompactionKind, done: node::Compaction) -> Compaction {
    let node::Compaction { compacted, segments, bytes_before, bytes_after } = done;
    Compaction { kind, compacted, segments, bytes_before, bytes_after }
}

/// Describes a snapshot.
pub(crate) fn snapshot(taken: node::SnapshotTaken) -> Snapshot {
    let node::SnapshotTaken { new: _, caught_up, index, term, bytes, references } = taken;
    Snapshot { index, term, bytes, references, caught_up }
}
