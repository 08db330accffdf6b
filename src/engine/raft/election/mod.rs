//! Elections: the pre-vote (dissertation, 9.6), the vote (paper, 5.2), and the rules for granting
//! them (paper, 5.4.1).
//!
//! A candidate first asks whether it would win. Only then does it raise its term, so that a server
//! which is cut off cannot depose a working leader when it returns.
//!
//! Elections back off for as long as the disks need. A server that is flushing its term or vote
//! neither stands nor grants a pre-vote, and a candidate that asks again still counts the votes of
//! its term. A new term thus begins only when a majority has finished with the last one.

mod failover;
pub(super) mod probation;
pub(super) mod transfer;
pub(super) mod transfer_backoff;

use super::after_flush::Action;
use super::{Raft, RoleState};
use crate::log::Position;
use crate::message::Message;
use copycat_protocol::{MemberType, Now, Role, ServerId, Term};
use std::collections::BTreeSet;
use std::time::Duration;

/// The phase of a candidacy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Asks whether it would get votes. Nothing has changed yet.
    PreVote,
    /// Asks for votes in a term of its own.
    Vote,
}

/// A server that wants to lead. In the phase `Vote` it has voted for itself in its current term.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Candidate {
    pub(super) phase: Phase,
    /// The voters that have granted the current pre-vote.
    pre_votes: BTreeSet<ServerId>,
    /// The votes in the current term, if this candidacy has asked for them.
    votes: Option<BTreeSet<ServerId>>,
    /// True if it has given the current pre-vote up for a better candidate.
    has_withdrawn: bool,
    pub(super) deadline: Duration,
}

impl Raft {
    /// Stands for election, since no leader was heard. A server that should not lead lets the
    /// others go first, but only once, so that no preference keeps a cluster without a leader.
    pub(super) fn on_election_timeout(&mut self, now: Now) {
        let configuration = self.configuration();
        let has_others = configuration.is_voter(self.id) && configuration.voters().count() > 1;
        let has_waited = matches!(&self.role, RoleState::Follower(follower) if follower.gave_way);
        if has_waited || !self.is_unwanted() || !has_others {
            return self.start_pre_vote(now, "no leader was heard");
        }
        let deadline = now.monotonic + self.election_delay();
        if let Some(follower) = self.role.follower_mut() {
            follower.deadline = deadline;
            follower.gave_way = true;
        }
    }

    pub(super) fn start_pre_vote(&mut self, now: Now, reason: &'static str) {
        // T may have grown since the leader was heard. Until it has passed, this server grants no
        // vote, not even its own.
        let is_too_early = self.is_follower() && self.backs_leader(now);
        let can_lead = self.can_lead(now);
        // The only voter has no other election to wait for.
        let awaits_disk = self.is_flushing_vote() && !(self.is_follower() && self.is_alone());
        if !can_lead || is_too_early || awaits_disk {
            let since = self.leader_heard_at.filter(|_| is_too_early).unwrap_or(now.monotonic);
            let deadline = since + self.election_delay();
            match &mut self.role {
                RoleState::Follower(follower) => follower.deadline = deadline,
                RoleState::Candidate(candidate) if can_lead => candidate.deadline = deadline,
                RoleState::Candidate(_) => self.become_follower(now, "it is not fit to lead"),
                RoleState::Leader(_) => {}
            }
            return;
        }
        let was_candidate = self.role() == Role::Candidate;
        let deadline = now.monotonic + self.pre_vote_delay(now);
        self.leader = None;
        let own = Some(self.id).filter(|&id| self.configuration().is_voter(id));
        let votes = match &mut self.role {
            RoleState::Candidate(candidate) => candidate.votes.take(),
            _ => None,
        };
        self.role = RoleState::Candidate(Candidate {
            phase: Phase::PreVote,
            pre_votes: own.into_iter().collect(),
            votes,
            has_withdrawn: false,
            deadline,
        });
        if !was_candidate {
            self.report_role(reason);
        }
        if self.is_alone() {
            return self.start_vote(now, false);
        }
        self.send_to_voters(&Message::PreVote {
            term: self.term() + 1,
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
        });
    }

