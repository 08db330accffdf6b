//! The replicated state of access control: roles and tokens, and the owners of sessions.
//!
//! # Invariants
//! - A session belongs to the subject of the JWT that registered it, or else to the token. The
//!   leader logs its entries only for that owner, and ownership never changes.
//! - The entry of a caller with a JWT names that caller. Any other entry acts with the token of its
//!   session. Without a session, it has its token in the place of the sequence number.
//! - A session's events and grants follow the rights of all tokens that its commands have had.
//! - A command is authorized by the table at its own index, so none takes effect behind the
//!   revocation or the end of its token.

use crate::sessions::Sessions;
use copycat_protocol::access::AccessChange;
use copycat_protocol::access::{
    ANONYMOUS, Access, AccessError, ClusterRight, ForwardedCaller, JwtCaller, Need, Rights, Space,
    TokenId,
};
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::format::{JwtEntry, without_caller};
use copycat_protocol::{Kind, SessionId};
use copycat_storage::EntryRef;
use imbl::OrdMap;
use std::sync::Arc;

/// Roles and tokens, and the owners of the open sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Principals {
    pub(super) access: Arc<Access>,
    /// The token that has granted each session, and whose quota it counts against.
    owners: OrdMap<SessionId, TokenId>,
    /// The callers of the sessions that were used with a JWT.
    jwt_owners: OrdMap<SessionId, Arc<JwtCaller>>,
    /// The number of sessions of each token in `owners`.
    owned: OrdMap<TokenId, u64>,
}

/// Returns an entry as it would be for a caller without a JWT.
#[must_use]
pub fn plain<'a>(entry: &EntryRef<'a>) -> EntryRef<'a> {
    let (kind, data) = without_caller(entry.kind, entry.data);
    EntryRef { kind, data, ..*entry }
}

/// Returns the table after an entry that is applied at this log time, or `None` if the entry is no
/// change of it.
pub(crate) fn changed_access(
    access: &Access,
    entry: &EntryRef<'_>,
    time: u64,
) -> Option<Result<Access, AccessError>> {
    if entry.kind != Kind::Access as u8 {
        return None;
    }
    let (change, wall_ms) = AccessChange::of_dated_entry(entry.data).ok()?;
    Some(
        access
            .changed(change, entry.sequence, (entry.index, time))
            .map(|changed| changed.dated(wall_ms)),
    )
}

impl Principals {
    pub(super) fn owner(&self, session: SessionId) -> TokenId {
        self.owners.get(&session).copied().unwrap_or(ANONYMOUS)
    }

    /// Returns the tokens by which a session gets events and grants.
    pub(super) fn tokens_of(&self, session: SessionId) -> &[TokenId] {
        match self.jwt_owners.get(&session) {
            Some(jwt) => &jwt.tokens,
            None => std::slice::from_ref(self.owners.get(&session).unwrap_or(&ANONYMOUS)),
        }
    }

    /// Returns the name of the person who has registered a session.
    pub(super) fn person_of(&self, session: SessionId) -> Option<&str> {
        self.jwt_owners.get(&session)?.person.as_deref()
    }

    pub(super) fn add_session(&mut self, session: SessionId, caller: &ForwardedCaller) {
        if caller.token != ANONYMOUS {
            self.owners.insert(session, caller.token);
            *self.owned.entry(caller.token).or_default() += 1;
        }
        self.jwt_owners.extend(caller.jwt.clone().map(|jwt| (session, jwt)));
    }

    /// Adds the tokens of a command to those of its session. Returns the earlier ones, if that has
    /// changed them.
    pub(super) fn add_tokens(
        &mut self,
        session: SessionId,
        tokens: &[TokenId],
    ) -> Option<Vec<TokenId>> {
        let before = self.tokens_of(session);
        if includes(before, tokens) {
            return None;
        }
        let before = before.to_vec();
        let mut tokens = [&before, tokens].concat();
        tokens.sort_unstable();
        tokens.dedup();
        let subject = self.jwt_owners.get(&session).and_then(|jwt| jwt.subject);
        let person = self.person_of(session).map(String::from);
        self.jwt_owners.insert(session, Arc::new(JwtCaller { tokens, subject, person }));
        Some(before)
    }

