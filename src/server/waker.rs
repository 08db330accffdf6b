//! The signal that wakes one waiting request. A channel would take a kilobyte for each of them.

use futures_util::task::AtomicWaker;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::task::Poll;

/// Several wake-ups reach the waiting task as one, with their highest index.
#[derive(Debug, Default)]
pub(super) struct RequestWaker {
    index: AtomicU64,
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl RequestWaker {
    pub(super) fn wake(&self, index: u64) {
        self.index.fetch_max(index, SeqCst);
        self.is_woken.store(true, SeqCst);
        self.task.wake();
    }

    /// Returns the index if it was woken since the last call.
    pub(super) fn take(&self) -> Option<u64> {
        self.is_woken.swap(false, SeqCst).then(|| self.index.swap(0, SeqCst))
    }

    /// Waits for a wake-up. Only one task at a time may do so.
    pub(super) fn woken(&self) -> impl Future<Output = u64> {
        std::future::poll_fn(|cx| {
            self.task.register(cx.waker());
            self.take().map_or(Poll::Pending, Poll::Ready)
        })
    }
}
