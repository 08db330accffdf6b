//! Shapes of `/v1/quotas`.

use super::auth::token_name;
use crate::extract::key::KEY_BYTES;
use crate::extract::size::{self, Size};
use crate::problem::Problem;
pub(crate) use copycat_api::quotas::{QuotaChanged, Quotas};
use copycat_api::text::{self, Encoding};
use copycat_protocol::access::check_literal;
use copycat_protocol::store::quotas::Quota;
use serde::Deserialize;
use utoipa::ToSchema;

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
