//! The follower's side of replication: it stores the leader's entries, and replies once they are
//! durable.
//!
//! One reply covers all appends that a flush has made durable, so an append has no reply of its
//! own unless it is rejected.
//!
//! The paper assumes that a disk keeps what it has flushed. A server whose disk has not done so has
//! *lost* its log: it neither votes nor counts until it has that again; see [`Raft::accept_loss`].

use super::feeding::FeedState;
use crate::events::Event;
use crate::fatal::Fatal;
use crate::log::Position;
use crate::message::{AppendOutcome, Message, WireEntry};
use crate::raft::{Configuration, Raft, RoleState, random};
use copycat_protocol::{Index, Kind, MemberType, Now, ServerId, decode};
use copycat_storage::{AppendError, Meta, SnapshotInfo};
use std::time::Duration;

/// The state of a follower.
///
/// Invariant: the log equals the current leader's through `verified`, and durable matches were
/// reported to the leader through `acked_index` only.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::raft) struct Follower {
    /// The end of the election timeout.
    pub(in crate::raft) deadline: Duration,
    /// True if this server has let others stand for election since it last heard a leader.
    pub(in crate::raft) gave_way: bool,
    /// The time of the leader's last message.
    pub(in crate::raft) led_at: Duration,
    pub(in crate::raft) verified: Index,
    /// The leader's commit index, which may be above the last entry here.
    pub(in crate::raft) leader_commit: Index,
    /// The leader's latest round of heartbeats.
    round: u64,
    /// The index through which this server must have the log again, if it has lost it.
    recover_to: Option<Index>,
    acked_index: Index,
    acked_round: u64,
    acked_configuration: Index,
    /// The highest index whose commit this server has asked the leader to announce.
    requested_commit: Index,
    reported_lost: bool,
    /// The state of being fed, for a passive member.
    pub(in crate::raft) feed: FeedState,
}

impl Follower {
    pub(in crate::raft) fn new(deadline: Duration) -> Self {
        Self { deadline, ..Self::default() }
    }

    /// Makes the next replies report the whole log again.
    fn forget_acknowledgements(&mut self) {
        self.acked_index = 0;
        self.feed.acked_index = 0;
    }
}

/// The fields of a [`Message::Append`] that concern the log.
pub(in crate::raft) struct Append {
    pub(in crate::raft) previous: Position,
    pub(in crate::raft) entries: Vec<WireEntry>,
    pub(in crate::raft) commit: Index,
    pub(in crate::raft) round: u64,
    pub(in crate::raft) recover_to: Option<Index>,
}

impl Raft {
    /// Handles an append of the current term's leader (paper, figure 2).
    pub(in crate::raft) fn on_append(
        &mut self,
        now: Now,
        from: ServerId,
        append: Append,
    ) -> Result<(), Fatal> {
        let Append { previous, entries, commit, round, recover_to } = append;
        self.follow(now, from);
        let follower = self.follower();
        follower.round = follower.round.max(round);
        follower.leader_commit = follower.leader_commit.max(commit);
        self.log.check_recorded_commit(previous, commit)?;
        if let Some(rejection) = self.find_conflict(previous) {
            // No append matches while this server fetches a snapshot, and it must not vote
            // meanwhile.
            self.accept_loss(recover_to, self.log.last_index());
            self.reject_append(from, rejection);
            return Ok(());
        }
        let arrived = previous.index + entries.len() as u64;
        let stored = self.store_entries(now, previous.index, entries, commit)?;
        // Entries beyond `stored` may be of a deposed leader, so they must not be committed.
        if commit.min(stored) > self.commit {
            self.set_commit(commit.min(stored));
        }
        self.verify_committed(self.log.shared_commit(self.commit));
        let durable = self.log.durable_index();
        let follower = self.follower();
        follower.verified = follower.verified.max(stored.min(arrived));
        if arrived > previous.index {
            follower.feed.from = None;
        }
        follower.recover_to = recover_to;
        let has = follower.verified.min(durable);
        self.accept_loss(recover_to, has);
        self.recover_lost_log();
        Ok(())
    }

    /// Follows the leader of the current term, from which a message has just arrived.
    pub(in crate::raft) fn follow(&mut self, now: Now, from: ServerId) {
        assert!(!self.is_leader(), "members {} and {from} both lead term {}", self.id, self.term());
        if !self.is_follower() {
            self.become_follower(now, "another member leads the term");
        }
        if self.leader.is_none() {
            self.leader = Some(from);
            self.outbox.report(Event::Leader { leader: from, term: self.term() });
            self.on_new_leader(from);
        }
        self.follower().led_at = now.monotonic;
        self.reset_election_timeout(now);
    }

    fn follower(&mut self) -> &mut Follower {
        self.role.follower_mut().expect("`follow` has made it one")
    }

