//! Tokens, and the issuers of JWTs that can act as tokens.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use copycat_protocol::access;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A new token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    pub id: u64,
    /// The secret, which is told only this once. It is empty if the token is bound to an issuer.
    pub token: String,
    pub index: u64,
}

/// A token's new secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RotatedToken {
    pub id: u64,
    /// The secret, which is told only this once.
    pub token: String,
    pub index: u64,
}

/// A token, without its secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Token {
    pub id: u64,
    pub name: String,
    pub roles: Vec<String>,
    /// The rest of its lifetime in milliseconds; null if it has no end.
    #[schema(required)]
    pub expires_in_ms: Option<u64>,
    #[schema(required)]
    pub requests_per_second: Option<u32>,
    /// The Unix time of its creation in milliseconds; null if it is older than feature level 8.
    #[schema(required)]
    pub created_at_ms: Option<u64>,
    /// The Unix time at which it last had a connection; null if it had none since that level. After
    /// a restart, it may be an hour too early.
    #[schema(required)]
    pub last_used_at_ms: Option<u64>,
    /// True if it expires within a week, and was used in the last one.
    pub expiring: bool,
    /// The milliseconds for which a secret from before a rotation still works; null if none does.
    #[schema(required)]
    pub grace_ms: Option<u64>,
    /// The issuer whose JWTs act as it; null if it has a secret.
    #[schema(required)]
    pub issuer: Option<String>,
    /// The claims that those JWTs have.
    #[schema(required)]
    pub claims: Option<BTreeMap<String, String>>,
}

/// All live tokens, in the order of their ids.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Tokens {
    pub tokens: Vec<Token>,
}

/// An issuer of JWTs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Issuer {
    pub name: String,
    pub url: String,
    pub audience: String,
    /// True if the servers fetch its keys from the URL.
    pub fetched: bool,
    /// The number of its keys that the cluster has.
    pub keys: usize,
    /// The reason why this server's last fetch has failed. The keys before it stay in use.
    #[schema(required)]
    pub error: Option<String>,
}

impl Issuer {
    /// Describes an issuer, with the reason why the last fetch of its keys has failed.
    pub fn new(name: &str, issuer: &access::Issuer, error: Option<String>) -> Self {
        let url = issuer.url.clone();
        let audience = issuer.audience.clone();
        let fetched = issuer.is_fetched;
        let keys = issuer.keys.len();
        Self { name: name.into(), url, audience, fetched, keys, error }
    }
}

/// All issuers, in the order of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Issuers {
    pub issuers: Vec<Issuer>,
}
