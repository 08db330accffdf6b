//! The memory of locks and watches. Quotas depend on these estimates, so a change of them needs a
//! new feature level.

use crate::{LockValue, Store, Target};

/// The bytes of a lock without its claims. Most are the first node of its holders' tree.
const LOCK: u64 = 1024;
/// The bytes of a holder, waiter, delay or request, with its entries in indexes and its timer.
const CLAIM: u64 = 256;
/// The bytes of a watch. Most are the first node of its target's tree of watchers.
const WATCH: u64 = 512;

/// Returns the memory of a holder, waiter, delay or request. Indexes and timers copy the name.
pub(crate) fn claim_bytes(lock: &[u8], value: Option<&LockValue>) -> u64 {
    let value = value.map_or(0, |it| it.bytes.len() + it.content_type.len());
    CLAIM + (2 * lock.len() + value) as u64
}

/// Returns the memory of a watch. Both its session and the index of watches have the target.
pub(crate) fn watch_bytes((Target::Key(name) | Target::Prefix(name)): &Target) -> u64 {
    WATCH + 2 * name.len() as u64
}

impl Store {
    /// Estimates the memory of all locks and watches in bytes. It follows from the replicated
    /// state.
    pub(crate) fn coordination_bytes(&self) -> u64 {
        self.locks.len() as u64 * LOCK
            + (self.lock_sessions.len() + self.removals.0.len()) as u64 * CLAIM
            + self.claim_bytes
            + self.watches.bytes
    }
}
