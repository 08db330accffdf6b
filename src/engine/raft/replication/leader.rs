//! The leader's side of replication: appends, their replies, and commits.
//!
//! A commit needs only a majority. The voters that are furthest ahead form it, and get each entry
//! at once. The others get theirs at most once per [`Options::append_pace`](crate::Options), which
//! saves them most of their flushes. If a voter of the majority stalls, one of the others is ahead
//! of it after that time, and takes its place.

use super::OfferSnapshot;
use super::progress::Progress;
use super::quorum::reached_by_majority;
use crate::events::Event;
use crate::fatal::Fatal;
use crate::message::{AppendOutcome, Message};
use crate::options::planted;
use crate::raft::election::transfer::Transfer;
use crate::raft::election::transfer_backoff::SETTLE_TIMEOUTS;
use crate::raft::membership::QueuedChange;
use crate::raft::reads::Rounds;
use crate::raft::{Notice, Raft};
use copycat_protocol::{Index, MemberStatus, MemberType, Now, ServerId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Maximum number of messages with entries to one member per `poll`. A member that is far behind
/// catches up over several polls.
const APPENDS_PER_POLL: usize = 4;

/// The state of a leader. Other parts can only read it.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Leader {
    /// The entry that requests wait for: the first of the term, or the last that begins a cluster.
    pub(crate) ready_index: Index,
    /// The time at which it became the leader.
    pub(crate) since: Duration,
    /// The progress of each other member.
    pub(crate) progress: BTreeMap<ServerId, Progress>,
    /// The latest state digest of each member, with its index.
    pub(crate) digests: BTreeMap<ServerId, (Index, u32)>,
    pub(in crate::raft) rounds: Rounds,
    pub(in crate::raft) transfer: Option<Transfer>,
    /// The earliest time at which leadership is handed to a preferred voter.
    pub(in crate::raft) prefer_at: Duration,
    /// Changes of the configuration that wait until the last one is committed.
    pub(in crate::raft) changes: VecDeque<QueuedChange>,
    heartbeat_at: Duration,
    /// The time at which entries that are held back must leave.
    held_until: Option<Duration>,
    /// The time of the last tick.
    ticked_at: Duration,
}

impl Leader {
    /// Creates the state of a new leader of these other members. `last` is its last index.
    pub(in crate::raft) fn new(
        now: Now,
        others: impl Iterator<Item = ServerId>,
        last: Index,
        election_timeout: Duration,
    ) -> Self {
        Self {
            ready_index: last + 1,
            since: now.monotonic,
            progress: others.map(|id| (id, Progress::new(last, now.monotonic))).collect(),
            digests: BTreeMap::new(),
            rounds: Rounds::default(),
            transfer: None,
            prefer_at: now.monotonic + election_timeout * SETTLE_TIMEOUTS,
            changes: VecDeque::new(),
            heartbeat_at: now.monotonic,
            held_until: None,
            ticked_at: now.monotonic,
        }
    }

    /// Returns the time at which the leader must act next.
    pub(in crate::raft) fn deadline(&self) -> Duration {
        let others = [self.transfer.as_ref().map(|transfer| transfer.deadline), self.held_until];
        others.into_iter().flatten().fold(self.heartbeat_at, Duration::min)
    }

    /// Brings the next heartbeats forward, unless all members that answer have just done so.
    pub(in crate::raft) fn send_heartbeats_now(&mut self, now: Duration) {
        if self.progress.values().any(|progress| progress.answered.is_some_and(|at| at < now)) {
            self.heartbeat_at = self.heartbeat_at.min(now);
        }
    }

    /// Begins to count by a shorter election timeout. Until now, members were asked too rarely for
    /// it, so the available ones count as just heard.
    pub(in crate::raft) fn shorten_timeout(
        &mut self,
        now: Duration,
        is_available: impl Fn(ServerId) -> bool,
    ) {
        self.heartbeat_at = now;
        self.ticked_at = now;
        for (_, progress) in self.progress.iter_mut().filter(|(id, _)| is_available(**id)) {
            progress.heard = now;
        }
    }
}

