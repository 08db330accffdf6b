//! The lock waits that end with their connection to this server. A server that stops withdraws them
//! first, because it cannot log anything afterwards.

use crate::clock;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

/// The maximum number of waits, including those being withdrawn. Further ones are refused.
const WAITS: usize = Limit::LockWaits.row().default;
/// The longest time by which waits delay a stop. The cluster ends the rest when it misses the
/// server.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which a stopping server counts its waits.
const RECOUNT: Duration = Duration::from_millis(5);

/// The waits of one server.
#[derive(Debug)]
pub(crate) struct LockWaits {
    /// A random number that tells this run of the server from earlier ones.
    pub(crate) run: u64,
    next: AtomicU64,
    open: AtomicUsize,
}

/// A wait that delays a stop until it is dropped.
pub(crate) struct LockWaitGuard {
    all: Arc<LockWaits>,
    /// No other wait of this run has the same number.
    pub(crate) number: u64,
}

impl LockWaits {
    pub(crate) fn new() -> Arc<Self> {
        // The log shows it in JSON, which has 53 bits.
        let run = RandomState::new().hash_one(()) >> 11;
        Arc::new(Self { run, next: 0.into(), open: 0.into() })
    }

    /// Counts a new wait. Returns `None` if there are too many.
    pub(crate) fn begin(self: &Arc<Self>) -> Option<LockWaitGuard> {
        let guard = LockWaitGuard { all: self.clone(), number: self.next.fetch_add(1, SeqCst) };
        (self.open.fetch_add(1, SeqCst) < WAITS).then_some(guard)
    }

    pub(crate) fn count(&self) -> usize {
        self.open.load(SeqCst)
    }

    /// Gives the waits of a stopping server some time to withdraw.
    pub(crate) async fn withdrawn(&self) {
        let end = clock::monotonic() + WITHDRAW_TIMEOUT;
        while self.open.load(SeqCst) > 0 && clock::monotonic() < end {
            runtime::sleep(RECOUNT).await;
        }
    }
}

impl Drop for LockWaitGuard {
    fn drop(&mut self) {
        self.all.open.fetch_sub(1, SeqCst);
    }
}
