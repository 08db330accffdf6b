//! Shapes of `GET /v1/server/slow`.

use crate::timing::{Timing, micros};
use copycat_api::text::{Encoding, owned};
use copycat_protocol::access::without_secrets;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// A request that was slow or failed.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct SlowRequest {
    /// The request's id, as in its header `Request-Id`.
    pub(crate) id: String,
    /// Time of the response in milliseconds since the Unix epoch, by this server's clock.
    pub(crate) time_ms: u64,
    /// The method.
    pub(crate) method: String,
    /// The path, at most its first 1,024 characters.
    pub(crate) path: String,
    /// The key or the lock that the URL names.
    #[schema(required)]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) key_encoding: Option<Encoding>,
    /// The kind of request, as in `/v1/server/history`; `null` for requests about the server.
    #[schema(required)]
    pub(crate) operation: Option<String>,
    /// The consistency of a read.
    #[schema(required)]
    pub(crate) consistency: Option<String>,
    /// The status of the response.
    pub(crate) status: u16,
    /// The code of the error; `null` if there was none.
    #[schema(required)]
    pub(crate) code: Option<String>,
    /// The server that received the request.
    pub(crate) server: u64,
    /// The name of the caller's token.
    #[schema(required)]
    pub(crate) principal: Option<String>,
    /// The server that served the request.
    #[schema(required)]
    pub(crate) served_by: Option<u64>,
    /// Time from the request's head to its response in microseconds.
    pub(crate) took_us: u64,
    /// The parts of that time.
    pub(crate) stages: StageTimes,
}

impl SlowRequest {
    /// Sets the key or lock.
    pub(crate) fn about(mut self, key: Option<&[u8]>) -> Self {
        if let Some(key) = key {
            let (key, encoding) = owned(key);
            self.key = Some(without_secrets(key));
            self.key_encoding = encoding;
        }
        self
    }
}

/// The times of a request's stages in microseconds; `null` for stages that it did not have, or
/// whose time is not known. The leader flushes an entry while it replicates it.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct StageTimes {
    /// Until the request's body had arrived.
    pub(crate) recv_us: u64,
    /// On the way to the leader and back.
    #[schema(required)]
    pub(crate) forward_us: Option<u64>,
    /// Until the leader had appended the entry to its log.
    #[schema(required)]
    pub(crate) append_us: Option<u64>,
    /// From there until the leader had flushed it.
    #[schema(required)]
    pub(crate) flush_us: Option<u64>,
    /// From the append until a majority had it durably. For a linearizable read, until a majority
    /// had confirmed the leader.
    #[schema(required)]
    pub(crate) replicate_us: Option<u64>,
    /// Until it was applied. For other reads, until the state was recent enough and read.
    #[schema(required)]
    pub(crate) apply_us: Option<u64>,
}

impl From<&Timing> for StageTimes {
    fn from(timing: &Timing) -> Self {
        let us = |time: Option<Duration>| time.map(micros);
        Self {
            recv_us: micros(timing.recv),
            forward_us: us(timing.forward),
            append_us: us(timing.append),
            flush_us: us(timing.flush),
            replicate_us: us(timing.replicate),
            apply_us: us(timing.apply),
        }
    }
}

/// Response of `GET /v1/server/slow`.
#[derive(Serialize, ToSchema)]
pub(crate) struct SlowRequests {
    /// The requests, latest first.
    pub(crate) requests: Vec<SlowRequest>,
}
