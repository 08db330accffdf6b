//! Elections: the poll (pre-vote), the vote, and the rules for granting them.
//!
//! Elections back off for as long as the disks need. A server that is flushing its term or vote
//! neither stands nor grants a poll, and a candidate that polls again still counts the votes of its
//! term. A new term thus begins only when a majority has finished with the last one.

pub(super) mod copies;
mod failover;
pub(super) mod preference;
pub(super) mod terms;
pub(super) mod transfer;

use super::replication::promises::Promise;
use super::{Engine, Event, MemberType, Output, RoleState};
use crate::message::Message;
use copycat_protocol::{Index, Now, Role, ServerId, Term};
use std::collections::BTreeSet;
use std::time::Duration;

/// The phase of a candidacy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Asks whether it would get votes. Nothing has changed yet.
    Poll,
    /// Asks for votes in a term of its own.
    Vote,
}

/// A server that wants to lead. In the phase `Vote` it has voted for itself in its current term.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Candidate {
    pub(super) phase: Phase,
    /// The voters that have granted the current poll.
    granted: BTreeSet<ServerId>,
    /// The votes in the current term, if this candidacy has asked for them.
    votes: Option<BTreeSet<ServerId>>,
    /// True if it has given the current poll up for a better candidate.
    has_yielded: bool,
    pub(super) deadline: Duration,
}

impl Engine {
    /// Returns how long a new follower waits before it stands for election. A cluster of one need
    /// not wait, but an uncommitted configuration does not make it one. A server that followed
    /// another leader within T waits until that leader's lease has expired.
    pub(super) fn standing_delay(&mut self, now: Now) -> Duration {
        if !self.configurations.are_alone(self.id) {
            return self.election_delay();
        }
        let t = self.vote_timeout();
        self.heard.map_or(Duration::ZERO, |heard| (heard + t).saturating_sub(now.monotonic))
    }

    /// Returns whether this server is the only voter of the configuration in force.
    pub(super) fn is_alone(&self) -> bool {
        self.configuration().voters().eq([self.id])
    }

    /// Returns whether this server may be elected. A server that loses its vote by an uncommitted
    /// change may: if no other server has that entry, nobody else can win (Raft dissertation,
    /// 4.2.2). After a start, a server may not know how much is committed, so a vote in any
    /// configuration that it holds is enough. The voters decide.
    fn may_stand(&self) -> bool {
        self.may_be(MemberType::Active) && self.may_vote()
    }

    /// Returns whether this server should be elected now. With a hung disk it could lead others,
    /// but store nothing, and without its state it could serve nobody.
    fn is_fit(&self, now: Now) -> bool {
        self.may_stand() && !self.is_loading() && !self.lacks_backup() && !self.has_hung_disk(now)
    }

    /// Returns whether this server may vote. Its own configuration does not matter. A candidate
    /// asks only servers that vote in the candidate's configuration, which may be newer, and nobody
    /// might win if they refused (Raft dissertation, 4.1).
    fn may_vote(&self) -> bool {
        !self.storage.meta().lost
    }

    /// Returns whether a leader was heard within T. A leader counts as heard by itself while it
    /// hears a quorum.
    pub(super) fn hears_leader(&self, now: Now) -> bool {
        match &self.role {
            RoleState::Leader(_) => self.quorum_heard(now),
            _ => self.heard.is_some_and(|at| now.monotonic < at + self.vote_timeout()),
        }
    }

    /// Returns whether a log with this last entry holds everything that this server may have helped
    /// to commit (Raft paper, 5.4.1).
    fn is_up_to_date(&self, last_index: Index, last_term: Term) -> bool {
        (last_term, last_index) >= (self.storage.last_term(), self.storage.last_index())
    }

    pub(super) fn start_poll(&mut self, now: Now, reason: &'static str) {
        // T may have grown since the leader was heard. Until it has passed, this server grants no
        // vote, not even its own.
        let early = self.role() == Role::Follower && self.backs_leader(now);
        let is_fit = self.is_fit(now);
        // The only voter has no other election to wait for.
        let waits = self.is_flushing_vote() && !(self.role() == Role::Follower && self.is_alone());
        if !is_fit || early || waits {
            let since = self.heard.filter(|_| early).unwrap_or(now.monotonic);
            let deadline = since + self.election_delay();
            match &mut self.role {
                RoleState::Follower(f) => f.deadline = deadline,
                RoleState::Candidate(c) if is_fit => c.deadline = deadline,
                RoleState::Candidate(_) => self.become_follower(now, "it is not fit to lead"),
                RoleState::Leader(_) => {}
            }
            return;
        }
        let first = self.role() != Role::Candidate;
        let deadline = now.monotonic + self.poll_delay(now);
        self.leader = None;
        let granted =
            Some(self.id).filter(|&id| self.configuration().is_voter(id)).into_iter().collect();
        let votes =
            if let RoleState::Candidate(c) = &mut self.role { c.votes.take() } else { None };
        self.role = RoleState::Candidate(Candidate {
            phase: Phase::Poll,
            granted,
            votes,
            has_yielded: false,
            deadline,
        });
        if first {
            self.tell_role(reason);
        }
        if self.is_alone() {
            return self.start_vote(now, false);
        }
        let message = Message::Poll {
            term: self.term() + 1,
            last_index: self.storage.last_index(),
            last_term: self.storage.last_term(),
        };
        self.send_to_voters(&message);
    }

    fn send_to_voters(&mut self, message: &Message) {
        let voters: Vec<ServerId> =
            self.configuration().voters().filter(|&v| v != self.id).collect();
        for to in voters {
            self.send(to, message.clone());
        }
    }