    /// Answers a candidate whose log has this `end`, and which would stand in `term`.
    pub(super) fn on_pre_vote(&mut self, now: Now, from: ServerId, term: Term, end: Position) {
        if self.log.is_copy() && self.configuration().is_voter(from) {
            self.probation.note_pre_vote(from, term, end);
        }
        let granted = term > self.term()
            && !self.is_flushing_vote()
            && !self.backs_leader(now)
            && self.may_vote_for(term, end)
            && self.withdraws_for(now, from, end);
        // A refusal carries this server's own term, so that a sender with an older term catches up
        // (etcd #8243, #8501).
        let term = if granted { term } else { self.term() };
        self.send_when_durable(from, Message::PreVoteReply { term, granted });
    }

    pub(super) fn on_pre_vote_granted(&mut self, now: Now, from: ServerId, term: Term) {
        if !self.configuration().is_voter(from) || term != self.term() + 1 {
            return;
        }
        let quorum = self.quorum();
        if let RoleState::Candidate(candidate) = &mut self.role
            && candidate.phase == Phase::PreVote
            && !candidate.has_withdrawn
        {
            candidate.pre_votes.insert(from);
            if candidate.pre_votes.len() >= quorum {
                self.start_vote(now, false);
            }
        }
    }

    /// Starts an election in a new term. The requests leave at once; this server's own vote counts
    /// once it is durable.
    fn start_vote(&mut self, now: Now, transfer: bool) {
        let term = self.term() + 1;
        if !self.probation_allows(term, self.log.end()) {
            return;
        }
        self.set_vote(term, self.id);
        self.role = RoleState::Candidate(Candidate {
            phase: Phase::Vote,
            pre_votes: BTreeSet::new(),
            votes: Some(BTreeSet::new()),
            has_withdrawn: false,
            deadline: now.monotonic + self.election_delay(),
        });
        self.leader = None;
        self.after_flush.add(self.term_sequence, term, Action::CountOwnVote);
        self.send_to_voters(&Message::Vote {
            term,
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
            transfer,
        });
    }

    /// Grants at most one vote in a term, so that at most one candidate gets a majority.
    pub(super) fn on_vote(
        &mut self,
        now: Now,
        from: ServerId,
        term: Term,
        end: Position,
        transfer: bool,
    ) {
        if term < self.term() || !transfer && self.backs_leader(now) {
            let refusal = Message::VoteReply { term: self.term(), granted: false };
            return self.send_when_durable(from, refusal);
        }
        self.raise_term(now, term);
        let vote = self.log.meta().vote;
        let granted = (vote == 0 || vote == from) && self.may_vote_for(term, end);
        if granted && vote == 0 {
            self.set_vote(term, from);
            let deadline = now.monotonic + self.election_delay();
            if let Some(follower) = self.role.follower_mut() {
                follower.deadline = deadline;
            }
        }
        self.send_when_durable(from, Message::VoteReply { term: self.term(), granted });
    }

    pub(super) fn on_vote_granted(&mut self, now: Now, from: ServerId) {
        if !self.configuration().is_voter(from) {
            return;
        }
        let quorum = self.quorum();
        if let RoleState::Candidate(Candidate { votes: Some(votes), .. }) = &mut self.role {
            votes.insert(from);
            if votes.len() >= quorum && self.can_lead(now) {
                self.become_leader(now);
            }
        }
    }

    fn send_to_voters(&mut self, message: &Message) {
        for to in self.configurations.current().voters().filter(|&voter| voter != self.id) {
            self.outbox.send(to, message.clone());
        }
    }

    /// Returns whether a candidate's log holds everything that this server may have helped to
    /// commit (paper, 5.4.1). A server that has lost its log cannot tell.
    ///
    /// Its own configuration does not matter. A candidate asks only servers that vote in the
    /// candidate's configuration, which may be newer, and nobody might win if they refused
    /// (dissertation, 4.1).
    fn may_vote_for(&self, term: Term, end: Position) -> bool {
        !self.log.meta().lost && self.probation_allows(term, end) && end >= self.log.end()
    }