/// The fields of a [`Message::AppendReply`].
pub(in crate::raft) struct AppendReply {
    pub(in crate::raft) incarnation: u64,
    pub(in crate::raft) round: u64,
    pub(in crate::raft) outcome: AppendOutcome,
    pub(in crate::raft) wants: Index,
    pub(in crate::raft) lost: bool,
    pub(in crate::raft) digest: (Index, u32),
    pub(in crate::raft) configuration: Index,
    pub(in crate::raft) is_full: bool,
}

impl Raft {
    /// Sends heartbeats when they are due. A leader that hears no majority steps down, so that its
    /// clients look for another (dissertation, 6.2).
    pub(in crate::raft) fn tick_leader(&mut self, now: Now) {
        if !self.hears_quorum(now) && !planted!(self.options, NoCheckQuorum) {
            return self.become_follower(now, "no majority was heard for an election timeout");
        }
        self.note_suspension(now);
        if self.has_hung_disk(now) {
            return self.become_follower(now, "its disk does not finish a flush");
        }
        let interval = self.heartbeat_interval();
        let Some(leader) = self.role.leader_mut() else { return };
        let has_failed = leader.transfer.take_if(|transfer| now.monotonic >= transfer.deadline);
        let is_due = now.monotonic >= leader.heartbeat_at;
        if is_due {
            leader.heartbeat_at = now.monotonic + interval;
            self.start_round(now);
        }
        if has_failed.is_some() {
            self.fail_transfer_request();
        }
    }

    /// Notices that this leader has not run for an election timeout. Other voters mostly depose it
    /// then, but not if they slept, too. It leads on, since a new term would restart all timeouts
    /// of the state machine, and short stalls could put them off for ever.
    fn note_suspension(&mut self, now: Now) {
        let Some(leader) = self.role.leader_mut() else { return };
        let slept = now.monotonic.saturating_sub(leader.ticked_at);
        leader.ticked_at = now.monotonic;
        if slept > self.election_timeout() {
            let slept_ms = u64::try_from(slept.as_millis()).unwrap_or(u64::MAX);
            let since = self.clock.leader_time(now).saturating_sub(slept_ms);
            self.notices.push_back(Notice::Suspended { since });
        }
    }

    /// Sends each member the entries that it lacks, within the window, and at least a heartbeat if
    /// a new round or a waiting reader requires one.
    pub(crate) fn replicate(&mut self, now: Now, offer: OfferSnapshot<'_>) -> Result<(), Fatal> {
        let Some(leader) = self.as_leader() else { return Ok(()) };
        let members: Vec<ServerId> = leader.progress.keys().copied().collect();
        self.widen_round(now);
        let mut next_due = None;
        for id in members {
            if self.configuration().is_voter(id) {
                let held_until = self.held_until(now, id);
                next_due = next_due.into_iter().chain(held_until).min();
                self.replicate_to_voter(now, id, held_until.is_some(), offer)?;
            } else if self.take_heartbeat_for(id) {
                self.send_configuration(id);
                self.send_append(now, id, 0)?;
            }
        }
        if let Some(leader) = self.role.leader_mut() {
            leader.held_until = next_due;
        }
        Ok(())
    }

    fn replicate_to_voter(
        &mut self,
        now: Now,
        id: ServerId,
        holds_entries: bool,
        offer: OfferSnapshot<'_>,
    ) -> Result<(), Fatal> {
        let mut has_sent_commit = false;
        for _ in 0..if holds_entries { 0 } else { APPENDS_PER_POLL } {
            let Some(count) = self.sendable_entries(id) else { break };
            has_sent_commit |= self.send_append(now, id, count)?;
        }
        let needs_heartbeat = self.take_heartbeat_for(id);
        let awaits_commit = self.progress(id).is_some_and(|progress| {
            progress.wants > progress.commit_sent && self.commit > progress.commit_sent
        });
        if !has_sent_commit && (needs_heartbeat || awaits_commit) {
            self.send_append(now, id, 0)?;
        }
        // The offer must follow the append, which turns the member back into a follower. The member
        // knows only an older configuration, so its election timeout may be shorter than this
        // leader's heartbeat interval.
        if needs_heartbeat
            && let Some(progress) = self.progress(id)
            && !self.log.has_entries_from(progress.next_index)
        {
            let has = progress.match_index;
            offer(self, id, has);
        }
        Ok(())
    }

