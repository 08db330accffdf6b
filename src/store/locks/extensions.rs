//! The parts of locks that servers of feature level 2 do not know: permits, values and delays.
//! Snapshots contain them after everything else, and only if there are any, so that such servers
//! read snapshots as long as they can be members.
//!
//! The index of a lock's last change belongs to them. Snapshots do not contain it for a lock
//! without any of these parts. Such a lock gets the index of the snapshot instead, which is an
//! upper bound: whoever waits for a change may then be answered although there was none.

use super::lock::{Claim, Delayed, Lock};
use crate::LockValue;
use crate::local::Local;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The permits and the value of a session at a lock.
type Parts = (u64, Option<LockValue>);

/// The additional parts of a lock. The serialized form is part of the snapshot format.
#[derive(Serialize, Deserialize)]
pub(crate) struct More {
    limit: u64,
    changed: u64,
    /// By token.
    holders: Vec<(u64, Parts)>,
    /// By position in the queue.
    queue: Vec<(u64, Parts)>,
    /// By token.
    delayed: Vec<(u64, Delayed)>,
}

impl Claim {
    fn parts(&self) -> Option<Parts> {
        (*self != Self::default()).then(|| (self.permits, self.value.as_deref().cloned()))
    }

    fn of((permits, value): Parts) -> Self {
        Self { permits, value: value.map(Arc::new) }
    }
}

impl Lock {
    /// Returns whether the lock has any of these parts.
    pub(crate) fn has_more(&self) -> bool {
        let claims = || {
            let held = self.holders.values().map(|holder| &holder.claim);
            held.chain(self.queue.iter().map(|waiter| &waiter.claim))
        };
        self.limit > 0
            || !self.delayed.is_empty()
            || claims().any(|claim| *claim != Claim::default())
    }

    /// Returns these parts for a snapshot.
    pub(crate) fn more(&self) -> More {
        let holders = self.holders.iter().map(|(&token, holder)| (token, &holder.claim));
        let queue = (0..).zip(self.queue.iter().map(|waiter| &waiter.claim));
        let parts = |(at, claim): (u64, &Claim)| Some((at, claim.parts()?));
        More {
            limit: self.limit,
            changed: *self.changed,
            holders: holders.filter_map(parts).collect(),
            queue: queue.filter_map(parts).collect(),
            delayed: self
                .delayed
                .iter()
                .map(|(&token, delayed)| (token, delayed.clone()))
                .collect(),
        }
    }

    /// Restores these parts from a snapshot.
    pub(crate) fn restore_more(&mut self, more: More) {
        let More { limit, changed, holders, queue, delayed } = more;
        self.limit = limit;
        self.changed = Local(changed);
        for (token, parts) in holders {
            if let Some(holder) = self.holders.get_mut(&token) {
                holder.claim = Claim::of(parts);
            }
        }
        for (place, parts) in queue {
            let place = usize::try_from(place).unwrap_or(usize::MAX);
            if let Some(waiter) = self.queue.get_mut(place) {
                waiter.claim = Claim::of(parts);
            }
        }
        self.delayed = delayed.into_iter().collect();
    }

    /// Records the index of the snapshot from which the lock was restored.
    pub(crate) fn restored_at(&mut self, index: u64) {
        self.changed = Local(index);
    }
}
