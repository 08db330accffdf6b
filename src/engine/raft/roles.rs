//! Terms and roles (paper, 5.1), and the way of each input to the role that handles it.

use super::after_flush::Action;
use super::replication::follower::{Append, Follower};
use super::replication::leader::{AppendReply, Leader};
use super::{Grace, Notice, Raft, RoleState, Sender, Traffic};
use crate::events::Event;
use crate::fatal::Fatal;
use crate::log::Position;
use crate::message::{AppendOutcome, Message};
use copycat_protocol::format::Feature;
use copycat_protocol::ids::number_by_time;
use copycat_protocol::{CompactionMode, Kind, Now, Role, ServerId, Term, encode};
use copycat_storage::{AppendError, Meta, Persisted};
use std::time::Duration;

impl Raft {
    /// Handles a message that has passed [validation](super::validation).
    pub(crate) fn step(&mut self, now: Now, sender: Sender, message: Message) -> Result<(), Fatal> {
        let from = sender.id;
        match message {
            // Committed entries are the same in every term, so these messages carry none.
            Message::Feed { previous_index, previous_term, entries, commit } => {
                let previous = Position { term: previous_term, index: previous_index };
                self.on_feed(now, from, previous, entries, commit)?;
            }
            Message::FeedReply { incarnation, outcome, wants } => {
                self.on_feed_reply(now, from, incarnation, outcome, wants);
            }
            Message::FeedRequest { incarnation, index } => {
                self.on_feed_request(now, from, incarnation, index);
            }
            // These do not change the term by themselves: a pre-vote only asks, and a vote is
            // refused while a leader is heard (dissertation, 4.2.3).
            Message::PreVote { term, last_index, last_term } => {
                self.on_pre_vote(now, from, term, Position { term: last_term, index: last_index });
            }
            Message::PreVoteReply { granted: true, term } => {
                self.on_pre_vote_granted(now, from, term);
            }
            Message::Vote { term, last_index, last_term, transfer } => {
                // A nonvoting server cannot depose a leader that is still heard.
                let transfer = transfer && self.configurations.have_voter(from, sender.identity);
                let end = Position { term: last_term, index: last_index };
                self.on_vote(now, from, term, end, transfer);
            }
            // An outdated leader gets a reply. Otherwise, a server with a higher term would be
            // stranded (etcd #5451).
            Message::Append { term, previous_index, .. } if term < self.term() => {
                let conflict_index = self.log.last_index() + 1;
                let outcome =
                    AppendOutcome::Rejected { previous_index, conflict_term: 0, conflict_index };
                self.reject_append(from, outcome);
            }
            _ if message.term() < self.term() => {}
            _ => {
                self.raise_term(now, message.term());
                self.step_in_term(now, from, message)?;
            }
        }
        Ok(())
    }

    /// Handles a message of the current term.
    fn step_in_term(&mut self, now: Now, from: ServerId, message: Message) -> Result<(), Fatal> {
        match message {
            Message::Append {
                term: _,
                previous_index,
                previous_term,
                entries,
                commit,
                round,
                recover_to,
                digest,
                global,
            } => {
                self.agreed_digest = self.agreed_digest.max(digest);
                self.global_index = self.global_index.max(global);
                let previous = Position { term: previous_term, index: previous_index };
                self.on_append(now, from, Append { previous, entries, commit, round, recover_to })?;
            }
            Message::AppendReply {
                term: _,
                incarnation,
                round,
                outcome,
                wants,
                lost,
                digest,
                configuration,
                is_full,
            } => {
                let reply = AppendReply {
                    incarnation,
                    round,
                    outcome,
                    wants,
                    lost,
                    digest,
                    configuration,
                    is_full,
                };
                self.on_append_reply(now, from, &reply);
            }
            Message::Configure { index, configuration, .. } => {
                self.on_configure(now, from, index, *configuration);
            }
            Message::VoteReply { granted: true, .. } => self.on_vote_granted(now, from),
            Message::TimeoutNow { .. } => self.on_timeout_now(now, from),
            // A refused vote tells only its term.
            _ => {}
        }
        Ok(())
    }

    /// Acts on the timeouts that have passed.
    pub(crate) fn tick(&mut self, now: Now) {
        match &self.role {
            RoleState::Follower(follower) if now.monotonic >= follower.deadline => {
                self.on_election_timeout(now);
            }
            RoleState::Candidate(candidate) if now.monotonic >= candidate.deadline => {
                self.start_pre_vote(now, "the election was not won");
            }
            RoleState::Leader(_) => self.tick_leader(now),
            _ => {}
        }
    }

    /// Returns the time at which Raft must act next, even without any input.
    pub(crate) fn deadline(&self) -> Duration {
        let of_role = match &self.role {
            RoleState::Follower(follower) => follower.deadline,
            RoleState::Candidate(candidate) => candidate.deadline,
            RoleState::Leader(leader) => leader.deadline(),
        };
        let others = [self.feeder.deadline(), self.next_feed_request(), self.widen_round_at()];
        others.into_iter().flatten().fold(of_role, Duration::min)
    }

    /// Handles the end of a flush.
    pub(crate) fn on_persisted(&mut self, now: Now, persisted: Persisted) {
        self.log.persisted(persisted);
        self.log.latency.end(now, self.configurations.flush_timeout());
        self.stored_configuration.note_flush(&self.log);
        for action in self.after_flush.take_due(self.log.durable_sequence(), self.term()) {
            match action {
                Action::Send { to, message } => self.outbox.send(to, message),
                Action::CountOwnVote => self.on_vote_granted(now, self.id),
            }
        }
        self.recover_lost_log();
    }

