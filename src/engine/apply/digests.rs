//! The comparison of states. A server that differs from a majority stops. Without a majority,
//! nobody knows which state is right, so the leader only reports the difference.

use super::Applier;
use crate::fatal::Fatal;
use crate::raft::Raft;
use copycat_protocol::Index;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Digests {
    /// The last index at which this server's state was found to match the majority's.
    compared: Index,
    /// The last index at which it was reported to differ from a member's.
    diverged: Index,
}

impl Applier {
    /// Compares this server's state with that of a majority.
    ///
    /// # Errors
    /// Returns an error if the states differ. Everything that was answered since then may be wrong,
    /// and this server must not answer any more.
    pub(crate) fn compare_digests(&mut self, raft: &mut Raft) -> Result<(), Fatal> {
        agree_on_digest(raft);
        self.report_divergence(raft);
        let (index, agreed) = raft.agreed_digest();
        if index <= self.digests.compared {
            return Ok(());
        }
        let Some(own) = self.resident().and_then(|state| state.digest_at(index)) else {
            return Ok(());
        };
        if own != agreed {
            return Err(Fatal::Diverged { index, own, agreed });
        }
        self.digests.compared = index;
        Ok(())
    }

    /// See [`Status::compared`](crate::Status::compared).
    pub(crate) fn compared_index(&self) -> Index {
        self.digests.compared
    }

    /// See [`Status::diverged`](crate::Status::diverged).
    pub(crate) fn diverged_index(&self) -> Option<Index> {
        Some(self.digests.diverged).filter(|&index| index > self.digests.compared)
    }

    /// Reports a member that has another state than this leader, beyond the agreed digest.
    fn report_divergence(&mut self, raft: &mut Raft) {
        let Some(leader) = raft.as_leader() else { return };
        let Some(state) = self.resident().filter(|_| self.diverged_index().is_none()) else {
            return;
        };
        let (agreed, _) = raft.agreed_digest();
        let other = leader.digests.iter().find(|&(_, &(index, digest))| {
            index > agreed && state.digest_at(index).is_some_and(|own| own != digest)
        });
        if let Some((id, &(index, _))) = other {
            self.digests.diverged = index;
            let text = format!("server {id} has diverged from this server at entry {index}");
            raft.outbox.warn(text);
        }
    }
}

/// On the leader, updates the agreed digest to the latest one that a majority of the voters has
/// reported.
fn agree_on_digest(raft: &mut Raft) {
    let Some(leader) = raft.as_leader() else { return };
    let own @ (own_index, _) = raft.machine().digest;
    let (agreed, _) = raft.agreed_digest();
    if own_index <= agreed || own_index < raft.log.resumed_at() {
        return;
    }
    let digest_of = |id| if id == raft.id() { Some(own) } else { leader.digests.get(&id).copied() };
    let digests = raft.configuration().voters().filter_map(digest_of);
    let mut counts = BTreeMap::new();
    for digest in digests.filter(|&(index, _)| index > agreed) {
        *counts.entry(digest).or_insert(0) += 1;
    }
    if let Some((&digest, _)) = counts.iter().rfind(|&(_, &count)| count >= raft.quorum()) {
        raft.set_agreed_digest(digest);
    }
}
