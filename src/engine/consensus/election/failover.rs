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
use crate::consensus::{Engine, RoleState};
use crate::options::planted;
use copycat_protocol::{Index, Now, ServerId, Term};
use std::cmp::Reverse;
use std::time::Duration;

/// The number of pre-votes per P of an early candidate.
const POLLS: u32 = 16;

impl Engine {
    /// Reports that a new connection to a member was refused or reset: a hint that its process is
    /// gone.
    pub fn connection_refused(&mut self, id: ServerId) {
        if self.leader != Some(id) || id == self.id || self.suspects {
            return;
        }
        self.suspects = true;
        let (end, is_unwanted) = (self.votes_from(), self.is_unwanted());
        if let RoleState::Follower(f) = &mut self.role
            && !is_unwanted
        {
            f.deadline = f.deadline.min(end);
        }
    }

    /// Returns the time from which a server that does not lead may vote.
    fn votes_from(&self) -> Duration {
        let wait = match self.suspects {
            true if planted!(self.options, TrustsReset) => Duration::ZERO,
            true => self.vote_promise(),
            false => self.vote_timeout(),
        };
        self.heard.map_or(Duration::ZERO, |heard| heard + wait)
    }

    /// Returns whether this server may vote only because it suspects its leader.
    fn is_early(&self, now: Now) -> bool {
        !matches!(self.role, RoleState::Leader(_))
            && self.hears_leader(now)
            && now.monotonic >= self.votes_from()
    }

    /// Returns whether this server refuses all votes for the sake of a leader.
    pub(super) fn backs_leader(&self, now: Now) -> bool {
        self.hears_leader(now) && !self.is_early(now)
    }

    /// Returns the time until a pre-vote is repeated. It disturbs nobody, so that is sooner than
    /// for an election.
    pub(super) fn poll_delay(&mut self, now: Now) -> Duration {
        if self.is_early(now) { self.vote_promise() / POLLS } else { self.election_delay() / 4 }
    }

    /// Decides between this server and a rival with this last entry, which asks for a pre-vote.
    /// Returns false if this server insists on its own early candidacy.
    pub(super) fn yields_to(&mut self, now: Now, rival: ServerId, last: (Term, Index)) -> bool {
        if !self.is_early(now) || !self.is_fit(now) || self.is_unwanted() {
            return true;
        }
        let rank = |last, id| (last, self.configuration().priority_of(id), Reverse(id));
        let own = (self.storage.last_term(), self.storage.last_index());
        let yields = rank(last, rival) > rank(own, self.id);
        let later = now.monotonic + self.vote_promise();
        match &mut self.role {
            RoleState::Follower(f) if yields => f.deadline = f.deadline.max(later),
            RoleState::Candidate(c) if yields && c.phase == Phase::Poll => {
                (c.deadline, c.has_yielded) = (later, true);
            }
            _ => {}
        }
        yields
    }
}
