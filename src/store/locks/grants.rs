//! Grants of locks, at once or from the queue.

use super::lock::{Claim, Holder, Lock, MergedWait, PendingRequest, Waiter};
use super::requests::covers;
use super::{LockWriter, Locks, answer_repeats};
use crate::local::Local;
use crate::{Event, LockMode, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use copycat_protocol::access::{Right, Space};
use copycat_protocol::format::Feature;
use copycat_protocol::ids::number_by_time;
use std::sync::Arc;

/// The number of unacknowledged events from which a session without watches gets none for its waits
/// with a timeout. A client that reads only replies would otherwise lose its session to a full
/// queue. Part of the replicated state.
const BACKLOG: u64 = 256;

impl Lock {
    /// Returns the mode in which the first waiter can have the lock, apart from permits. Its later
    /// request for the exclusive lock does not hold up an earlier one to share it.
    fn offer(&self, first: &Waiter) -> Option<LockMode> {
        let earliest = first.requests.first().map(|request| request.mode);
        [first.mode].into_iter().chain(earliest).find(|&mode| self.admits(first.session, mode))
    }
}

impl Locks {
    /// Lets fencing tokens go on from a Unix time in milliseconds. They then exceed those of a
    /// cluster that this one replaces, and those of a later state that it has lost.
    pub(crate) fn raise_fences(&mut self, wall_ms: u64, level: u32) {
        let least = number_by_time(wall_ms).filter(|_| Feature::TimedFences.is_in(level));
        self.last_token = self.last_token.max(least.unwrap_or(0));
    }
}

impl LockWriter<'_> {
    /// Grants a lock. Returns the fencing token.
    pub(super) fn grant(
        &mut self,
        name: &[u8],
        session: SessionId,
        mode: LockMode,
        mut claim: Claim,
        context: &mut Context<Event>,
    ) -> u64 {
        let token = context.index().max(self.locks.last_token + 1);
        self.locks.last_token = token;
        let since = context.time();
        let lock = self.locks.by_name.entry(name.to_vec()).or_default();
        if mode == LockMode::Exclusive {
            // Only this session is left, which has shared the lock.
            let shared = std::mem::take(&mut lock.holders).into_values().next();
            self.locks.claim_bytes -= shared.as_ref().map_or(0, |holder| holder.claim.bytes(name));
            claim.value = claim.value.or(shared.and_then(|shared| shared.claim.value));
        }
        self.locks.claim_bytes += claim.bytes(name);
        lock.holders.insert(token, Holder { session, mode, since, claim });
        lock.changed = Local(context.index());
        Self::touch_lock(name, context);
        self.locks.note_claim(name, session);
        if self.locks.delay_ms(session) > 0 {
            self.unversioned.note_delay(name, context);
        }
        self.start_ttl(name, session, token, mode, context);
        token
    }

    /// Grants a lock to the waiters whose turn it is. Removes a lock that has neither holders nor
    /// waiters.
    pub(super) fn promote(&mut self, name: &[u8], context: &mut Context<Event>) {
        let awaited = self.locks.get(name).filter(|lock| !lock.queue.is_empty());
        let mut free = awaited.map_or(0, Lock::free_permits);
        let now = context.time();
        let is_over =
            |request: &PendingRequest| request.deadline.is_some_and(|deadline| deadline.due <= now);
        while let Some(lock) = self.locks.get(name)
            && let Some(first) = lock.queue.front()
        {
            let session = first.session;
            let permits = first.claim.permits;
            // A timer fires only after the operation of its entry, and after earlier timers.
            if first.requests.iter().any(is_over) {
                self.end_requests(name, session, is_over, context);
                continue;
            }
            let Some(mode) = lock.offer(first).filter(|_| permits <= free) else { break };
            let ends_wait = mode == first.mode;
            if context.is_open(session) && !context.may(session, Right::Write, Space::Locks, name) {
                self.leave_queue(name, session, context);
                self.watches.publish_lock_event(
                    session,
                    Event::LockLost { lock: name.to_vec(), token: 0 },
                    context,
                );
                continue;
            }
            let (claim, wait, stays) = self.take_satisfied_requests(name, mode, ends_wait, context);
            // The entry that ends the leaving session ends this one too. Its own release follows.
            if !context.is_open(session) {
                continue;
            }
            free -= permits;
            let token = self.grant(name, session, mode, claim, context);
            answer_repeats(wait, &Output::Granted { token, mode }, context);
            if stays || self.is_extended && self.reads_events(session, context) {
                let event = Event::LockAcquired { lock: name.to_vec(), token, mode };
                self.watches.publish_lock_event(session, event, context);
            }
        }
        if self.locks.get(name).is_some_and(Lock::is_free) {
            self.locks.by_name.remove(name);
            self.locks.freed.note(name.into(), context.index());
            self.unversioned.note_free_lock(name, context);
        }
        // A change of the queue ends the wait of no observer.
        if self.locks.get(name).is_none_or(|lock| *lock.changed == context.index()) {
            Self::touch_lock(name, context);
        }
    }

    /// Takes the first waiter's requests that a grant in this mode satisfies, and with `ends_wait`
    /// the waiter too. Returns their claim, their waits, and whether any of them had no timeout.
    fn take_satisfied_requests(
        &mut self,
        name: &[u8],
        mode: LockMode,
        ends_wait: bool,
        context: &mut Context<Event>,
    ) -> (Claim, MergedWait, bool) {
        let mut granted =
            self.take_requests(name, 0, |request| covers(mode, request.mode), context);
        let waiter = if ends_wait { self.take_waiter(name, 0, context) } else { None };
        let (mut claim, mut wait, mut stays) =
            waiter.map(|taken| (taken.claim, taken.wait, taken.stays)).unwrap_or_default();
        granted.sort_by_key(|request| request.index);
        for request in granted {
            stays |= request.deadline.is_none();
            wait.later.extend(request.later);
            if let Some(value) = request.value {
                claim.value = Some(Arc::new(value));
                if !ends_wait {
                    self.supersede_values(name, request.index);
                }
            }
        }
        (claim, wait, stays)
    }

    fn reads_events(&self, session: SessionId, context: &Context<Event>) -> bool {
        self.watches.count_of(session) > 0 || !context.has_backlog(session, BACKLOG)
    }
}
