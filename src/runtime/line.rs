//! The line of connections that move many bytes. They take turns, and everything else runs between
//! two turns. A small request thus waits for one large one, and not for all of them.
//!
//! Only its socket waits, as if the network were slow. The task still runs, and counts the replies
//! that it gets against the budgets of memory.

use std::collections::VecDeque;
use std::task::Waker;

/// A round of the loop has one more turn for each so many tasks that ran or wait. So a busy loop
/// keeps time for the line, and a long line moves faster.
const TASKS_PER_TURN: usize = 32;

/// Invariant: the tickets below `called` have had their turn, and the following ones are `waiting`.
#[derive(Debug, Default)]
pub(crate) struct Line {
    waiting: VecDeque<Waker>,
    called: u64,
}

impl Line {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn is_waiting(&self, ticket: u64) -> bool {
        ticket >= self.called
    }

    /// Adds a task, and returns its ticket.
    pub(crate) fn enter(&mut self, waker: Waker) -> u64 {
        self.waiting.push_back(waker);
        self.called + self.waiting.len() as u64 - 1
    }

    /// Gives out the turns of a round, after one in which so many tasks ran.
    pub(crate) fn call(&mut self, ran: usize) -> impl Iterator<Item = Waker> {
        let turns = self.waiting.len().min(1 + (ran + self.waiting.len()) / TASKS_PER_TURN);
        self.called += turns as u64;
        self.waiting.drain(..turns)
    }
}
