//! Shapes of `GET /v1/server/history` and `GET /v1/cluster/history`.

use copycat_runtime::requests::{Protocol, Series};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// Requests of one kind that this server answered in one second.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct OperationRate {
    /// `etcd` or `native`. HTTP requests have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) protocol: Option<String>,
    /// `read`, `write`, `transaction`, `command`, `lock`, `session`, or `wait` for requests that
    /// are held until something happens.
    pub(crate) operation: String,
    /// The consistency that reads were actually served with.
    #[schema(required)]
    pub(crate) consistency: Option<String>,
    /// Number of requests.
    pub(crate) count: u64,
    /// Number of requests that were answered with 429 or 5xx, or the like in their protocol.
    pub(crate) failed: u64,
    /// Median latency in microseconds, at most an eighth too high; `null` for waits.
    #[schema(required)]
    pub(crate) p50_us: Option<u64>,
    /// 99th percentile of the latency in microseconds, at most an eighth too high; `null` for
    /// waits.
    #[schema(required)]
    pub(crate) p99_us: Option<u64>,
    /// Maximum latency in microseconds; `null` for waits.
    #[schema(required)]
    pub(crate) max_us: Option<u64>,
}

/// The lag of a member behind the leader.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct MemberLag {
    pub(crate) id: u64,
    /// Lag in entries.
    pub(crate) lag: u64,
    /// Lag in milliseconds.
    pub(crate) lag_ms: u64,
}

/// The figures of a server for one second, or for ten in a roll-up. A roll-up has the sums of the
/// counts, the highest latencies, and the last of the other figures.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub(crate) struct HistoryPoint {
    /// End of the second in milliseconds since the Unix epoch, by this server's clock.
    pub(crate) time_ms: u64,
    /// Milliseconds that the point covers.
    pub(crate) span_ms: u64,
    pub(crate) term: u64,
    /// The leader.
    #[schema(required)]
    pub(crate) leader: Option<u64>,
    /// The index up to which entries are committed.
    pub(crate) commit_index: u64,
    /// The index up to which entries are applied.
    pub(crate) applied_index: u64,
    /// Size of the log's files in bytes.
    pub(crate) log_bytes: u64,
    /// Resident memory in bytes.
    #[schema(required)]
    pub(crate) memory_bytes: Option<u64>,
    /// Number of open sessions; `null` if the server did not know it.
    #[schema(required)]
    pub(crate) sessions: Option<usize>,
    /// HTTP requests that were answered in this second, one item per kind.
    pub(crate) operations: Vec<OperationRate>,
    /// The same for etcd and native requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) other_operations: Vec<OperationRate>,
    /// The lag of each member. Empty on servers that do not lead.
    pub(crate) members: Vec<MemberLag>,
}

/// Response of `GET /v1/server/history`.
#[derive(Serialize, ToSchema)]
pub(crate) struct HistoryPage {
    /// The points, in the order of their times.
    pub(crate) points: Vec<HistoryPoint>,
    /// True if there are more points after these.
    pub(crate) more: bool,
}

/// The whole cluster at the end of a second, or of ten in a roll-up, as this server saw it.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub(crate) struct Frame {
    /// Milliseconds since the Unix epoch, by this server's clock.
    pub(crate) time_ms: u64,
    /// Milliseconds that the frame covers.
    pub(crate) span_ms: u64,
    /// The time of the frame to whose state `patch` applies; 0 if `patch` is the whole state.
    pub(crate) previous_ms: u64,
    /// A JSON merge patch (RFC 7396). `http/src/recorder/mod.rs` describes the state.
    #[schema(value_type = Object)]
    pub(crate) patch: Value,
    /// The HTTP requests of all members that answered: summed counts, and the highest latencies.
    pub(crate) operations: Vec<OperationRate>,
    /// The same for etcd and native requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) other_operations: Vec<OperationRate>,
    /// New events of all members, as in `/v1/cluster/events`, each with the member as `seen_by`.
    /// Further types are `start`, and this server's own `quorum_lost` and `quorum_restored`. The
    /// outages of the cluster are in the state, as `outages`.
    #[schema(value_type = Vec<Object>)]
    pub(crate) events: Vec<Value>,
}

/// Response of `GET /v1/cluster/history`.
#[derive(Serialize, ToSchema)]
pub(crate) struct FramePage {
    /// The frames, in the order of their times. The first has the whole state.
    pub(crate) frames: Vec<Frame>,
    /// True if there are more frames after these.
    pub(crate) more: bool,
    /// The time of the oldest frame that is kept; 0 before the first.
    pub(crate) oldest_ms: u64,
    /// The last 200 events of the frames before these, without votes.
    #[schema(value_type = Vec<Object>)]
    pub(crate) earlier: Vec<Value>,
}

impl OperationRate {
    /// Returns the figures of the last second of a series.
    pub(crate) fn of(Series { protocol, kind, second, .. }: &Series) -> Self {
        let within = |percent| kind.is_timed().then(|| second.within(percent));
        Self {
            protocol: (*protocol != Protocol::Http).then(|| protocol.name().into()),
            operation: kind.names().0.into(),
            consistency: kind.names().1.map(Into::into),
            count: second.count,
            failed: second.failed,
            p50_us: within(50),
            p99_us: within(99),
            max_us: within(100),
        }
    }

    /// Adds requests to a list with one item per kind.
    pub(crate) fn add_to(self, all: &mut Vec<Self>) {
        let kind = (&self.protocol, &self.operation, &self.consistency);
        let Some(sum) =
            all.iter_mut().find(|o| (&o.protocol, &o.operation, &o.consistency) == kind)
        else {
            return all.push(self);
        };
        sum.count = sum.count.saturating_add(self.count);
        sum.failed = sum.failed.saturating_add(self.failed);
        sum.p50_us = sum.p50_us.max(self.p50_us);
        sum.p99_us = sum.p99_us.max(self.p99_us);
        sum.max_us = sum.max_us.max(self.max_us);
    }
}