    /// Returns whether a member has yet to hear of the current round, and counts it as told.
    fn take_heartbeat_for(&mut self, id: ServerId) -> bool {
        self.role.leader_mut().is_some_and(|leader| leader.rounds.unsent.remove(&id))
    }

    /// Returns the time until which a voter's entries wait for further ones, or `None` if it lacks
    /// none or they must leave now.
    fn held_until(&self, now: Now, id: ServerId) -> Option<Duration> {
        let leader = self.as_leader()?;
        let own = leader.progress.get(&id).filter(|own| own.next_index <= self.log.last_index())?;
        let until = own.held_until(now.monotonic)?;
        if leader.rounds.unsent.contains(&id) || leader.transfer.is_some() {
            return None;
        }
        let rank = |id, progress: &Progress| {
            (!progress.is_cut_off && !progress.is_full, progress.quorum_match(), Reverse(id))
        };
        let is_ahead = |&voter: &ServerId| {
            leader.progress.get(&voter).is_none_or(|other| rank(voter, other) > rank(id, own))
        };
        let is_spare = self.configuration().voters().filter(is_ahead).count() >= self.quorum();
        is_spare.then_some(until)
    }

    /// Returns the most entries that a voter can be sent now, unless that is none.
    fn sendable_entries(&mut self, id: ServerId) -> Option<usize> {
        let progress = self.progress(id)?;
        let next = progress.next_index;
        let can_send = next <= self.log.last_index()
            && self.log.has_entries_from(next)
            && progress.can_send(&self.options);
        if can_send { self.entries_available(id, next) } else { None }
    }

    /// See [`Log::entries_available`](crate::log::Log::entries_available).
    pub(super) fn entries_available(&mut self, to: ServerId, from: Index) -> Option<usize> {
        let members = &self.configurations.current().members;
        let is_member = |id| members.contains_key(&id);
        self.log.entries_available(to, from, self.commit, &self.options, is_member)
    }

    /// Sends an append with up to `count` entries. Returns whether it has the commit index.
    fn send_append(&mut self, now: Now, to: ServerId, count: usize) -> Result<bool, Fatal> {
        let Some(next) = self.progress(to).map(|progress| progress.next_index) else {
            return Ok(false);
        };
        // Nonvoting members are fed by other servers. For them, this is a heartbeat that matches
        // any log.
        let previous_index = if self.configuration().is_voter(to) { next - 1 } else { 0 };
        let previous_term = self.log.term(previous_index).ok_or(Fatal::Missing(previous_index))?;
        let entries = match count {
            0 => Vec::new(),
            _ => self.log.entries_from(next, count, self.options.append_bytes),
        };
        // A member with a full disk gives its last space only to entries that it believes to be
        // uncommitted. If nothing can commit without it, it is not told otherwise.
        let hides_commit = entries.first().is_some_and(|entry| entry.index <= self.commit)
            && self.depends_on_full_disk(now, to);
        let term = self.term();
        let Some(leader) = self.role.leader_mut() else { return Ok(false) };
        let Some(progress) = leader.progress.get_mut(&to) else { return Ok(false) };
        progress.round_sent = leader.rounds.latest;
        if !entries.is_empty() {
            progress.sent_entries(&entries);
            progress.pace(self.log.last_index(), now.monotonic + self.options.append_pace);
        }
        if !hides_commit {
            progress.commit_sent = self.commit;
        }
        let message = Message::Append {
            term,
            previous_index,
            previous_term,
            entries,
            commit: if hides_commit { 0 } else { self.commit },
            round: leader.rounds.latest,
            recover_to: progress.lost_until,
            digest: self.agreed_digest,
            global: self.global_index,
        };
        self.outbox.send(to, message);
        Ok(!hides_commit)
    }

