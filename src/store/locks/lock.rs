//! One lock: its holders, its queue and its delays.

use crate::local::Local;
use crate::{LockHolder, LockMode, LockValue, LockView, LockWaiter};
use copycat_engine::SessionId;
use copycat_engine::machine::{Later, TimerId};
use copycat_protocol::store::waits::Ticket;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Maximum number of holders, and of waiters, in the answer to a command. Part of the replicated
/// state.
pub(super) const LISTED_IN_OUTPUT: usize = 100;

/// What a session has of a lock, or waits for, beside the mode. Stored separately in snapshots,
/// since those of feature level 2 do not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Claim {
    /// Number of permits; 0 if the lock is not a semaphore.
    pub(super) permits: u64,
    pub(super) value: Option<Arc<LockValue>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Holder {
    pub(super) session: SessionId,
    pub(super) mode: LockMode,
    pub(super) since: u64,
    #[serde(skip)]
    pub(super) claim: Claim,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Waiter {
    pub(super) session: SessionId,
    pub(super) mode: LockMode,
    pub(super) since: u64,
    /// The session stays in the queue until the lock is granted, and is notified by an event.
    pub(super) stays: bool,
    /// Timer that removes the session from the queue, unless `stays` is set.
    pub(super) timer: Option<TimerId>,
    /// Stored separately in snapshots, since those of version 0.1.0 do not have it.
    #[serde(skip)]
    pub(super) wait: MergedWait,
    #[serde(skip)]
    pub(super) claim: Claim,
    /// From feature level 5 on, these replace `timer`, `wait` and the value of `claim`.
    #[serde(skip)]
    pub(super) requests: Vec<PendingRequest>,
}

/// The waits with a timeout of one session in the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MergedWait {
    /// Index of the entry of the latest wait; 0 if there is none.
    pub(super) index: u64,
    /// The waits whose repeats will learn how they ended.
    pub(super) later: Vec<Later>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deadline {
    /// The log time from which the request is over.
    pub(super) due: u64,
    pub(super) timer: TimerId,
}

/// A pending request. A command that both waits and stays in the queue makes two. The serialized
/// form is part of the snapshot format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingRequest {
    /// The index of its entry, or of the last repeat that brought a value.
    pub(super) index: u64,
    pub(super) mode: LockMode,
    pub(super) value: Option<LockValue>,
    pub(super) deadline: Option<Deadline>,
    /// The commands whose repeats will learn how it ended.
    pub(super) later: Vec<Later>,
    pub(super) ticket: Option<Ticket>,
}

/// What an expired session had of a lock. Part of the snapshot format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunningDelay {
    pub(super) session: SessionId,
    pub(super) mode: LockMode,
    pub(super) permits: u64,
    pub(super) until: u64,
    /// The timer that ends the delay.
    pub(super) timer: TimerId,
}

/// A lock's holders and queue. The serialized form is part of the snapshot format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lock {
    /// Holders by token.
    pub(super) holders: BTreeMap<u64, Holder>,
    pub(super) queue: VecDeque<Waiter>,
    /// Number of permits of a semaphore; 0 for any other lock.
    #[serde(skip)]
    pub(super) limit: u64,
    /// What expired sessions had of the lock, by token.
    #[serde(skip)]
    pub(super) delayed: BTreeMap<u64, RunningDelay>,
    /// Index at which the lock last got or lost a holder, or a holder changed its value. After the
    /// installation of a snapshot, it may be an upper bound; see [`extensions`](super::extensions).
    #[serde(skip)]
    pub(super) changed: Local<u64>,
}

impl Lock {
    /// Returns the number of free permits; 0 if the lock is not a semaphore.
    pub(super) fn free_permits(&self) -> u64 {
        if self.limit == 0 {
            return 0;
        }
        let held = self.holders.values().map(|holder| holder.claim.permits);
        self.limit.saturating_sub(held.chain(self.delayed.values().map(|had| had.permits)).sum())
    }

    /// Returns whether this session can have the lock in this mode now, apart from permits. A
    /// holder does not block itself.
    pub(super) fn admits(&self, session: SessionId, mode: LockMode) -> bool {
        // If one holder shares the lock, all do.
        let other = self
            .holders
            .values()
            .find(|holder| holder.session != session)
            .map(|holder| holder.mode);
        let mut others = other.into_iter().chain(self.delayed.values().map(|had| had.mode));
        self.limit > 0 || others.all(|held| mode == LockMode::Shared && held == LockMode::Shared)
    }

