//! The memory of locks and watches.

use crate::Store;

impl Store {
    /// Estimates the memory of all locks and watches in bytes. It follows from the replicated
    /// state, because quotas depend on it.
    pub(crate) fn coordination_bytes(&self) -> u64 {
        (self.locks.len() + self.waiting.len()) as u64 * 1024
    }
}