    /// Returns whether a member's disk is full, and nothing can be committed without it. Of the
    /// other voters, those count that are heard and can store the next entry.
    fn depends_on_full_disk(&self, now: Now, member: ServerId) -> bool {
        if !self.progress(member).is_some_and(|progress| progress.is_full) {
            return false;
        }
        let timeout = self.configurations.vote_timeout();
        let can_store = |progress: &Progress| {
            progress.is_heard(now, timeout)
                && (!progress.is_full || progress.quorum_match() >= self.commit)
        };
        let others = self.configuration().voters().filter(|&voter| voter != member);
        others.filter(|&voter| self.progress(voter).is_none_or(can_store)).count() < self.quorum()
    }

    pub(in crate::raft) fn on_append_reply(
        &mut self,
        now: Now,
        from: ServerId,
        reply: &AppendReply,
    ) {
        let last = self.log.last_index();
        let probe_index = self.next_probe_index(reply.outcome);
        let is_reserve = self.configuration().type_of(from) == Some(MemberType::Reserve);
        let restored_at = self.log.restored_at(self.configuration().cluster);
        let timeout = self.election_timeout();
        let Some(leader) = self.role.leader_mut() else { return };
        let Some(progress) = leader.progress.get_mut(&from) else { return };
        if !progress.accept_incarnation(reply.incarnation, reply.round, leader.rounds.latest) {
            return;
        }
        let (digested, _) = reply.digest;
        if digested > 0 && digested >= self.log.resumed_at() {
            leader.digests.insert(from, reply.digest);
        }
        let round = reply.round.min(leader.rounds.latest);
        progress.note_reply(now, timeout);
        progress.configuration = progress.configuration.max(reply.configuration);
        progress.round = progress.round.max(round);
        progress.wants = reply.wants;
        progress.digested = progress.digested.max(digested);
        match reply.outcome {
            // A reserve member has given its log up, or is about to.
            _ if is_reserve => {}
            AppendOutcome::Matched(index) => {
                progress.reported(round, reply.lost, index, last);
                progress.matched(index.min(last));
            }
            AppendOutcome::Rejected { previous_index, conflict_term, conflict_index } => {
                progress.reported(round, reply.lost, 0, last);
                let end = (conflict_term == 0).then_some(conflict_index);
                // A member may acknowledge the restored index before it discards its own snapshot.
                if progress.acked > restored_at
                    && let Some(acked) = progress.has_lost_acked_entries(previous_index, end, last)
                {
                    self.outbox.warn(format!(
                        "server {from} has less than it had acknowledged (through entry \
                         {acked}): its directory is an older copy, or its disk lost what it had \
                         flushed; it does not count towards a quorum until it has all of the log \
                         again"
                    ));
                }
                progress.rejected(previous_index, probe_index);
            }
        }
        if progress.is_full != reply.is_full {
            progress.is_full = reply.is_full;
            self.notices.push_back(Notice::FullnessChanged);
            self.outbox.report(Event::Room { member: from, is_full: reply.is_full });
        }
        self.confirm_rounds(now);
        self.continue_transfer(from);
    }

    /// Returns the next index at which the logs may agree, given the follower's conflicting entry.
    /// This is the index after the last entry of its term in this log, or else the first index of
    /// its term in the follower's log. Finding the match takes one round trip per term (paper,
    /// 5.3).
    pub(super) fn next_probe_index(&self, outcome: AppendOutcome) -> Index {
        let AppendOutcome::Rejected { conflict_term, conflict_index, .. } = outcome else {
            return 0;
        };
        let mut index = self.log.last_index();
        while index >= self.log.first_index() && index > 0 {
            match self.log.term(index) {
                Some(term) if term == conflict_term => return index + 1,
                Some(term) if term > conflict_term => index = self.log.term_start(index) - 1,
                _ => break,
            }
        }
        conflict_index
    }

    /// Commits the entries that a majority holds durably. Returns whether there are new ones.
    pub(crate) fn advance_commit(&mut self) -> bool {
        let Some(leader) = self.as_leader() else { return false };
        // The leader writes in parallel with its followers, so its own copy counts only once it is
        // durable, like theirs (dissertation, 10.2.1).
        let own = match planted!(self.options, LeaderCountsMemory) {
            true => self.log.last_index(),
            false => self.log.durable_index(),
        };
        let stored = |id| match id == self.id {
            true => own,
            false => leader.progress.get(&id).map_or(0, Progress::quorum_match),
        };
        let mut copies: Vec<Index> = self.configuration().voters().map(stored).collect();
        let index = reached_by_majority(&mut copies).min(self.log.last_index());
        // An entry of an earlier term can be overwritten even if a majority has it. It is committed
        // only with a later one of the leader's own term (paper, 5.4.2 and figure 8).
        let is_own_term = self.log.term(index) == Some(self.term());
        let advances = index > self.commit && is_own_term;
        if advances {
            self.set_commit(index);
        }
        advances
    }

