//! Deadlocks: sessions that wait for each other in a cycle.
//!
//! A waiter waits for a holder if it cannot get the lock while that holder has it. The queue is
//! fair, so this is true of all other holders of a lock. Of a semaphore, it is true of those whose
//! permits alone leave too few for the waiter or for one ahead of it. A cycle that any of several
//! holders could break is not reported. Reports also follow [nested](super::nesting) sessions.

use super::Locks;
use super::lock::{Holder, Lock};
use copycat_engine::SessionId;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Number of holders and waiters that the searches of one request look at. They then find nothing.
/// Part of the replicated state.
pub(super) const STEPS: usize = 50_000;
/// Number of holders from which an estimate assumes that one of them waits.
const FEW: usize = 32;

impl Lock {
    /// Returns the most permits that a waiter or one ahead of it wants; `None` if it does not wait.
    fn needed_by(&self, session: SessionId) -> Option<u64> {
        self.queue.range(..=self.position(session)?).map(|waiter| waiter.claim.permits).max()
    }

    fn blocks(&self, holder: &Holder, session: SessionId, needed: u64) -> bool {
        holder.session != session && (self.limit == 0 || holder.claim.permits + needed > self.limit)
    }

    fn blockers(&self, session: SessionId, needed: u64) -> impl Iterator<Item = SessionId> {
        let blocking =
            self.holders.values().filter(move |holder| self.blocks(holder, session, needed));
        blocking.map(|holder| holder.session)
    }
}

impl Locks {
    /// Returns a search for up to `most` deadlocks, each a cycle of sessions from its lowest id
    /// on. The search works on a cheap copy, so it need not hold up the state machine.
    pub(crate) fn deadlocks(&self, most: usize) -> impl FnOnce() -> Vec<Vec<SessionId>> + use<> {
        let copy = (self.waiting.len() + self.nesting.len() > 1).then(|| Self {
            by_name: self.by_name.clone(),
            waiting: self.waiting.clone(),
            nesting: self.nesting.clone(),
            ..Self::default()
        });
        move || {
            let mut found = Vec::new();
            let mut left = 4 * STEPS;
            let Some(locks) = copy else { return found };
            let awaited: BTreeSet<_> = locks.waiting.iter().map(|(_, name)| &**name).collect();
            for (name, lock) in
                awaited.into_iter().filter_map(|awaited| locks.by_name.get_key_value(awaited))
            {
                let mut cycle = locks.cycle(name, lock, &mut left);
                let Some(first) = (0..cycle.len()).min_by_key(|&at| cycle[at]) else { continue };
                cycle.rotate_left(first);
                if found.len() < most && !found.contains(&cycle) {
                    found.push(cycle);
                }
            }
            found
        }
    }

    /// Returns the locks that a session waits for.
    fn awaited_by(&self, session: SessionId) -> impl Iterator<Item = &Arc<[u8]>> {
        let onward = self.waiting.range((session, Arc::default())..);
        onward.map_while(move |(waiter, name)| (*waiter == session).then_some(name))
    }

    /// Returns an estimate of the steps of a search from the holders of a lock, by a command or by
    /// a query.
    pub(crate) fn search_steps(&self, lock: &Lock, is_command: bool) -> u64 {
        if self.waiting.is_empty() || !is_command && lock.queue.is_empty() {
            return 0;
        }
        let waits = |&Holder { session, .. }| {
            self.awaited_by(session).next().is_some()
                || self.nesting.within(session).next().is_some()
        };
        let goes_on = lock.holders.len() >= FEW || lock.holders.values().any(waits);
        let further =
            self.waiting.len() + if is_command { self.by_name.len() } else { self.nesting.len() };
        (lock.holders.len() + if goes_on { further.min(STEPS) } else { 0 }) as u64
    }

    /// Searches the waits from some sessions on, breadth first. Returns the path to the first
    /// session that waits for `goal`, at the lock `at` if that is given. `locks_of` must include
    /// those that a session waits for.
    fn path<'a, L: Iterator<Item = &'a Arc<[u8]>>>(
        &self,
        locks_of: impl Fn(SessionId) -> L,
        from: impl Iterator<Item = SessionId>,
        goal: SessionId,
        at: Option<&[u8]>,
        steps: &mut usize,
    ) -> Option<Vec<SessionId>> {
        let mut next: VecDeque<SessionId> = from.collect();
        let mut reached_by: BTreeMap<_, _> = next.iter().map(|&first| (first, None)).collect();
        while let Some(session) = next.pop_front() {
            // Only reports name a lock.
            let inner = || self.nesting.within(session).take_while(|_| at.is_some());
            *steps = steps.checked_sub(inner().take(*steps + 1).count())?;
            let waiters = std::iter::once(session).chain(inner());
            for (waiter, name) in
                waiters.flat_map(|waiting| locks_of(waiting).map(move |name| (waiting, name)))
            {
                let Some(lock) = self.by_name.get(&**name) else { continue };
                *steps = steps.checked_sub(lock.holders.len() + lock.queue.len())?;
                let Some(needed) = lock.needed_by(waiter) else { continue };
                for holder in lock.blockers(waiter, needed) {
                    if holder == goal && at.is_none_or(|at| at == &**name) {
                        let back = std::iter::successors(Some(session), |s| *reached_by.get(s)?);
                        let mut path: Vec<_> = back.collect();
                        path.reverse();
                        return Some(path);
                    }
                    if let Entry::Vacant(new) = reached_by.entry(holder) {
                        new.insert(Some(session));
                        next.push_back(holder);
                    }
                }
            }
        }
        None
    }

    /// Returns whether a session would wait for itself if it joined the queue of a lock.
    pub(super) fn would_deadlock(&self, name: &[u8], session: SessionId, permits: u64) -> bool {
        let Some(lock) = self.by_name.get(name) else { return false };
        let needed = lock.queue.iter().map(|waiter| waiter.claim.permits).fold(permits, u64::max);
        let from = || lock.blockers(session, needed);

        // Older releases also spend steps on the locks that a session holds, and all servers must
        // give up alike. That search finds no cycle that the quick one misses.
        let all = |waiter| self.of_session(waiter).into_iter().flatten();
        self.path(|waiter| self.awaited_by(waiter), from(), session, None, &mut { STEPS }).is_some()
            && self.path(all, from(), session, None, &mut { STEPS }).is_some()
    }

    /// Returns a cycle from a holder of a lock to one of its waiters, or nothing.
    pub(super) fn cycle(&self, name: &[u8], lock: &Lock, steps: &mut usize) -> Vec<SessionId> {
        if lock.queue.is_empty() {
            return Vec::new();
        }
        let around = |&Holder { session, .. }| {
            self.path(
                |waiter| self.awaited_by(waiter),
                [session].into_iter(),
                session,
                Some(name),
                steps,
            )
        };
        lock.holders.values().find_map(around).unwrap_or_default()
    }
}
