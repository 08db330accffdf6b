//! Fair, fenced locks that are released when their session ends.
//!
//! A lock may be a semaphore, of which several sessions have permits. Holders may give a lock a
//! value.
//!
//! [`Locks`] has the state, and answers queries. Changes go through [`LockWriter`], which also
//! sends events through the watches, and notes lock delays for backups. Locks never touch keys:
//! where a lock session ends, the caller learns that, and removes its keys.
//!
//! # Invariants
//! - A lock has either one exclusive holder or any number of shared ones. The holders of a
//!   semaphore share it, and have at most as many permits together as its limit.
//! - What an expired session had of a lock is in `delayed` for the session's lock delay, and counts
//!   as if the session still had it.
//! - A lock without holders, waiters and delays does not exist.
//! - Later requests never overtake earlier ones: a lock is granted to the first session in the
//!   queue, and to a new request only if nobody waits. The exception is a session that shares the
//!   lock and wants it exclusively: it waits at the front, since all others wait for it to leave.
//!   There is at most one such session.
//! - Tokens rise strictly, over all locks. A token is the index of its grant, or the last token
//!   plus one if that is higher (several grants at one index).
//! - Holders and waiters are open sessions.
//! - `by_session` names exactly the locks that a session holds or waits for, and `waiting` those
//!   that it waits for.

mod acquire;
mod deadlocks;
pub(crate) mod delays;
mod dismissals;
mod extensions;
mod grants;
mod hosted_waits;
pub(crate) mod lock;
pub(crate) mod lock_sessions;
mod memory;
mod nesting;
pub(crate) mod queries;
mod releases;
mod requests;
pub(crate) mod snapshot;

pub(crate) use queries::add_names;

use crate::local::Local;
use crate::removals::RecentRemovals;
use crate::shipping::unversioned::UnversionedChanges;
use crate::watches::Watches;
use crate::{Command, Event, LockMode, LockValue, Output, Permits};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, encode_operation};
use dismissals::Dismissals;
use imbl::{OrdMap, OrdSet};
use lock::{Lock, MergedWait, Waiter};
use lock_sessions::LockSession;
use nesting::Nesting;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request for a lock.
#[derive(Clone)]
pub(crate) struct LockRequest {
    mode: LockMode,
    wait_ms: u64,
    queue: bool,
    /// True for the command of version 0.1.0: a session that shares the lock never gets it
    /// exclusively, and repeats do not learn how a wait ended.
    is_legacy: bool,
    /// The permits, if the lock is to be a semaphore.
    permits: Option<Permits>,
    /// The value for the lock. `None` keeps the one that the session gave it before.
    value: Option<LockValue>,
    /// True if the session must not join the queue where that closes a cycle.
    refuse_deadlock: bool,
}

/// Makes `output` the answer to future repeats of these waits.
fn answer_repeats(wait: MergedWait, output: &Output, context: &mut Context<Event>) {
    for command in wait.later {
        context.answer(command, encode_operation(output));
    }
}

/// Returns the name of the topic that is touched when a session leaves the queue of a lock, with or
/// without it. The lock's own topic would wake all waiters at each handover.
#[must_use]
pub fn wait_topic(lock: &[u8], session: SessionId) -> Vec<u8> {
    [b"w", &session.to_le_bytes()[..], lock].concat()
}

impl LockRequest {
    /// Returns the lock and the request of a `Lock`, an `Acquire` or a `Claim`.
    pub(crate) fn of(command: &Command) -> (&[u8], Self) {
        let (Command::Lock { ref lock, mode, wait_ms, queue }
        | Command::Acquire { ref lock, mode, wait_ms, queue }
        | Command::Claim { ref lock, mode, wait_ms, queue, .. }) = *command
        else {
            unreachable!("only a request for a lock is decoded in its place")
        };
        let (permits, value, refuse_deadlock) = match command {
            Command::Claim { permits, value, refuse_deadlock, .. } => {
                (*permits, value.clone(), *refuse_deadlock)
            }
            _ => (None, None, false),
        };
        let is_legacy = matches!(command, Command::Lock { .. });
        (lock, Self { mode, wait_ms, queue, is_legacy, permits, value, refuse_deadlock })
    }
}

/// All locks, and what their sessions have to do with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Locks {
    by_name: OrdMap<Vec<u8>, Lock>,
    by_session: OrdMap<SessionId, OrdSet<Arc<[u8]>>>,
    /// The positions in all queues. They follow from `by_name`.
    waiting: OrdSet<(SessionId, Arc<[u8]>)>,
    /// If one of these sessions expires, its locks are given to nobody for this long. None is 0.
    delays_ms: OrdMap<SessionId, u64>,
    /// The locks that nobody has any more.
    freed: Local<RecentRemovals>,
    last_token: u64,
    nesting: Nesting,
    lock_sessions: OrdMap<SessionId, LockSession>,
    dismissals: Dismissals,
    /// The memory of all holders, waiters and delays in bytes. It follows from `by_name`.
    claim_bytes: u64,
    /// The index of the last configuration in which each member was unavailable.
    absences: BTreeMap<u64, u64>,
}