    pub(super) fn remove_session(&mut self, session: SessionId) {
        let Some(token) = self.owners.remove(&session) else { return };
        self.jwt_owners.remove(&session);
        if let Some(count @ 2..) = self.owned.remove(&token) {
            self.owned.insert(token, count - 1);
        }
    }

    pub(super) fn open_sessions(&self, token: TokenId, sessions: &Sessions) -> u64 {
        match token {
            ANONYMOUS => sessions.len().saturating_sub(self.owners.len()) as u64,
            _ => self.owned.get(&token).copied().unwrap_or(0),
        }
    }

    /// Returns the caller of an entry, or `None` if the entry is malformed.
    pub(super) fn caller_of(&self, entry: &EntryRef<'_>) -> Option<ForwardedCaller> {
        if !self.access.is_enabled() {
            return Some(ANONYMOUS.into());
        }
        if let Some(by_jwt) = JwtEntry::split(entry.kind, entry.data) {
            return Some(Arc::new(by_jwt.caller()?).into());
        }
        if entry.session == 0 {
            return Some(entry.sequence.into());
        }
        // The keys that end with a session are deleted in the name of its person.
        let is_end = entry.kind == Kind::Unregister as u8;
        let jwt = is_end.then(|| self.jwt_owners.get(&entry.session).cloned()).flatten();
        Some(ForwardedCaller { jwt, ..self.owner(entry.session).into() })
    }

    /// Returns a caller with its rights at a log time.
    pub(super) fn get<'a>(
        &'a self,
        sessions: &'a Sessions,
        caller: &'a ForwardedCaller,
        time: u64,
    ) -> Result<Principal<'a>, AccessError> {
        let rights = self.access.rights_of(caller.tokens(), time)?;
        Ok(Principal { caller, rights, all: self, sessions, is_logged: true })
    }

    /// Encodes all that needs feature level 8 or 9, if there is any. Nothing may follow it.
    pub(super) fn save_identities(&self, to: &mut Encoder) {
        let has_jwt_owners = !self.jwt_owners.is_empty();
        self.access.save_identities(to, has_jwt_owners);
        if has_jwt_owners {
            to.put_all(self.jwt_owners.iter());
        }
    }

    /// Reverses [`save_identities`](Self::save_identities).
    pub(super) fn load_identities(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        Arc::make_mut(&mut self.access).load_identities(from)?;
        if !from.is_empty() {
            self.jwt_owners = from.take_all(|owner: (SessionId, Arc<JwtCaller>)| owner)?;
        }
        Ok(())
    }

    pub(super) fn save(&self, to: &mut Encoder) {
        self.access.save_as(to, true);
        to.put_all(self.owners.iter());
    }

    pub(super) fn load(from: &mut Decoder<'_>, has_fields: bool) -> Result<Self, DecodeError> {
        let mut all =
            Self { access: Arc::new(Access::load_as(from, has_fields)?), ..Self::default() };
        let owners: Vec<_> = from.take_all(|owner: (SessionId, TokenId)| owner)?;
        for (session, token) in owners {
            all.add_session(session, &token.into());
        }
        Ok(all)
    }
}

/// Returns whether a rising list of tokens has all of some others.
fn includes(tokens: &[TokenId], others: &[TokenId]) -> bool {
    others.iter().all(|other| tokens.binary_search(other).is_ok())
}

/// A caller with a live token, or any caller while tokens are off.
#[derive(Debug)]
pub struct Principal<'a> {
    caller: &'a ForwardedCaller,
    /// The rights of its tokens.
    pub rights: Rights<'a>,
    all: &'a Principals,
    sessions: &'a Sessions,
    is_logged: bool,
}

