//! The requests of a session in a lock's queue, from feature level 5 on. They share one place, but
//! each has its own mode, value and end.
//!
//! # Invariants
//! - A waiter has at least one request, and at most one without a deadline for each mode.
//! - Its `mode` is the strongest of their modes, and it `stays` if any of them has no deadline.
//! - No request has a value that is older than the one which its session has as a holder.

use super::lock::{Deadline, Lock, PendingRequest, Waiter};
use super::{LockRequest, LockWriter, Locks, wait_topic};
use crate::timers::TimerData;
use crate::{Event, LockMode, LockValue, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, SnapshotWriter, encode_operation};
use copycat_protocol::access::{Right, Space};
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

/// The number of requests at one place from which further waits end at once. Part of the replicated
/// state.
const REQUESTS: usize = 1024;

impl PendingRequest {
    fn new(index: u64, mode: LockMode, value: Option<LockValue>) -> Self {
        Self { index, mode, value, deadline: None, later: Vec::new(), ticket: None }
    }

    /// Returns whether this is a wait that the entry at an index began.
    pub(super) fn is_wait_of(&self, index: u64) -> bool {
        self.index == index && self.deadline.is_some()
    }
}

/// Returns whether a lock in the mode `held` satisfies a request for `asked`.
pub(super) fn covers(held: LockMode, asked: LockMode) -> bool {
    held == LockMode::Exclusive || asked == LockMode::Shared
}

/// Returns the length of a wait. It must end while its idempotency key is kept. That bound is not
/// in the command, whose retry has to be equal even if the setting has changed.
pub(super) fn length(wait_ms: u64, context: &Context<Event>) -> u64 {
    let window = context
        .settings()
        .filter(|_| context.is_keyed())
        .map(|settings| settings.idempotency_window);
    let most = window.and_then(|window| u64::try_from(window.as_millis() / 2).ok());
    wait_ms.min(most.unwrap_or(u64::MAX))
}

impl Waiter {
    /// Returns whether the session stays in the queue until it has the lock in at least this mode.
    pub(super) fn stays_for(&self, mode: LockMode) -> bool {
        self.requests.iter().any(|request| request.deadline.is_none() && covers(request.mode, mode))
    }

    fn add_stay(&mut self, new: PendingRequest) {
        match self
            .requests
            .iter_mut()
            .find(|request| request.deadline.is_none() && request.mode == new.mode)
        {
            Some(same) if new.value.is_some() => *same = new,
            Some(_) => {}
            None => self.requests.push(new),
        }
    }

    /// Turns the merged request of a lower feature level into separate ones.
    fn convert(&mut self) {
        let wait = take(&mut self.wait);
        let mut value = self.claim.value.take().map(Arc::unwrap_or_clone);
        if self.stays {
            self.add_stay(PendingRequest::new(wait.index, self.mode, value.take()));
        }
        if let Some(timer) = self.timer.take() {
            // Only the timer knows when it is due.
            let deadline = Some(Deadline { due: u64::MAX, timer });
            let later = wait.later;
            let request = PendingRequest::new(wait.index, self.mode, value);
            self.requests.push(PendingRequest { deadline, later, ..request });
        }
    }
}

impl Lock {
    pub(super) fn waiter(&self, session: SessionId) -> Option<(usize, &Waiter)> {
        self.queue.iter().enumerate().find(|(_, waiter)| waiter.session == session)
    }

    pub(crate) fn write_requests(&self, writer: &mut SnapshotWriter) {
        self.queue.iter().for_each(|waiter| writer.write(&waiter.requests));
    }
}

impl Locks {
    /// Returns the names of the locks that have waiters.
    pub(super) fn awaited(&self) -> BTreeSet<Arc<[u8]>> {
        self.waiting.iter().map(|(_, name)| name.clone()).collect()
    }

    /// Gives all waiters their requests when feature level 5 comes into use.
    pub(crate) fn convert_waiters(&mut self) {
        for name in self.awaited() {
            let waiters = self.by_name.get_mut(&*name).into_iter().flat_map(|lock| &mut lock.queue);
            waiters.for_each(Waiter::convert);
        }
        self.recount_claims();
    }

    /// Sets the answers to the repeats of requests that were not granted.
    pub(super) fn answer_ended_requests(
        &self,
        name: &[u8],
        session: SessionId,
        queue_index: usize,
        ended: Vec<PendingRequest>,
        context: &mut Context<Event>,
    ) {
        let Some(lock) = self.by_name.get(name) else { return };
        let waiter = lock.queue.get(queue_index).filter(|waiter| waiter.session == session);
        for PendingRequest { mode, later, .. } in
            ended.into_iter().filter(|request| !request.later.is_empty())
        {
            // A repeat gets its answer without a check of rights.
            let (position, view) = match context.may(session, Right::Read, Space::Locks, name) {
                true => (queue_index as u64 + 1, lock.bounded_view(name)),
                false => (1, lock.first_claims(name, 0)),
            };
            let output = match waiter.is_some_and(|waiter| waiter.stays_for(mode)) {
                true => Output::Stays { position, view },
                false if self.dismissals.has(name, session) => Output::WaiterRemoved,
                false => Output::Held { position, view },
            };
            for command in later {
                context.answer(command, encode_operation(&output));
            }
        }
    }
}

