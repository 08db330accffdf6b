//! Releases and downgrades of locks, changes of their values, and the ends of waits without a
//! grant.

use super::lock::{Lock, PendingRequest};
use super::{LockWriter, answer_repeats};
use crate::local::Local;
use crate::{Event, LockMode, LockValue, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, TimerId};
use std::sync::Arc;

impl LockWriter<'_> {
    /// Returns the output for a command whose token is not the one that its session holds.
    pub(super) fn stale(
        &self,
        name: &[u8],
        session: SessionId,
        token: Option<u64>,
    ) -> Option<Output> {
        let token = token?;
        let lock = self.locks.get(name);
        let is_own = lock.and_then(|lock| lock.token(session)).is_some_and(|(own, _)| own == token);
        (!is_own).then(|| Output::TokenStale { holders: lock.map_or_else(Vec::new, Lock::holders) })
    }

    pub(crate) fn unlock(
        &mut self,
        name: &[u8],
        session: SessionId,
        token: Option<u64>,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(stale) = self.stale(name, session, token) {
            return stale;
        }
        let was_dismissed = self.locks.dismissals.take(name, session).then_some(false);
        let Some(held) = self.leave(name, session, context).or(was_dismissed) else {
            return Output::LockNotFound;
        };
        self.promote(name, context);
        Output::Unlocked { held }
    }

    /// Makes a holder share its lock, without a moment in which another session has it alone.
    /// It gets a new token, so that late writes with the exclusive
    /// one fail. Nothing changes for a session that shares the lock already.
    pub(crate) fn downgrade(
        &mut self,
        name: &[u8],
        session: SessionId,
        token: Option<u64>,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(stale) = self.stale(name, session, token) {
            return stale;
        }
        let held = self.locks.get(name).and_then(|lock| lock.token(session));
        let Some((mut token, mode)) = held else { return Output::LockNotFound };
        if mode == LockMode::Exclusive
            && let Some(holder) =
                self.locks.by_name.get_mut(name).and_then(|l| l.holders.remove(&token))
        {
            self.locks.claim_bytes -= holder.claim.bytes(name);
            token = self.grant(name, session, LockMode::Shared, holder.claim, context);
            self.promote(name, context);
        }
        Output::Granted { token, mode: LockMode::Shared }
    }

    /// Changes the value that a session gives a lock.
    pub(crate) fn set_lock_value(
        &mut self,
        name: &[u8],
        session: SessionId,
        token: Option<u64>,
        value: LockValue,
        context: &mut Context<Event>,
    ) -> Output {
        let Some(lock) = self.locks.by_name.get_mut(name) else {
            return match token {
                Some(_) => Output::TokenStale { holders: Vec::new() },
                None => Output::LockNotFound,
            };
        };
        match (lock.token(session), token) {
            (Some((own, mode)), token) if token.is_none_or(|token| token == own) => {
                self.set_value(name, own, value, context);
                Output::Granted { token: own, mode }
            }
            (_, Some(_)) => Output::TokenStale { holders: lock.holders() },
            _ => Output::LockNotFound,
        }
    }

    /// Sets the value that the holder with this token gives a lock.
    pub(super) fn set_value(
        &mut self,
        name: &[u8],
        token: u64,
        value: LockValue,
        context: &mut Context<Event>,
    ) {
        let Some(lock) = self.locks.by_name.get_mut(name) else { return };
        let Some(holder) = lock.holders.get_mut(&token) else { return };
        if holder.claim.value.as_deref() != Some(&value) {
            self.locks.claim_bytes -= holder.claim.bytes(name);
            holder.claim.value = Some(Arc::new(value));
            self.locks.claim_bytes += holder.claim.bytes(name);
            lock.changed = Local(context.index());
            Self::touch_lock(name, context);
        }
        if lock.queue.front().is_some_and(|first| first.session == holder.session) {
            self.supersede_values(name, context.index());
        }
    }

    /// Takes a lock away from a holder and notifies it. Also ends the delay of a session that has
    /// expired.
    pub(crate) fn revoke(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Output {
        let Some((token, _)) = self.locks.get(name).and_then(|lock| lock.token(session)) else {
            return self.revoke_delay(name, session, context);
        };
        if self.locks.own_lock(session) == Some(name) {
            self.locks.dismissals.add(name, session, context);
        }
        self.leave(name, session, context);
        self.watches.publish_lock_event(
            session,
            Event::LockLost { lock: name.to_vec(), token },
            context,
        );
        self.promote(name, context);
        Output::Revoked { token }
    }

    /// Removes a session from the queue and notifies it. If `wait` is given, only the wait of
    /// that entry ends, as if it had timed out and without an event, because its caller has gone.
    /// Below feature level 5, it must be the session's latest wait.
    pub(crate) fn dismiss(
        &mut self,
        name: &[u8],
        session: SessionId,
        wait: Option<u64>,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(index) = wait.filter(|_| self.is_extended) {
            if !self.end_requests(name, session, |request| request.is_wait_of(index), context) {
                return Output::LockNotFound;
            }
            self.promote(name, context);
            return Output::Dismissed;
        }
        let waiter = self
            .locks
            .get(name)
            .and_then(|lock| lock.queue.iter().find(|waiter| waiter.session == session));
        if waiter
            .is_none_or(|waiter| wait.is_some_and(|wait| waiter.wait.index != wait || waiter.stays))
        {
            return Output::LockNotFound;
        }
        if wait.is_none() {
            self.locks.dismissals.add(name, session, context);
        }
        self.leave_queue(name, session, context);
        if wait.is_none() {
            self.watches.publish_lock_event(
                session,
                Event::LockLost { lock: name.to_vec(), token: 0 },
                context,
            );
        }
        self.promote(name, context);
        Output::Dismissed
    }

    /// Ends a wait that has timed out.
    pub(crate) fn give_up(
        &mut self,
        name: &[u8],
        session: SessionId,
        timer: TimerId,
        context: &mut Context<Event>,
    ) {
        let is_this = |request: &PendingRequest| {
            request.deadline.is_some_and(|deadline| deadline.timer == timer)
        };
        let may_unblock = match self.is_extended {
            true => self.end_requests(name, session, is_this, context),
            false => self.end_merged_wait(name, session, timer, context),
        };
        if may_unblock {
            self.promote(name, context);
        }
    }

    /// Ends the waits of a session below feature level 5. Returns whether it has left the queue.
    fn end_merged_wait(
        &mut self,
        name: &[u8],
        session: SessionId,
        timer: TimerId,
        context: &mut Context<Event>,
    ) -> bool {
        let Some(lock) = self.locks.by_name.get_mut(name) else { return false };
        let Some(waiter) = lock
            .queue
            .iter_mut()
            .find(|waiter| waiter.session == session && waiter.timer == Some(timer))
        else {
            return false;
        };
        waiter.timer = None;
        if waiter.stays {
            let wait = std::mem::take(&mut waiter.wait);
            if !wait.later.is_empty()
                && let Some(queue_index) = lock.position(session)
            {
                answer_repeats(
                    wait,
                    &Output::Stays {
                        position: queue_index as u64 + 1,
                        view: lock.bounded_view(name),
                    },
                    context,
                );
            }
            return false;
        }
        self.leave_queue(name, session, context)
    }

    /// Releases all locks of a session that has ended, and removes it from all queues.
    pub(crate) fn release_all(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.locks.delays_ms.remove(&session);
        let Some(names) = self.locks.by_session.remove(&session) else { return };
        for name in &names {
            self.leave(name, session, context);
            self.promote(name, context);
        }
    }
}
