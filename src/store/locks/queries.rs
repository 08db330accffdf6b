//! Answers to queries that contain everything about locks.

use super::deadlocks::STEPS;
use super::{Holder, Lock, Waiter};
use crate::query_rights::only_visible;
use crate::{Answer, HolderState, LISTED, LockState, LockValue, Store, WaiterState};
use copycat_engine::machine::Sessions;
use copycat_protocol::access::Visible;
use std::ops::Bound;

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
            delays: self.delayed.values().take(most).map(super::Delayed::state).collect(),
            deadlock: Vec::new(),
        };
        (state, bytes)
    }
}

impl Store {
    /// Returns the visible locks after a name.
    pub(crate) fn visible_locks<'a>(
        &'a self,
        after: Option<&'a [u8]>,
        visible: &'a Visible<'_>,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Lock)> {
        let from = |start: Bound<&[u8]>| self.locks.range::<_, [u8]>((start, Bound::Unbounded));
        let rest = from(after.map_or(Bound::Unbounded, Bound::Excluded));
        only_visible(rest, move |start| from(Bound::Included(start)), |(name, _)| name, *visible)
    }

    pub(crate) fn lock_state(&self, name: &[u8], most: u64) -> Answer {
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        match self.locks.get(name) {
            Some(lock) => {
                let (mut state, _) = lock.state(name, most);
                // Observers ask for one holder at each change, and need no search.
                if most > 1 {
                    state.deadlock = self.circle(name, lock, &mut { STEPS });
                }
                Answer::LockState { lock: Some(state), changed: lock.changed.0 }
            }
            None => Answer::LockState { lock: None, changed: self.freed.0.last(name) },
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
        let (mut locks, mut listed, mut bytes) = (Vec::<LockState>::new(), 0, 0);
        let mut steps = STEPS;
        while locks.len() < limit
            && listed < LISTED
            && bytes < VALUE_BYTES
            && let Some((name, lock)) = rest.next()
        {
            let (mut state, size) = lock.state(name, usize::MAX);
            state.deadlock = self.circle(name, lock, &mut steps);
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
