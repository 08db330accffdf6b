//! Early elections after the death of the leader's process.
//!
//! A follower *suspects* its leader from a refused connection until it hears a leader again. It
//! then stands and votes P after it last heard the leader, instead of T. A firewall or a proxy can
//! refuse connections to a living leader, so safety does not depend on the suspicion being right:
//! leases never rely on more than P (see `timing.rs`). A voter without a suspicion of its own waits
//! for T, so one bad link deposes nobody.
//!
//! All followers stand at nearly the same moment. To avoid a split vote, each grants a pre-vote
//! only to a better candidate, and then withdraws. The usual rules apply again from T on.

use super::Phase;
use crate::log::Position;
use crate::options::planted;
use crate::raft::{Raft, RoleState};
use copycat_protocol::{Now, ServerId};
use std::cmp::Reverse;
use std::time::Duration;

/// The number of pre-votes per P of an early candidate.
const PRE_VOTES: u32 = 16;
/// Divisor of T: followers that lose their leader's connection stand within this fraction of it.
const SPREAD: u32 = 3;

impl Raft {
    /// Handles a broken connection to the leader. Usually the leader's process died, so this
    /// follower asks for votes as soon as the others may grant them: T after the leader was last
    /// heard, plus a random share of T to keep candidates apart. A healthy leader is heard again
    /// before that, or is still heard by the others, which then refuse the pre-vote.
    pub(in crate::raft) fn on_leader_disconnected(&mut self, id: ServerId) {
        let timeout = self.configurations.vote_timeout();
        let delay = timeout + self.random.fraction_of(timeout / SPREAD);
        if self.leader == Some(id)
            && let Some(heard) = self.leader_heard_at
            && let Some(follower) = self.role.follower_mut()
            && !follower.gave_way
        {
            follower.deadline = follower.deadline.min(heard + delay);
        }
    }

    /// Handles a new connection to a member that was refused or reset.
    pub(crate) fn on_connection_refused(&mut self, id: ServerId) {
        if self.leader != Some(id) || id == self.id || self.suspects_leader {
            return;
        }
        self.suspects_leader = true;
        let earliest = self.earliest_vote();
        if !self.is_unwanted()
            && let Some(follower) = self.role.follower_mut()
        {
            follower.deadline = follower.deadline.min(earliest);
        }
    }

    /// Returns the time from which a server that does not lead may vote.
    fn earliest_vote(&self) -> Duration {
        let wait = match self.suspects_leader {
            true if planted!(self.options, TrustsReset) => Duration::ZERO,
            true => self.configurations.vote_promise(),
            false => self.configurations.vote_timeout(),
        };
        self.leader_heard_at.map_or(Duration::ZERO, |heard| heard + wait)
    }

    /// Returns whether this server may vote only because it suspects its leader.
    fn is_early(&self, now: Now) -> bool {
        !self.is_leader() && self.hears_leader(now) && now.monotonic >= self.earliest_vote()
    }

    /// Returns whether this server refuses all votes for the sake of a leader (dissertation,
    /// 4.2.3).
    pub(super) fn backs_leader(&self, now: Now) -> bool {
        self.hears_leader(now) && !self.is_early(now)
    }

    /// Returns the time until a pre-vote is repeated. It disturbs nobody, so that is sooner than
    /// for an election.
    pub(super) fn pre_vote_delay(&mut self, now: Now) -> Duration {
        if self.is_early(now) {
            self.configurations.vote_promise() / PRE_VOTES
        } else {
            self.election_delay() / 4
        }
    }

    /// Decides between this server and a rival whose log has this `end`, and which asks for a
    /// pre-vote. Returns false if this server insists on its own early candidacy.
    pub(super) fn withdraws_for(&mut self, now: Now, rival: ServerId, end: Position) -> bool {
        if !self.is_early(now) || !self.can_lead(now) || self.is_unwanted() {
            return true;
        }
        let rank = |end, id| (end, self.configuration().priority_of(id), Reverse(id));
        if rank(end, rival) <= rank(self.log.end(), self.id) {
            return false;
        }
        let later = now.monotonic + self.configurations.vote_promise();
        match &mut self.role {
            RoleState::Follower(follower) => follower.deadline = follower.deadline.max(later),
            RoleState::Candidate(candidate) if candidate.phase == Phase::PreVote => {
                candidate.deadline = later;
                candidate.has_withdrawn = true;
            }
            _ => {}
        }
        true
    }
}