impl Principal<'_> {
    /// Returns the caller of a command that is not logged yet. Only these checks may become
    /// stricter without a new feature level.
    pub(super) fn before_the_log(self) -> Self {
        Self { is_logged: false, ..self }
    }

    /// Returns whether its command is in the log, and must be authorized as it always was.
    #[must_use]
    pub fn is_logged(&self) -> bool {
        self.is_logged
    }

    /// Returns the oldest of the caller's tokens that passes a check alone. If it takes several,
    /// returns the oldest of all that are live.
    pub(super) fn granting_token(&self, passes: impl Fn(&Principal<'_>) -> bool) -> TokenId {
        let [_, _, ..] = self.caller.tokens() else { return self.caller.token };
        let alone = self.rights.by_token().find(|&(_, rights)| passes(&Self { rights, ..*self }));
        alone.or_else(|| self.rights.by_token().next()).map_or(self.caller.token, |(id, _)| id)
    }

    fn owns(&self, session: SessionId) -> bool {
        match self.all.jwt_owners.get(&session).and_then(|jwt| jwt.subject) {
            Some(subject) => self.caller.subject() == Some(subject),
            None => self.caller.tokens().contains(&self.all.owner(session)),
        }
    }

    /// Returns whether the caller has all tokens by which a session gets its events.
    pub(super) fn has_tokens_of(&self, session: SessionId) -> bool {
        !self.all.access.is_enabled() || includes(self.caller.tokens(), self.all.tokens_of(session))
    }

    /// Returns whether a session is open, and belongs to another owner.
    fn is_foreign(&self, session: SessionId) -> bool {
        self.all.access.is_enabled() && self.sessions.is_open(session) && !self.owns(session)
    }

    /// Checks that the caller may act in a session; 0 for a new one.
    pub(super) fn check_own(&self, session: SessionId) -> Result<(), AccessError> {
        if !self.rights.sessions() {
            return Err(AccessError::Sessions);
        }
        if self.is_foreign(session) { Err(AccessError::ForeignSession) } else { Ok(()) }
    }

    /// Checks that a session is the caller's, or that the caller has this right to the cluster.
    pub(super) fn check_own_or(
        &self,
        session: SessionId,
        right: ClusterRight,
    ) -> Result<(), AccessError> {
        if self.is_foreign(session) { self.rights.check_cluster(right) } else { Ok(()) }
    }

    /// Returns the caller's sessions with ids above `after`, in order.
    pub(super) fn own_sessions(&self, after: SessionId) -> impl Iterator<Item = SessionId> {
        let later = self.all.owners.range(after.saturating_add(1)..);
        later.map(|(&session, _)| session).filter(|&session| self.owns(session))
    }

    /// Checks all rights that `needs` reports.
    ///
    /// # Errors
    /// Returns the first one that the caller lacks.
    pub fn check_all(
        &self,
        needs: impl FnOnce(&mut dyn FnMut(Need<'_>)),
    ) -> Result<(), AccessError> {
        let mut verdict = Ok(());
        needs(&mut |need| verdict = verdict.and_then(|()| self.check_need(need)));
        verdict
    }

    fn check_need(&self, need: Need<'_>) -> Result<(), AccessError> {
        match need {
            Need::Key(key, right) => self.rights.check(Space::Keys, key, right),
            Need::Lock(lock, right) => self.rights.check(Space::Locks, lock, right),
            Need::Range(range, right) => self.rights.check_range(range, right),
            Need::Part(range) => self.rights.visible(Space::Keys, range).map(drop),
            Need::Sessions => self.rights.sessions().then_some(()).ok_or(AccessError::Sessions),
            Need::Admin => self.rights.check_cluster(ClusterRight::Admin),
            Need::Holder(id) if !self.is_logged && !self.sessions.is_open(id) => {
                self.rights.check_cluster(ClusterRight::Admin)
            }
            Need::Session(id) | Need::Holder(id) => self.check_own_or(id, ClusterRight::Admin),
        }
    }
}
