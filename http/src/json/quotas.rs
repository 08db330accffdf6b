//! Shapes of `/v1/quotas`.

use super::auth::token_name;
use super::text::{self, Encoding};
use crate::extract::key::KEY_BYTES;
use crate::extract::size::{self, Size};
use crate::problem::Problem;
use copycat_protocol::access::check_literal;
use copycat_protocol::store::history::Summary;
use copycat_protocol::store::quotas::{Gauge, Quota, Usage};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An amount and its limit.
#[derive(Serialize, ToSchema)]
struct QuotaUsage {
    /// The amount in use. It is above the limit if that was set lower.
    used: u64,
    /// The limit; null if there is none.
    #[schema(required)]
    limit: Option<u64>,
}

impl From<Gauge> for QuotaUsage {
    fn from(Gauge { used, most }: Gauge) -> Self {
        Self { used, limit: most }
    }
}

/// The quota of a prefix.
#[derive(Serialize, ToSchema)]
struct PrefixQuota {
    prefix: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    prefix_encoding: Option<Encoding>,
    bytes: QuotaUsage,
    keys: QuotaUsage,
}

/// The quota of a token.
#[derive(Serialize, ToSchema)]
struct TokenQuota {
    /// The token's name.
    token: String,
    sessions: QuotaUsage,
}

/// All quotas and their usage.
#[derive(Serialize, ToSchema)]
pub(crate) struct Quotas {
    /// The bytes of all keys and values.
    bytes: QuotaUsage,
    /// The estimated memory of the data. The limit is a quarter of the smallest voter's memory.
    memory: QuotaUsage,
    /// The sessions of the busiest token among those without a quota of their own.
    sessions: QuotaUsage,
    prefixes: Vec<PrefixQuota>,
    tokens: Vec<TokenQuota>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    history: Option<HistoryUsage>,
}

/// The history's share of two quotas, beside their `used`. It shrinks when the data needs it.
#[derive(Serialize, ToSchema)]
struct HistoryUsage {
    bytes: u64,
    memory: u64,
}

impl Quotas {
    pub(crate) fn new(usage: &Usage, history: Option<Summary>) -> Self {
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

/// One quota: `bytes` alone, a `prefix` with `bytes` or `keys` or both, or `sessions`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({ "prefix": "app/", "bytes": 1_048_576, "keys": 1000 }))]
pub(crate) struct NewQuota {
    /// The prefix whose limits are replaced.
    #[schema(nullable = false)]
    prefix: Option<String>,
    #[schema(nullable = false)]
    prefix_encoding: Option<Encoding>,
    /// The limit on the bytes of keys and values.
    #[serde(default, deserialize_with = "size::optional")]
    #[schema(value_type = Option<Size>, inline)]
    bytes: Option<u64>,
    /// The limit on the number of keys.
    keys: Option<u64>,
    /// The limit on the open sessions of `token`, or else of each token without its own limit.
    sessions: Option<u64>,
    /// A token's name.
    #[schema(nullable = false)]
    token: Option<String>,
}

impl NewQuota {
    pub(crate) fn checked(self) -> Result<Quota, Problem> {
        let Self { prefix, prefix_encoding, bytes, keys, sessions, token } = self;
        let bad = |field, detail| Err(Problem::bad_request(field, detail));
        match (prefix, bytes.or(keys), sessions) {
            (None, ..) if prefix_encoding.is_some() => bad("prefix_encoding", "needs a prefix"),
            (_, None, None) => bad("body", "give bytes, keys or sessions; DELETE removes a quota"),
            (None, None, most) => Ok(Quota::Sessions {
                token: token.map(|it| token_name("token", it)).transpose()?,
                most,
            }),
            (.., Some(_)) => bad("sessions", "cannot be combined with prefix, bytes or keys"),
            _ if token.is_some() => bad("token", "only sessions are limited by token"),
            (None, ..) if keys.is_some() => bad("keys", "needs a prefix; an empty one means all"),
            (None, ..) => Ok(Quota::Bytes(bytes)),
            (Some(prefix), ..) => match text::bytes(prefix, prefix_encoding) {
                Ok(prefix) => {
                    check_literal(&prefix).map_err(|why| Problem::bad_request("prefix", why))?;
                    of_prefix(prefix, bytes, keys)
                }
                Err(why) => bad("prefix", why),
            },
        }
    }
}

/// Returns the quota of a prefix, if a key can have that prefix.
pub(crate) fn of_prefix(
    prefix: Vec<u8>,
    bytes: Option<u64>,
    keys: Option<u64>,
) -> Result<Quota, Problem> {
    match prefix.len() {
        ..=KEY_BYTES => Ok(Quota::Prefix { prefix, bytes, keys }),
        n => Err(Problem::bad_request("prefix", format!("{n} bytes; at most {KEY_BYTES}"))),
    }
}

/// The result of a change of quotas.
#[derive(Serialize, ToSchema)]
pub(crate) struct QuotaChanged {
    /// The index from which the change is in force.
    pub(crate) index: u64,
}
