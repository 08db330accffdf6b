//! The parts of locks that servers of feature level 2 do not know: permits, values and delays.
//! Snapshots contain them after everything else, and only if there are any, so that such servers
//! read snapshots as long as they can be members.
//!
//! The index of a lock's last change belongs to them. Snapshots do not contain it for a lock
//! without any of these parts. Such a lock gets the index of the snapshot instead, which is an
//! upper bound: whoever waits for a change may then be answered although there was none.

use super::lock::{Claim, Lock, RunningDelay};
use crate::LockValue;
use crate::local::Local;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The permits and the value of a session at a lock.
type StoredClaim = (u64, Option<LockValue>);

/// The additional parts of a lock. The serialized form is part of the snapshot format.
#[derive(Serialize, Deserialize)]
pub(crate) struct Extensions {
    limit: u64,
    changed: u64,
    /// By token.
    holders: Vec<(u64, StoredClaim)>,
    /// By position in the queue.
    queue: Vec<(u64, StoredClaim)>,
    /// By token.
    delayed: Vec<(u64, RunningDelay)>,
}

impl Claim {
    fn stored(&self) -> Option<StoredClaim> {
        (*self != Self::default()).then(|| (self.permits, self.value.as_deref().cloned()))
    }

    fn of((permits, value): StoredClaim) -> Self {
        Self { permits, value: value.map(Arc::new) }
    }
}

impl Lock {
    /// Returns whether the lock has any of these parts.
    pub(super) fn has_extensions(&self) -> bool {
        let claims = || {
            let held = self.holders.values().map(|holder| &holder.claim);
            held.chain(self.queue.iter().map(|waiter| &waiter.claim))
        };
        self.limit > 0
            || !self.delayed.is_empty()
            || claims().any(|claim| *claim != Claim::default())
    }

    /// Returns these parts for a snapshot.
    pub(super) fn extensions(&self) -> Extensions {
        let holders = self.holders.iter().map(|(&token, holder)| (token, &holder.claim));
        let queue = (0..).zip(self.queue.iter().map(|waiter| &waiter.claim));
        let stored = |(at, claim): (u64, &Claim)| Some((at, claim.stored()?));
        Extensions {
            limit: self.limit,
            changed: *self.changed,
            holders: holders.filter_map(stored).collect(),
            queue: queue.filter_map(stored).collect(),
            delayed: self
                .delayed
                .iter()
                .map(|(&token, delayed)| (token, delayed.clone()))
                .collect(),
        }
    }

    /// Restores these parts from a snapshot.
    pub(super) fn restore_extensions(&mut self, extensions: Extensions) {
        let Extensions { limit, changed, holders, queue, delayed } = extensions;
        self.limit = limit;
        self.changed = Local(changed);
        for (token, stored) in holders {
            if let Some(holder) = self.holders.get_mut(&token) {
                holder.claim = Claim::of(stored);
            }
        }
        for (queue_index, stored) in queue {
            let queue_index = usize::try_from(queue_index).unwrap_or(usize::MAX);
            if let Some(waiter) = self.queue.get_mut(queue_index) {
                waiter.claim = Claim::of(stored);
            }
        }
        self.delayed = delayed.into_iter().collect();
    }

    /// Records the index of the snapshot from which the lock was restored.
    pub(super) fn restored_at(&mut self, index: u64) {
        self.changed = Local(index);
    }
}
