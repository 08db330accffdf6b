//! The memory budgets for long requests and for long answers, shared by all connections.

use crate::backend::BudgetUse;
use copycat_runtime::budget::{Budget, Share};
use std::error::Error;
use std::fmt;

/// The budgets of the HTTP port.
#[derive(Clone, Debug)]
pub(crate) struct Budgets {
    /// Bodies of requests that are not answered yet.
    bodies: Budget,
    /// Answers that the clients have not accepted yet.
    pub(crate) answers: Budget,
}

impl Budgets {
    pub(crate) fn new(bytes_in: usize, bytes_out: usize) -> Self {
        Self { bodies: Budget::new(bytes_in), answers: Budget::new(bytes_out) }
    }

    pub(crate) fn shares(&self) -> Shares {
        Shares { body: self.bodies.share(), answer: self.answers.share() }
    }

    pub(crate) fn uses(&self) -> [BudgetUse; 2] {
        [("in", &self.bodies), ("out", &self.answers)].map(|(direction, budget)| {
            let (held, limit, full) = budget.figures();
            BudgetUse { port: "http", direction, held, limit, full }
        })
    }
}

/// The parts of the budgets that one connection holds.
#[derive(Debug)]
pub(crate) struct Shares {
    pub(crate) body: Share,
    pub(crate) answer: Share,
}

impl Shares {
    pub(crate) fn clear(&mut self) {
        self.body.give_back(usize::MAX);
        self.answer.give_back(usize::MAX);
    }
}

/// Error of a body or an answer for which there is no room.
#[derive(Debug)]
pub(crate) struct NoRoom;

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many large requests and responses are in flight")
    }
}

impl Error for NoRoom {}