    /// The consistency check (paper, 5.3): returns a rejection unless this log has the entry at
    /// `previous`. If it has, the two logs are equal up to there.
    pub(super) fn find_conflict(&self, previous: Position) -> Option<AppendOutcome> {
        let previous_index = previous.index;
        let last = self.log.last_index();
        // At or below the commit index, validation has refused the message if the terms differ.
        if previous_index <= self.commit {
            return None;
        }
        if previous_index > last {
            let conflict_index = last + 1;
            return Some(AppendOutcome::Rejected {
                previous_index,
                conflict_term: 0,
                conflict_index,
            });
        }
        let own_term = self.log.term(previous_index);
        (own_term != Some(previous.term)).then(|| AppendOutcome::Rejected {
            previous_index,
            conflict_term: own_term.unwrap_or(0),
            conflict_index: self.log.term_start(previous_index).max(self.commit + 1),
        })
    }

    /// Stores those of the given entries, a contiguous run after `previous`, that are not here yet.
    /// Returns the index through which the log now equals the sender's, whose commit index is
    /// `commit`.
    ///
    /// The log is truncated only at a real conflict. A late or repeated append must not take back
    /// entries that were acknowledged.
    pub(crate) fn store_entries(
        &mut self,
        now: Now,
        previous: Index,
        entries: Vec<WireEntry>,
        commit: Index,
    ) -> Result<Index, Fatal> {
        if previous + entries.len() as u64 >= self.commit {
            self.disputed = None;
        }
        if !self.log.accepts_entries() {
            return Ok(previous);
        }
        let mut through = previous;
        for entry in entries {
            let index = entry.index;
            if !self.log.check_recorded_commit(Position { term: entry.term, index }, commit)? {
                break;
            }
            if index > self.commit {
                self.log.compare_with_recorded(&entry)?;
                let is_here = self.log.term(index) == Some(entry.term);
                if !is_here && !self.store_entry(now, &entry, commit)? {
                    break;
                }
            }
            through = index;
        }
        Ok(through)
    }