impl Locks {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Lock> {
        self.by_name.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns the number of waiters in all queues.
    pub(crate) fn waiter_count(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the locks that a session holds or waits for, if there are any.
    pub(crate) fn of_session(&self, session: SessionId) -> Option<&OrdSet<Arc<[u8]>>> {
        self.by_session.get(&session)
    }

    /// Returns whether a session has a lock, a wait or a lock delay.
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        self.by_session.contains_key(&session) || self.delays_ms.contains_key(&session)
    }

    /// Returns the lock delay of a session, or 0.
    pub(crate) fn delay_ms(&self, session: SessionId) -> u64 {
        self.delays_ms.get(&session).copied().unwrap_or(0)
    }

    /// Records the lock delay of a new session.
    pub(crate) fn set_delay(&mut self, session: SessionId, delay_ms: u64) {
        if delay_ms > 0 {
            self.delays_ms.insert(session, delay_ms);
        }
    }

    /// Records the sessions within which a new one was opened.
    pub(crate) fn nest(
        &mut self,
        session: SessionId,
        outer: &[SessionId],
        context: &Context<Event>,
    ) {
        self.nesting.register(session, outer, context);
    }

    /// Records that a session holds a lock or waits for it.
    fn note_claim(&mut self, name: &[u8], session: SessionId) {
        self.by_session.entry(session).or_default().insert(name.into());
    }

    /// Returns whether this token holds this lock.
    pub(crate) fn token_holds(&self, name: &[u8], token: u64) -> bool {
        self.by_name.get(name).is_some_and(|lock| lock.holds(token))
    }

    fn position(&self, name: &[u8], session: SessionId) -> Option<usize> {
        self.by_name.get(name)?.position(session)
    }
}

/// Changes locks, and sends the events of their sessions.
pub(crate) struct LockWriter<'a> {
    locks: &'a mut Locks,
    watches: &'a mut Watches,
    unversioned: &'a mut UnversionedChanges,
    /// True once feature level 5 is in use.
    is_extended: bool,
}

impl<'a> LockWriter<'a> {
    pub(crate) fn new(
        locks: &'a mut Locks,
        watches: &'a mut Watches,
        unversioned: &'a mut UnversionedChanges,
        is_extended: bool,
    ) -> Self {
        Self { locks, watches, unversioned, is_extended }
    }

    fn touch_lock(name: &[u8], context: &mut Context<Event>) {
        context.touch(&[b"l", name]);
    }

    /// Removes a session from a lock, as a holder and from the queue. Returns whether it held the
    /// lock, or `None` if it neither held it nor waited for it.
    fn leave(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Option<bool> {
        let lock = self.locks.by_name.get_mut(name)?;
        let Some((token, _)) = lock.token(session) else {
            return self.leave_queue(name, session, context).then_some(false);
        };
        let waits = lock.upgrading() == Some(session);
        self.locks.claim_bytes -= lock.holders.remove(&token)?.claim.bytes(name);
        lock.changed = Local(context.index());
        if !waits || !self.leave_queue(name, session, context) {
            self.forget_lock(name, session, context);
        }
        Some(true)
    }

    /// Removes a session from the queue; it keeps the lock if it holds it. Returns whether it was
    /// in the queue.
    fn leave_queue(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> bool {
        let Some(queue_index) = self.locks.position(name, session) else { return false };
        let ended = self.take_requests(name, queue_index, |_| true, context);
        let Some(Waiter { wait, .. }) = self.take_waiter(name, queue_index, context) else {
            return false;
        };
        self.locks.answer_ended_requests(name, session, queue_index, ended, context);
        let Some(lock) = self.locks.get(name) else { return false };
        if !wait.later.is_empty() {
            answer_repeats(
                wait,
                &Output::Held { position: queue_index as u64 + 1, view: lock.bounded_view(name) },
                context,
            );
        }
        if lock.token(session).is_none() {
            self.forget_lock(name, session, context);
        }
        true
    }

    /// Takes a waiter out of its queue. Its requests must have been taken.
    fn take_waiter(
        &mut self,
        name: &[u8],
        queue_index: usize,
        context: &mut Context<Event>,
    ) -> Option<Waiter> {
        let waiter = self.locks.by_name.get_mut(name)?.queue.remove(queue_index)?;
        self.locks.claim_bytes -= waiter.claim.bytes(name);
        self.locks.waiting.remove(&(waiter.session, name.into()));
        context.touch(&[&wait_topic(name, waiter.session)]);
        if let Some(timer) = waiter.timer {
            context.cancel(timer);
        }
        Some(waiter)
    }

    /// Removes a lock from those of a session that neither holds it nor waits for it any more.
    fn forget_lock(&mut self, name: &[u8], session: SessionId, context: &mut Context<Event>) {
        self.locks.note_left(name, session, context);
        if let Some(names) = self.locks.by_session.get_mut(&session) {
            names.remove(name);
            if names.is_empty() {
                self.locks.by_session.remove(&session);
            }
        }
    }

    /// Forgets how a session that ends was opened, and from which queues it was removed.
    pub(crate) fn forget_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.locks.nesting.forget(session);
        self.forget_lock_session(session, context);
        self.locks.dismissals.forget(session);
    }
}

#[cfg(test)]
impl Locks {
    pub(crate) fn has_no_sessions(&self) -> bool {
        self.by_session.is_empty() && self.delays_ms.is_empty()
    }
}
