//! The tasks that wait for space in a budget. Those that fit are woken in their order of arrival.

use std::collections::BTreeMap;
use std::task::Waker;

/// The condition of a wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Want {
    /// The wait ends when at most so many bytes are held.
    pub(super) level: usize,
    /// The bytes that the task then takes.
    pub(super) bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct WaitQueue {
    waiting: BTreeMap<u64, (Want, Waker)>,
    /// No waiting task has a higher level.
    highest: usize,
    last_ticket: u64,
}

impl WaitQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    pub(super) fn join(&mut self, ticket: u64, want: Want, waker: &Waker) {
        self.highest = self.highest.max(want.level);
        self.waiting.insert(ticket, (want, waker.clone()));
    }

    pub(super) fn leave(&mut self, ticket: u64) {
        self.waiting.remove(&ticket);
    }

    /// Wakes as many tasks as fit together.
    pub(super) fn wake(&mut self, mut held: usize) {
        let mut highest = 0;
        for (want, waker) in self.waiting.values() {
            if held > self.highest {
                return;
            }
            highest = highest.max(want.level);
            if held <= want.level {
                held += want.bytes;
                waker.wake_by_ref();
            }
        }
        self.highest = highest;
    }
}
