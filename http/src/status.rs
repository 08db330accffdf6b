//! The shapes of `/v1/cluster` and `/v1/server`, and the checks of `/readyz`.

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};
use std::time::Duration;
use utoipa::ToSchema;

/// The cluster, as a server knows it. Response of `GET /v1/cluster`.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ClusterView {
    /// The cluster's id, 32 hexadecimal digits; `null` until the first leader has generated it.
    #[schema(required)]
    pub cluster_id: Option<String>,
    /// This server's current term.
    pub term: u64,
    /// The leader of that term.
    #[schema(required)]
    pub leader: Option<u64>,
    /// The index that a change of the configuration must name.
    pub configuration_index: u64,
    /// The feature level that all members support.
    pub level: u64,
    /// True if the level was set by a request, so that it does not rise after an upgrade.
    pub level_held: bool,
    /// The members, in the order of their ids.
    pub members: Vec<MemberView>,
}

/// The settings that all members share. Response of `GET /v1/cluster/settings`.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct SettingsView {
    /// Minimum time that a follower waits for its leader before it asks for votes; the maximum is
    /// twice as long.
    #[serde(serialize_with = "as_text")]
    #[schema(value_type = String, example = "500ms")]
    pub election_timeout: Duration,
    /// Maximum drift between the clocks of two members, in thousandths. It is subtracted from every
    /// lease.
    pub clock_drift_permille: u64,
    /// Maximum size of a log entry in bytes.
    pub largest_entry: u64,
    /// Maximum number of open sessions.
    pub sessions: u64,
    /// Maximum number of replies that a session may leave unacknowledged.
    pub session_answers: u64,
    /// Maximum size in bytes of the replies that a session may leave unacknowledged.
    pub session_answer_bytes: u64,
    /// Maximum number of events that a session may leave unacknowledged. Applies to sessions that
    /// are registered from now on.
    pub session_events: u64,
    /// Maximum size in bytes of the events that a session may leave unacknowledged.
    pub session_event_bytes: u64,
    /// Maximum number of requests with an idempotency key whose replies are kept.
    pub idempotency_keys: u64,
    /// Maximum size in bytes of the replies to requests with an idempotency key.
    pub idempotency_key_bytes: u64,
    /// Time for which the reply to a request with an idempotency key is kept.
    #[serde(serialize_with = "as_text")]
    #[schema(value_type = String, example = "10m")]
    pub idempotency_window: Duration,
    /// The index of the configuration that these settings are part of. A change must name it.
    pub configuration: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // as serde calls it
fn as_text<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    to.serialize_str(&crate::extract::duration::long_text(ms))
}

/// A member of the cluster.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct MemberView {
    /// The member's id.
    pub id: u64,
    /// `active`, `passive` or `reserve`.
    #[serde(rename = "type")]
    pub member_type: &'static str,
    /// The type that the member will have once it has caught up; `null` if its type does not
    /// change.
    #[schema(required)]
    pub becoming: Option<&'static str>,
    /// `available` or `unavailable`.
    pub status: &'static str,
    /// Priority as a leader, 0 to 9.
    pub priority: u64,
    /// Identity of the member's data directory, 16 hexadecimal digits; `null` until it is known.
    #[schema(required)]
    pub identity: Option<String>,
    /// The member's HTTP address; `null` until it is known.
    #[schema(required)]
    pub http: Option<String>,
    /// The member's peer address.
    pub peer: String,
    /// The index up to which the member's log is durable. Known by the leader only.
    #[schema(required)]
    pub match_index: Option<u64>,
    /// Number of entries that the member lacks. Known by the leader only.
    #[schema(required)]
    pub lag: Option<u64>,
    /// Milliseconds for which the member has lacked the first missing entry. Known by the leader
    /// only.
    #[schema(required)]
    pub lag_ms: Option<u64>,
    /// Milliseconds since the leader last heard from the member. Known by the leader only; `null`
    /// also if it has not heard from the member since it leads.
    #[schema(required)]
    pub heard_ms: Option<u64>,
    /// True if the member's disk has no space left except for a reserve. Known by the leader, and
    /// by each server about itself.
    #[schema(required)]
    pub disk_full: Option<bool>,
}

/// A server. Response of `GET /v1/server`.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ServerView {
    /// The server's id.
    pub id: u64,
    /// Identity of the server's data directory, 16 hexadecimal digits.
    pub identity: String,
    /// `active`, `passive` or `reserve`; `null` if the server is no member.
    #[serde(rename = "type")]
    #[schema(required)]
    pub member_type: Option<&'static str>,
    /// `leader`, `follower` or `candidate`; for servers that do not vote, their type.
    pub role: &'static str,
    /// The version of the program.
    pub version: &'static str,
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
    /// member that has just started, or is behind, is too high.
    #[serde(default)]
    pub time_lag_ms: i64,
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
    /// Number of open sessions.
    pub sessions: usize,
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
}

/// A snapshot of a server.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct SnapshotView {
    /// The last entry that the snapshot covers.
    pub index: u64,
    /// Size of the snapshot file in bytes, without the entries that it refers to.
    pub bytes: u64,
}

/// The log of a server.
#[derive(Clone, Debug, Serialize, ToSchema)]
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
#[derive(Clone, Debug, Serialize, ToSchema)]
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
    pub pinned_by: Option<&'static str>,
}

/// The conditions for a server to be ready, by name.
#[derive(Clone, Debug, Default)]
pub struct Checks(pub Vec<(&'static str, Result<(), String>)>);

impl Checks {
    /// Returns true if all checks pass.
    #[must_use]
    pub fn pass(&self) -> bool {
        self.0.iter().all(|(_, check)| check.is_ok())
    }

    /// Returns the result of each check by name: `ok`, or why it fails.
    pub(crate) fn told(&self) -> Map<String, Value> {
        let told = |check: &Result<(), String>| check.clone().err().unwrap_or_else(|| "ok".into());
        self.0.iter().map(|(name, check)| ((*name).to_string(), told(check).into())).collect()
    }
}
