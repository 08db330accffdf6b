//! The table of roles and tokens, and its changes.

use super::caller::ForwardedCaller;
use super::change::{ADMIN, AccessChange, NewToken, UNCLAIMED};
use super::error::{AccessError, ClusterRight};
use super::issuer::{Issuer, IssuerOptions, NewIssuer};
use super::rights::{IndexedRole, Rights, RoleSet};
use super::role::Role;
use super::token::{Token, TokenFields};
use super::{ANONYMOUS, Hash, ISSUERS, MEMBER, ROLES, TOKENS, TokenId};
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::format::WithFields;
use crate::format::fields::Fields;
use crate::ids::Index;
use elsa::sync::FrozenMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

crate::numbered_fields! {
    /// The part of a table that feature levels 8 and 9 have added.
    pub(super) struct Identities {
        1 => tokens: BTreeMap<TokenId, TokenFields>,
        2 => issuers: BTreeMap<String, Issuer>,
        3 => uses: BTreeMap<TokenId, u64>,
        4 => issuer_options: BTreeMap<String, IssuerOptions>,
    }
}

/// The roles of each list of tokens that a JWT has matched. It is derived from one table, so a
/// copy begins without any, and it makes no two tables differ.
#[derive(Debug, Default)]
struct Unions(FrozenMap<Vec<TokenId>, Arc<RoleSet>>);

impl Clone for Unions {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Unions {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Unions {}

/// A token and its roles. Tokens with the same list of roles share their set.
type Linked = (Arc<Token>, Arc<RoleSet>);

/// All roles, tokens and issuers.
///
/// # Invariants
/// - Tokens are on exactly if there is one. One of them then has the role `admin`, a secret
///   and no end.
/// - Every role of a token exists, and so does its issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    index: Index,
    roles: BTreeMap<String, Arc<IndexedRole>>,
    tokens: BTreeMap<TokenId, Linked>,
    by_hash: BTreeMap<Hash, TokenId>,
    by_end: BTreeSet<(u64, TokenId)>,
    issuers: BTreeMap<String, Arc<Issuer>>,
    /// The last recorded use of each token, as a Unix time in milliseconds.
    uses: BTreeMap<TokenId, u64>,
    unions: Unions,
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

    /// Returns the issuers in the order of their names.
    pub fn issuers(&self) -> impl ExactSizeIterator<Item = (&str, &Arc<Issuer>)> {
        self.issuers.iter().map(|(name, issuer)| (name.as_str(), issuer))
    }

    /// Returns the issuer with this name.
    #[must_use]
    pub fn issuer(&self, name: &str) -> Option<&Arc<Issuer>> {
        self.issuers.get(name)
    }

    /// Returns the last use of a token that the log has, as a Unix time in milliseconds.
    #[must_use]
    pub fn last_use(&self, id: TokenId) -> Option<u64> {
        self.uses.get(&id).copied()
    }

    /// Checks that a caller's secret has not ended at this log time.
    ///
    /// # Errors
    /// If it was replaced, and its grace period is over.
    pub fn check_secret(&self, signer: &ForwardedCaller, time: u64) -> Result<(), AccessError> {
        match self.token(signer.token).and_then(|token| token.end_of(signer.secret)) {
            Some(end) if end <= time => Err(AccessError::BadToken),
            _ => Ok(()),
        }
    }

    /// Returns the token that has a secret with this hash. That secret may have ended.
    #[must_use]
    pub fn find(&self, hash: &Hash) -> Option<&Arc<Token>> {
        self.token(*self.by_hash.get(hash)?)
    }

    /// Returns the first end of a token or a secret that is live at this log time.
    #[must_use]
    pub fn next_end(&self, time: u64) -> Option<u64> {
        Some(self.by_end.range((time.checked_add(1)?, 0)..).next()?.0)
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
            Some((token, roles)) if token.is_live(time) => Ok(Rights(Some(roles), id)),
            _ if id == ANONYMOUS => Err(AccessError::NoToken),
            _ => Err(AccessError::BadToken),
        }
    }

