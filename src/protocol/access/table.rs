//! The table of roles and tokens, and its changes.

use super::change::{ADMIN, AccessChange, NewToken, UNCLAIMED};
use super::error::{AccessError, ClusterRight};
use super::rights::{IndexedRole, Rights, RoleSet};
use super::role::Role;
use super::{ANONYMOUS, Hash, MEMBER, ROLES, TOKENS, TokenId};
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::format::WithFields;
use crate::ids::Index;
use bincode::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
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
    hash: Hash,
}

impl Token {
    /// Returns whether the token has not expired at this log time.
    #[must_use]
    pub fn is_live(&self, time: u64) -> bool {
        self.end.is_none_or(|end| time < end)
    }

    fn has(&self, role: &str) -> bool {
        self.roles.iter().any(|name| name == role)
    }
}

/// A token and its roles. Tokens with the same list of roles share their set.
type Linked = (Arc<Token>, Arc<RoleSet>);

/// All roles and tokens.
///
/// # Invariants
/// - Tokens are on exactly if there is one. One of them then has the role `admin` and no end.
/// - Every role of a token exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    index: Index,
    roles: BTreeMap<String, Arc<IndexedRole>>,
    tokens: BTreeMap<TokenId, Linked>,
    by_hash: BTreeMap<Hash, TokenId>,
    by_end: BTreeSet<(Option<u64>, TokenId)>,
}

