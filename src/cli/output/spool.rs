//! Output that is written by a thread of its own, so that a full pipe, a stopped terminal or a hung
//! disk blocks nobody else.

use copycat_runtime::DROPPED_LINES;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, mem};

/// The size of the waiting lines from which further ones are dropped and counted.
const WAITING_BYTES: usize = 1024 * 1024;
/// The longest wait for the last lines.
const DRAIN: Duration = Duration::from_secs(1);

/// A bounded queue of lines in front of a destination.
pub(super) struct Spool {
    write: fn(&[u8]) -> io::Result<()>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    lines: VecDeque<Vec<u8>>,
    /// The size of these lines, and of the one that is being written.
    bytes: usize,
    /// The number of dropped lines that the log has not reported yet.
    dropped: u64,
    has_writer: bool,
}

impl Queue {
    fn count_dropped(&mut self) {
        self.dropped += 1;
        DROPPED_LINES.fetch_add(1, Relaxed);
    }
}

impl Spool {
    pub(super) const fn new(write: fn(&[u8]) -> io::Result<()>) -> Self {
        let queue = Queue { lines: VecDeque::new(), bytes: 0, dropped: 0, has_writer: false };
        Self { write, queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line, without waiting for the destination.
    pub(super) fn push(&'static self, line: &[u8]) {
        let mut queue = self.queue();
        if !queue.has_writer {
            let named = copycat_runtime::small_thread().name("copycat-output".into());
            queue.has_writer = named.spawn(|| self.run()).is_ok();
        }
        if queue.bytes >= WAITING_BYTES {
            return queue.count_dropped();
        }
        queue.bytes += line.len();
        queue.lines.push_back(line.to_vec());
        self.changed.notify_all();
    }

    /// Waits until all lines are written, for at most [`DRAIN`].
    pub(super) fn drain(&self) {
        drop(self.changed.wait_timeout_while(self.queue(), DRAIN, |queue| queue.bytes > 0));
    }

    fn next(&self) -> Option<Vec<u8>> {
        let filled = self.changed.wait_while(self.queue(), |queue| queue.lines.is_empty());
        filled.unwrap_or_else(PoisonError::into_inner).lines.pop_front()
    }

    fn run(&self) {
        while let Some(line) = self.next() {
            let is_written = (self.write)(&line).is_ok();
            let mut queue = self.queue();
            queue.bytes -= line.len();
            self.changed.notify_all();
            if !is_written {
                queue.count_dropped();
            } else if queue.dropped > 0 && queue.lines.is_empty() {
                let dropped = mem::take(&mut queue.dropped);
                drop(queue);
                tracing::warn!(
                    "{dropped} lines of output were dropped: check the log's reader or its disk"
                );
            }
        }
    }
}