    /// Returns the rights that those of these tokens have together which are live at a log time.
    /// The ids must rise.
    ///
    /// # Errors
    /// If tokens are on, and none of these is live.
    pub fn rights_of(&self, ids: &[TokenId], time: u64) -> Result<Rights<'_>, AccessError> {
        let [first, _, ..] = *ids else {
            return self.rights(ids.first().copied().unwrap_or(ANONYMOUS), time);
        };
        let is_live = |id: &TokenId| self.token(*id).is_some_and(|token| token.is_live(time));
        if !ids.iter().all(is_live) {
            let live = Vec::from_iter(ids.iter().copied().filter(is_live));
            return self.rights_of(if live.is_empty() { &ids[..1] } else { &live }, time);
        }
        let union = self.unions.0.get(ids).unwrap_or_else(|| {
            let sets = ids.iter().map(|id| (*id, self.tokens[id].1.clone()));
            self.unions.0.insert(ids.to_vec(), RoleSet::union(sets.collect()))
        });
        Ok(Rights(Some(union), first))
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
                next.insert(&[Token::new(NewToken::admin(hash), None, index, time).into()])?;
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
            AccessChange::CreateToken(new) => {
                next.insert(&[Token::new(new, None, index, time).into()])?;
            }
            AccessChange::CreateBound(new, binding) => {
                self.issuer(&binding.issuer).ok_or(AccessError::NoSuchIssuer)?;
                next.insert(&[Token::new(new, Some(binding), index, time).into()])?;
            }
            AccessChange::Revoke(id) => {
                next.remove(self.token(id).ok_or(AccessError::NoSuchToken)?);
                next.require_admin()?;
            }
            AccessChange::Rotate(id, rotation) => {
                let token = next.token(id).ok_or(AccessError::NoSuchToken)?;
                next.replace(token.rotated(&rotation, index, time)?)?;
                next.require_admin()?;
            }
            AccessChange::PutIssuer(name, new) => {
                next.put_issuer(name, new, IssuerOptions::default());
            }
            AccessChange::PutIssuerWith(name, new, options) => next.put_issuer(name, new, options),
            AccessChange::DeleteIssuer(name) => {
                let is_bound = |token: &&Arc<Token>| {
                    token.binding().is_some_and(|binding| binding.issuer == name)
                };
                if let Some(user) = next.tokens().find(is_bound) {
                    return Err(AccessError::IssuerInUse(user.id));
                }
                next.issuers.remove(&name).ok_or(AccessError::NoSuchIssuer)?;
            }
            AccessChange::SetKeys { issuer, index: seen, keys } => {
                if let Some(it) = next.issuers.get_mut(&issuer).filter(|it| it.index == seen) {
                    *it = Issuer { keys, index, ..Issuer::clone(it) }.into();
                }
            }
            AccessChange::NoteUses(uses) => {
                for (id, at) in uses {
                    next.uses.insert(id, self.last_use(id).unwrap_or(0).max(at));
                }
            }
        }
        next.uses.retain(|id, _| next.tokens.contains_key(id));
        // The bound must not keep a lost administrator from being replaced.
        let grows = next.tokens.len() > self.tokens.len() && by != MEMBER;
        if next.roles.len() > ROLES
            || next.issuers.len() > ISSUERS
            || grows && next.tokens.len() > TOKENS
        {
            return Err(AccessError::Full);
        }
        Ok(next)
    }

    /// Returns whether two tables differ at most in the last uses of their tokens.
    #[must_use]
    pub fn has_same_rules(&self, other: &Self) -> bool {
        self.tokens().eq(other.tokens())
            && self.roles == other.roles
            && self.issuers == other.issuers
    }

    /// Returns the table for a state whose log time is so many milliseconds earlier. All that has
    /// ended stays ended there.
    #[must_use]
    pub fn earlier_by(&self, ms: u64) -> Self {
        let mut next = self.clone();
        for (token, roles) in self.tokens.values() {
            next.remove(token);
            next.link(token.earlier_by(ms).into(), roles.clone());
        }
        next
    }

    /// Returns a table with the same roles, no issuers, and one administrator with this hash.
    #[must_use]
    pub fn with_only(&self, hash: Hash, (index, time): (Index, u64)) -> Self {
        let only_roles = Self { roles: self.roles.clone(), ..Self::default() };
        let enabled = only_roles.changed(AccessChange::Enable(hash), MEMBER, (index, time));
        enabled.expect("a table without tokens can be enabled")
    }

    /// Gives the token that the last change has created, if any, its time of creation.
    #[must_use]
    pub fn dated(mut self, wall_ms: Option<u64>) -> Self {
        if let Some((token, _)) = self.tokens.get_mut(&self.index) {
            Arc::make_mut(token).fields.created_at_ms = wall_ms;
        }
        self
    }

    /// Returns whether a token is the only one that lets an administrator in for good.
    #[must_use]
    pub fn is_last_admin(&self, id: TokenId) -> bool {
        self.tokens().filter(|token| token.is_lasting_admin()).map(|token| token.id).eq([id])
    }

    fn put_issuer(&mut self, name: String, new: NewIssuer, options: IssuerOptions) {
        let issuer = Issuer::new(new, options, self.issuer(&name).map(Arc::as_ref), self.index);
        self.issuers.insert(name, issuer.into());
    }

    fn require_admin(&self) -> Result<(), AccessError> {
        self.tokens().any(|it| it.is_lasting_admin()).then_some(()).ok_or(AccessError::LastAdmin)
    }

    /// Replaces a token by one with the same id and roles.
    fn replace(&mut self, token: Token) -> Result<(), AccessError> {
        let (before, roles) =
            self.tokens.get(&token.id).cloned().ok_or(AccessError::NoSuchToken)?;
        self.remove(&before);
        self.link(token.into(), roles);
        Ok(())
    }

    fn link(&mut self, token: Arc<Token>, roles: Arc<RoleSet>) {
        self.by_end.extend(token.ends().map(|end| (end, token.id)));
        self.by_hash.extend(token.hashes().map(|hash| (hash, token.id)));
        self.tokens.insert(token.id, (token, roles));
    }

    fn insert(&mut self, tokens: &[Arc<Token>]) -> Result<(), AccessError> {
        let known = self.tokens.values().map(|(token, set)| (&token.roles, set.clone()));
        let mut sets = known.collect::<BTreeMap<_, _>>();
        let mut linked = Vec::new();
        for token in tokens {
            let roles = token.roles.iter().map(|name| self.roles.get(name).cloned());
            let roles = roles.collect::<Option<_>>().ok_or(AccessError::NoSuchRole)?;
            let set = sets.entry(&token.roles).or_insert_with(|| RoleSet::new(roles));
            linked.push((token.clone(), set.clone()));
        }
        linked.into_iter().for_each(|(token, roles)| self.link(token, roles));
        Ok(())
    }

    fn remove(&mut self, token: &Token) {
        self.tokens.remove(&token.id);
        token.ends().for_each(|end| _ = self.by_end.remove(&(end, token.id)));
        token.hashes().for_each(|hash| _ = self.by_hash.remove(&hash));
    }

    /// Encodes the table.
    pub fn save(&self, to: &mut Encoder) {
        self.save_as(to, false);
        self.save_identities(to, false);
    }

    /// Works like [`save`](Self::save), and includes the numbered fields of roles.
    pub fn save_whole(&self, to: &mut Encoder) {
        self.save_as(to, true);
        self.save_identities(to, false);
    }

    /// Reverses [`save_whole`](Self::save_whole).
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn load_whole(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut table = Self::load_as(from, true)?;
        table.load_identities(from).map(|()| table)
    }

    /// Encodes all that needs feature level 8 or 9. If there is none, that takes no bytes, unless
    /// it `is_followed` by more.
    pub fn save_identities(&self, to: &mut Encoder, is_followed: bool) {
        let tokens = self.tokens().filter(|token| !token.fields.is_empty());
        let with_options = self.issuers().filter(|(_, issuer)| !issuer.options.is_empty());
        let identities = Identities {
            tokens: tokens.map(|token| (token.id, token.fields.clone())).collect(),
            issuers: self.issuers().map(|(name, it)| (name.into(), Issuer::clone(it))).collect(),
            uses: self.uses.clone(),
            issuer_options: with_options
                .map(|(name, issuer)| (name.into(), issuer.options.clone()))
                .collect(),
        };
        if is_followed || !identities.is_empty() {
            to.put(&identities);
        }
    }

    /// Reverses [`save_identities`](Self::save_identities).
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn load_identities(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        if from.is_empty() {
            return Ok(());
        }
        let Identities { tokens, issuers, uses, mut issuer_options } = from.take()?;
        for (id, fields) in tokens {
            let token = self.token(id).ok_or(AccessError::NoSuchToken).map_err(DecodeError::of)?;
            let mut token = Token::clone(token);
            token.fields = fields;
            self.replace(token).map_err(DecodeError::of)?;
        }
        for (name, issuer) in issuers {
            let options = issuer_options.remove(&name).unwrap_or_default();
            self.issuers.insert(name, Issuer { options, ..issuer }.into());
        }
        self.uses = uses;
        Ok(())
    }

    /// Encodes the roles, with or without numbered fields, and the tokens.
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
        let mut table = Self::load_as(from, false)?;
        table.load_identities(from).map(|()| table)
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
