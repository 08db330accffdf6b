//! Shapes of `GET /v1/dashboard`.

use super::FeedEvent;
use super::recording::{Frame, HistoryPoint};
use copycat_api::cluster::ClusterView;
use copycat_api::server::ServerView;
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// The state of a server and its cluster, as this server knows it.
#[derive(Serialize, ToSchema)]
pub(crate) struct DashboardState {
    pub(crate) server: ServerView,
    pub(crate) cluster: ClusterView,
    /// The readiness checks by name: `ok`, or why the check fails.
    #[schema(value_type = std::collections::BTreeMap<String, String>)]
    pub(crate) checks: Map<String, Value>,
    /// True if there are keys and locks. A server with another state machine has none.
    pub(crate) keys_and_locks: bool,
}

/// The first message of the dashboard.
#[derive(Serialize, ToSchema)]
pub(crate) struct Dashboard {
    pub(crate) state: DashboardState,
    /// The number of the last event in `/v1/cluster/events` before the state was read.
    pub(crate) last_event: u64,
    /// The time of the last point in `/v1/server/history`; 0 before the first.
    pub(crate) last_point: u64,
}

/// Changes since the previous message.
#[derive(Serialize, ToSchema)]
pub(crate) struct DashboardDelta<'a> {
    /// A JSON merge patch (RFC 7396) for the state. Arrays are replaced as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Object)]
    pub(crate) patch: Option<Value>,
    /// Events since the previous message.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    pub(crate) events: Vec<FeedEvent<'a>>,
    /// True if some events were not kept long enough and are missing. Read `/v1/cluster/events`
    /// instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub(crate) gap: bool,
    /// History points since the previous message.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    pub(crate) points: Vec<HistoryPoint>,
    /// Frames of `/v1/cluster/history` since the previous message.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    pub(crate) frames: Vec<Frame>,
}
