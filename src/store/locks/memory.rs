//! The memory of locks. Quotas depend on these estimates, so a change of them needs a new feature
//! level.

use super::Locks;
use super::lock::{Claim, Lock, PendingRequest};
use crate::LockValue;

/// The bytes of a lock without its claims. Most are the first node of its holders' tree.
const LOCK: u64 = 1024;

/// The bytes of a holder, waiter, delay or request, with its entries in indexes and its timer.
const CLAIM: u64 = 256;

/// The bytes of the handle to a kept answer, which may contain an idempotency key.
const LATER: u64 = 320;

/// Returns the memory of a holder, waiter, delay or request. Indexes and timers copy the name.
pub(super) fn claim_bytes(lock: &[u8], value: Option<&LockValue>) -> u64 {
    let value = value.map_or(0, |value| value.bytes.len() + value.content_type.len());
    CLAIM + (2 * lock.len() + value) as u64
}

impl Claim {
    pub(super) fn bytes(&self, name: &[u8]) -> u64 {
        claim_bytes(name, self.value.as_deref())
    }
}

impl PendingRequest {
    pub(super) fn bytes(&self, name: &[u8]) -> u64 {
        claim_bytes(name, self.value.as_ref()) + self.later.len() as u64 * LATER
    }
}

impl Lock {
    fn bytes(&self, name: &[u8]) -> u64 {
        let holders = self.holders.values().map(|holder| holder.claim.bytes(name));
        let waiters = self.queue.iter().map(|waiter| waiter.claim.bytes(name));
        let requests = self
            .queue
            .iter()
            .flat_map(|waiter| &waiter.requests)
            .map(|request| request.bytes(name));
        let delays = self.delayed.len() as u64 * claim_bytes(name, None);
        holders.chain(waiters).chain(requests).sum::<u64>() + delays
    }
}

impl Locks {
    /// Estimates the memory of all locks in bytes. It follows from the replicated state.
    pub(crate) fn bytes(&self) -> u64 {
        self.by_name.len() as u64 * LOCK
            + (self.lock_sessions.len() + self.dismissals.waits.len()) as u64 * CLAIM
            + self.claim_bytes
    }

    /// Computes the sum that each change of a lock keeps up to date.
    pub(crate) fn recount_claims(&mut self) {
        self.claim_bytes = self.by_name.iter().map(|(name, lock)| lock.bytes(name)).sum();
    }
}
