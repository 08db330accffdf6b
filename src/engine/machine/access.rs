//! The replicated state of access control: roles and tokens, and the owners of sessions.
//!
//! # Invariants
//! - An entry of a session acts with the token that registered the session. The leader logs it only
//!   for that token, and ownership never changes.
//! - An entry without a session has its token in the place of the sequence number.
//! - A command is authorized by the table at its own index, so none takes effect behind the
//!   revocation or the end of its token.

use crate::sessions::Sessions;
use copycat_protocol::access::AccessChange;
use copycat_protocol::access::{
    ANONYMOUS, Access, AccessError, ClusterRight, Need, Rights, Space, TokenId,
};
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::{Kind, SessionId};
use copycat_storage::EntryRef;
use imbl::OrdMap;
use std::sync::Arc;

/// Roles and tokens, and the owners of the open sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Principals {
    pub(super) access: Arc<Access>,
    owners: OrdMap<SessionId, TokenId>,
    /// The number of sessions of each token in `owners`.
    owned: OrdMap<TokenId, u64>,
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

    pub(super) fn add_session(&mut self, session: SessionId, token: TokenId) {
        if token != ANONYMOUS {
            self.owners.insert(session, token);
            *self.owned.entry(token).or_default() += 1;
        }
    }

    pub(super) fn remove_session(&mut self, session: SessionId) {
        let Some(token) = self.owners.remove(&session) else { return };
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

    /// Returns the token that an entry acts with.
    pub(super) fn token_of(&self, entry: &EntryRef<'_>) -> TokenId {
        match entry.session {
            _ if !self.access.is_enabled() => ANONYMOUS,
            0 => entry.sequence,
            session => self.owner(session),
        }
    }

    /// Returns the caller with this token at a log time.
    pub(super) fn get<'a>(
        &'a self,
        sessions: &'a Sessions,
        token: TokenId,
        time: u64,
    ) -> Result<Principal<'a>, AccessError> {
        let rights = self.access.rights(token, time)?;
        Ok(Principal { token, rights, all: self, sessions, is_logged: true })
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
            all.add_session(session, token);
        }
        Ok(all)
    }
}

/// A caller with a live token, or any caller while tokens are off.
#[derive(Debug)]
pub struct Principal<'a> {
    token: TokenId,
    /// The rights of its token.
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

    /// Returns whether a session is open, and belongs to another token.
    fn is_foreign(&self, session: SessionId) -> bool {
        self.all.access.is_enabled()
            && self.sessions.is_open(session)
            && self.all.owner(session) != self.token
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
        later.filter(|&(_, &owner)| owner == self.token).map(|(&session, _)| session)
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