    /// Starts an election in a new term. The requests leave at once; this server's own vote counts
    /// once it is durable.
    fn start_vote(&mut self, now: Now, transfer: bool) {
        let term = self.term() + 1;
        if !self.may_elect(term, self.storage.last_index(), self.storage.last_term()) {
            return;
        }
        self.set_vote(term, self.id);
        let deadline = now.monotonic + self.election_delay();
        self.role = RoleState::Candidate(Candidate {
            phase: Phase::Vote,
            granted: BTreeSet::new(),
            votes: Some(BTreeSet::new()),
            has_yielded: false,
            deadline,
        });
        self.leader = None;
        self.promises.add(self.term_sequence, term, Promise::OwnVote);
        let message = Message::Vote {
            term,
            last_index: self.storage.last_index(),
            last_term: self.storage.last_term(),
            transfer,
        };
        self.send_to_voters(&message);
    }

    pub(super) fn on_poll(
        &mut self,
        now: Now,
        from: ServerId,
        term: Term,
        last_index: Index,
        last_term: Term,
    ) {
        self.note_poll(from, term, last_index, last_term);
        let granted = term > self.term()
            && !self.is_flushing_vote()
            && self.may_vote()
            && !self.backs_leader(now)
            && self.may_elect(term, last_index, last_term)
            && self.is_up_to_date(last_index, last_term)
            && self.yields_to(now, from, (last_term, last_index));
        // A refusal carries this server's own term, so that a sender with an older term catches up
        // (etcd #8243, #8501).
        let term = if granted { term } else { self.term() };
        self.promise(from, Message::PollReply { term, granted });
    }

    pub(super) fn on_poll_granted(&mut self, now: Now, from: ServerId, term: Term) {
        let expected = self.term() + 1;
        let majority = self.quorum();
        if !self.configuration().is_voter(from) {
            return;
        }
        if let RoleState::Candidate(c) = &mut self.role
            && c.phase == Phase::Poll
            && !c.has_yielded
            && term == expected
        {
            c.granted.insert(from);
            if c.granted.len() >= majority {
                self.start_vote(now, false);
            }
        }
    }

    pub(super) fn on_vote(
        &mut self,
        now: Now,
        from: ServerId,
        term: Term,
        last_index: Index,
        last_term: Term,
        transfer: bool,
    ) {
        let heard = !transfer && self.backs_leader(now);
        if term < self.term() || heard {
            return self.promise(from, Message::VoteReply { term: self.term(), granted: false });
        }
        if term > self.term() {
            self.adopt_term(now, term);
        }
        let vote = self.storage.meta().vote;
        let granted = (vote == 0 || vote == from)
            && self.may_vote()
            && self.may_elect(term, last_index, last_term)
            && self.is_up_to_date(last_index, last_term);
        if granted && vote == 0 {
            self.set_vote(term, from);
            let deadline = now.monotonic + self.election_delay();
            if let RoleState::Follower(f) = &mut self.role {
                f.deadline = deadline;
            }
        }
        self.promise(from, Message::VoteReply { term: self.term(), granted });
    }

    pub(super) fn on_vote_granted(&mut self, now: Now, from: ServerId) {
        let majority = self.quorum();
        if !self.configuration().is_voter(from) {
            return;
        }
        if let RoleState::Candidate(Candidate { votes: Some(votes), .. }) = &mut self.role {
            votes.insert(from);
            if votes.len() >= majority && self.is_fit(now) {
                self.become_leader(now);
            }
        }
    }

    pub(super) fn on_timeout_now(&mut self, now: Now, from: ServerId) {
        if self.leader == Some(from) && self.is_fit(now) && !self.waives_priority(now, from) {
            self.attempts.followed = None;
            self.start_vote(now, true);
        }
    }

    /// Stops voting after the leader has reported that this server lacks entries that it had
    /// acknowledged, which its own files do not show. It votes again once it has the log through
    /// `recover_to`. `has` is the index through which it may have that log now.
    pub(super) fn accept_loss(&mut self, recover_to: Option<Index>, has: Index) {
        if let Some(index) = recover_to
            && !self.storage.meta().lost
            && has < index
            && !self.has_of_this_term(index)
        {
            let mut meta = self.storage.meta().clone();
            meta.lost = true;
            self.storage.set_meta(meta);
            self.term_sequence = self.storage.write_sequence();
            let text = format!(
                "the leader knows that this server had acknowledged more than its log has: its \
                 directory is an older copy, or its disk lost what it had flushed; it does not \
                 vote until it has the log through entry {index}"
            );
            self.outputs.push(Output::Event(Event::Trouble { text }));
        }
    }

    /// Returns whether the entry at an index is durable and of the current term. Then the log is
    /// the leader's through it (Raft paper, 5.3), however little a late append proves.
    fn has_of_this_term(&self, index: Index) -> bool {
        index <= self.storage.durable_index() && self.storage.term(index) == Some(self.term())
    }

    /// Ends the loss of the log once this server durably holds everything that the leader had when
    /// it learned of the loss. From then on, it counts and votes again.
    pub(super) fn recover_lost_log(&mut self) {
        if let RoleState::Follower(f) = &self.role
            && let Some(index) = f.recover_to
            && self.storage.meta().lost
            && f.verified.min(self.storage.durable_index()) >= index
        {
            let mut meta = self.storage.meta().clone();
            (meta.lost, meta.promised) = (false, 0);
            meta.committed = meta.committed.min(index);
            self.storage.set_meta(meta);
            self.term_sequence = self.storage.write_sequence();
        }
    }
}
