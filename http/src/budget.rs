//! The memory budgets for long requests and for long answers, shared by all connections.

use crate::backend::BudgetUse;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Number of bytes that a connection may hold even if the budget is used up. Short requests are
/// thus always served; their memory is bounded by the number of connections.
const FREE: usize = 16 * 1024;

/// The bytes that all connections hold in one direction.
#[derive(Debug, Default)]
struct Pool {
    limit: usize,
    held: AtomicUsize,
    /// Number of times that there was no room.
    full: AtomicU64,
}

impl Pool {
    /// Adds bytes to the pool and to a connection's `own` part. Returns whether there was room.
    /// No more than `most` of its own bytes count against a connection.
    fn add(&self, own: &AtomicUsize, bytes: usize, most: usize) -> bool {
        let own = own.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let others = self.held.fetch_add(bytes, Ordering::Relaxed) + bytes - own;
        !self.noted(own > FREE && others + own.min(most) > self.limit)
    }

    fn noted(&self, is_full: bool) -> bool {
        if is_full {
            self.full.fetch_add(1, Ordering::Relaxed);
        }
        is_full
    }

    fn give_back(&self, own: &AtomicUsize, bytes: usize) {
        let held = own.load(Ordering::Relaxed);
        if let bytes @ 1.. = bytes.min(held) {
            own.store(held - bytes, Ordering::Relaxed);
            self.held.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

/// The budgets of a port.
#[derive(Debug)]
pub(crate) struct Budget {
    /// Bodies of requests that are not answered yet.
    bodies: Pool,
    /// Answers that the clients have not accepted yet.
    answers: Pool,
}

impl Budget {
    pub(crate) fn new(bytes_in: usize, bytes_out: usize) -> Self {
        let [bodies, answers] =
            [bytes_in, bytes_out].map(|limit| Pool { limit, ..Pool::default() });
        Self { bodies, answers }
    }

    /// Returns true, and counts a refusal, if there is no room for any long answer.
    pub(crate) fn is_full(&self) -> bool {
        self.answers.noted(self.answers.held.load(Ordering::Relaxed) >= self.answers.limit)
    }

    pub(crate) fn uses(&self) -> [BudgetUse; 2] {
        [("in", &self.bodies), ("out", &self.answers)].map(|(direction, pool)| BudgetUse {
            port: "http",
            direction,
            held: pool.held.load(Ordering::Relaxed),
            limit: pool.limit,
            full: pool.full.load(Ordering::Relaxed),
        })
    }
}

/// The part of the budgets that one connection holds, given back on drop. Only the connection's own
/// task changes it.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    body: AtomicUsize,
    answer: AtomicUsize,
}

impl Share {
    pub(crate) fn new(budget: Arc<Budget>) -> Self {
        Self { budget, body: AtomicUsize::new(0), answer: AtomicUsize::new(0) }
    }

    /// Adds bytes of an answer. Returns false if there is no room for them: the caller then drops
    /// them, and gives them back. An answer that is longer than half of the budget needs that half,
    /// so that none is too long to be sent.
    pub(crate) fn add(&self, bytes: usize) -> bool {
        let answers = &self.budget.answers;
        answers.add(&self.answer, bytes, answers.limit / 2)
    }

    /// Adds bytes of a request's body. Returns false if there is no room for them.
    pub(crate) fn add_body(&self, bytes: usize) -> bool {
        self.budget.bodies.add(&self.body, bytes, usize::MAX)
    }

    /// Gives back this many bytes of an answer, or all if there are fewer.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.budget.answers.give_back(&self.answer, bytes);
    }

    pub(crate) fn clear(&self) {
        self.give_back(usize::MAX);
        self.budget.bodies.give_back(&self.body, usize::MAX);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Error of a body or an answer for which there is no room.
#[derive(Debug)]
pub(crate) struct NoRoom;

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many long requests and answers are under way")
    }
}

impl Error for NoRoom {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_requests_share_the_budget_and_short_ones_always_fit() {
        let budget = Arc::new(Budget::new(2 * FREE, 10 * FREE));
        let [first, second, third] = [0; 3].map(|_| Share::new(budget.clone()));
        assert!(first.add(8 * FREE) && second.add(2 * FREE) && budget.is_full());
        assert!(third.add_body(2 * FREE) && !third.add_body(1), "bodies have their own");
        assert!(third.add(FREE), "a short one");
        assert!(!third.add(1), "it is longer now");
        third.clear();
        first.give_back(FREE);
        assert!(!budget.is_full());
        assert!(!third.add(FREE + 1));
        third.clear();
        drop(second);
        assert!(third.add(3 * FREE));
        third.give_back(4 * FREE);
        drop((first, third));
        assert_eq!(budget.uses().map(|used| used.held), [0, 0], "no more than was taken");
    }
}
