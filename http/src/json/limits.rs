//! Shapes of `GET /v1/server/limits`.

use copycat_protocol::limits::{Limit, Usage};
use serde::Serialize;
use utoipa::ToSchema;

/// A limit that clients can fill.
#[derive(Serialize, ToSchema)]
pub(crate) struct LimitInfo {
    /// The name, as in metrics and refusals. It ends with `bytes` if the limit is a size.
    name: &'static str,
    /// The things that it counts.
    description: &'static str,
    /// `cluster` if all servers have the same usage, or else `server`.
    scope: &'static str,
    /// The steps to take when it is nearly full, with its setting if it has one.
    remedy: String,
    /// The usage in percent from which it needs attention; `null` if it is meant to be full.
    #[schema(required)]
    warn_percent: Option<u64>,
}

impl From<Limit> for LimitInfo {
    fn from(limit: Limit) -> Self {
        let (row, remedy, warn_percent) = (limit.row(), limit.remedy(), limit.warns_from());
        Self { name: row.name, description: row.what, scope: row.scope, remedy, warn_percent }
    }
}

/// The usage of a limit. If it applies to each session, token or the like, this is the fullest one.
#[derive(Serialize, ToSchema)]
pub(crate) struct LimitUsage {
    limit: LimitInfo,
    /// The amount in use.
    used: u64,
    /// The bound in force.
    bound: u64,
}

impl From<Usage> for LimitUsage {
    fn from(Usage { limit, used, bound, .. }: Usage) -> Self {
        Self { limit: limit.into(), used, bound }
    }
}

/// Response of `GET /v1/server/limits`.
#[derive(Serialize, ToSchema)]
pub(crate) struct Limits {
    /// The limits that are in force at this server.
    pub(crate) limits: Vec<LimitUsage>,
}
