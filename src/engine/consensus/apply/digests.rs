//! The comparison of states. A server that differs from a majority stops. Without a majority,
//! nobody knows which state is right, so the leader only reports the difference.

use crate::consensus::{Engine, Event, Fatal, Output, RoleState};
use copycat_protocol::ServerId;
use std::collections::BTreeMap;

impl Engine {
    /// Compares this server's state with that of a majority.
    ///
    /// # Errors
    /// Returns an error if the states differ. Everything that was answered since then may be wrong,
    /// and this server must not answer any more.
    pub(in crate::consensus) fn compare_digest(&mut self) -> Result<(), Fatal> {
        if matches!(self.role, RoleState::Leader(_)) {
            self.agree_on_digest();
            self.report_divergence();
        }
        let (index, agreed) = self.agreed;
        if index <= self.compared {
            return Ok(());
        }
        match self.executor_slot.resident().and_then(|executor| executor.digest_at(index)) {
            Some(own) if own != agreed => Err(Fatal::Diverged { index, own, agreed }),
            Some(_) => {
                self.compared = index;
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Updates the agreed digest to the latest one that a majority of the voters has reported.
    fn agree_on_digest(&mut self) {
        let own = self.seen().last_digest;
        if own.0 <= self.agreed.0 || own.0 < self.storage.resumed_at() {
            return;
        }
        let quorum = self.quorum();
        let voters: Vec<ServerId> = self.configuration().voters().collect();
        let RoleState::Leader(leader) = &self.role else { return };
        let digests = voters
            .iter()
            .map(|v| if *v == self.id { Some(own) } else { leader.digests.get(v).copied() });
        let mut counted = BTreeMap::new();
        for digest in digests.flatten().filter(|&(index, _)| index > self.agreed.0) {
            *counted.entry(digest).or_insert(0) += 1;
        }
        if let Some((&digest, _)) = counted.iter().rev().find(|&(_, &count)| count >= quorum) {
            self.agreed = digest;
        }
    }

    /// Reports a member that has another state than this leader, beyond the agreed digest.
    fn report_divergence(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let is_news = self.diverged <= self.compared;
        let Some(state) = self.executor_slot.resident().filter(|_| is_news) else { return };
        let found = leader.digests.iter().find(|&(_, &(index, digest))| {
            index > self.agreed.0 && state.digest_at(index).is_some_and(|own| own != digest)
        });
        if let Some((id, &(index, _))) = found {
            self.diverged = index;
            let text = format!("server {id} has diverged from this server at entry {index}");
            self.outputs.push(Output::Event(Event::Trouble { text }));
        }
    }
}
