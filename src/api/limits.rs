//! The limits of a server, and their usage.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use copycat_protocol::limits::{Limit, Usage};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// A limit that clients can fill.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LimitInfo {
    /// The name, as in metrics and refusals. It ends with `bytes` if the limit is a size.
    pub name: Cow<'static, str>,
    /// The things that it counts.
    pub description: Cow<'static, str>,
    /// `cluster` if all servers have the same usage, or else `server`.
    pub scope: Cow<'static, str>,
    /// The steps to take when it is nearly full, with its setting if it has one.
    pub remedy: String,
    /// The usage in percent from which it needs attention; `null` if it is meant to be full.
    #[schema(required)]
    pub warn_percent: Option<u64>,
}

impl From<Limit> for LimitInfo {
    fn from(limit: Limit) -> Self {
        let row = limit.row();
        let remedy = limit.remedy();
        let warn_percent = limit.warns_from();
        Self {
            name: row.name.into(),
            description: row.what.into(),
            scope: row.scope.into(),
            remedy,
            warn_percent,
        }
    }
}

/// The usage of a limit. If it applies to each session, token or the like, this is the fullest one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LimitUsage {
    pub limit: LimitInfo,
    /// The amount in use.
    pub used: u64,
    /// The bound in force.
    pub bound: u64,
}

impl From<Usage> for LimitUsage {
    fn from(Usage { limit, used, bound, .. }: Usage) -> Self {
        Self { limit: limit.into(), used, bound }
    }
}

/// Response of `GET /v1/server/limits`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Limits {
    /// The limits that are in force at this server.
    pub limits: Vec<LimitUsage>,
}