    /// Puts an entry at its index, in the place of a conflicting one and all after that. Returns
    /// false if the log refuses it. The sender then repeats it.
    fn store_entry(&mut self, now: Now, entry: &WireEntry, commit: Index) -> Result<bool, Fatal> {
        let index = entry.index;
        if self.log.term(index).is_some() && !self.truncate_after(index - 1)? {
            return Ok(false);
        }
        let configuration: Option<Configuration> = match entry.kind == Kind::Configuration as u8 {
            true => Some(decode(&entry.data).map_err(|e| Fatal::Malformed(index, e))?),
            false => None,
        };
        let timeout = || self.configurations.settings().election_timeout;
        match self.log.append_received(now.monotonic, entry, commit, timeout) {
            Ok(()) => {}
            Err(AppendError::Full(_)) => return Ok(false),
            // No segment is large enough for this entry, so the leader should not have it either.
            Err(error @ AppendError::TooLarge { .. }) => {
                if std::mem::replace(&mut self.oversized, index) != index {
                    self.outbox.warn_of("an entry of the leader's log is refused", error);
                }
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        self.clock.note(entry.time, now);
        if let Some(configuration) = configuration {
            self.configurations.push(index, configuration);
        }
        Ok(true)
    }

    /// Drops the entries above `last`, and the configurations in them. Returns false and changes
    /// nothing if the log refuses.
    fn truncate_after(&mut self, last: Index) -> Result<bool, Fatal> {
        assert!(last >= self.commit, "cut at {last} below the commit index {}", self.commit);
        match self.log.truncate_after(last) {
            Ok(()) => {}
            Err(AppendError::Full(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.configurations.roll_back(last);
        // A feed may replace entries that a deposed leader sent.
        if let Some(follower) = self.role.follower_mut() {
            follower.verified = follower.verified.min(last);
        }
        Ok(true)
    }

    /// Counts the committed entries through `index` as matching, as far as the leader is known to
    /// have them: it wrote the last one, or has committed them too.
    ///
    /// The leader may have been deposed before they were committed (paper, figure 8). This server
    /// cannot tell, because feeds and snapshots do not carry their sender's term.
    pub(super) fn verify_committed(&mut self, index: Index) {
        let is_leaders = self.log.term(index) == Some(self.term());
        if let Some(follower) = self.role.follower_mut() {
            let shared = if is_leaders { index } else { index.min(follower.leader_commit) };
            follower.verified = follower.verified.max(shared);
        }
    }

    pub(in crate::raft) fn reject_append(&mut self, to: ServerId, rejection: AppendOutcome) {
        let wants = if self.is_follower() { self.wanted_commit() } else { 0 };
        let mut round = 0;
        if let Some(follower) = self.role.follower_mut() {
            // A deposed leader may get this reply, too, but the current one waits for its own.
            if self.leader == Some(to) {
                follower.acked_round = follower.round;
            }
            round = follower.round;
        }
        self.send_when_durable(to, self.append_reply(round, rejection, wants));
    }

    /// Reports to the leader what has become durable, the last round that was heard, and the index
    /// that requests here wait for.
    pub(crate) fn acknowledge(&mut self) {
        self.acknowledge_feed();
        let Some(leader) = self.leader else { return };
        if !self.is_follower() || !self.is_term_durable() {
            return;
        }
        let may_be_voter = self.may_be(MemberType::Active);
        let durable = self.log.durable_index();
        let lost = self.log.meta().lost;
        let wants = self.wanted_commit();
        let configuration = self.stored_configuration.durable;
        let follower = self.follower();
        let matched = follower.verified.min(durable);
        // The leader needs no reply for each entry of a nonvoting member, but one for each
        // configuration that it sent to it.
        let has_advanced = match may_be_voter {
            true => matched > follower.acked_index || wants > follower.requested_commit,
            false => configuration > follower.acked_configuration,
        };
        let round = follower.round;
        if !has_advanced && round <= follower.acked_round && lost == follower.reported_lost {
            return;
        }
        follower.acked_index = matched;
        follower.acked_round = round;
        follower.acked_configuration = configuration;
        follower.requested_commit = wants;
        follower.reported_lost = lost;
        self.outbox.send(leader, self.append_reply(round, AppendOutcome::Matched(matched), wants));
    }

    fn append_reply(&self, round: u64, outcome: AppendOutcome, wants: Index) -> Message {
        // The digest must be of a state that this server will reach again after a power cut.
        let (digested, _) = self.machine.digest;
        let is_durable = digested <= self.log.durable_index();
        Message::AppendReply {
            term: self.term(),
            incarnation: self.incarnation,
            round,
            outcome,
            wants,
            lost: self.log.meta().lost,
            digest: if is_durable { self.machine.digest } else { (0, 0) },
            configuration: self.stored_configuration.durable,
            is_full: self.log.is_full(),
        }
    }

    /// Returns the highest index whose commit this server must hear of at once.
    pub(super) fn wanted_commit(&self) -> Index {
        self.awaited.max(self.feeder.wanted_commit())
    }

    /// Returns the highest commit index that the current leader has sent to this follower, or 0.
    pub(crate) fn leader_commit(&self) -> Index {
        if let RoleState::Follower(follower) = &self.role { follower.leader_commit } else { 0 }
    }

    /// Stops voting after the leader has reported that this server lacks entries that it had
    /// acknowledged, which its own files do not show. It votes again once it has the log through
    /// `recover_to`. `has` is the index through which it may have that log now.
    fn accept_loss(&mut self, recover_to: Option<Index>, has: Index) {
        let Some(index) = recover_to else { return };
        // With a durable entry of the current term, the log is the leader's through it (paper,
        // 5.3), however little a late append proves.
        let is_here =
            index <= self.log.durable_index() && self.log.term(index) == Some(self.term());
        if !self.log.meta().lost && has < index && !is_here {
            self.set_meta(Meta { lost: true, ..self.log.meta().clone() });
            self.outbox.warn(format!(
                "the leader knows that this server had acknowledged more than its log has: its \
                 directory is an older copy, or its disk lost what it had flushed; it does not \
                 vote until it has the log through entry {index}"
            ));
        }
    }

    /// Ends the loss of the log once this server durably holds everything that the leader had when
    /// it learned of the loss. From then on, it counts and votes again.
    pub(in crate::raft) fn recover_lost_log(&mut self) {
        if let RoleState::Follower(follower) = &self.role
            && let Some(index) = follower.recover_to
            && self.log.meta().lost
            && follower.verified.min(self.log.durable_index()) >= index
        {
            let meta = self.log.meta();
            let committed = meta.committed.min(index);
            self.set_meta(Meta { lost: false, promised: 0, committed, ..meta.clone() });
        }
    }

    /// Handles the offer of a snapshot whose last entry is in the log, and thus committed.
    pub(crate) fn on_needless_snapshot(&mut self, index: Index) {
        let committed = index.max(self.log.shared_commit(self.commit));
        if committed > self.commit {
            self.set_commit(committed);
        }
        self.verify_committed(committed);
        if let Some(follower) = self.role.follower_mut() {
            follower.forget_acknowledgements();
        }
    }

    /// Forgets the entries of a log that a snapshot has replaced, and with them their uncommitted
    /// configurations, even those below the snapshot.
    pub(crate) fn on_log_replaced(&mut self) {
        self.log.note_replaced();
        self.configurations.roll_back(0);
    }

    /// Continues after a snapshot that has replaced the log (paper, 7).
    pub(crate) fn continue_after_snapshot(&mut self, now: Now, snapshot: SnapshotInfo) {
        self.clock.note(snapshot.time, now);
        self.set_commit(snapshot.index);
        if let Some(follower) = self.role.follower_mut() {
            follower.verified = 0;
            follower.forget_acknowledgements();
        }
        self.verify_committed(snapshot.index);
    }

    /// Begins anew, after the log was discarded without a replacement.
    pub(crate) fn on_log_discarded(&mut self) {
        self.on_log_replaced();
        // Everything that was reported about the discarded log is now void, even if it arrives
        // late.
        self.incarnation = random::successor(self.incarnation);
        self.commit = 0;
        self.agreed_digest = (0, 0);
        if let Some(follower) = self.role.follower_mut() {
            follower.verified = 0;
            follower.acked_index = 0;
            follower.feed = FeedState::default();
        }
    }
}
