//! The memory budgets for long requests and for long answers, shared by all connections.

use crate::config::HttpConfig;
use copycat_protocol::limits::Limit;
use copycat_runtime::budget::{Budget, Share};
use copycat_runtime::meter::Meter;

/// The budgets of the HTTP port.
#[derive(Clone, Debug)]
pub(crate) struct Budgets {
    /// Bodies of requests that are not answered yet.
    bodies: Budget,
    /// Answers that the clients have not accepted yet.
    pub(crate) answers: Budget,
}

impl Budgets {
    pub(crate) fn new(config: &HttpConfig, meter: &Meter) -> Self {
        Self {
            bodies: Budget::new(config.bytes_in).metered(meter, Limit::HttpBytesIn),
            answers: Budget::new(config.bytes_out).metered(meter, Limit::HttpBytesOut),
        }
    }

    pub(crate) fn shares(&self) -> Shares {
        Shares { body: self.bodies.share(), answer: self.answers.share() }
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