impl LockWriter<'_> {
    /// Changes the requests of the waiter at an index of the queue, and updates all that follows
    /// from them. Does nothing below feature level 5.
    pub(super) fn change_requests<T: Default>(
        &mut self,
        name: &[u8],
        queue_index: usize,
        change: impl FnOnce(&mut Waiter) -> T,
    ) -> T {
        let lock = self.locks.by_name.get_mut(name).filter(|_| self.is_extended);
        let Some(waiter) = lock.and_then(|lock| lock.queue.get_mut(queue_index)) else {
            return T::default();
        };
        let bytes = |waiter: &Waiter| {
            waiter.requests.iter().map(|request| request.bytes(name)).sum::<u64>()
        };
        self.locks.claim_bytes -= bytes(waiter);
        let result = change(waiter);
        self.locks.claim_bytes += bytes(waiter);
        let shares = waiter.requests.iter().all(|request| request.mode == LockMode::Shared);
        waiter.mode = if shares { LockMode::Shared } else { LockMode::Exclusive };
        waiter.stays = waiter.stays_for(LockMode::Shared);
        result
    }

    /// Adds a request that cannot be granted to the waiter at an index of the queue.
    pub(super) fn add_request(
        &mut self,
        name: &[u8],
        queue_index: usize,
        wanted: LockRequest,
        context: &mut Context<Event>,
    ) -> Output {
        let LockRequest { mode, wait_ms, queue, is_legacy, mut value, .. } = wanted;
        let (waits, stays) = self.change_requests(name, queue_index, |waiter| {
            // A try of a session that stays in the queue anyway repeats that request.
            let stays = queue || wait_ms == 0 && waiter.stays_for(mode);
            if stays {
                waiter.add_stay(PendingRequest::new(context.index(), mode, value.take()));
            }
            let waits = wait_ms > 0 && waiter.requests.len() < REQUESTS;
            if waits {
                let due = context.time().saturating_add(length(wait_ms, context));
                let data = TimerData::GiveUp { lock: name.to_vec(), session: waiter.session };
                let timer = context.schedule(due, encode_operation(&data));
                waiter.requests.push(PendingRequest {
                    deadline: Some(Deadline { due, timer }),
                    later: context.later().filter(|_| !is_legacy).into_iter().collect(),
                    ..PendingRequest::new(context.index(), mode, value)
                });
            }
            (waits, stays)
        });
        let Some(lock) = self.locks.get(name) else { return Output::LockNotFound };
        let position = queue_index as u64 + 1;
        let view = lock.bounded_view(name);
        match (waits, stays) {
            (false, false) => Output::Held { position, view },
            (false, true) if wait_ms > 0 && !is_legacy => Output::Stays { position, view },
            _ => Output::Queued { position, view },
        }
    }

    /// Takes some requests from the waiter at an index of the queue, which may be left without any.
    pub(super) fn take_requests(
        &mut self,
        name: &[u8],
        queue_index: usize,
        which: impl Fn(&PendingRequest) -> bool,
        context: &mut Context<Event>,
    ) -> Vec<PendingRequest> {
        self.change_requests(name, queue_index, |waiter| {
            let taken: Vec<_> = waiter.requests.extract_if(.., |request| which(request)).collect();
            taken
                .iter()
                .filter_map(|request| request.deadline)
                .for_each(|deadline| context.cancel(deadline.timer));
            // The removal of the waiter touches the topic otherwise.
            if !waiter.requests.is_empty() {
                context.touch(&[&wait_topic(name, waiter.session)]);
            }
            taken
        })
    }

    /// Ends some requests of a session without a grant, and its place with the last one. Returns
    /// whether there were any. It may then be the turn of others.
    pub(super) fn end_requests(
        &mut self,
        name: &[u8],
        session: SessionId,
        which: impl Fn(&PendingRequest) -> bool,
        context: &mut Context<Event>,
    ) -> bool {
        let found = self.locks.get(name).and_then(|lock| lock.waiter(session));
        let found = found.filter(|(_, waiter)| waiter.requests.iter().any(&which));
        let Some((queue_index, waiter)) = found else { return false };
        if waiter.requests.iter().all(&which) {
            return self.leave_queue(name, session, context);
        }
        let ended = self.take_requests(name, queue_index, which, context);
        self.locks.answer_ended_requests(name, session, queue_index, ended, context);
        true
    }

    /// Drops the values that the first waiter has requested through an index.
    pub(super) fn supersede_values(&mut self, name: &[u8], index: u64) {
        self.change_requests(name, 0, |waiter| {
            let earlier = waiter.requests.iter_mut().filter(|request| request.index <= index);
            earlier.for_each(|request| request.value = None);
        });
    }
}
