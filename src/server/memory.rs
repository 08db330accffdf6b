//! The memory that a server may use.

use copycat_runtime::memory::process_memory;
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of running servers in this process.
static SERVERS: AtomicU64 = AtomicU64::new(0);

/// Returns the part of an `RLIMIT_DATA` by which a server sizes itself. Unlike the other limits, it
/// also counts whole stacks and the allocator's holes. Only a small server lacks memory for those.
fn usable(data: u64) -> u64 {
    const AMPLE: u64 = 512 << 20;
    data - data.min(AMPLE.saturating_sub(data)) / 8
}

/// Returns the memory quota in force. A leader enforces the smallest voter's limit before it has
/// logged that.
pub(crate) fn quota(logged: Option<u64>, least_memory: Option<u64>) -> Option<u64> {
    logged.into_iter().chain(least_memory.map(copycat_protocol::store::quotas::share_of)).min()
}

/// Returns the bytes that connections may take, beside the data and history as the quota counts
/// them, and the `other` state. A quarter of the memory is left to buffers, snapshots and undos.
/// The state counts twice, since values of a new size do not fit into the holes of the old ones.
pub(crate) fn for_connections(memory: u64, data: u64, other: u64) -> u64 {
    /// The least that is left, since the process itself takes a third of this.
    const HEADROOM: u64 = 160 << 20;
    const LEAST: u64 = 8 << 20;
    memory.saturating_sub(HEADROOM.max(memory / 4) + 2 * (data + other)).max(LEAST.max(memory / 32))
}

/// The source of a running server's memory limit.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    given: Option<u64>,
}

impl MemoryLimit {
    /// Uses the given number of bytes, or else an equal share of the process's limit.
    pub(crate) fn new(given: Option<u64>) -> Self {
        SERVERS.fetch_add(1, Ordering::Relaxed);
        Self { given }
    }

    /// Returns the bytes at which the process would be ended. A lower option only sets quotas.
    pub(crate) fn hard(&self) -> u64 {
        process_memory().unwrap_or(u64::MAX).max(self.given.unwrap_or(0))
    }

    /// Returns the current limit in bytes, if there is one.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.given.or_else(|| {
            let data = getrlimit(Resource::Data).current.map_or(u64::MAX, usable);
            process_memory()?.min(data).checked_div(SERVERS.load(Ordering::Relaxed))
        })
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        SERVERS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_data_limit_counts_less() {
        let mib = [128, 256, 384, 512, 1024].map(|it| usable(it << 20) >> 20);
        assert_eq!(mib, [112, 224, 368, 512, 1024]);
    }

    #[test]
    fn servers_of_one_process_share_its_limit() {
        let [shared, given] = [None, Some(7)].map(MemoryLimit::new);
        assert!(shared.bytes() <= process_memory().map(|all| all / 2));
        assert_eq!(given.bytes(), Some(7));
    }
}
