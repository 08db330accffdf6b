//! Lock sessions: a request for a lock opens one, and it ends when it leaves that lock.
//!
//! # Invariants
//! - After each entry, a lock session holds its lock or waits for it.
//! - While it waits, its timeout is the wait plus the TTL, so the wait ends first.

use super::lock::{LISTED_IN_OUTPUT, Lock};
use super::{LockRequest, LockWriter, Locks};
use crate::timers::TimerData;
use crate::{Event, LockMode, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, Later, encode_operation};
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

impl Locks {
    fn session_of(&self, name: &[u8], session: SessionId) -> Option<&LockSession> {
        self.lock_sessions.get(&session).filter(|own| own.lock == name)
    }

    /// Returns the first holders of a lock that end when they release it.
    pub(crate) fn ending_with_release<'a>(
        &'a self,
        name: &'a [u8],
    ) -> impl Iterator<Item = SessionId> + 'a {
        let holders = self.get(name).into_iter().flat_map(|lock| lock.holders.values());
        let sessions = holders.take(LISTED_IN_OUTPUT).map(|holder| holder.session);
        sessions.filter(move |&session| self.session_of(name, session).is_some())
    }

    /// Returns the lock that a lock session was opened for.
    pub(crate) fn own_lock(&self, session: SessionId) -> Option<&[u8]> {
        self.lock_sessions.get(&session).map(|own| own.lock.as_slice())
    }

    /// Returns how long a lock session has waited for its grant.
    pub(crate) fn waited_ms(&self, name: &[u8], session: SessionId) -> Option<u64> {
        self.session_of(name, session)?.waited_ms
    }

    /// Lets a lock session that has left its lock end with this entry. Ending it at once would
    /// change other locks in the middle of this one's handover.
    pub(super) fn note_left(&self, name: &[u8], session: SessionId, context: &mut Context<Event>) {
        if self.session_of(name, session).is_some() {
            context.schedule(context.time(), encode_operation(&TimerData::EndSession(session)));
        }
    }
}

impl LockWriter<'_> {
    /// Requests a lock for a new session, which is opened only if it gets the lock or waits.
    /// The caller has checked the quota of sessions.
    pub(crate) fn lock_in_new_session(
        &mut self,
        name: &[u8],
        request: LockRequest,
        ticket: Option<Ticket>,
        new: &NewSession,
        context: &mut Context<Event>,
    ) -> Output {
        if !context.may_open_session() {
            return Output::TooManySessions;
        }
        let session = context.next_session();
        let wait_ms = super::requests::length(request.wait_ms, context);
        // The queue would answer repeats without the session.
        let output = context.in_part(|context| {
            self.lock(name, session, LockRequest { wait_ms, ..request }, context)
        });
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
        self.locks.set_delay(session, new.lock_delay_ms);
        if new.lock_delay_ms > 0 {
            self.unversioned.note_delay(name, context);
        }
        self.locks.nesting.register(session, &new.within, context);
        let lock = name.to_vec();
        let ttl_ms = new.ttl_ms;
        let asked_at = context.time();
        self.locks
            .lock_sessions
            .insert(session, LockSession { lock, ttl_ms, asked_at, waited_ms, later, ticket });
        Output::Locked(Box::new(Locked { session: Some(session), waited_ms: 0, output }))
    }

    /// Starts the TTL, if a grant ends the wait of a lock session.
    pub(super) fn start_ttl(
        &mut self,
        name: &[u8],
        session: SessionId,
        token: u64,
        mode: LockMode,
        context: &mut Context<Event>,
    ) {
        let found = self.locks.lock_sessions.get_mut(&session);
        let Some(own) = found.filter(|own| own.lock == name && own.waited_ms.is_none()) else {
            return;
        };
        let waited_ms = *own.waited_ms.insert(context.time() - own.asked_at);
        context.restart_session(session, own.ttl_ms);
        if let Some(later) = own.later.take() {
            let session = Some(session);
            let output = Output::Granted { token, mode };
            context.answer(
                later,
                encode_operation(&Output::Locked(Box::new(Locked { session, waited_ms, output }))),
            );
        }
    }

    /// Ends a lock session, unless a later command of the same batch has asked for the lock again.
    /// Returns the session if it has ended. The caller then removes all that it had.
    #[must_use]
    pub(crate) fn end_if_left(
        &mut self,
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Option<SessionId> {
        let LockSession { lock, .. } = self.locks.lock_sessions.get(&session)?;
        if self.locks.of_session(session).is_some_and(|names| names.contains(lock.as_slice())) {
            return None;
        }
        self.end_lock_session(session, context);
        Some(session)
    }

    /// Ends the lock session with a ticket, even if it has got the lock. Returns it like
    /// [`end_if_left`](Self::end_if_left).
    #[must_use]
    pub(crate) fn abandon(
        &mut self,
        name: &[u8],
        ticket: Ticket,
        context: &mut Context<Event>,
    ) -> Option<SessionId> {
        let has_it = |&id: &SessionId| {
            self.locks.session_of(name, id).is_some_and(|own| own.ticket == Some(ticket))
        };
        let session = self.locks.get(name)?.sessions().find(has_it)?;
        self.end_lock_session(session, context);
        Some(session)
    }

    fn end_lock_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        let is_revoked = self
            .locks
            .own_lock(session)
            .is_some_and(|name| self.locks.dismissals.has(name, session));
        // Its rights are known only while it is open.
        self.forget_lock_session(session, context);
        context
            .end_session(session, if is_revoked { EndReason::Revoked } else { EndReason::Closed });
    }

    /// Forgets a session that ends. Repeats of a request that still waits learn that it has failed.
    pub(super) fn forget_lock_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        let Some(LockSession { lock: name, later: Some(later), .. }) =
            self.locks.lock_sessions.remove(&session)
        else {
            return;
        };
        let nobody = Lock::default();
        let may_read = context.may(session, Right::Read, Space::Locks, &name);
        let lock = self.locks.get(&name).filter(|_| may_read).unwrap_or(&nobody);
        let output = match self.locks.dismissals.has(&name, session) {
            true => Output::WaiterRemoved,
            false => Output::Held {
                position: lock.queue.len() as u64 + 1,
                view: lock.bounded_view(&name),
            },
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
}
