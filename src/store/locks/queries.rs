//! Answers to queries about locks.

use super::Locks;
use super::deadlocks::STEPS;
use super::lock::{Holder, Lock, RunningDelay, Waiter};
use super::requests::covers;
use crate::query_rights::only_visible;
use crate::{
    Answer, HolderState, LockMode, LockPosition, LockState, LockValue, LockView, WaiterState,
};
use copycat_engine::SessionId;
use copycat_engine::machine::Sessions;
use copycat_protocol::access::Visible;
use std::ops::Bound;
use std::sync::Arc;

/// Number of holders and waiters after which a page of locks ends, so that an answer has a bounded
/// size. The last lock of a page is complete.
pub(crate) const LISTED: usize = 4096;

/// Maximum total size of the values in the state of a lock, in bytes. Further values are left out.
/// A page of locks ends after this many bytes.
const VALUE_BYTES: usize = 1024 * 1024;

fn size(value: &LockValue) -> usize {
    value.bytes.len() + value.content_type.len()
}

impl Lock {
    /// Returns the number of holders, waiters and delays.
    pub(crate) fn claims(&self) -> u64 {
        (self.holders.len() + self.queue.len() + self.delayed.len()) as u64
    }

    /// Returns the state of the lock, and the total size of the values in it. The names of the
    /// sessions are not known here.
    fn state(&self, name: &[u8], most: usize) -> (LockState, usize) {
        let mut bytes = 0;
        let holder = |(&token, holder): (&u64, &Holder)| {
            let value = holder.claim.value.as_deref().filter(|value| {
                let fits = bytes + size(value) <= VALUE_BYTES;
                bytes += if fits { size(value) } else { 0 };
                fits
            });
            HolderState {
                session: holder.session,
                name: String::new(),
                token,
                mode: holder.mode,
                permits: holder.claim.permits,
                since: holder.since,
                value: value.cloned(),
            }
        };
        let waiter = |waiter: &Waiter| WaiterState {
            session: waiter.session,
            name: String::new(),
            mode: waiter.mode,
            permits: waiter.claim.permits,
            since: waiter.since,
        };
        let state = LockState {
            lock: name.to_vec(),
            limit: self.limit,
            holders: self.holders.iter().take(most).map(holder).collect(),
            queue: self.queue.iter().take(most).map(waiter).collect(),
            delays: self.delayed.values().take(most).map(RunningDelay::state).collect(),
            deadlock: Vec::new(),
        };
        (state, bytes)
    }
}

impl Locks {
    /// Returns the place of a session at a lock. All waiting sessions may ask at each change of the
    /// lock, so their answers contain its state only if `view` is set.
    pub(crate) fn session_status(
        &self,
        name: &[u8],
        session: SessionId,
        mode: LockMode,
        view: bool,
    ) -> LockPosition {
        let nobody = Lock::default();
        let lock = self.by_name.get(name).unwrap_or(&nobody);
        // The queue is checked first, because a session that waits for an exclusive lock may hold
        // it in shared mode meanwhile.
        if let Some(queue_index) = lock.position(session) {
            let view = view.then(|| lock.bounded_view(name));
            return LockPosition::Waits { position: queue_index as u64 + 1, view };
        }
        match lock.token(session) {
            Some((token, held)) if held == mode || held == LockMode::Exclusive => {
                LockPosition::Holds { token, mode: held }
            }
            // A session that has waited in vain for an exclusive lock may still share it.
            _ => LockPosition::Neither { view: lock.bounded_view(name) },
        }
    }

    /// Returns the state of the wait that began at an index. See [`crate::Answer::Wait`].
    pub(crate) fn wait_status(
        &self,
        name: &[u8],
        session: SessionId,
        mode: LockMode,
        index: u64,
        is_due: bool,
    ) -> LockPosition {
        let nobody = Lock::default();
        let lock = self.by_name.get(name).unwrap_or(&nobody);
        if let Some((token, mode)) = lock.token(session).filter(|&(_, held)| covers(held, mode)) {
            return LockPosition::Holds { token, mode };
        }
        if let Some((queue_index, waiter)) = lock.waiter(session) {
            let position = queue_index as u64 + 1;
            let is_pending = waiter.requests.iter().any(|request| request.is_wait_of(index));
            if waiter.stays_for(mode) && (is_due || !is_pending) {
                return LockPosition::Waits { position, view: Some(lock.bounded_view(name)) };
            }
            if is_pending {
                return LockPosition::Waits { position, view: None };
            }
        }
        match self.dismissals.has(name, session) {
            true => LockPosition::Removed,
            false => LockPosition::Neither { view: lock.bounded_view(name) },
        }
    }

