//! The follower: appends from the leader, and replies once they are durable.

use super::feeding::FeedState;
use crate::Configuration;
use crate::consensus::{Engine, Event, Fatal, Kind, MemberType, Output, RoleState, decode};
use crate::message::{AppendOutcome, Message, WireEntry};
use copycat_protocol::{Index, Now, ServerId, Term};
use copycat_storage::{AppendError, Meta};
use std::time::Duration;

/// Divisor of T: early candidates are spread over this fraction of it.
const EARLY_SPREAD: u32 = 3;

/// The state of a follower.
///
/// Invariant: the log equals the current leader's through `verified`, and durable matches were
/// reported to the leader through `acked_index` only.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Follower {
    pub(in crate::consensus) deadline: Duration,
    /// Time of the leader's last message.
    pub(in crate::consensus) led_at: Duration,
    pub(in crate::consensus) verified: Index,
    pub(in crate::consensus) acked_index: Index,
    pub(in crate::consensus) round: u64,
    pub(in crate::consensus) acked_round: u64,
    /// The highest index whose commit this server has asked the leader to announce.
    pub(in crate::consensus) requested_commit: Index,
    /// The leader's commit index, which may be above the last entry here.
    pub(in crate::consensus) leader_commit: Index,
    pub(in crate::consensus) recover_to: Option<Index>,
    reported_lost: bool,
    acked_configuration: Index,
    /// True if this server has let others stand for election since it last heard a leader.
    pub(in crate::consensus) gave_way: bool,
    /// The state of being fed, for a passive member.
    pub(in crate::consensus) feed: FeedState,
}

impl Follower {
    pub(in crate::consensus) fn new(deadline: Duration) -> Self {
        Self {
            deadline,
            led_at: Duration::ZERO,
            verified: 0,
            acked_index: 0,
            round: 0,
            acked_round: 0,
            requested_commit: 0,
            leader_commit: 0,
            recover_to: None,
            reported_lost: false,
            acked_configuration: 0,
            gave_way: false,
            feed: FeedState::default(),
        }
    }

    /// Resets the progress after the log was discarded.
    pub(in crate::consensus) fn forget_log(&mut self) {
        (self.verified, self.acked_index) = (0, 0);
        self.feed = FeedState::default();
    }
}

impl Engine {
    #[allow(clippy::too_many_arguments)] // the fields of one message
    pub(in crate::consensus) fn on_append(
        &mut self,
        now: Now,
        from: ServerId,
        (previous_index, previous_term): (Index, Term),
        entries: Vec<WireEntry>,
        commit: Index,
        round: u64,
        recover_to: Option<Index>,
    ) -> Result<(), Fatal> {
        self.follow(now, from);
        if let RoleState::Follower(f) = &mut self.role {
            f.round = f.round.max(round);
        }
        self.check_committed(previous_index, previous_term, commit)?;
        self.watch_commit(now, commit);
        if let Err((term, index)) = self.agree(previous_index, previous_term) {
            self.learn_commit(commit);
            // No append matches while this server fetches a snapshot, and it must not vote
            // meanwhile.
            self.accept_loss(recover_to, self.storage.last_index());
            self.reject_append(from, previous_index, term, index);
            return Ok(());
        }
        let arrived = previous_index + entries.len() as u64;
        let stored = self.store(now, previous_index, entries, commit)?;
        self.learn_commit(commit);
        if commit.min(stored) > self.commit {
            self.set_commit(commit.min(stored));
        }
        self.verify_committed(self.shared_commit());
        let RoleState::Follower(f) = &mut self.role else { unreachable!("`follow` made it one") };
        f.verified = f.verified.max(stored.min(arrived));
        if arrived > previous_index {
            f.feed.from = None;
        }
        f.recover_to = recover_to;
        let has = f.verified.min(self.storage.durable_index());
        self.accept_loss(recover_to, has);
        self.recover_lost_log();
        Ok(())
    }

    /// Counts the committed entries through `index` as matching, as far as the leader is known to
    /// have them: it wrote the last one, or has committed them too.
    ///
    /// The leader may have been deposed before they were committed (Raft paper, figure 8). This
    /// server cannot tell, because feeds and snapshots do not carry their sender's term.
    pub(in crate::consensus) fn verify_committed(&mut self, index: Index) {
        let is_leaders = self.storage.term(index) == Some(self.term());
        if let RoleState::Follower(f) = &mut self.role {
            let shared = if is_leaders { index } else { index.min(f.leader_commit) };
            f.verified = f.verified.max(shared);
        }
    }

    /// Checks that the log may continue after this entry. Otherwise, returns the term of the entry
    /// that is there (0 if there is none), with the first index of that term or the index after the
    /// last entry.
    pub(in crate::consensus) fn agree(
        &self,
        index: Index,
        term: Term,
    ) -> Result<(), (Term, Index)> {
        let last = self.storage.last_index();
        // At or below the commit index, the message was refused if the terms differ.
        if index <= self.commit || index <= last && self.storage.term(index) == Some(term) {
            return Ok(());
        }
        if index > last {
            return Err((0, last + 1));
        }
        let term = self.storage.term(index).unwrap_or(0);
        Err((term, self.storage.term_start(index).max(self.commit + 1)))
    }

