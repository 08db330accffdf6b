//! The memory that a server may use.

use rustix::process::{Resource, getrlimit};

/// The source of a server's memory limit.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    given: Option<u64>,
}

impl MemoryLimit {
    /// Uses the given number of bytes, or else the limits of the process.
    pub(crate) fn new(given: Option<u64>) -> Self {
        Self { given }
    }

    /// Returns the current limit in bytes, if there is one.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.given.or_else(|| getrlimit(Resource::Data).current)
    }
}
