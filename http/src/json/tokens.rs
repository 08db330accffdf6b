//! Shapes of tokens and their rotation.

use super::auth::{name, token_name};
use crate::extract::params::bad_duration;
use crate::problem::Problem;
use copycat_api::duration::parse_duration;
pub(crate) use copycat_api::tokens::{CreatedToken, RotatedToken, Token, Tokens};
use copycat_protocol::access::{self, Binding, Hash, ROLES_OF_TOKEN};
use copycat_server::node::is_expiring;
use serde::Deserialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Maximum lifetime of a token that has one, in milliseconds.
const LONGEST_TTL: u64 = 3650 * 24 * 3600 * 1000;
/// The default grace period of a rotation, in milliseconds.
const GRACE: u64 = 3600 * 1000;

/// Parses a duration of at least so many milliseconds.
fn milliseconds(field: &str, given: Option<String>, least: u64) -> Result<Option<u64>, Problem> {
    let parse = |text: String| {
        let ms =
            parse_duration(&text).and_then(|duration| u64::try_from(duration.as_millis()).ok());
        ms.filter(|ms| (least..=LONGEST_TTL).contains(ms)).ok_or_else(|| {
            bad_duration(field, "give a number with a unit, such as 90s or 90d, up to 3650d")
        })
    };
    given.map(parse).transpose()
}

/// A request for a token.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewToken {
    /// The name in audit logs and in `changed_by`.
    name: String,
    /// At most 16 roles. The token has the highest right that any of them gives.
    roles: Vec<String>,
    /// The lifetime, such as `90d`. Without it, the token lasts until it is revoked.
    ttl: Option<String>,
    /// The maximum rate at each server.
    #[schema(minimum = 1)]
    requests_per_second: Option<u32>,
    /// The name of an issuer. Its JWTs with the `claims` act as the token, which has no secret.
    issuer: Option<String>,
    /// At most 8 claims, each with the value that it must be or contain. One of them must tell
    /// callers apart: of the standard ones, only `sub` does.
    claims: Option<BTreeMap<String, String>>,
}

impl NewToken {
    pub(crate) fn checked(
        self,
        hash: Hash,
    ) -> Result<(access::NewToken, Option<Binding>), Problem> {
        if self.roles.len() > ROLES_OF_TOKEN {
            return Err(Problem::bad_request("roles", format!("give at most {ROLES_OF_TOKEN}")));
        }
        if self.requests_per_second == Some(0) {
            return Err(Problem::bad_request("requests_per_second", "give 1 or more"));
        }
        let binding = match (self.issuer, self.claims) {
            (None, None) => None,
            (None, Some(_)) => return Err(Problem::bad_request("claims", "needs issuer")),
            (Some(issuer), claims) => {
                let binding =
                    Binding { issuer: name("issuer", issuer)?, claims: claims.unwrap_or_default() };
                binding.check_claims().map_err(|why| Problem::bad_request("claims", why))?;
                Some(binding)
            }
        };
        let roles = self.roles.into_iter().map(|role| name("roles", role));
        let new = access::NewToken {
            name: if binding.is_some() { name } else { token_name }("name", self.name)?,
            hash,
            roles: roles.collect::<Result<_, _>>()?,
            ttl_ms: milliseconds("ttl", self.ttl, 1)?.unwrap_or(0),
            requests_per_second: self.requests_per_second.unwrap_or(0),
        };
        Ok((new, binding))
    }
}

/// A request for a new secret.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rotation {
    /// The time for which the earlier secrets still work: `1h` by default, `0s` after a leak.
    grace: Option<String>,
    /// The token's lifetime from now on. Without it, the token keeps its end.
    ttl: Option<String>,
}

impl Rotation {
    pub(crate) fn checked(self, hash: Hash) -> Result<access::Rotation, Problem> {
        let grace_ms = milliseconds("grace", self.grace, 0)?.unwrap_or(GRACE);
        Ok(access::Rotation {
            hash,
            grace_ms,
            ttl_ms: milliseconds("ttl", self.ttl, 1)?.unwrap_or(0),
        })
    }
}

/// Describes a token at a log time and a Unix time.
pub(crate) fn token(token: &access::Token, last_use: Option<u64>, time: u64, now: u64) -> Token {
    let left = |end: u64| end.saturating_sub(time);
    let (issuer, claims) = token.binding().cloned().map(|it| (it.issuer, it.claims)).unzip();
    Token {
        id: token.id,
        name: token.name.to_string(),
        roles: token.roles.clone(),
        expires_in_ms: token.end.map(left),
        requests_per_second: Some(token.requests_per_second).filter(|&rate| rate > 0),
        created_at_ms: token.created_at_ms(),
        last_used_at_ms: last_use,
        expiring: is_expiring(token, last_use, time, now),
        grace_ms: token.end_of_old_secrets().map(left).filter(|&ms| ms > 0),
        issuer,
        claims,
    }
}
