//! The founding: the first configuration in the log of a new or restored cluster. It has the
//! cluster's id, its settings and its feature level. A cluster of an old level is founded anew in
//! the same way, which is its migration.
//!
//! Invariant: no request is logged before it, and no query reads a state before it. They would get
//! the behaviour of a lower feature level.

use super::{Autopilot, propose};
use crate::raft::Raft;
use crate::resources::Resources;
use copycat_protocol::Now;

impl Autopilot {
    /// Logs the founding if that is due. Requests then wait for it as for the term's first entry.
    pub(super) fn found_if_due(
        &self,
        raft: &mut Raft,
        resources: &Resources,
        now: Now,
        is_migrated: bool,
    ) {
        let configurations = raft.configurations();
        if !raft.configuration().is_founded()
            && !raft.has_handed_over()
            && raft.as_leader().is_some_and(|leader| raft.commit() >= leader.ready_index)
            && (raft.configuration().cluster == 0 || is_migrated)
            && configurations.committed_index() == configurations.current_index()
            && let Some(first) = self.learned_facts(raft, resources, now)
            && let Some(index) = propose(raft, resources, now, first, false)
        {
            raft.set_ready_index(index);
        }
    }
}
