//! Distinguishes bytes of a handler's reply from those of hyper's own replies.

use std::sync::atomic::{AtomicU8, Ordering};

/// No reply is outstanding: the last one was flushed.
const NOTHING: u8 = 0;
/// A handler is running, or the body of its reply is incomplete.
const ANSWER: u8 = 1;
/// hyper has the complete reply, but has not flushed it yet.
const FLUSH: u8 = 2;

/// Tracks whether a handler's reply is outstanding.
#[derive(Debug, Default)]
pub struct PendingReply(AtomicU8);

impl PendingReply {
    pub fn begin(&self) {
        self.0.store(ANSWER, Ordering::Relaxed);
    }

    pub fn complete(&self) {
        self.0.store(FLUSH, Ordering::Relaxed);
    }

    /// Records that hyper's buffer is empty. Returns true if that was the end of a reply.
    pub(crate) fn flushed(&self) -> bool {
        self.0.compare_exchange(FLUSH, NOTHING, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// Returns the status of hyper's own reply, if these bytes are the start of one.
    pub(crate) fn status(&self, bytes: &[u8]) -> Option<u16> {
        if self.0.load(Ordering::Relaxed) != NOTHING {
            return None;
        }
        let status = bytes.strip_prefix(b"HTTP/1.")?.get(2..5)?;
        std::str::from_utf8(status).ok()?.parse().ok()
    }
}
