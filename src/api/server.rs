//! One server, its snapshot and its log.

use crate::backups::BackupStatus;
use crate::disks::DiskUsage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A server. Response of `GET /v1/server`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ServerView {
    /// The server's id.
    pub id: u64,
    /// Identity of the server's data directory, 16 hexadecimal digits.
    pub identity: String,
    /// `active`, `passive` or `reserve`; `null` if the server is no member.
    #[serde(rename = "type")]
    #[schema(required)]
    pub member_type: Option<String>,
    /// `leader`, `follower` or `candidate`; for servers that do not vote, their type.
    pub role: String,
    /// The version of the program.
    pub version: String,
    /// The feature level of the cluster, as this server knows it.
    pub level: u64,
    /// The highest feature level that this server supports.
    pub supported_level: u64,
    /// Milliseconds since the server was started.
    pub uptime_ms: u64,
    /// The server's current term.
    pub term: u64,
    /// The candidate that the server voted for in that term.
    #[schema(required)]
    pub vote: Option<u64>,
    /// The leader of that term.
    #[schema(required)]
    pub leader: Option<u64>,
    /// The index up to which entries are committed.
    pub commit_index: u64,
    /// The index up to which entries are applied.
    pub applied_index: u64,
    /// Log time in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Milliseconds by which log time is behind this server's wall clock, as after an outage. Add
    /// it to a recent log time, such as `expires_at_ms`, to get a date. Use the leader's: that of a
    /// member that has just started, or is behind, is too high. Absent if the server knows no log
    /// time yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub time_lag_ms: Option<i64>,
    /// Checksum of everything that was applied, 8 hexadecimal digits. Equal on all servers with the
    /// same applied index.
    pub digest: String,
    /// The index up to which the server's state was found to match that of a majority. A server
    /// whose state differs stops.
    pub compared_index: u64,
    /// An index at which this server, as the leader, found that a member has another state, while
    /// no majority agreed. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged_index: Option<u64>,
    /// Number of open sessions; `null` at a reserve member, and until a server has caught up after
    /// its start.
    #[schema(required)]
    pub sessions: Option<usize>,
    /// True if the server lost its log and is recovering it.
    pub log_lost: bool,
    /// The index up to which every available member that keeps the state has all entries. Major
    /// compaction goes up to here.
    pub global_index: u64,
    /// The latest durable snapshot; `null` if none was taken yet.
    #[schema(required)]
    pub snapshot: Option<SnapshotView>,
    /// The server's log.
    pub log: LogView,
    /// Resident memory in bytes; `null` if the system does not report it.
    #[schema(required)]
    pub memory_bytes: Option<u64>,
    /// The URL of the server's etcd port, if it has one. Only in `GET /v1/server`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub etcd: Option<String>,
    /// The scope of the server's audit log. Only in `GET /v1/server`; absent up to release 0.6.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub audit: Option<AuditView>,
    /// The cluster's automatic backups; absent if no member has a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub backup: Option<BackupStatus>,
    /// The use of each member's disk, as far as it is known. Only in `GET /v1/server`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DiskUsage>,
    /// The microseconds of the last ping of each connected member, by its id. Only in
    /// `GET /v1/server`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, u64>)]
    pub round_trip_us: BTreeMap<u64, u64>,
}

/// The scope of a server's audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditView {
    /// True if the server has an audit log.
    pub enabled: bool,
    /// The prefixes whose reads are logged, in order. One that another covers is left out.
    pub reads: Vec<String>,
}

/// A snapshot of a server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SnapshotView {
    /// The last entry that the snapshot covers.
    pub index: u64,
    /// Size of the snapshot file in bytes, without the entries that it refers to.
    pub bytes: u64,
}

/// The log of a server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LogView {
    /// The first index in the log.
    pub first_index: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// The index up to which the log is durable.
    pub durable_index: u64,
    /// Number of files in the log.
    pub segments: usize,
    /// Size of the files in bytes.
    pub bytes: u64,
    /// Number of entries that the state machine holds.
    pub live: usize,
}

/// A file of a server's log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SegmentView {
    /// The file's name.
    pub file: String,
    /// The first index in the file.
    pub first_index: u64,
    /// The last index in the file; below the first if the file has no entries.
    pub last_index: u64,
    /// Size of the file's entries in bytes.
    pub bytes: u64,
    /// True if no more entries are added to the file.
    pub sealed: bool,
    /// Number of the file's entries that the state machine holds.
    pub live: u64,
    /// Number of entries that are no longer needed, but still in the file.
    pub released: u64,
    /// Number of these that the last compaction had to keep, because the entries that they undo may
    /// still exist elsewhere.
    pub tombstones: u64,
    /// Number of indexes whose entries compaction has dropped.
    pub holes: u64,
    /// 1, plus 1 for each time that compaction has rewritten the file.
    pub generation: u64,
    /// The reason why compaction does not drop the file: `active` (it is being written to),
    /// `above the snapshot`, `needed by a member` (that catches up), `referred to by the snapshot`,
    /// or `above the global index` (for tombstones); `null` if there is none.
    #[schema(required)]
    pub pinned_by: Option<String>,
}
