//! The cluster, its members and its settings.

use crate::server::ServerView;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// The cluster, as a server knows it. Response of `GET /v1/cluster`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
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
    /// The zones whose loss would stop a cluster that spans several. Left out if there are none.
    /// The response to a change has no zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub critical_zones: Vec<String>,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    /// The member's id.
    pub id: u64,
    /// `active`, `passive` or `reserve`.
    #[serde(rename = "type")]
    pub member_type: String,
    /// The type that the member will have once it has caught up; `null` if its type does not
    /// change.
    #[schema(required)]
    pub becoming: Option<String>,
    /// `available` or `unavailable`.
    pub status: String,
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
    /// Number of entries that the member lacks. Known by the leader only, once it has heard from
    /// the member.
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
    /// The member's `--zone`. Left out if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// False if automatic replacement never promotes the member. Left out otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub auto_promote: Option<bool>,
    /// The voter in whose place automatic replacement has promoted it, until that one returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stands_in_for: Option<u64>,
}

/// The settings that all members share. Response of `GET /v1/cluster/settings`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SettingsView {
    /// Minimum time that a follower waits for its leader before it asks for votes; the maximum is
    /// twice as long.
    #[serde(with = "crate::duration")]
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
    #[serde(with = "crate::duration")]
    #[schema(value_type = String, example = "10m")]
    pub idempotency_window: Duration,
    /// The index of the configuration that these settings are part of. A change must name it.
    pub configuration: u64,
    /// Size of the history of keys in bytes. Left out if this server knows of none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub history_bytes: Option<u64>,
}

/// The cluster as its leader knows it. It has the fields of `GET /v1/cluster`, and these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterReport {
    /// The fields of `GET /v1/cluster` at the leader.
    #[serde(flatten)]
    pub cluster: ClusterView,
    /// Maximum age of the leader's view in milliseconds.
    pub age_ms: u64,
    /// With `all`: the members, in the order of their ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub servers: Option<Vec<ServerReport>>,
}

/// What a member says about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ServerReport {
    /// The member's id.
    pub id: u64,
    /// Maximum age of its answer in milliseconds; `null` if there is none.
    #[schema(required)]
    pub age_ms: Option<u64>,
    /// The member's response to `GET /v1/server`; `null` if there is none.
    #[schema(required)]
    pub server: Option<ServerView>,
    /// The reason why there is none; `null` if there is one.
    #[schema(required)]
    pub error: Option<String>,
}

/// The feature level of the cluster. Response of `GET /v1/cluster/level`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Level {
    /// The feature level that all members support.
    pub level: u64,
    /// True if the level was set by a request, so that it does not rise after an upgrade.
    pub held: bool,
    /// The level in use, below which there is no way back. Whatever needs a higher one is refused.
    pub used: u64,
    /// The time at which the leader finalizes `level`, unless that is in use or held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub finalizes_at: Option<String>,
}

impl Level {
    /// Describes a cluster's level, given the one in use and the Unix time of its finalization.
    pub fn new(cluster: &ClusterView, used: u64, finalizes_at_ms: Option<u64>) -> Self {
        let is_pending = used < cluster.level && !cluster.level_held;
        let finalizes_at = finalizes_at_ms.filter(|_| is_pending).map(crate::history::rfc3339);
        Self { level: cluster.level, held: cluster.level_held, used, finalizes_at }
    }
}

/// The new leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Leading {
    /// The member that leads.
    pub leader: u64,
    /// The leader's term.
    pub term: u64,
}
