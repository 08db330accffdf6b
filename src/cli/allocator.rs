//! The return of freed memory to the system.
//!
//! mimalloc purges its free pages only while it has other work, which an idle server may not give
//! it for minutes. And Linux undoes a purge within minutes: it makes a huge page of each 2 MiB in
//! which a single page is left (`khugepaged`).

use super::platform;
use mimalloc::sys::mi_option_arena_purge_min_size;
use std::thread;
use std::time::Duration;

/// The time between two purges.
const PAUSE: Duration = Duration::from_secs(3);
/// The smallest free range that is purged, in KiB. By default, only whole huge pages are.
const PURGED_KIB: std::ffi::c_long = 64;
/// The memory limit up to which a process cannot spare the unused parts of huge pages.
const SMALL: u64 = 512 << 20;
/// The bytes that are not worth doing without huge pages.
const LITTLE: usize = 64 << 20;

fn has_shrunk(bytes: usize, peak: usize) -> bool {
    peak - bytes > LITTLE.max(peak / 2)
}

fn run() {
    mimalloc::option_set(mi_option_arena_purge_min_size, PURGED_KIB);
    if copycat::server::process_memory().is_some_and(|limit| limit <= SMALL) {
        platform::forbid_huge_pages(true);
    }
    // An operator may have switched them off for good.
    let has_huge_pages = platform::has_huge_pages();
    let mut peak = 0;
    loop {
        thread::sleep(PAUSE);
        if has_huge_pages && let Some(bytes) = platform::anonymous_memory() {
            peak = peak.max(bytes);
            // The huge pages that exist stay.
            platform::forbid_huge_pages(has_shrunk(bytes, peak));
        }
        mimalloc::collect(true);
    }
}

/// Starts a thread that purges. It forbids new huge pages if memory is scarce, and while the
/// process has shrunk by half.
pub(super) fn purge_now_and_then() {
    if let Err(error) = thread::Builder::new().name("purge".into()).spawn(run) {
        tracing::warn!("freed memory may stay with this server: no thread to purge it: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_process_that_lost_half_of_its_memory_has_shrunk() {
        let mebibytes = [(499, 1000), (500, 1000), (1, 60)];
        let shrunk = mebibytes.map(|(now, peak)| has_shrunk(now << 20, peak << 20));
        assert_eq!(shrunk, [true, false, false]);
    }
}
