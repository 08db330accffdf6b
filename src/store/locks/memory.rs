//! The memory of the parts of a lock.

use super::{Claim, Lock, Request};
use crate::Store;
use crate::quotas::coordination::claim_bytes;

/// The bytes of the handle to a kept answer, which may contain an idempotency key.
const LATER: u64 = 320;

impl Claim {
    pub(super) fn bytes(&self, name: &[u8]) -> u64 {
        claim_bytes(name, self.value.as_deref())
    }
}

impl Request {
    pub(super) fn bytes(&self, name: &[u8]) -> u64 {
        claim_bytes(name, self.value.as_ref()) + self.later.len() as u64 * LATER
    }
}

impl Lock {
    fn bytes(&self, name: &[u8]) -> u64 {
        let holders = self.holders.values().map(|it| it.claim.bytes(name));
        let waiters = self.queue.iter().map(|it| it.claim.bytes(name));
        let requests = self.queue.iter().flat_map(|it| &it.requests).map(|it| it.bytes(name));
        let delays = self.delayed.len() as u64 * claim_bytes(name, None);
        holders.chain(waiters).chain(requests).sum::<u64>() + delays
    }
}

impl Store {
    /// Computes the sum that each change of a lock keeps up to date.
    pub(crate) fn recount_claims(&mut self) {
        self.claim_bytes = self.locks.iter().map(|(name, lock)| lock.bytes(name)).sum();
    }
}
