//! The return of freed memory to the system.
//!
//! mimalloc purges its free pages only while it has other work, which an idle server may not give
//! it for minutes. And Linux undoes a purge as fast as a history ages: it makes a huge page of each
//! 2 MiB in which a single page is left (`khugepaged`).

use super::platform;
use mimalloc::sys::{mi_option_arena_eager_commit, mi_option_arena_purge_min_size};
use rustix::process::{Resource, getrlimit};
use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

/// The time between two purges.
const PAUSE: Duration = Duration::from_secs(3);
/// The smallest free range that is purged, in KiB. By default, only whole huge pages are.
const PURGED_KIB: std::ffi::c_long = 64;

/// The options of a server under `RLIMIT_DATA`. `MIMALLOC_ARENA_MAX_OBJECT_SIZE` must not join
/// them: with large values, mappings outside the arenas grow until they reach the limit.
const FRUGAL: [(&str, &str); 2] =
    [("MIMALLOC_ARENA_EAGER_COMMIT", "0"), ("MIMALLOC_PAGE_COMMIT_ON_DEMAND", "1")];

/// Makes memory writable only when it is used, if `RLIMIT_DATA` is set. That limit counts all
/// writable memory. mimalloc has taken its first 128 MiB before `main`, so a server or a restore
/// starts again with the options in its environment.
pub(super) fn fit_data_limit() {
    if getrlimit(Resource::Data).current.is_none() {
        return;
    }
    mimalloc::option_set(mi_option_arena_eager_commit, 0);
    let missing = Vec::from_iter(FRUGAL.into_iter().filter(|it| env::var_os(it.0).is_none()));
    let words: Vec<_> = env::args_os().collect();
    if !missing.is_empty()
        && words.get(1).is_some_and(|it| it == "server" || it == "snapshot")
        && let Ok(program) = env::current_exe()
    {
        // If that fails, it goes on as it is.
        let _ = Command::new(program).arg0(&words[0]).args(&words[1..]).envs(missing).exec();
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
