//! Issuers of JWTs, and the claims by which a JWT acts as a token.

use super::{CLAIM_BYTES, CLAIMS, ISSUER_KEY_BYTES, is_name};
use crate::ids::Index;
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The standard claims of JWT and OpenID Connect that are no caller's own. They are the same for
/// all callers, or differ with each JWT.
const IMPERSONAL: [&str; 12] =
    ["iss", "aud", "exp", "nbf", "iat", "jti", "azp", "nonce", "auth_time", "acr", "amr", "typ"];

/// The properties of an issuer, as an administrator gives them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct NewIssuer {
    /// The claim `iss` of its JWTs.
    pub url: String,
    /// The claim `aud` of those that are meant for this cluster.
    pub audience: String,
    /// Its [keys](Issuer::keys). Without them, the servers fetch them from the URL.
    pub keys: Option<Vec<String>>,
}

impl NewIssuer {
    pub(super) fn is_valid(&self) -> bool {
        [&self.url, &self.audience].iter().all(|it| (1..=CLAIM_BYTES).contains(&it.len()))
            && self.keys.as_deref().is_none_or(|keys| !keys.is_empty() && are_few(keys))
    }
}

pub(super) fn are_few(keys: &[String]) -> bool {
    keys.iter().map(String::len).sum::<usize>() <= ISSUER_KEY_BYTES
}

crate::numbered_fields! {
    /// The properties of an issuer that feature level 9 has added.
    pub struct IssuerOptions {
        /// The claim with the name of the person.
        1 => name_claim: Option<String>,
        /// True if the dashboard offers the issuer's own login.
        2 => has_sign_in: bool,
    }
}

impl IssuerOptions {
    pub(super) fn is_valid(&self) -> bool {
        self.name_claim.as_ref().is_none_or(|claim| (1..=CLAIM_BYTES).contains(&claim.len()))
    }
}

/// An issuer of JWTs. Snapshots contain this type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuer {
    /// The claim `iss` of its JWTs.
    pub url: String,
    /// The claim `aud` of those that are meant for this cluster.
    pub audience: String,
    /// Its public keys, each a JWK in JSON. Fetched ones are the last that any server got.
    pub keys: Vec<String>,
    /// True if the servers fetch the keys from the URL.
    pub is_fetched: bool,
    /// The index of its last change.
    pub index: Index,
    /// These are encoded apart, by [`save_identities`](super::Access::save_identities).
    #[serde(skip)]
    pub options: IssuerOptions,
}

impl Issuer {
    /// Creates an issuer. Fetched keys stay, so that repeating a put needs no answer of the issuer.
    #[must_use]
    pub fn new(
        new: NewIssuer,
        options: IssuerOptions,
        before: Option<&Self>,
        index: Index,
    ) -> Self {
        let NewIssuer { url, audience, keys } = new;
        let fetched = before.filter(|it| it.is_fetched && it.url == url).map(|it| it.keys.clone());
        let is_fetched = keys.is_none();
        let keys = keys.or(fetched).unwrap_or_default();
        Self { url, audience, keys, is_fetched, index, options }
    }
}

/// The JWTs that act as a token. Snapshots contain this type.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Binding {
    /// The name of their issuer.
    pub issuer: String,
    /// The values that their claims must all have.
    pub claims: BTreeMap<String, String>,
}

impl Binding {
    /// Checks that the claims can match, and that they do not match every caller of the issuer.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn check_claims(&self) -> Result<(), String> {
        if self.claims.len() > CLAIMS {
            return Err(format!("give at most {CLAIMS}"));
        }
        for (name, value) in &self.claims {
            if [name, value].iter().any(|it| !(1..=CLAIM_BYTES).contains(&it.len())) {
                return Err(format!("a name and a value have 1 to {CLAIM_BYTES} bytes"));
            }
            if [name, value].iter().any(|it| it.trim() != *it || it.contains(char::is_control)) {
                return Err(format!("{name:?}={value:?} has white space at an end"));
            }
            if value.contains('*') {
                return Err(format!("* is not a wildcard in {value:?}: give the whole value"));
            }
        }
        match self.claims.keys().all(|name| IMPERSONAL.contains(&name.as_str())) {
            true => Err("give a claim that tells callers apart, such as sub".into()),
            false => Ok(()),
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        is_name(&self.issuer) && self.check_claims().is_ok()
    }
}
