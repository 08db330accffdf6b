//! The deadlines of a connection's messages.

use copycat_runtime::budget::STALL;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The number of bytes of a message that extend its deadline by a second.
const SLOWEST: usize = 64 * 1024;

/// The messages of a connection that its client has not accepted.
#[derive(Default)]
pub(super) struct Outbox {
    /// The time at which each was due, and whether it is part of a stream.
    messages: BTreeMap<u64, (Instant, bool)>,
    /// The last time that the client completed [`SLOWEST`] bytes, and its bytes since.
    progress: (Option<Instant>, usize),
}

impl Outbox {
    /// Records a message, and returns its id.
    pub(super) fn add(&mut self, bytes: usize, is_long: bool) -> u64 {
        let due = Instant::now() + Duration::from_secs((bytes / SLOWEST) as u64);
        let id = self.messages.last_key_value().map_or(0, |(last, _)| last + 1);
        self.messages.insert(id, (due, is_long));
        id
    }

    pub(super) fn accept(&mut self, id: u64, bytes: usize) {
        self.messages.remove(&id);
        self.progress.1 += bytes;
        if self.progress.1 >= SLOWEST {
            self.progress = (Some(Instant::now()), 0);
        }
    }

    /// A message that waits behind others of a client that reads has the whole `timeout`.
    pub(super) fn is_late(&self, is_contended: bool, timeout: Duration) -> bool {
        let is_reading = self.progress.0.is_some_and(|at| at.elapsed() < STALL);
        let most = if is_contended && !is_reading { STALL.min(timeout) } else { timeout };
        self.messages
            .values()
            .any(|(due, is_long)| (is_contended || !is_long) && due.elapsed() > most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_does_not_read_is_shed_early() {
        let due = Instant::now().checked_sub(2 * STALL).unwrap();
        let mut outbox = Outbox::default();
        outbox.messages.extend([(0, (due, true)), (1, (due, true))]);
        assert!(outbox.is_late(true, 100 * STALL) && !outbox.is_late(false, STALL));
        outbox.accept(0, SLOWEST);
        assert!(!outbox.is_late(true, 100 * STALL) && outbox.is_late(true, STALL));
    }
}
