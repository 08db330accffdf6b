//! Requests for a lock: they are granted at once, refused, or put into its queue.

use super::lock::{Claim, MergedWait, Waiter};
use super::{LockRequest, LockWriter};
use crate::local::Local;
use crate::timers::TimerData;
use crate::{Event, LockMode, Output, Permits};
use copycat_engine::machine::{Context, encode_operation};
use copycat_engine::{SessionId, planted_here};
use std::sync::Arc;

/// Maximum number of waits of one session for one lock whose repeats learn how they ended. The
/// latest waits count. Part of the replicated state.
const REPEATABLE_WAITS: usize = 16;

impl LockWriter<'_> {
    pub(crate) fn lock(
        &mut self,
        name: &[u8],
        session: SessionId,
        wanted: LockRequest,
        context: &mut Context<Event>,
    ) -> Output {
        if session == 0 {
            return Output::NoSession;
        }
        if self.locks.dismissals.was_dismissed(name, session, &wanted) {
            return Output::WaiterRemoved;
        }
        let (limit, permits) = wanted.permits.map_or((0, 0), |Permits { limit, count }| {
            // Larger ones are refused before they are logged, and would wait forever.
            (limit, count.min(limit))
        });
        let mode = if limit > 0 { LockMode::Shared } else { wanted.mode };
        let lock = self.locks.by_name.entry(name.to_vec()).or_default();
        if lock.is_free() {
            lock.limit = limit;
        }
        let own = lock.permits(session);
        if lock.limit != limit || own.is_some_and(|own| own != permits) {
            return Output::LimitMismatch { limit: lock.limit, permits: own.unwrap_or(0) };
        }
        let held = lock.token(session);
        if let Some((token, held)) = held {
            if held == mode || held == LockMode::Exclusive {
                if let Some(value) = wanted.value {
                    self.set_value(name, token, value, context);
                }
                return Output::Granted { token, mode: held };
            }
            if wanted.is_legacy {
                return Output::Held {
                    position: lock.queue.len() as u64 + 1,
                    view: lock.bounded_view(name),
                };
            }
            // Each would wait forever for the other to leave.
            if lock.upgrading().is_some_and(|other| other != session) {
                return Output::WouldDeadlock { view: lock.bounded_view(name) };
            }
        }
        let shares = held.is_some();
        let queue_index = lock.position(session);
        let is_next = shares || lock.queue.is_empty() || planted_here!(context, LockOvertakes);
        if queue_index.is_none()
            && is_next
            && lock.admits(session, mode)
            && permits <= lock.free_permits()
        {
            let claim = Claim { permits, value: wanted.value.map(Arc::new) };
            let token = self.grant(name, session, mode, claim, context);
            return Output::Granted { token, mode };
        }
        let last = if shares { 0 } else { lock.queue.len() };
        if queue_index.is_none() && wanted.wait_ms == 0 && !wanted.queue {
            return Output::Held { position: last as u64 + 1, view: lock.bounded_view(name) };
        }
        let closes = queue_index.is_none()
            && wanted.refuse_deadlock
            && self.locks.would_deadlock(name, session, permits);
        let lock = self.locks.by_name.entry(name.to_vec()).or_default();
        if closes {
            return Output::WouldDeadlock { view: lock.bounded_view(name) };
        }
        let queue_index = queue_index.unwrap_or_else(|| {
            let since = context.time();
            let wait = MergedWait::default();
            let claim = Claim { permits, value: None };
            let stays = false;
            let timer = None;
            let requests = Vec::new();
            self.locks.claim_bytes += claim.bytes(name);
            let waiter = Waiter { session, mode, since, stays, timer, wait, claim, requests };
            lock.queue.insert(last, waiter);
            self.locks.waiting.insert((session, name.into()));
            last
        });
        self.locks.note_claim(name, session);
        let wanted = LockRequest { mode, ..wanted };
        match self.is_extended {
            true => self.add_request(name, queue_index, wanted, context),
            false => self.merge_request(name, queue_index, wanted, context),
        }
    }

    /// Merges a request into the waiter at an index of the queue, below feature level 5.
    fn merge_request(
        &mut self,
        name: &[u8],
        queue_index: usize,
        wanted: LockRequest,
        context: &mut Context<Event>,
    ) -> Output {
        let Some(lock) = self.locks.by_name.get_mut(name) else { return Output::LockNotFound };
        // From now on, snapshots contain the index of the last change, which must be the same on
        // all servers.
        if wanted.value.is_some() && !lock.has_extensions() {
            lock.changed = Local(context.index());
            Self::touch_lock(name, context);
        }
        let waiter = &mut lock.queue[queue_index];
        waiter.stays |= wanted.queue;
        self.locks.claim_bytes -= waiter.claim.bytes(name);
        waiter.claim.value = wanted.value.map(Arc::new).or(waiter.claim.value.take());
        self.locks.claim_bytes += waiter.claim.bytes(name);
        // A session that has asked for a shared lock and now wants it exclusively must not get less
        // than that.
        if wanted.mode == LockMode::Exclusive {
            waiter.mode = LockMode::Exclusive;
        }
        if wanted.wait_ms > 0 {
            if let Some(timer) = waiter.timer.take() {
                context.cancel(timer);
            }
            let due = context.time().saturating_add(wanted.wait_ms);
            let data = TimerData::GiveUp { lock: name.to_vec(), session: waiter.session };
            waiter.timer = Some(context.schedule(due, encode_operation(&data)));
            if !wanted.is_legacy {
                waiter.wait.index = context.index();
                waiter.wait.later.extend(context.later());
                let forgotten = waiter.wait.later.len().saturating_sub(REPEATABLE_WAITS);
                waiter.wait.later.drain(..forgotten);
            }
        }
        Output::Queued { position: queue_index as u64 + 1, view: lock.bounded_view(name) }
    }
}
