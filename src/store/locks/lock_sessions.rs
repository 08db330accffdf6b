//! Lock sessions: a request for a lock opens one, and it ends when it leaves that lock.
//!
//! # Invariants
//! - After each entry, a lock session holds its lock or waits for it.
//! - While it waits, its timeout is the wait plus the TTL, so the wait ends first.

use super::{Lock, LockRequest};
use crate::{Context, Event, LockMode, Output, SessionId, Store, TimerData};
use copycat_engine::machine::{Later, StateMachine, encode_operation, total_effort};
use copycat_protocol::access::{Right, Space};
use copycat_protocol::locks::NewSession;
use copycat_protocol::sessions::EndReason;
use copycat_protocol::store::Locked;
use copycat_protocol::store::waits::Ticket;
use serde::{Deserialize, Serialize};

/// The serialized form is part of the snapshot format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockSession {
    #[serde(with = "serde_bytes")]
    lock: Vec<u8>,
    ttl_ms: u64,
    /// The log time of the request.
    asked_at: u64,
    /// `None` until the grant.
    waited_ms: Option<u64>,
    /// The request, if its repeats have yet to learn how the wait ends.
    later: Option<Later>,
    ticket: Option<Ticket>,
}

impl Store {
    /// Requests a lock for a new session, which is opened only if it gets the lock or waits.
    pub(crate) fn lock_in_new_session(
        &mut self,
        (name, request): (&[u8], LockRequest),
        ticket: Option<Ticket>,
        new: &NewSession,
        context: &mut Context<Event>,
    ) -> Output {
        let token = context.author().map(|name| name.as_str());
        if let Err(exceeded) = self.quotas.check_session(token, context.own_sessions()) {
            return Output::Exceeded(exceeded);
        }
        if !context.may_open_session() {
            return Output::TooManySessions;
        }
        let (session, wait_ms) =
            (context.next_session(), super::requests::length(request.wait_ms, context));
        // The queue would answer repeats without the session.
        let output =
            context.in_part(|it| self.lock(name, session, LockRequest { wait_ms, ..request }, it));
        let (timeout_ms, waited_ms, later) = match output {
            Output::Granted { .. } => (new.ttl_ms, Some(0), None),
            Output::Queued { position, .. } => {
                if let Some(ticket) = ticket {
                    self.host_wait(name, position, context.index(), ticket);
                }
                (new.ttl_ms.saturating_add(wait_ms), None, context.later())
            }
            _ => return Output::Locked(Box::new(Locked { session: None, waited_ms: 0, output })),
        };
        context.open_session(new.name.clone(), timeout_ms);
        self.part(session).lock_delay_ms = new.lock_delay_ms;
        if new.lock_delay_ms > 0 {
            self.unversioned.note_delay(name, context);
        }
        self.nesting.register(session, &new.within, context);
        let (lock, ttl_ms, asked_at) = (name.to_vec(), new.ttl_ms, context.time());
        self.lock_sessions
            .insert(session, LockSession { lock, ttl_ms, asked_at, waited_ms, later, ticket });
        Output::Locked(Box::new(Locked { session: Some(session), waited_ms: 0, output }))
    }

    fn session_of(&self, name: &[u8], session: SessionId) -> Option<&LockSession> {
        self.lock_sessions.get(&session).filter(|it| it.lock == name)
    }

    /// Returns the lock that a lock session was opened for.
    pub(crate) fn own_lock(&self, session: SessionId) -> Option<&[u8]> {
        self.lock_sessions.get(&session).map(|it| it.lock.as_slice())
    }

    /// Returns how long a lock session has waited for its grant.
    pub(crate) fn waited_ms(&self, name: &[u8], session: SessionId) -> Option<u64> {
        self.session_of(name, session)?.waited_ms
    }

    /// Starts the TTL, if a grant ends the wait of a lock session.
    pub(super) fn start_ttl(
        &mut self,
        name: &[u8],
        (session, token, mode): (SessionId, u64, LockMode),
        context: &mut Context<Event>,
    ) {
        let found = self.lock_sessions.get_mut(&session);
        let Some(own) = found.filter(|it| it.lock == name && it.waited_ms.is_none()) else {
            return;
        };
        let waited_ms = *own.waited_ms.insert(context.time() - own.asked_at);
        context.restart_session(session, own.ttl_ms);
        if let Some(later) = own.later.take() {
            let (session, output) = (Some(session), Output::Granted { token, mode });
            context.answer(
                later,
                encode_operation(&Output::Locked(Box::new(Locked { session, waited_ms, output }))),
            );
        }
    }

    /// Lets a lock session that has left its lock end with this entry. Ending it at once would
    /// change other locks in the middle of this one's handover.
    pub(super) fn note_left(&self, name: &[u8], session: SessionId, context: &mut Context<Event>) {
        if self.session_of(name, session).is_some() {
            context.schedule(context.time(), encode_operation(&TimerData::EndSession(session)));
        }
    }

    /// Ends a lock session, unless a later command of the same batch has asked for the lock again.
    pub(crate) fn end_if_left(&mut self, session: SessionId, context: &mut Context<Event>) {
        let Some(LockSession { lock, .. }) = self.lock_sessions.get(&session) else { return };
        if !self.parts.get(&session).is_some_and(|part| part.locks.contains(lock.as_slice())) {
            self.end_lock_session(session, context);
        }
    }

    /// Ends the lock session with a ticket, even if it has got the lock.
    pub(crate) fn abandon(&mut self, name: &[u8], ticket: Ticket, context: &mut Context<Event>) {
        let has_it =
            |&id: &SessionId| self.session_of(name, id).is_some_and(|it| it.ticket == Some(ticket));
        if let Some(session) = self.locks.get(name).and_then(|lock| lock.sessions().find(has_it)) {
            self.end_lock_session(session, context);
        }
    }

    fn end_lock_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        let is_revoked = self.own_lock(session).is_some_and(|it| self.removals.has(it, session));
        // Its rights are known only while it is open.
        self.forget_lock_session(session, context);
        context
            .end_session(session, if is_revoked { EndReason::Revoked } else { EndReason::Closed });
        self.close(session, context);
    }

    /// Forgets a session that ends. Repeats of a request that still waits learn that it has failed.
    pub(crate) fn forget_lock_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        let Some(LockSession { lock: name, later: Some(later), .. }) =
            self.lock_sessions.remove(&session)
        else {
            return;
        };
        let (nobody, may_read) =
            (Lock::default(), context.may(session, Right::Read, Space::Locks, &name));
        let lock = self.locks.get(&name).filter(|_| may_read).unwrap_or(&nobody);
        let output = match self.removals.has(&name, session) {
            true => Output::WaiterRemoved,
            false => {
                Output::Held { position: lock.queue.len() as u64 + 1, view: lock.brief(&name) }
            }
        };
        context.answer(
            later,
            encode_operation(&Output::Locked(Box::new(Locked {
                session: None,
                waited_ms: 0,
                output,
            }))),
        );
    }

    /// Estimates the cost of the ephemeral keys that may end with a release of this lock.
    pub(crate) fn lock_sessions_cost(&self, name: &[u8]) -> u64 {
        let holders = self.locks.get(name).into_iter().flat_map(|it| it.holders.values());
        let ending =
            holders.take(super::TOLD).filter(|it| self.session_of(name, it.session).is_some());
        let keys =
            ending.filter_map(|it| self.parts.get(&it.session)).flat_map(|it| it.keys.iter());
        total_effort(keys.map(|it| self.key_cost(it.key())))
    }
}
