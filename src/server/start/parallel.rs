//! Short-lived threads for the work that a server waits for: reading a snapshot.

use std::panic::resume_unwind;
use std::thread::{self, Builder, ScopedJoinHandle};

/// The maximum number of threads. A third of the work is done by one thread, so more gain little.
const MOST: usize = 8;

/// Calls a function on one thread for each core; see [`Threads`](crate::engine::machine::Threads).
pub(crate) fn on_each(work: &(dyn Fn() + Sync)) {
    on_threads(thread::available_parallelism().map_or(1, |cores| cores.get().min(MOST)), work);
}

fn on_threads(count: usize, work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        // The others do the work of a thread that the system refuses.
        let spawn =
            |_| Builder::new().name("copycat-install".into()).spawn_scoped(scope, work).ok();
        let others: Vec<_> = (1..count).filter_map(spawn).collect();
        work();
        // The scope would replace a panic's message with its own.
        others
            .into_iter()
            .try_for_each(ScopedJoinHandle::join)
            .unwrap_or_else(|panic| resume_unwind(panic));
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::SnapshotReader;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::{Duration, Instant};

    /// Waits until three calls have begun. Unlike a barrier, this fails if they never do.
    fn meet(calls: &AtomicUsize) {
        let begin = Instant::now();
        calls.fetch_add(1, Ordering::SeqCst);
        while calls.load(Ordering::SeqCst) < 3 {
            assert!(begin.elapsed() < Duration::from_secs(60), "the jobs run one after the other");
            thread::yield_now();
        }
    }

    fn reader() -> SnapshotReader<'static> {
        SnapshotReader::new(&[], &|_| None).on(|work| on_threads(3, work))
    }

    #[test]
    fn jobs_run_at_once_and_results_keep_their_order() {
        let calls = AtomicUsize::new(0);
        let doubled = reader().in_parallel(0..30, |job| {
            meet(&calls);
            2 * job
        });
        assert!(doubled.into_iter().eq((0..60).step_by(2)));
    }

    #[test]
    #[should_panic(expected = "on another thread")]
    fn panic_keeps_its_message() {
        let (calls, caller) = (AtomicUsize::new(0), thread::current().id());
        reader().in_parallel(0..3, |_| {
            meet(&calls);
            assert!(thread::current().id() == caller, "on another thread");
        });
    }
}
