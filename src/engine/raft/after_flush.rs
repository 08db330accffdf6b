//! The actions that wait for a flush. A server must not reply before its term and its vote are
//! durable, or it could vote twice after a crash (paper, figure 2).

use crate::message::Message;
use copycat_protocol::{ServerId, Term};
use std::collections::VecDeque;

/// The most actions that wait. One flush settles them all, and a hung disk must not make the queue
/// grow.
const MOST: usize = 1024;

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) enum Action {
    Send { to: ServerId, message: Message },
    CountOwnVote,
}

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Waiting {
    /// The write that must be durable.
    sequence: u64,
    /// The action is void in any later term.
    term: Term,
    action: Action,
}

/// The waiting actions, in the order of their writes.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct AfterFlush {
    queue: VecDeque<Waiting>,
}

impl AfterFlush {
    pub(super) fn add(&mut self, sequence: u64, term: Term, action: Action) {
        if self.queue.len() >= MOST {
            self.queue.pop_front();
        }
        self.queue.push_back(Waiting { sequence, term, action });
    }

    /// Takes the actions that are due now that all writes through `durable` are durable. Drops
    /// those of other terms than `term`.
    pub(super) fn take_due(&mut self, durable: u64, term: Term) -> Vec<Action> {
        let mut due = Vec::new();
        while let Some(waiting) = self.queue.pop_front_if(|waiting| waiting.sequence <= durable) {
            if waiting.term == term {
                due.push(waiting.action);
            }
        }
        due
    }
}
