//! The founding: the first configuration in the log of a new or restored cluster. It has the
//! cluster's id, its settings and its feature level. A cluster of an old level is founded anew in
//! the same way, which is its migration.
//!
//! Invariant: no request is logged before it, and no query reads a state before it. They would get
//! the behaviour of a lower feature level.

use crate::consensus::Engine;
use copycat_protocol::{Now, ServerId};

impl Engine {
    /// Returns whether the founding is logged, committed or not.
    pub(in crate::consensus) fn is_founded(&self) -> bool {
        self.configuration().is_founded()
    }

    /// Returns the leader to which requests may go. One of the previous release would serve them
    /// at an old level.
    pub(crate) fn serving_leader(&self) -> Option<ServerId> {
        self.leader.filter(|_| !self.configuration().needs_migration())
    }

    /// Logs the founding if that is due. Requests then wait for it as for the term's first entry.
    pub(super) fn found(&mut self, now: Now) {
        let (commit, is_new) = (self.commit, self.configuration().cluster == 0);
        if !self.is_founded()
            && !self.has_handed_over()
            && self.leading().is_some_and(|leader| {
                commit >= leader.initialize && (is_new || leader.upkeep.has_run)
            })
            && self.configurations.committed().0 == self.configurations.entry()
            && let Some(first) = self.learned_of_members(now)
            && let Some(index) = self.propose(now, first, false)
            && let Some(leader) = self.leading()
        {
            leader.initialize = index;
        }
    }
}
