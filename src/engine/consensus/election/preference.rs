//! Preferences for a leader: the priorities of members, and servers that are behind.
//!
//! No preference stands in the way of a leader. A server that should not lead lets the others stand
//! for election first, once, and a leader hands over only to a voter that is in step.

use crate::consensus::{Engine, RoleState};
use crate::machine::DIGEST_EVERY;
use copycat_protocol::{Index, Now, ServerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of election timeouts for which a new leader leads at least. A preferred server that is
/// asked to stop, and has handed over, is gone by then.
pub(in crate::consensus) const SETTLE: u32 = 2;
/// Number of election timeouts between two attempts to hand over. A failed one holds clients up for
/// one election timeout.
const AGAIN: u32 = 20;
/// The number of times that this pause doubles for a member that does not take over.
const DOUBLINGS: u32 = 8;
/// Number of election timeouts after a hung flush for which a server makes no use of its priority.
const WARY: u32 = 40;
/// The number of times that the probation of a leader that drops out doubles, from [`AGAIN`].
const DROPOUT_DOUBLINGS: u32 = 5;
/// Number of election timeouts after which that is forgotten: an hour by default.
const GRUDGE: u32 = 7200;

/// This server's attempts to hand over to members that have not led since. They outlive its term,
/// which a member that cannot win ends.
#[derive(Clone, Debug, Default)]
pub(in crate::consensus) struct Attempts {
    /// The configuration in which they were made. An operator's change begins anew.
    configuration: Index,
    /// For each member, their number and the earliest time of the next one.
    failed: BTreeMap<ServerId, (u32, Duration)>,
    /// The last leader, unless that has asked this server to take over, or there are no priorities.
    pub(super) followed: Option<ServerId>,
    /// For each leader that has dropped out, the number of times and the last time.
    dropouts: BTreeMap<ServerId, (u32, Duration)>,
}

impl Attempts {
    /// Returns whether a member was to take over, and has not led since.
    pub(in crate::consensus) fn has_failed(&self, member: ServerId) -> bool {
        self.failed.contains_key(&member)
    }

    fn follow_changes(&mut self, configuration: Index) {
        if self.configuration != configuration {
            *self = Self { configuration, ..Self::default() };
        }
    }

    pub(in crate::consensus) fn forget(&mut self, member: ServerId) {
        self.failed.remove(&member);
    }
}

impl Engine {
    /// On the leader, hands leadership to the voter with the highest priority, if that is above the
    /// leader's own. The voter must be heard, be in step and have disk space.
    pub(in crate::consensus) fn prefer(&mut self, now: Now) {
        let RoleState::Leader(leader) = &self.role else { return };
        if self.configuration().priorities().next().is_none()
            || now.monotonic < leader.prefer_at
            || leader.successor().is_some()
            || !self.serves_reads()
        {
            return;
        }
        self.attempts.follow_changes(self.configurations.current().index);
        let is_due = |id| self.attempts.failed.get(&id).is_none_or(|&(_, at)| now.monotonic >= at);
        let has_room = |id| leader.progress.get(&id).is_some_and(|p| !p.is_full);
        let preferred = self.with_known(now, |configuration, known| {
            let own = configuration.priority_of(known.me);
            let is_able = |id| (known.heard)(id) && (known.caught_up)(id) && has_room(id);
            let fit = |id| is_able(id) && is_due(id) && self.has_served_probation(now, id);
            let voters = configuration.voters().map(|id| (configuration.priority_of(id), id));
            voters.filter(|&(priority, id)| priority > own && fit(id)).max()
        });
        let Some((_, id)) = preferred else { return };
        let pause = self.election_timeout() * AGAIN;
        let (count, next) = self.attempts.failed.entry(id).or_default();
        (*count, *next) = (DOUBLINGS.min(*count + 1), now.monotonic + pause * (1 << *count));
        if *count == 2 {
            self.complain("a preferred member did not take over", format!("server {id}"));
        }
        if let Some(leader) = self.leading() {
            leader.prefer_at = now.monotonic + pause;
        }
        self.start_transfer(now, Some(id), None);
    }

    /// Records that this new leader was elected because the one before has dropped out.
    pub(in crate::consensus) fn note_dropout(&mut self, now: Now) {
        let (current, grudge) = (self.configurations.current(), self.election_timeout() * GRUDGE);
        let is_preferred = |&id: &ServerId| current.priority_of(id) > current.priority_of(self.id);
        let Some(id) = self.attempts.followed.take().filter(is_preferred) else { return };
        self.attempts.follow_changes(current.index);
        self.attempts.dropouts.retain(|_, (_, at)| now.monotonic < *at + grudge);
        let (count, at) = self.attempts.dropouts.entry(id).or_default();
        (*count, *at) = (*count + 1, now.monotonic);
        if *count > 1 {
            self.complain("a preferred leader keeps dropping out", format!("server {id}"));
        }
    }

    /// Returns false if a member has dropped out as the leader, and has not been steady for long
    /// enough since. On a flapping link, each of its absences would stop the cluster.
    fn has_served_probation(&self, now: Now, id: ServerId) -> bool {
        self.attempts.dropouts.get(&id).is_none_or(|&(count, _)| {
            let timeouts = AGAIN << DROPOUT_DOUBLINGS.min(count - 1);
            self.is_steady(now, id, self.election_timeout() * timeouts)
        })
    }

    /// Returns whether this server declines a transfer from a leader of lower priority, because its
    /// disk has hung of late. With it as the leader, each further hang would stop the cluster.
    pub(in crate::consensus) fn waives_priority(&self, now: Now, leader: ServerId) -> bool {
        let [own, other] = [self.id, leader].map(|id| self.configuration().priority_of(id));
        let is_recent = |at| now.monotonic < at + self.election_timeout() * WARY;
        own > other && self.hung_at.is_some_and(is_recent)
    }

    /// Returns false if this leader takes a member to be loading a snapshot: its last digest is
    /// from before entries that are dropped here. It may have the whole log, but would not take
    /// over.
    pub(in crate::consensus) fn has_state(&self, member: ServerId) -> bool {
        let RoleState::Leader(leader) = &self.role else { return true };
        let told = leader.progress.get(&member).map_or(0, |p| p.digested);
        told >= self.seen().last_digest.0 || told + DIGEST_EVERY > self.storage.highest_hole()
    }

    /// Stands for election, since no leader was heard.
    pub(in crate::consensus) fn stand(&mut self, now: Now) {
        if !self.gives_way(now) {
            self.start_poll(now, "no leader was heard");
        }
    }

    /// Returns whether others should be elected before this server: its priority is 0, or it is far
    /// behind and could not serve for some time.
    pub(super) fn is_unwanted(&self) -> bool {
        self.is_behind() || self.configuration().priority_of(self.id) == 0
    }

    /// Returns whether this follower, whose election timeout has expired, waits for another one
    /// because it is unwanted.
    fn gives_way(&mut self, now: Now) -> bool {
        let configuration = self.configuration();
        let has_others = configuration.is_voter(self.id) && configuration.voters().count() > 1;
        let RoleState::Follower(f) = &self.role else { return false };
        if f.gave_way || !self.is_unwanted() || !has_others {
            return false;
        }
        let deadline = now.monotonic + self.election_delay();
        if let RoleState::Follower(f) = &mut self.role {
            (f.deadline, f.gave_way) = (deadline, true);
        }
        true
    }
}
