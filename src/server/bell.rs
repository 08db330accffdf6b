//! The signal that wakes one waiting request. A channel would take a kilobyte for each of them.

use futures_util::task::AtomicWaker;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::task::Poll;

/// Several rings wake the listener once, with their highest index.
#[derive(Debug, Default)]
pub(super) struct Bell {
    index: AtomicU64,
    has_rung: AtomicBool,
    task: AtomicWaker,
}

impl Bell {
    pub(super) fn ring(&self, index: u64) {
        self.index.fetch_max(index, SeqCst);
        self.has_rung.store(true, SeqCst);
        self.task.wake();
    }

    /// Returns the index if it has rung since the last call.
    pub(super) fn take(&self) -> Option<u64> {
        self.has_rung.swap(false, SeqCst).then(|| self.index.swap(0, SeqCst))
    }

    /// Waits for a ring. Only one task at a time may do so.
    pub(super) fn rung(&self) -> impl Future<Output = u64> {
        std::future::poll_fn(|cx| {
            self.task.register(cx.waker());
            self.take().map_or(Poll::Pending, Poll::Ready)
        })
    }
}
