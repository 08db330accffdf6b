//! The memory budgets for long requests and for long answers, shared by all connections.

use bytes::Bytes;
use copycat_listener::HttpConfig;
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

/// A chunk of a stream. It stays in memory, and in the budget, until its last byte is accepted.
struct Chunk {
    data: Vec<u8>,
    _share: Share,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Returns a chunk of a stream, which takes over a share.
pub(crate) fn chunk(data: Vec<u8>, mut share: Share) -> Bytes {
    share.add(data.capacity().saturating_sub(share.bytes()));
    share.give_back(share.bytes() - data.capacity());
    Bytes::from_owner(Chunk { data, _share: share })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_of_a_stream_counts_until_all_of_it_is_sent() {
        let budget = Budget::new(1000);
        let mut data = vec![7; 100];
        data.truncate(50);
        let rest = chunk(data, budget.share()).slice(49..);
        assert_eq!(budget.figures().0, 100);
        drop(rest);
        assert_eq!(budget.figures().0, 0);
    }
}
