//! The memory that this process may use.
//!
//! That is the least of the machine's memory and the limits of the process. This module only reads
//! them.

mod cgroup;

use crate::platform;
use cgroup::Cgroups;
use rustix::process::{Resource, getrlimit};
use std::sync::LazyLock;

/// Returns the machine's RAM in bytes from the text of `/proc/meminfo`.
fn ram(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the lowest of this process's memory limits in bytes, if any is known.
pub fn process_memory() -> Option<u64> {
    static SYSTEM: LazyLock<(Option<u64>, Cgroups)> = LazyLock::new(|| {
        let [meminfo, groups, mounts] = platform::memory_files();
        (ram(&meminfo).or_else(platform::ram), Cgroups::find(&groups, &mounts))
    });
    let (ram, cgroups) = &*SYSTEM;
    // Mapped logs and snapshots, stacks and the allocator's reservations take address space too.
    let addressable = getrlimit(Resource::As).current.map(|bytes| bytes / 4);
    let data = getrlimit(Resource::Data).current;
    [*ram, cgroups.limit(), data, addressable].into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ram_is_the_total_in_kibibytes() {
        assert_eq!(ram("MemTotal:       2048 kB\nMemFree:  1 kB\n"), Some(2 << 20));
        assert_eq!(ram(""), None);
    }
}
