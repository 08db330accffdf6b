//! A token, and the secrets that act as it.

use super::change::{ADMIN, NewToken, Rotation};
use super::error::AccessError;
use super::issuer::Binding;
use super::{Hash, OLD_SECRETS, TokenId};
use crate::ids::Index;
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A secret that a rotation has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OldSecret {
    hash: Hash,
    /// See [`TokenFields::secret`].
    index: Index,
    /// The log time from which on it is refused.
    end: u64,
}

crate::numbered_fields! {
    pub(super) struct TokenFields {
        1 => created_at_ms: Option<u64>,
        2 => binding: Option<Binding>,
        /// The index of the rotation that has made the current secret; 0 for the first secret.
        3 => secret: Index,
        4 => old_secrets: Vec<OldSecret>,
    }
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The id.
    pub id: TokenId,
    /// The name in audit logs.
    pub name: Arc<String>,
    /// The names of its roles.
    pub roles: Vec<String>,
    /// The log time from which on it is refused.
    pub end: Option<u64>,
    /// Its maximum rate at each server; 0 if there is none.
    pub requests_per_second: u32,
    /// It has no meaning if the token is bound to an issuer.
    hash: Hash,
    /// These are encoded apart, by [`save_identities`](super::Access::save_identities).
    pub(super) fields: TokenFields,
}

impl Encode for Token {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        let Self { id, name, roles, end, requests_per_second, hash, .. } = self;
        (id, name, roles, end, requests_per_second, hash).encode(to)
    }
}

impl<C> Decode<C> for Token {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        let (id, name, roles, end, requests_per_second, hash) = Decode::decode(from)?;
        Ok(Self { id, name, roles, end, requests_per_second, hash, fields: TokenFields::default() })
    }
}

fn end_after(ttl_ms: u64, time: u64) -> Option<u64> {
    (ttl_ms > 0).then(|| time.saturating_add(ttl_ms))
}

impl Token {
    pub(super) fn new(new: NewToken, binding: Option<Binding>, id: Index, time: u64) -> Self {
        let NewToken { name, hash, roles, ttl_ms, requests_per_second } = new;
        let end = end_after(ttl_ms, time);
        let fields = TokenFields { binding, ..Default::default() };
        Self { id, name: Arc::new(name), roles, end, requests_per_second, hash, fields }
    }

    /// Returns whether the token has not expired at this log time.
    #[must_use]
    pub fn is_live(&self, time: u64) -> bool {
        self.end.is_none_or(|end| time < end)
    }

    /// Returns the Unix time of its creation in milliseconds, which is known from level 8 on.
    #[must_use]
    pub fn created_at_ms(&self) -> Option<u64> {
        self.fields.created_at_ms
    }

    /// Returns the JWTs that act as it. Such a token has no secret.
    #[must_use]
    pub fn binding(&self) -> Option<&Binding> {
        self.fields.binding.as_ref()
    }

    /// Returns the log time at which the last of its replaced secrets ends.
    #[must_use]
    pub fn end_of_old_secrets(&self) -> Option<u64> {
        self.fields.old_secrets.iter().map(|old| old.end).max()
    }

    /// Returns the index of the rotation that has made its current secret; 0 if there was none.
    #[must_use]
    pub fn secret(&self) -> Index {
        self.fields.secret
    }

    /// Returns the same for the one of its secrets that has this hash.
    #[must_use]
    pub fn secret_with(&self, hash: &Hash) -> Index {
        let old = self.fields.old_secrets.iter().find(|old| old.hash == *hash);
        old.map_or(self.fields.secret, |old| old.index)
    }

    /// Returns the log time at which a secret ends, if it has been replaced.
    pub(super) fn end_of(&self, secret: Index) -> Option<u64> {
        let old = || self.fields.old_secrets.iter().find(|old| old.index == secret);
        (secret < self.fields.secret).then(|| old().map_or(0, |old| old.end))
    }

    pub(super) fn has(&self, role: &str) -> bool {
        self.roles.iter().any(|name| name == role)
    }

    /// Returns whether it lets an administrator in for good, whatever becomes of an issuer.
    pub(super) fn is_lasting_admin(&self) -> bool {
        self.has(ADMIN) && self.end.is_none() && self.binding().is_none()
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = Hash> {
        let current = self.binding().is_none().then_some(self.hash);
        current.into_iter().chain(self.fields.old_secrets.iter().map(|old| old.hash))
    }

    /// Returns the log times at which it or one of its secrets ends.
    pub(super) fn ends(&self) -> impl Iterator<Item = u64> {
        self.end.into_iter().chain(self.fields.old_secrets.iter().map(|old| old.end))
    }

    pub(super) fn earlier_by(&self, ms: u64) -> Self {
        let mut next = self.clone();
        let old = next.fields.old_secrets.iter_mut().map(|old| &mut old.end);
        old.chain(&mut next.end).for_each(|end| *end = end.saturating_sub(ms));
        next
    }

    /// Returns the token with a new secret. No earlier one outlasts the grace period, or the end
    /// that it had.
    pub(super) fn rotated(
        &self,
        &Rotation { hash, grace_ms, ttl_ms }: &Rotation,
        index: Index,
        time: u64,
    ) -> Result<Self, AccessError> {
        if self.binding().is_some() {
            return Err(AccessError::NoSecret);
        }
        let mut next = Self { hash, end: end_after(ttl_ms, time).or(self.end), ..self.clone() };
        let end = self.end.unwrap_or(u64::MAX);
        let all = &mut next.fields.old_secrets;
        all.push(OldSecret { hash: self.hash, index: self.fields.secret, end });
        all.iter_mut().for_each(|old| old.end = old.end.min(time.saturating_add(grace_ms)));
        all.retain(|old| time < old.end);
        if all.len() > OLD_SECRETS {
            return Err(AccessError::TooManySecrets);
        }
        next.fields.secret = index;
        Ok(next)
    }
}
