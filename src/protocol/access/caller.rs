//! A caller as the members name it to each other, and as the log records it.

use super::{ANONYMOUS, MATCHED_TOKENS, PERSON_BYTES, TokenId};
use crate::ids::Index;
use bincode::{Decode, Encode};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// Identifies the claim `sub` of one issuer. It is a hash, so that entries and keys stay short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct SubjectId([u8; 16]);

impl SubjectId {
    /// Returns the id of a subject at the issuer with this URL.
    #[must_use]
    pub fn new(url: &str, subject: &str) -> Self {
        let hash = Sha256::digest(crate::encode(&(url, subject)));
        Self(*hash.first_chunk().expect("a hash has 32 bytes"))
    }

    /// Returns a number that stands for it where the id of a token would. No index is that high,
    /// and JavaScript reads it exactly.
    #[must_use]
    pub fn number(self) -> u64 {
        const BIT: u64 = 1 << 52;
        let low = u64::from_le_bytes(*self.0.first_chunk().expect("an id has 16 bytes"));
        (low % BIT) | BIT
    }
}

/// A caller with a JWT, from feature level 9 on. Entries and snapshots contain this type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct JwtCaller {
    /// The tokens that the JWT matches, the oldest first. It has the rights of all of them.
    pub tokens: Vec<TokenId>,
    /// The owner of its sessions and idempotency keys. Without one, they belong to its only token.
    pub subject: Option<SubjectId>,
    /// The name of the person, if the issuer has a name claim.
    pub person: Option<String>,
}

impl JwtCaller {
    /// Returns whether it is within the bounds, and may be logged.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let most = if self.subject.is_some() { MATCHED_TOKENS } else { 1 };
        (1..=most).contains(&self.tokens.len())
            && self.tokens.is_sorted_by(|older, newer| older < newer)
            && self.person.as_deref().is_none_or(is_person_name)
    }
}

/// Returns whether a person may have this name.
#[must_use]
pub fn is_person_name(name: &str) -> bool {
    (1..=PERSON_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

/// A caller, as one member names it to another. The first may not know yet that its secret has
/// been replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ForwardedCaller {
    /// The token, or one of those of the JWT.
    pub token: TokenId,
    /// See [`Proof::Secret`](super::Proof::Secret).
    pub secret: Index,
    /// All that a JWT says beyond that.
    pub jwt: Option<Arc<JwtCaller>>,
}

impl ForwardedCaller {
    /// Returns the tokens whose rights it has, the oldest first.
    #[must_use]
    pub fn tokens(&self) -> &[TokenId] {
        self.jwt.as_ref().map_or(std::slice::from_ref(&self.token), |jwt| &jwt.tokens)
    }

    /// Returns the owner of its sessions and idempotency keys, unless that is its token.
    #[must_use]
    pub fn subject(&self) -> Option<SubjectId> {
        self.jwt.as_ref()?.subject
    }

    /// Returns an idempotency key as the cluster keeps it. Each owner has its own keys, so that no
    /// caller gets the answer that is kept for another.
    #[must_use]
    pub fn scoped(&self, key: &str) -> String {
        match (self.subject(), self.token) {
            (Some(SubjectId(id)), _) => format!("s{:x} {key}", u128::from_le_bytes(id)),
            (None, ANONYMOUS) => key.into(),
            (None, token) => format!("{token} {key}"),
        }
    }
}

impl From<TokenId> for ForwardedCaller {
    fn from(token: TokenId) -> Self {
        Self { token, secret: 0, jwt: None }
    }
}

impl From<Arc<JwtCaller>> for ForwardedCaller {
    fn from(jwt: Arc<JwtCaller>) -> Self {
        let token = jwt.tokens.first().copied().unwrap_or(ANONYMOUS);
        Self { token, secret: 0, jwt: Some(jwt) }
    }
}
