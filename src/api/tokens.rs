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
    /// The claim with the name of the person.
    #[schema(required)]
    pub name_claim: Option<String>,
    /// True if the dashboard offers the issuer's own login.
    #[serde(default)]
    #[schema(required)]
    pub sign_in: bool,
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
        let name_claim = issuer.options.name_claim.clone();
        let sign_in = issuer.options.has_sign_in;
        Self { name: name.into(), url, audience, name_claim, sign_in, fetched, keys, error }
    }
}

/// All issuers, in the order of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Issuers {
    pub issuers: Vec<Issuer>,
}

/// An issuer whose own login the dashboard offers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SignInIssuer {
    pub name: String,
    pub url: String,
    /// The id of the dashboard as a client of the issuer, which is the issuer's audience.
    pub client_id: String,
    /// The claim with the name of the person.
    #[schema(required)]
    pub name_claim: Option<String>,
}

/// The ways to sign in, in the order of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SignIn {
    pub issuers: Vec<SignInIssuer>,
}

impl From<&access::Access> for SignIn {
    fn from(access: &access::Access) -> Self {
        let offered = access.issuers().filter(|(_, issuer)| issuer.options.has_sign_in);
        let issuers = offered.map(|(name, issuer)| SignInIssuer {
            name: name.into(),
            url: issuer.url.clone(),
            client_id: issuer.audience.clone(),
            name_claim: issuer.options.name_claim.clone(),
        });
        Self { issuers: issuers.collect() }
    }
}