impl Access {
    /// Returns the index of the last change; 0 if tokens were never on.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns whether callers need a token.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.tokens.is_empty()
    }

    /// Returns whether the only token is one without a secret.
    #[must_use]
    pub fn is_unclaimed(&self) -> bool {
        self.by_hash.keys().eq([&UNCLAIMED])
    }

    /// Returns the roles in the order of their names.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = (&str, &Role)> {
        self.roles.iter().map(|(name, one)| (name.as_str(), &one.role))
    }

    /// Returns the role with this name.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|one| &one.role)
    }

    /// Returns the tokens in the order of their ids. Expired ones stay until the next change.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &Arc<Token>> {
        self.tokens.values().map(|(token, _)| token)
    }

    /// Returns the token with this id.
    #[must_use]
    pub fn token(&self, id: TokenId) -> Option<&Arc<Token>> {
        self.tokens.get(&id).map(|(token, _)| token)
    }

    /// Returns the token whose secret has this hash.
    #[must_use]
    pub fn find(&self, hash: &Hash) -> Option<&Arc<Token>> {
        self.token(*self.by_hash.get(hash)?)
    }

    /// Returns the first end of a token that is live at this log time.
    #[must_use]
    pub fn next_end(&self, time: u64) -> Option<u64> {
        self.by_end.range((Some(time.checked_add(1)?), 0)..).next()?.0
    }

    /// Returns the rights of a caller at a log time.
    ///
    /// # Errors
    /// If tokens are on, and the caller has no live one.
    pub fn rights(&self, id: TokenId, time: u64) -> Result<Rights<'_>, AccessError> {
        if !self.is_enabled() || id == MEMBER {
            return Ok(Rights::ALL);
        }
        match self.tokens.get(&id) {
            Some((token, roles)) if token.is_live(time) => Ok(Rights(Some(roles))),
            _ if id == ANONYMOUS => Err(AccessError::NoToken),
            _ => Err(AccessError::BadToken),
        }
    }

    /// Returns the table after a change that the caller `by` requests with the entry at this index
    /// and log time.
    ///
    /// # Errors
    /// If the caller is no administrator, or the change would break an invariant or a bound.
    pub fn changed(
        &self,
        change: AccessChange,
        by: TokenId,
        (index, time): (Index, u64),
    ) -> Result<Self, AccessError> {
        self.rights(by, time)?.check_cluster(ClusterRight::Admin)?;
        let mut next = Self { index, ..self.clone() };
        self.tokens().filter(|token| !token.is_live(time)).for_each(|token| next.remove(token));
        match change {
            AccessChange::Enable(_) if self.is_enabled() && !self.is_unclaimed() => {
                return Err(AccessError::Enabled);
            }
            AccessChange::Enable(hash) => {
                self.tokens().for_each(|unclaimed| next.remove(unclaimed));
                next.roles.insert(ADMIN.into(), IndexedRole::new(Role::admin()));
                next.create(NewToken::admin(hash), time)?;
            }
            _ if !self.is_enabled() => return Err(AccessError::Disabled),
            AccessChange::Disable => next = Self { index, ..Self::default() },
            AccessChange::PutRole(name, _) | AccessChange::DeleteRole(name) if name == ADMIN => {
                return Err(AccessError::BuiltIn);
            }
            AccessChange::PutRole(name, role) => {
                let users: Vec<_> = next.tokens().filter(|one| one.has(&name)).cloned().collect();
                next.roles.insert(name, IndexedRole::new(role));
                users.iter().for_each(|token| next.remove(token));
                next.insert(&users)?;
            }
            AccessChange::DeleteRole(name) => {
                if let Some(user) = next.tokens().find(|token| token.has(&name)) {
                    return Err(AccessError::RoleInUse(user.id));
                }
                next.roles.remove(&name).ok_or(AccessError::NoSuchRole)?;
            }
            AccessChange::CreateToken(new) => next.create(new, time)?,
            AccessChange::Revoke(id) => {
                next.remove(self.token(id).ok_or(AccessError::NoSuchToken)?);
                if !next.tokens().any(|token| token.has(ADMIN) && token.end.is_none()) {
                    return Err(AccessError::LastAdmin);
                }
            }
        }
        // The bound must not keep a lost administrator from being replaced.
        let grows = next.tokens.len() > self.tokens.len() && by != MEMBER;
        if next.roles.len() > ROLES || grows && next.tokens.len() > TOKENS {
            return Err(AccessError::Full);
        }
        Ok(next)
    }

    fn create(&mut self, new: NewToken, time: u64) -> Result<(), AccessError> {
        let NewToken { name, hash, roles, ttl_ms, requests_per_second } = new;
        let (name, end) = (Arc::new(name), (ttl_ms > 0).then(|| time.saturating_add(ttl_ms)));
        let token = Token { id: self.index, name, roles, end, requests_per_second, hash };
        self.insert(&[Arc::new(token)])
    }

    fn insert(&mut self, tokens: &[Arc<Token>]) -> Result<(), AccessError> {
        let known = self.tokens.values().map(|(token, set)| (&token.roles, set.clone()));
        let (mut sets, mut linked) = (known.collect::<BTreeMap<_, _>>(), Vec::new());
        for token in tokens {
            let roles = token.roles.iter().map(|name| self.roles.get(name).cloned());
            let roles = roles.collect::<Option<_>>().ok_or(AccessError::NoSuchRole)?;
            let set = sets.entry(&token.roles).or_insert_with(|| RoleSet::new(roles));
            linked.push((token.id, (token.clone(), set.clone())));
            self.by_end.insert((token.end, token.id));
            self.by_hash.insert(token.hash, token.id);
        }
        self.tokens.extend(linked);
        Ok(())
    }

    fn remove(&mut self, token: &Token) {
        self.tokens.remove(&token.id);
        self.by_end.remove(&(token.end, token.id));
        self.by_hash.remove(&token.hash);
    }

    /// Encodes the table.
    pub fn save(&self, to: &mut Encoder) {
        self.save_as(to, false);
    }

    /// Works like [`save`](Self::save), with or without numbered fields.
    pub fn save_as(&self, to: &mut Encoder, has_fields: bool) {
        to.put(&self.index);
        match has_fields {
            true => to.put_all(self.roles().map(|(name, it)| (name, WithFields::from(it.clone())))),
            false => to.put_all(self.roles()),
        }
        to.put_all(self.tokens());
    }

    /// Decodes a table.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Self::load_as(from, false)
    }

    /// Reverses [`save_as`](Self::save_as).
    pub fn load_as(from: &mut Decoder<'_>, has_fields: bool) -> Result<Self, DecodeError> {
        let index = from.take()?;
        let indexed = |(name, role): (String, Role)| (name, IndexedRole::new(role));
        let roles = match has_fields {
            true => from.take_all(|(name, it): (_, WithFields)| indexed((name, it.into())))?,
            false => from.take_all(indexed)?,
        };
        let mut table = Self { index, roles, ..Self::default() };
        let tokens = from.take_all::<Token, _, Vec<_>>(Arc::new)?;
        table.insert(&tokens).map_err(DecodeError::of)?;
        Ok(table)
    }
}
