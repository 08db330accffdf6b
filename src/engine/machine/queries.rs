//! The questions that an executor answers without changing: queries, and whether a caller may
//! submit something.

use super::executor::Executor;
use super::{Codec, QueryContext, StateMachine};
use crate::sessions::Session;
use copycat_protocol::access::{
    Access, AccessError, ClusterRight, ForwardedCaller, MEMBER, Right, Rights, Space, TokenId,
};
use copycat_protocol::codec::Encoder;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::{Ask, Index, Outcome, Submit};
use std::sync::Arc;

/// Checks that a caller has any use for the log, since a command may need no right at all.
fn check_any(rights: Rights<'_>) -> Result<(), AccessError> {
    let sees = |space| rights.visible(space, &KeyRange::default()).is_ok();
    let has_any = rights.sessions()
        || rights.cluster() == ClusterRight::Admin
        || sees(Space::Keys)
        || sees(Space::Locks);
    if has_any { Ok(()) } else { Err(AccessError::Keys(Right::Read)) }
}

impl<M: StateMachine> Executor<M> {
    /// Returns the roles and tokens.
    pub fn access(&self) -> &Arc<Access> {
        &self.context.principals.access
    }

    /// Checks that a submission may be logged at this log time. A repeat gets its first answer even
    /// if the token has lost the right to its keys since.
    pub(crate) fn authorize(
        &self,
        submit: &Submit,
        is_repeat: bool,
        time: u64,
    ) -> Result<(), AccessError> {
        if !self.access().is_enabled() {
            return Ok(());
        }
        self.access().check_secret(submit.signer(), time)?;
        let caller = self.context.principal(submit.signer(), time)?.before_the_log();
        match submit.inner() {
            Submit::Command { operation, session, .. } => {
                if *session != 0 {
                    caller.check_own(*session)?;
                }
                if is_repeat {
                    return Ok(());
                }
                let Some(command) = M::hooks().decode(operation) else { return Ok(()) };
                command.authorize(&self.machine, &caller)?;
                check_any(caller.rights)
            }
            Submit::Register { .. } => caller.check_own(0),
            Submit::KeepAlive(item) => caller.check_own(item.session),
            Submit::Unregister { session } => caller.check_own_or(*session, ClusterRight::Admin),
            Submit::Access(_) | Submit::By(..) => caller.rights.check_cluster(ClusterRight::Admin),
        }
    }

    /// Answers a query. Returns `None` if the machine cannot decode it.
    pub fn ask(&self, ask: &Ask) -> Option<Outcome> {
        let checked = self.access().check_secret(ask.signer(), self.time);
        let outcome = checked.and_then(|()| self.ask_as(ask.signer(), ask.inner()));
        outcome.unwrap_or_else(|error| Some(Outcome::Denied(error)))
    }

    fn ask_as(&self, signer: &ForwardedCaller, ask: &Ask) -> Result<Option<Outcome>, AccessError> {
        let sessions = self.sessions();
        let caller = self.context.principal(signer, self.time);
        Ok(Some(match ask {
            Ask::Machine(operation) | Ask::OfSession { operation, .. } => {
                if let Some(session) = ask.session().filter(|_| self.access().is_enabled()) {
                    caller?.check_own(session)?;
                }
                let Some(answer) = self.typed_as(signer.tokens(), operation)? else {
                    return Ok(None);
                };
                Outcome::Output(M::Codec::encode(&answer))
            }
            Ask::Session(session) => {
                caller?.check_own_or(*session, ClusterRight::Read)?;
                match sessions.info(*session) {
                    Some(info) => Outcome::Sessions(vec![info]),
                    None => Outcome::Refused(sessions.missing(*session, self.applied)),
                }
            }
            Ask::Sessions { after, limit } => {
                let caller = caller?;
                let limit = *limit as usize;
                if caller.rights.cluster() >= ClusterRight::Read {
                    return Ok(Some(Outcome::Sessions(sessions.list(*after, limit))));
                }
                caller.check_own(0)?;
                let own = caller.own_sessions(*after).take(limit);
                Outcome::Sessions(own.filter_map(|session| sessions.info(session)).collect())
            }
            Ask::Events { session, after, bytes } => {
                let caller = caller?;
                caller.check_own(*session)?;
                match sessions.events(*session, *after, *bytes as usize, self.applied) {
                    Ok(page) if caller.has_tokens_of(*session) => Outcome::Events(page),
                    // Empty batches stay, since each is a link in the chain that clients follow.
                    Ok(mut page) => {
                        let may_get =
                            |event: &Vec<u8>| M::hooks().may_get_event(event, caller.rights);
                        page.batches.iter_mut().for_each(|batch| batch.events.retain(may_get));
                        Outcome::Events(page)
                    }
                    Err(error) => Outcome::Refused(error),
                }
            }
            Ask::Access { known } => {
                let mut to = Encoder::default();
                to.put(&self.time);
                if *known != Some(self.access().index()) {
                    self.access().save(&mut to);
                }
                Outcome::Output(to.finish())
            }
            Ask::By(..) => return Ok(None),
        }))
    }

    /// Returns the index of the last event of the session whose client sends the query, or 0 if it
    /// had none. Returns `None` for all other queries.
    pub fn event_index(&self, ask: &Ask) -> Option<Index> {
        let Ask::OfSession { session, .. } = ask.inner() else { return None };
        self.context.sessions.get(*session).map(Session::event_index)
    }

    /// Answers a query of the state machine with all rights. Returns `None` if the bytes do not
    /// encode one.
    pub fn query(&self, operation: &[u8]) -> Option<Vec<u8>> {
        self.typed_as(&[MEMBER], operation).ok()?.map(|answer| M::Codec::encode(&answer))
    }

    /// Returns the [effort](StateMachine::effort) of a query by the caller with these tokens.
    pub(crate) fn query_effort(&self, tokens: &[TokenId], operation: &[u8]) -> u64 {
        let rights = self.access().rights_of(tokens, self.time);
        rights.map_or(0, |rights| M::hooks().query_effort(&self.machine, operation, rights))
    }

    /// Works like [`query`](Self::query) with the rights of tokens. The answer is not encoded.
    pub(crate) fn typed_as(
        &self,
        tokens: &[TokenId],
        operation: &[u8],
    ) -> Result<Option<M::Answer>, AccessError> {
        let index = self.applied;
        let time = self.time;
        let principals = &self.context.principals;
        let rights = self.access().rights_of(tokens, time)?;
        let level = self.context.level();
        let Some(query) = M::Codec::decode(operation) else { return Ok(None) };
        let sessions = self.sessions();
        let context = QueryContext { index, time, level, rights, sessions, principals };
        M::hooks().query(&self.machine, query, &context)
    }
}
