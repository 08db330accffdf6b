//! Quotas and their usage.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::text::{self, Encoding};
use copycat_protocol::store::history::Summary;
use copycat_protocol::store::quotas::{Gauge, Usage};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An amount and its limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct QuotaUsage {
    /// The amount in use. It is above the limit if that was set lower.
    pub used: u64,
    /// The limit; null if there is none.
    #[schema(required)]
    pub limit: Option<u64>,
}

impl From<Gauge> for QuotaUsage {
    fn from(Gauge { used, most }: Gauge) -> Self {
        Self { used, limit: most }
    }
}

/// The quota of a prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PrefixQuota {
    pub prefix: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub prefix_encoding: Option<Encoding>,
    pub bytes: QuotaUsage,
    pub keys: QuotaUsage,
}

/// The quota of a token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TokenQuota {
    /// The token's name.
    pub token: String,
    pub sessions: QuotaUsage,
}

/// All quotas and their usage.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Quotas {
    /// The bytes of all keys and values.
    pub bytes: QuotaUsage,
    /// The estimated memory of the data. The limit is a quarter of the smallest voter's memory.
    pub memory: QuotaUsage,
    /// The sessions of the busiest token among those without a quota of their own.
    pub sessions: QuotaUsage,
    pub prefixes: Vec<PrefixQuota>,
    pub tokens: Vec<TokenQuota>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub history: Option<HistoryUsage>,
}

/// The history's share of two quotas, beside their `used`. It shrinks when the data needs it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HistoryUsage {
    pub bytes: u64,
    pub memory: u64,
}

impl Quotas {
    /// Describes the usage, with the history's share if that is known.
    pub fn new(usage: &Usage, history: Option<Summary>) -> Self {
        let prefixes = usage.prefixes.iter().map(|it| {
            let (prefix, prefix_encoding) = text::owned(&it.prefix);
            PrefixQuota { prefix, prefix_encoding, bytes: it.bytes.into(), keys: it.keys.into() }
        });
        let token = |(token, sessions): (_, Gauge)| TokenQuota { token, sessions: sessions.into() };
        Self {
            bytes: usage.bytes.into(),
            memory: usage.memory.into(),
            sessions: usage.sessions.into(),
            prefixes: prefixes.collect(),
            tokens: usage.tokens.iter().cloned().map(token).collect(),
            history: history.map(|it| HistoryUsage { bytes: it.stored_bytes, memory: it.bytes }),
        }
    }
}

/// The result of a change of quotas.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct QuotaChanged {
    /// The index from which the change is in force.
    pub index: u64,
}
