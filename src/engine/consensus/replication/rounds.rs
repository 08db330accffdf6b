//! The voters that a round for queries asks.
//!
//! It needs only a majority, so it goes to those that have answered best. The others are asked if
//! it is still open after [`Options::append_pace`](crate::Options), and then take their places.

use crate::consensus::{Engine, RoleState};
use copycat_protocol::{Now, ServerId};
use std::cmp::Reverse;
use std::time::Duration;

impl Engine {
    /// Leaves the members that a majority does not need out of the round that has just begun.
    pub(in crate::consensus) fn ask_only_majority(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let others = self.configuration().voters().filter(|id| leader.progress.contains_key(id));
        let mut asked: Vec<ServerId> = others.collect();
        asked.sort_by_key(|id| {
            let p = &leader.progress[id];
            (p.is_cut_off, Reverse((p.round, p.counted())), p.answered)
        });
        asked.truncate(self.quorum() - usize::from(self.configuration().is_voter(self.id)));
        if let Some(leader) = self.leading() {
            leader.round_unsent.retain(|id| asked.contains(id));
        }
    }

    /// Returns the time at which the voters that were left out of an open round are asked.
    pub(in crate::consensus) fn rest_asked_at(&self) -> Option<Duration> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let voters = self.configuration().voters().filter_map(|id| leader.progress.get(&id));
        let sent = voters.map(|p| p.round_sent).min()?;
        Some(self.reads.begin_after(sent.max(leader.confirmed_round()))? + self.options.append_pace)
    }

    /// Asks them if that is due.
    pub(in crate::consensus) fn ask_rest(&mut self, now: Now) {
        if self.rest_asked_at().is_none_or(|at| now.monotonic < at) {
            return;
        }
        let voters: Vec<ServerId> = self.configuration().voters().collect();
        let Some(leader) = self.leading() else { return };
        let lacks = |id: &_| leader.progress.get(id).is_some_and(|p| p.round_sent < leader.round);
        leader.round_unsent.extend(voters.into_iter().filter(lacks));
    }
}