    /// Returns false if this server runs on a copy of its directory, and may have forgotten a
    /// reason to refuse such a candidate.
    fn probation_allows(&self, term: Term, end: Position) -> bool {
        let mut others = self.configuration().voters().filter(|&voter| voter != self.id);
        !self.log.is_copy() || others.all(|voter| self.probation.covers(voter, term, end))
    }

    /// Clears the mark of a copy once this server durably has all that a leader has committed.
    pub(crate) fn end_probation(&mut self) {
        let term = self.term();
        // A leader knows all committed entries only after one of its own term is committed.
        if !self.log.is_copy() || self.log.term(self.commit) != Some(term) {
            return;
        }
        let needed = match &self.role {
            RoleState::Leader(_) => self.commit,
            RoleState::Follower(follower)
                if follower.verified > 0 && follower.leader_commit > 0 =>
            {
                follower.verified.max(follower.leader_commit)
            }
            RoleState::Follower(_) | RoleState::Candidate(_) => return,
        };
        if self.commit.min(self.log.durable_index()) >= self.probation.goal(term, needed) {
            self.log.set_copy(false);
            self.probation = probation::Probation::default();
        }
    }

    /// Returns whether this server may be elected now.
    ///
    /// A server that loses its vote by an uncommitted change may: if no other server has that
    /// entry, nobody else can win (dissertation, 4.2.2). After a start, a server may not know how
    /// much is committed, so a vote in any configuration that it holds is enough. With a hung disk
    /// it could lead others, but store nothing, and without its state it could serve nobody.
    fn can_lead(&self, now: Now) -> bool {
        self.may_be(MemberType::Active)
            && !self.log.meta().lost
            && !self.is_loading()
            && !self.log.lacks_backup()
            && !self.has_hung_disk(now)
    }

    /// Returns whether others should be elected before this server: its priority is 0, or it is far
    /// behind and could not serve for some time.
    fn is_unwanted(&self) -> bool {
        self.is_behind() || self.configuration().priority_of(self.id) == 0
    }

    /// Returns whether this server is the only voter of the configuration in force.
    pub(super) fn is_alone(&self) -> bool {
        self.configuration().voters().eq([self.id])
    }

    /// Returns whether this server's term or vote waits for the disk.
    fn is_flushing_vote(&self) -> bool {
        self.log.latency.is_flushing() && !self.is_term_durable()
    }

    /// Returns whether a leader was heard within T. A leader counts as heard by itself while it
    /// hears a quorum.
    pub(crate) fn hears_leader(&self, now: Now) -> bool {
        if self.is_leader() {
            return self.hears_quorum(now);
        }
        let timeout = self.configurations.vote_timeout();
        self.leader_heard_at.is_some_and(|heard| now.monotonic < heard + timeout)
    }

    pub(crate) fn leader_heard_at(&self) -> Option<Duration> {
        self.leader_heard_at
    }

    /// Begins the election timeout anew, because the leader was heard.
    pub(super) fn reset_election_timeout(&mut self, now: Now) {
        self.leader_heard_at = Some(now.monotonic);
        self.suspects_leader = false;
        let deadline = now.monotonic + self.election_delay();
        if let Some(follower) = self.role.follower_mut() {
            follower.deadline = deadline;
            follower.gave_way = false;
        }
    }

    /// Returns a random duration in \[T, 2T), which makes split votes rare (paper, 5.2).
    fn election_delay(&mut self) -> Duration {
        let timeout = self.configurations.vote_timeout();
        timeout + self.random.fraction_of(timeout)
    }

    /// Returns how long a new follower waits before it stands for election. A cluster of one need
    /// not wait, but an uncommitted configuration does not make it one. A server that followed
    /// another leader within T waits until that leader's lease has expired.
    pub(super) fn first_election_delay(&mut self, now: Now) -> Duration {
        if !self.configurations.are_alone(self.id) {
            return self.election_delay();
        }
        let timeout = self.configurations.vote_timeout();
        let lease_end = self.leader_heard_at.map_or(Duration::ZERO, |heard| heard + timeout);
        lease_end.saturating_sub(now.monotonic)
    }
}
