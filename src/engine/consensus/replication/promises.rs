//! Messages that may leave only once a write is durable, attached to the flush that makes it so.

use crate::consensus::{Engine, Fatal};
use crate::message::Message;
use copycat_protocol::{Now, ServerId, Term};
use copycat_storage::Persisted;
use std::collections::VecDeque;

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) enum Promise {
    /// Send a message.
    Send { to: ServerId, message: Message },
    /// Count a candidate's own vote.
    OwnVote,
}

/// Pending promises, in the order of the write sequence that each one waits for. A promise of an
/// earlier term is void.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Promises {
    queue: VecDeque<(u64, Term, Promise)>,
}

impl Promises {
    pub(in crate::consensus) fn add(&mut self, sequence: u64, term: Term, promise: Promise) {
        // One flush settles the whole queue, and each message adds only a bounded amount of work. A
        // hung disk must not make the queue grow.
        if self.queue.len() >= 1024 {
            self.queue.pop_front();
        }
        self.queue.push_back((sequence, term, promise));
    }

    /// Takes the promises that are due now that all writes through `durable` are durable. Drops
    /// those of other terms than `term`.
    pub(in crate::consensus) fn due(&mut self, durable: u64, term: Term) -> Vec<Promise> {
        let mut due = Vec::new();
        while let Some(&(sequence, _, _)) = self.queue.front()
            && sequence <= durable
        {
            if let Some((_, of, promise)) = self.queue.pop_front()
                && of == term
            {
                due.push(promise);
            }
        }
        due
    }
}

impl Engine {
    pub(in crate::consensus) fn persisted(
        &mut self,
        now: Now,
        persisted: Persisted,
    ) -> Result<(), Fatal> {
        self.storage.persisted(persisted);
        if self.latency.age(now) > self.flush_stall() {
            self.hung_at = Some(now.monotonic);
        }
        self.latency.end(now);
        if let Some((sequence, index)) = self.configuration_written
            && sequence <= self.storage.durable_sequence()
            && self.storage.is_configuration_durable()
        {
            (self.configuration_durable, self.configuration_written) = (index, None);
        }
        for message in self.promises.due(self.storage.durable_sequence(), self.term()) {
            match message {
                Promise::Send { to, message } => self.send(to, message),
                Promise::OwnVote => self.on_vote_granted(now, self.id),
            }
        }
        self.recover_lost_log();
        Ok(())
    }

    /// Sends a message once the last change of term or vote is durable.
    pub(in crate::consensus) fn promise(&mut self, to: ServerId, message: Message) {
        if self.storage.durable_sequence() >= self.term_sequence {
            self.send(to, message);
        } else {
            self.promises.add(self.term_sequence, self.term(), Promise::Send { to, message });
        }
    }
}