    /// Follows the leader of the current term, from which a message has just arrived.
    pub(in crate::consensus) fn follow(&mut self, now: Now, from: ServerId) {
        assert!(
            !matches!(self.role, RoleState::Leader(_)),
            "members {} and {from} both lead term {}",
            self.id,
            self.term()
        );
        if !matches!(self.role, RoleState::Follower(_)) {
            self.become_follower(now, "another member leads the term");
        }
        if self.leader.is_none() {
            self.leader = Some(from);
            self.outputs.push(Output::Event(Event::Leader { leader: from, term: self.term() }));
            self.transferred(from);
        }
        if let RoleState::Follower(f) = &mut self.role {
            f.led_at = now.monotonic;
        }
        self.hear_leader(now);
    }

    /// Begins the election timeout anew.
    pub(in crate::consensus) fn hear_leader(&mut self, now: Now) {
        (self.heard, self.suspects) = (Some(now.monotonic), false);
        let deadline = now.monotonic + self.election_delay();
        if let RoleState::Follower(f) = &mut self.role {
            (f.deadline, f.gave_way) = (deadline, false);
        }
    }

    /// Handles a broken connection to the leader. Usually the leader's process died, so this
    /// follower asks for votes as soon as the others may grant them: T after the leader was last
    /// heard, plus a random share of T to keep candidates apart. A healthy leader is heard again
    /// before that, or is still heard by the others, which then refuse the poll.
    pub(in crate::consensus) fn lose_sight(&mut self, id: ServerId) {
        let (t, random) = (self.vote_timeout(), u32::try_from(self.draw() % 1024).unwrap_or(0));
        let Some(heard) = self.heard.filter(|_| self.leader == Some(id)) else { return };
        if let RoleState::Follower(f) = &mut self.role
            && !f.gave_way
        {
            f.deadline = f.deadline.min(heard + t + t / EARLY_SPREAD * random / 1024);
        }
    }

    fn learn_commit(&mut self, commit: Index) {
        if let RoleState::Follower(f) = &mut self.role {
            f.leader_commit = f.leader_commit.max(commit);
        }
    }

    /// Stores those of the given entries, a contiguous run, that are not here yet. Truncates the
    /// log only at a real conflict. Returns the index through which the log now equals the
    /// leader's. `commit` is the sender's commit index.
    pub(in crate::consensus) fn store(
        &mut self,
        now: Now,
        previous: Index,
        entries: Vec<WireEntry>,
        commit: Index,
    ) -> Result<Index, Fatal> {
        if previous + entries.len() as u64 >= self.commit {
            self.voters.disputed = None;
        }
        if self.is_skipping() {
            return Ok(previous);
        }
        let mut through = previous;
        for entry in entries {
            let index = entry.index;
            if !self.check_committed(index, entry.term, commit)? {
                return Ok(through);
            }
            if index > self.commit && index <= self.known_committed() {
                self.compare_committed(&entry)?;
            }
            let have = self.storage.term(index);
            if index > self.commit && have != Some(entry.term) {
                if have.is_some() && !self.cut(index - 1)? {
                    return Ok(through);
                }
                let configuration = if entry.kind == Kind::Configuration as u8 {
                    Some(
                        decode::<Configuration>(&entry.data)
                            .map_err(|e| Fatal::Malformed(index, e))?,
                    )
                } else {
                    None
                };
                let appended = match self.append_entry(&entry) {
                    Err(AppendError::Full(_)) if self.is_needed(now, index, commit) => {
                        self.append_anyway(&entry)
                    }
                    appended => appended,
                };
                match appended {
                    Ok(()) => {}
                    // The disk is full: entries that fit are acknowledged, and the rest is
                    // requested again.
                    Err(AppendError::Full(_)) => return Ok(through),
                    // No segment is large enough for this entry, so the leader should not have it
                    // either.
                    Err(e @ AppendError::TooLarge { .. }) => {
                        if self.too_large != index {
                            self.too_large = index;
                            self.complain("an entry of the leader's log is refused", e);
                        }
                        return Ok(through);
                    }
                    Err(e) => return Err(e.into()),
                }
                self.clock.note(entry.time, now);
                if let Some(configuration) = configuration {
                    self.configurations.push(index, configuration);
                }
            }
            through = index;
        }
        Ok(through)
    }

    /// Returns the index through which this server's log was recorded as committed.
    /// That says nothing about a log that was lost since.
    pub(in crate::consensus) fn known_committed(&self) -> Index {
        let meta = self.storage.meta();
        if meta.lost { 0 } else { meta.committed }
    }

