//! Queries at a server that has found no leader since its start.
//!
//! Its disk records the commit index only about once a second. The state there may be older than
//! one that it served before the restart, so only a caller that accepts this gets it.

use crate::consensus::{Engine, Refusal, Reply};
use crate::machine::{Ask, Outcome};
use copycat_protocol::{Consistency, Index};

impl Engine {
    /// Commits the entries that the disk records as committed, unless a leader is known.
    pub fn recall_commit(&mut self) {
        let recorded = self.known_committed().min(self.storage.last_index());
        if self.leader.is_none() && recorded > self.commit && !self.is_behind() {
            self.set_commit(recorded);
        }
    }

    /// Answers a query from the committed state, however old that is, if it has reached an index.
    /// Returns `None` while committed entries remain to be applied.
    #[must_use]
    pub fn query_stale(&self, index: Index, ask: &Ask) -> Option<Result<Reply, Refusal>> {
        if self.is_behind()
            || self.commit < index.max(1)
            || !self.committed_configuration().is_founded()
        {
            return Some(Err(Refusal::NoLeader));
        }
        let state = self.executor_slot.resident().filter(|_| self.applied() >= self.commit)?;
        let (consistency, event_index) = (Some(Consistency::Sequential), state.event_index(ask));
        Some(match state.ask(ask) {
            Some(Outcome::Refused(error)) => Err(Refusal::Session(error)),
            Some(Outcome::Denied(error)) => Err(Refusal::Access(error)),
            Some(output) => {
                Ok(Reply { event_index, consistency, ..self.answer_of(self.applied(), output) })
            }
            None => Err(Refusal::Malformed),
        })
    }
}