    /// Raises the global index to the lowest durable index of all available members with a log.
    pub(crate) fn advance_global_index(&mut self) {
        let Some(leader) = self.as_leader() else { return };
        let counted = self.configuration().members.iter().filter(|(_, member)| {
            member.member_type != MemberType::Reserve && member.status == MemberStatus::Available
        });
        let stored =
            |id| leader.progress.get(id).map_or(self.log.durable_index(), Progress::quorum_match);
        let lowest = counted.map(|(id, _)| stored(id)).min().unwrap_or(0);
        self.global_index = self.global_index.max(lowest.min(self.commit));
    }

    /// Drops the entries from the log's cache that are applied, and sent to each voter within reach
    /// and to each member that is fed from here.
    pub(crate) fn evict_sent_entries(&mut self) {
        let voters = self.configuration().voters().filter_map(|id| self.progress(id));
        let unsent = voters.filter(|voter| !voter.is_cut_off).map(|voter| voter.next_index);
        let needed = unsent.chain(self.feeder.next_indexes()).fold(self.applied() + 1, Index::min);
        self.log.evict_below(needed);
    }

    /// Returns this leader's view of another member.
    pub(crate) fn progress(&self, id: ServerId) -> Option<&Progress> {
        self.as_leader()?.progress.get(&id)
    }

    /// Returns whether this server leads, and knows everything that is committed. This is the case
    /// once an entry of its own term is committed (paper, 8). The founding must be, too.
    pub(crate) fn is_ready_leader(&self) -> bool {
        self.as_leader().is_some_and(|leader| self.commit >= leader.ready_index)
            && self.configuration().is_founded()
    }

    /// Returns the number of this leader's entries that are not committed. After a restart, all
    /// entries above the snapshot look uncommitted until one of this term is, so they do not count.
    pub(crate) fn uncommitted_entries(&self) -> u64 {
        let Some(leader) = self.as_leader() else { return 0 };
        self.log.last_index().saturating_sub(self.commit.max(leader.ready_index - 1))
    }

    /// Lets requests wait for this entry, as for the first one of the term.
    pub(crate) fn set_ready_index(&mut self, index: Index) {
        if let Some(leader) = self.role.leader_mut() {
            leader.ready_index = index;
        }
    }

    /// Returns whether a majority was heard within T. Only voters count. That applies to the leader
    /// itself, too: it may have given up its vote.
    pub(in crate::raft) fn hears_quorum(&self, now: Now) -> bool {
        let timeout = self.configurations.vote_timeout();
        let is_heard = |&id: &ServerId| {
            id == self.id || self.progress(id).is_some_and(|voter| voter.is_heard(now, timeout))
        };
        self.configuration().voters().filter(is_heard).count() >= self.quorum()
    }

    /// Returns whether a member has been answering this leader for some time.
    pub(crate) fn is_steady(&self, now: Now, id: ServerId, time: Duration) -> bool {
        self.progress(id).is_some_and(|progress| now.monotonic >= progress.steady_since + time)
    }

    /// Returns the other voters that would be sent a new entry soon, and the number of them that a
    /// majority needs.
    pub(crate) fn voters_in_step(&self) -> (Vec<ServerId>, usize) {
        if !self.is_leader() {
            return (Vec::new(), 0);
        }
        let is_in_step = |voter: &Progress| {
            let is_near = voter.next_index > self.log.last_index()
                || self.log.cached(voter.next_index).is_some();
            is_near && voter.answered.is_some() && !voter.is_cut_off && !voter.is_full
        };
        let voters = self.configuration().voters();
        let voters = voters.filter(|&id| self.progress(id).is_some_and(is_in_step));
        (voters.collect(), self.quorum() - 1)
    }
}