    /// Returns false if a leader's entry has another term than one that is recorded as committed
    /// here. A deposed leader may have such an entry above its commit index, `commit`.
    ///
    /// # Errors
    /// Returns an error if the leader has committed that entry, so that this server's log stays as
    /// it is. Only servers on older copies of their directories elect such a leader.
    fn check_committed(&self, index: Index, term: Term, commit: Index) -> Result<bool, Fatal> {
        let is_known = (1..=self.known_committed()).contains(&index);
        let differs = is_known && self.storage.term(index).is_some_and(|own| own != term);
        if differs && index <= commit {
            return Err(Fatal::Forgotten(index));
        }
        Ok(!differs)
    }

    /// Compares the whole entry. The terms may be equal, because servers on older copies use the
    /// same ones again.
    ///
    /// # Errors
    /// Returns an error if the entries differ.
    fn compare_committed(&self, entry: &WireEntry) -> Result<(), Fatal> {
        match self.storage.get(entry.index) {
            Ok(Some(own)) if own != entry.borrow() => Err(Fatal::Forgotten(entry.index)),
            _ => Ok(()),
        }
    }

    /// Drops the entries above `last`, and the configurations in them. Returns false and changes
    /// nothing if the disk has no room for it.
    fn cut(&mut self, last: Index) -> Result<bool, Fatal> {
        assert!(last >= self.commit, "cut at {last} below the commit index {}", self.commit);
        match self.storage.truncate(last) {
            Ok(()) => {}
            Err(AppendError::Full(_)) => return Ok(false),
            Err(e) => return Err(e.into()),
        }
        self.recent.clear();
        self.repairs.withheld = self.repairs.withheld.min(last);
        self.configurations.roll_back(last);
        // A feed may replace entries that a deposed leader sent.
        if let RoleState::Follower(f) = &mut self.role {
            f.verified = f.verified.min(last);
        }
        Ok(true)
    }

    pub(in crate::consensus) fn reject_append(
        &mut self,
        to: ServerId,
        previous_index: Index,
        term: Term,
        index: Index,
    ) {
        let wants = if matches!(self.role, RoleState::Follower(_)) { self.wants() } else { 0 };
        let mut round = 0;
        if let RoleState::Follower(f) = &mut self.role {
            // A deposed leader may get this reply, too, but the current one waits for its own.
            if self.leader == Some(to) {
                f.acked_round = f.round;
            }
            round = f.round;
        }
        let outcome =
            AppendOutcome::Rejected { previous_index, conflict_term: term, conflict_index: index };
        let (start, lost) = (self.start, self.storage.meta().lost);
        let (digest, configuration) = (self.durable_digest(), self.configuration_durable);
        let (term, is_full) = (self.term(), self.room.is_full);
        let reply = Message::AppendReply {
            term,
            start,
            round,
            outcome,
            wants,
            lost,
            digest,
            configuration,
            is_full,
        };
        self.promise(to, reply);
    }

    /// Returns the highest index whose commit this server must hear of at once. A server that
    /// listens for changes needs to hear of every commit.
    pub(in crate::consensus) fn wants(&self) -> Index {
        if self.listening { Index::MAX } else { self.reads.wants().max(self.feeding.wants()) }
    }

    /// Returns the latest digest of a state that this server will reach again after a power cut;
    /// `(0, 0)` if there is none.
    fn durable_digest(&self) -> (Index, u32) {
        Some(self.seen().last_digest)
            .filter(|&(index, _)| index <= self.storage.durable_index())
            .unwrap_or_default()
    }

    /// Reports to the leader what has become durable, the last round that was heard, and the index
    /// that requests here wait for.
    pub(in crate::consensus) fn acknowledge(&mut self) {
        self.acknowledge_feed();
        let Some(leader) = self.leader else { return };
        let votes = self.may_be(MemberType::Active);
        let term_durable = self.storage.durable_sequence() >= self.term_sequence;
        let durable = self.storage.durable_index();
        let Meta { term, lost, .. } = *self.storage.meta();
        let (wants, digest) = (self.wants(), self.durable_digest());
        let (start, configuration, is_full) =
            (self.start, self.configuration_durable, self.room.is_full);
        let RoleState::Follower(f) = &mut self.role else { return };
        let matched = f.verified.min(durable);
        // The leader needs no reply for each entry of a nonvoting member, but one for each
        // configuration that it sent to it.
        let configured = configuration > f.acked_configuration;
        let news = f.round > f.acked_round || lost != f.reported_lost;
        let news = news
            || if votes {
                matched > f.acked_index || wants > f.requested_commit
            } else {
                configured
            };
        if !news || !term_durable {
            return;
        }
        (f.acked_index, f.acked_round, f.requested_commit, f.reported_lost) =
            (matched, f.round, wants, lost);
        f.acked_configuration = configuration;
        let outcome = AppendOutcome::Matched(matched);
        let round = f.round;
        let reply = Message::AppendReply {
            term,
            start,
            round,
            outcome,
            wants,
            lost,
            digest,
            configuration,
            is_full,
        };
        self.send(leader, reply);
    }
}