    /// Returns whether nobody has the lock or waits for it, and no delay keeps it.
    pub(super) fn is_free(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty() && self.delayed.is_empty()
    }

    /// Returns the number of permits that a session has or waits for.
    pub(super) fn permits(&self, session: SessionId) -> Option<u64> {
        let held = self
            .holders
            .values()
            .filter(|holder| holder.session == session)
            .map(|holder| &holder.claim);
        let waits = self
            .queue
            .iter()
            .filter(|waiter| waiter.session == session)
            .map(|waiter| &waiter.claim);
        held.chain(waits).next().map(|claim| claim.permits)
    }

    /// Returns the session that shares the lock and waits to have it exclusively.
    pub(super) fn upgrading(&self) -> Option<SessionId> {
        self.queue
            .front()
            .map(|first| first.session)
            .filter(|&session| self.token(session).is_some())
    }

    /// Returns the waits of the queue by position, for a snapshot.
    pub(crate) fn waits(&self) -> impl Iterator<Item = (u64, &MergedWait)> {
        (0..)
            .zip(&self.queue)
            .map(|(queue_index, waiter)| (queue_index, &waiter.wait))
            .filter(|(_, wait)| wait.index != 0)
    }

    /// Restores a wait from a snapshot.
    pub(super) fn restore_wait(&mut self, queue_index: u64, wait: MergedWait) {
        if let Some(waiter) = usize::try_from(queue_index)
            .ok()
            .and_then(|queue_index| self.queue.get_mut(queue_index))
        {
            waiter.wait = wait;
        }
    }

    /// Returns the token with which a session holds the lock, and the mode.
    pub(crate) fn token(&self, session: SessionId) -> Option<(u64, LockMode)> {
        self.holders.iter().find(|(_, h)| h.session == session).map(|(&token, h)| (token, h.mode))
    }

    /// Returns the sessions in the queue.
    pub(super) fn waiters(&self) -> impl Iterator<Item = SessionId> {
        self.queue.iter().map(|waiter| waiter.session)
    }

    /// Returns the waiters that may all get the lock at once.
    pub(crate) fn sharing_next(&self) -> impl Iterator<Item = SessionId> {
        self.queue
            .iter()
            .take_while(|waiter| waiter.mode == LockMode::Shared)
            .map(|waiter| waiter.session)
    }

    pub(super) fn position(&self, session: SessionId) -> Option<usize> {
        self.queue.iter().position(|waiter| waiter.session == session)
    }

    /// Returns whether this session stays in the queue until it gets the lock, however long that
    /// takes.
    pub(crate) fn stays_queued(&self, session: SessionId) -> bool {
        self.queue.iter().any(|waiter| waiter.session == session && waiter.stays)
    }

    pub(crate) fn holds(&self, token: u64) -> bool {
        self.holders.contains_key(&token)
    }

    /// Returns the sessions that hold the lock or wait for it.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.holders.values().map(|holder| holder.session).chain(self.waiters())
    }

    /// Returns the holders, at most as many as an answer contains.
    pub(crate) fn holders(&self) -> Vec<LockHolder> {
        self.first_claims(&[], LISTED_IN_OUTPUT).holders
    }

    pub(super) fn first_claims(&self, name: &[u8], most: usize) -> LockView {
        let holder = |(&token, h): (&u64, &Holder)| LockHolder {
            session: h.session,
            token,
            mode: h.mode,
            since: h.since,
        };
        let waiter = |w: &Waiter| LockWaiter { session: w.session, mode: w.mode, since: w.since };
        LockView {
            lock: name.to_vec(),
            holders: self.holders.iter().map(holder).take(most).collect(),
            queue: self.queue.iter().map(waiter).take(most).collect(),
        }
    }

    /// Returns all holders and waiters.
    pub(crate) fn view(&self, name: &[u8]) -> LockView {
        self.first_claims(name, usize::MAX)
    }

    /// Returns as many holders and waiters as an answer contains. Answers are kept for repeats, so
    /// they are bounded.
    pub(super) fn bounded_view(&self, name: &[u8]) -> LockView {
        self.first_claims(name, LISTED_IN_OUTPUT)
    }
}