    pub(crate) fn list_locks(
        &self,
        after: Option<&[u8]>,
        limit: u64,
        visible: &Visible<'_>,
    ) -> Answer {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut rest = self.visible_locks(after, visible);
        let mut locks = Vec::<LockView>::new();
        let mut listed = 0;
        while locks.len() < limit
            && listed < LISTED
            && let Some((name, lock)) = rest.next()
        {
            let view = lock.view(name);
            listed += view.holders.len() + view.queue.len();
            locks.push(view);
        }
        let next = rest.next().and_then(|_| locks.last().map(|view| view.lock.clone()));
        Answer::Locks { locks, next }
    }

    /// Returns whether a server was unavailable in a configuration after an index.
    pub(crate) fn was_absent(&self, server: u64, index: u64) -> bool {
        self.absences.get(&server).is_some_and(|&at| at > index)
    }

    /// Returns the first visible locks that a session holds.
    pub(crate) fn held_by(
        &self,
        session: SessionId,
        limit: usize,
        visible: Visible<'_>,
    ) -> Vec<Vec<u8>> {
        let Some(own) = self.by_session.get(&session) else { return Vec::new() };
        let onward = |start: &[u8]| own.range(Arc::<[u8]>::from(start)..);
        let names = only_visible(onward(&[]), onward, |name| name, visible);
        let holds =
            |name: &Vec<u8>| self.get(name).is_some_and(|lock| lock.token(session).is_some());
        names.map(|name| name.to_vec()).filter(holds).take(limit).collect()
    }

    /// Returns the visible locks after a name.
    pub(crate) fn visible_locks<'a>(
        &'a self,
        after: Option<&'a [u8]>,
        visible: &'a Visible<'_>,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Lock)> {
        let from = |start: Bound<&[u8]>| self.by_name.range::<_, [u8]>((start, Bound::Unbounded));
        let rest = from(after.map_or(Bound::Unbounded, Bound::Excluded));
        only_visible(rest, move |start| from(Bound::Included(start)), |(name, _)| name, *visible)
    }

    pub(crate) fn lock_state(&self, name: &[u8], most: u64) -> Answer {
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        match self.by_name.get(name) {
            Some(lock) => {
                let (mut state, _) = lock.state(name, most);
                // Observers ask for one holder at each change, and need no search.
                if most > 1 {
                    state.deadlock = self.cycle(name, lock, &mut { STEPS });
                }
                Answer::LockState { lock: Some(state), changed: *lock.changed }
            }
            None => Answer::LockState { lock: None, changed: self.freed.last(name) },
        }
    }

    pub(crate) fn list_lock_states(
        &self,
        after: Option<&[u8]>,
        limit: u64,
        visible: &Visible<'_>,
    ) -> Answer {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut rest = self.visible_locks(after, visible);
        let mut locks = Vec::<LockState>::new();
        let mut listed = 0;
        let mut bytes = 0;
        let mut steps = STEPS;
        while locks.len() < limit
            && listed < LISTED
            && bytes < VALUE_BYTES
            && let Some((name, lock)) = rest.next()
        {
            let (mut state, size) = lock.state(name, usize::MAX);
            state.deadlock = self.cycle(name, lock, &mut steps);
            listed += state.holders.len() + state.queue.len() + state.delays.len();
            bytes += size;
            locks.push(state);
        }
        let next = rest.next().and_then(|_| locks.last().map(|state| state.lock.clone()));
        Answer::LockStates { locks, next }
    }
}

/// Adds the names of the sessions to an answer about locks.
pub(crate) fn add_names(answer: &mut Answer, sessions: &Sessions) {
    let locks = match answer {
        Answer::LockState { lock: Some(lock), .. } => std::slice::from_mut(lock),
        Answer::LockStates { locks, .. } => locks.as_mut_slice(),
        _ => return,
    };
    for LockState { holders, queue, .. } in locks {
        let holders = holders.iter_mut().map(|holder| (holder.session, &mut holder.name));
        let waiters = queue.iter_mut().map(|waiter| (waiter.session, &mut waiter.name));
        for (session, name) in holders.chain(waiters) {
            sessions.name(session).unwrap_or_default().clone_into(name);
        }
    }
}
