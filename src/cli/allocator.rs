//! The return of freed memory to the system.
//!
//! mimalloc purges its free pages only while it has other work, which an idle server may not give
//! it for minutes. And Linux undoes a purge as fast as a history ages: it makes a huge page of each
//! 2 MiB in which a single page is left (`khugepaged`).

use super::platform;
use mimalloc::sys::mi_option_arena_max_object_size;
use mimalloc::sys::{mi_option_arena_eager_commit, mi_option_arena_purge_min_size};
use rustix::process::{Resource, getrlimit};
use std::thread;
use std::time::Duration;

/// The time between two purges.
const PAUSE: Duration = Duration::from_secs(3);
/// The smallest free range that is purged, in KiB. By default, only whole huge pages are.
const PURGED_KIB: std::ffi::c_long = 64;
/// Up to this `RLIMIT_DATA`, allocations above so many KiB are mapped one by one. The holes that
/// they leave in an arena would go on counting, and take a tenth of the limit.
const TIGHT: (u64, std::ffi::c_long) = (512 << 20, 512);

/// Makes memory writable only when it is used, if `RLIMIT_DATA` is set. That limit counts all
/// writable memory, and mimalloc would ask for 128 MiB or more at a time.
pub(super) fn fit_data_limit() {
    let Some(limit) = getrlimit(Resource::Data).current else { return };
    mimalloc::option_set(mi_option_arena_eager_commit, 0);
    if limit <= TIGHT.0 {
        mimalloc::option_set(mi_option_arena_max_object_size, TIGHT.1);
    }
}

fn run() {
    loop {
        thread::sleep(PAUSE);
        mimalloc::collect(true);
    }
}

/// Starts a thread that purges, and forbids new huge pages. Those that have sped up the start stay.
pub(super) fn purge_now_and_then() {
    platform::forbid_huge_pages();
    mimalloc::option_set(mi_option_arena_purge_min_size, PURGED_KIB);
    if let Err(error) = copycat_runtime::small_thread().name("purge".into()).spawn(run) {
        tracing::warn!("freed memory may stay with this server: no thread to purge it: {error}");
    }
}