    /// Handles a broken connection to a member.
    pub(crate) fn on_disconnected(&mut self, now: Now, id: ServerId) {
        self.on_member_disconnected(now, id);
        self.on_leader_disconnected(id);
    }

    /// Puts off the timeouts for a peer whose bytes flow; see [`Grace`].
    pub(crate) fn on_traffic(&mut self, now: Now, peer: ServerId, traffic: Traffic) {
        let grace = Grace::new(now.monotonic, self.election_timeout());
        match &mut self.role {
            // Either a heartbeat or its answer waits.
            RoleState::Leader(leader) => {
                if let Some(progress) = leader.progress.get_mut(&peer)
                    && now.monotonic < grace.until(progress.answered.unwrap_or(leader.since))
                {
                    progress.heard = now.monotonic;
                }
            }
            RoleState::Follower(follower) if traffic == Traffic::Incoming => {
                follower.feed.extend(grace);
                if self.leader == Some(peer) && now.monotonic < grace.until(follower.led_at) {
                    self.reset_election_timeout(now);
                }
            }
            RoleState::Follower(_) | RoleState::Candidate(_) => {}
        }
    }

    pub(crate) fn role(&self) -> Role {
        match self.role {
            RoleState::Follower(_) => Role::Follower,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    pub(crate) fn is_follower(&self) -> bool {
        self.role() == Role::Follower
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Returns the state of this server as the leader, if it leads.
    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        if let RoleState::Leader(leader) = &self.role { Some(leader) } else { None }
    }

    /// Adopts a term if it is higher than the current one, as a follower that has not voted in it.
    pub(crate) fn raise_term(&mut self, now: Now, term: Term) {
        if term > self.term() {
            self.set_vote(term, 0);
            self.become_follower(now, "a higher term was seen");
        }
    }

    /// Records a term and the vote in it, which is 0 for none.
    pub(super) fn set_vote(&mut self, term: Term, vote: ServerId) {
        let meta = self.log.meta();
        assert!(term >= meta.term, "term regression {} -> {term}", meta.term);
        assert!(
            term > meta.term || meta.vote == 0 || meta.vote == vote,
            "second vote in term {term}: {} and {vote}",
            meta.vote
        );
        self.set_meta(Meta { term, vote, ..meta.clone() });
    }

    /// Changes the meta record in a way that must be durable before this server replies again.
    pub(crate) fn set_meta(&mut self, meta: Meta) {
        self.log.set_meta(meta);
        self.term_sequence = self.log.write_sequence();
    }

    pub(super) fn is_term_durable(&self) -> bool {
        self.log.durable_sequence() >= self.term_sequence
    }

    /// Sends a message once the last change of term or vote is durable.
    pub(super) fn send_when_durable(&mut self, to: ServerId, message: Message) {
        if self.is_term_durable() {
            self.outbox.send(to, message);
        } else {
            self.after_flush.add(self.term_sequence, self.term(), Action::Send { to, message });
        }
    }

    /// Becomes a follower. This is the only place where a server does so.
    pub(crate) fn become_follower(&mut self, now: Now, reason: &'static str) {
        let was = self.role();
        let follower = Follower::new(now.monotonic + self.first_election_delay(now));
        let before = std::mem::replace(&mut self.role, RoleState::Follower(follower));
        self.leader = None;
        if let RoleState::Leader(leader) = before {
            let changes = leader.changes.iter().map(|queued| queued.id).collect();
            self.notices
                .push_back(Notice::SteppedDown { position: self.outbox.position(), changes });
        }
        if was != Role::Follower {
            self.report_role(reason);
        }
    }

    /// Becomes the leader, after a majority has voted for this server in its term. This is the only
    /// place where a server does so.
    ///
    /// A leader cannot tell which entries of earlier terms are committed before it has committed
    /// one of its own, so it appends one at once (paper, 8).
    pub(super) fn become_leader(&mut self, now: Now) {
        let others = self.configuration().members.keys().copied().filter(|&id| id != self.id);
        let leader = Leader::new(now, others, self.log.last_index(), self.election_timeout());
        self.role = RoleState::Leader(Box::new(leader));
        self.leader = Some(self.id);
        self.report_role("a majority voted for it");
        self.note_predecessor(now);
        self.fail_transfer_request();
        let has_wall_time = Feature::TimedFences.is_in(self.configuration().feature_level.used)
            && number_by_time(now.wall).is_some();
        let data = if has_wall_time { encode(&now.wall) } else { Vec::new() };
        let Ok(first) = self.append(now, Kind::Initialize, CompactionMode::Release, data) else {
            return self
                .become_follower(now, "its disk has no room for the first entry of its term");
        };
        if let Some(leader) = self.role.leader_mut() {
            leader.progress.values_mut().for_each(|progress| progress.next_index = first);
        }
        self.notices.push_back(Notice::Elected);
    }

    pub(super) fn report_role(&mut self, reason: &'static str) {
        self.outbox.report(Event::Role { role: self.role(), term: self.term(), reason });
    }

    /// See [`Engine::skip_indexes`](crate::Engine::skip_indexes).
    pub(crate) fn skip_indexes(&mut self, now: Now, count: u64) -> Result<(), AppendError> {
        assert!(self.is_alone(), "entries without an election");
        self.set_vote(self.term() + 1, self.id);
        let skipped = (0..count).try_for_each(|_| {
            let index = self.append_tick(now)?;
            self.log.evict_below(index + 1);
            Ok(())
        });
        self.log.mark_resumed();
        skipped
    }
}
