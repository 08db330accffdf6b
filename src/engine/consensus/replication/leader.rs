//! The leader: commits, rounds of heartbeats, and the lease.

use super::progress::Progress;
use super::quorum::reached_by_majority;
use crate::consensus::apply::expiry::Expiry;
use crate::consensus::apply::upkeep::NextUpkeep;
use crate::consensus::election::preference::SETTLE;
use crate::consensus::election::transfer::Transfer;
use crate::consensus::{Change, ConfigurationError};
use crate::consensus::{
    CompactionMode, Engine, Event, Kind, MemberType, Output, Refusal, RoleState,
};
use crate::message::AppendOutcome;
use crate::options::planted;
use crate::sessions::KeepAlive;
use crate::sessions::sequencing::Sequencing;
use copycat_protocol::{Index, Now, RequestId, ServerId, encode};
use copycat_protocol::{format::Feature, ids::number_by_time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A requested change. Once it has its turn, it has the time and the commit index of that moment.
type QueuedChange = (RequestId, Change, Option<(Duration, Index)>);

/// Number of recent rounds from which a lease may still be counted.
const ROUNDS_KEPT: usize = 64;
/// The longest time without an entry while something is to end by log time, in milliseconds. A
/// backup, or a member that receives the last entry late, may lose this much.
const UNLOGGED_MS: u64 = 60_000;
/// The same at a transfer of leadership, or an orderly stop.
const HANDED_OVER_MS: u64 = 1000;

/// The state of a leader.
///
/// Invariant: `initialize` is the first entry of its term.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Leader {
    /// The entry that requests wait for: the first of the term, or the last that begins a cluster.
    pub(in crate::consensus) initialize: Index,
    /// Time at which it became the leader.
    pub(in crate::consensus) since: Duration,
    pub(in crate::consensus) progress: BTreeMap<ServerId, Progress>,
    pub(in crate::consensus) round: u64,
    /// Start times of the latest rounds.
    rounds: VecDeque<(u64, Duration)>,
    /// The highest round that a majority has answered. It may be older than all of `rounds`.
    confirmed: u64,
    /// Start time of the round from which the lease counts, and the length of a lease at that time.
    /// It is the highest round answered by a majority of members that know the leader's settings.
    leased: Option<(Duration, Duration)>,
    /// Members to which nothing was sent yet in the current round.
    pub(in crate::consensus) round_unsent: BTreeSet<ServerId>,
    /// The time at which entries that are held back must leave.
    pub(in crate::consensus) held_until: Option<Duration>,
    heartbeat_at: Duration,
    pub(in crate::consensus) transfer: Option<Transfer>,
    /// True once `TimeoutNow` was sent: another server may then lead before any lease expires.
    pub(in crate::consensus) no_lease: bool,
    /// Time at which a timer of the machine is due; checked in `poll`.
    tick_at: Option<Duration>,
    /// Time at which the leader last checked the clock.
    awake: Duration,
    /// True if a majority has disk space for client writes.
    pub(in crate::consensus) room: bool,
    /// Configuration changes that wait until the last one is committed.
    pub(in crate::consensus) changes: VecDeque<QueuedChange>,
    pub(in crate::consensus) sequencing: Sequencing,
    /// Keep-alives that are not in the log yet.
    pub(in crate::consensus) keep_alives: Vec<(RequestId, KeepAlive)>,
    /// The last entry with keep-alives.
    pub(in crate::consensus) keep_alive_at: Index,
    pub(in crate::consensus) expiry: Expiry,
    pub(in crate::consensus) upkeep: NextUpkeep,
    /// The earliest time at which leadership is handed to a preferred voter.
    pub(in crate::consensus) prefer_at: Duration,
    /// The latest state digest of each member.
    pub(in crate::consensus) digests: BTreeMap<ServerId, (Index, u32)>,
}

impl Leader {
    /// Returns the time at which the leader must act next. `is_resident` is true if the state
    /// machine is here, so that work that needs it can be done.
    pub(in crate::consensus) fn deadline(&self, is_resident: bool) -> Duration {
        let own = [self.transfer.as_ref().map(|transfer| transfer.deadline), self.held_until];
        let next = own.into_iter().flatten().fold(self.heartbeat_at, Duration::min);
        if !is_resident {
            return next;
        }
        let others = [self.tick_at, self.expiry.at, self.sequencing.next_end()];
        others.into_iter().flatten().fold(next, Duration::min)
    }

    /// Returns `Some` while leadership is being transferred. It contains the successor once that
    /// was told to take over.
    pub(in crate::consensus) fn successor(&self) -> Option<Option<ServerId>> {
        self.transfer.as_ref().map(|transfer| transfer.sent.then_some(transfer.target))
    }

    pub(in crate::consensus) fn confirmed_round(&self) -> u64 {
        self.confirmed
    }

    /// Brings the next heartbeats forward, unless all members that answer have just done so.
    pub(in crate::consensus) fn ask_again(&mut self, now: Duration) {
        if self.progress.values().any(|p| p.answered.is_some_and(|at| at < now)) {
            self.heartbeat_at = self.heartbeat_at.min(now);
        }
    }

    /// Begins to count by a shorter election timeout. Until now, members were asked too rarely for
    /// it, so the `available` ones count as just heard.
    pub(in crate::consensus) fn quicken(
        &mut self,
        now: Duration,
        available: impl Fn(ServerId) -> bool,
    ) {
        (self.heartbeat_at, self.awake) = (now, now);
        self.progress.iter_mut().filter(|(id, _)| available(**id)).for_each(|(_, p)| p.heard = now);
    }

    /// Probes a member that has just connected or reconnected, because messages to it may be lost.
    pub(in crate::consensus) fn met(&mut self, id: ServerId) {
        if let Some(p) = self.progress.get_mut(&id) {
            let next = p.next;
            p.probe_from(next);
            p.is_cut_off = false;
        }
    }
}

impl Engine {
    /// Becomes the leader, after a majority has voted for this server in its term. This is the only
    /// place where a server does so.
    pub(in crate::consensus) fn become_leader(&mut self, now: Now) {
        let last = self.storage.last_index();
        let others: Vec<ServerId> =
            self.configuration().members.keys().copied().filter(|&m| m != self.id).collect();
        let progress = others.iter().map(|&id| (id, Progress::new(last, now.monotonic))).collect();
        let t = self.election_timeout();
        self.role = RoleState::Leader(Box::new(Leader {
            initialize: last + 1,
            since: now.monotonic,
            progress,
            round: 0,
            rounds: VecDeque::new(),
            confirmed: 0,
            leased: None,
            round_unsent: BTreeSet::new(),
            held_until: None,
            heartbeat_at: now.monotonic,
            transfer: None,
            no_lease: false,
            tick_at: None,
            awake: now.monotonic,
            room: true,
            changes: VecDeque::new(),
            sequencing: Sequencing::default(),
            keep_alives: Vec::new(),
            keep_alive_at: 0,
            expiry: Expiry::default(),
            upkeep: NextUpkeep::default(),
            prefer_at: now.monotonic + t * SETTLE,
            digests: BTreeMap::new(),
        }));
        self.leader = Some(self.id);
        self.tell_role("a majority voted for it");
        self.note_dropout(now);
        if let Some(reply) = self.transfer_reply.take() {
            self.decline(reply, Refusal::Configuration(ConfigurationError::NotTransferred));
        }
        let tells_time = Feature::TimedFences.is_in(self.configuration().feature_level.used)
            && number_by_time(now.wall).is_some();
        let clock = if tells_time { encode(&now.wall) } else { Vec::new() };
        if self.append_own(now, Kind::Initialize, CompactionMode::Release, clock).is_err() {
            return self
                .become_follower(now, "its disk has no room for the first entry of its term");
        }
        let last = self.storage.last_index();
        if let RoleState::Leader(leader) = &mut self.role {
            for p in leader.progress.values_mut() {
                p.next = last;
            }
        }
        self.end_restored_sessions(now);
    }

    pub(in crate::consensus) fn leading(&mut self) -> Option<&mut Leader> {
        match &mut self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Returns whether this leader knows everything that is committed. This is the case once an
    /// entry of its own term is committed (Raft paper, section 8). The founding must be, too.
    pub(in crate::consensus) fn serves_reads(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => self.is_founded() && self.commit >= leader.initialize,
            _ => false,
        }
    }

    /// Returns whether a majority was heard within T. Only voters count. That applies to the leader
    /// itself, too: it may have given up its vote.
    pub(in crate::consensus) fn quorum_heard(&self, now: Now) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let t = self.vote_timeout();
        let heard = self.configuration().voters().filter(|v| {
            *v == self.id || leader.progress.get(v).is_some_and(|p| now.monotonic < p.heard + t)
        });
        heard.count() >= self.quorum()
    }

    /// Returns whether a member has been answering this leader for some time.
    pub(in crate::consensus) fn is_steady(&self, now: Now, id: ServerId, time: Duration) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        leader.progress.get(&id).is_some_and(|p| now.monotonic >= p.steady_since + time)
    }

    /// Returns whether this leader has told its successor to take over. An entry appended after
    /// that would make the successor's log too short to win.
    pub(in crate::consensus) fn has_handed_over(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.successor().flatten().is_some())
    }

    pub(in crate::consensus) fn pass_time_leading(&mut self, now: Now) {
        if !self.quorum_heard(now) && !planted!(self.options, NoCheckQuorum) {
            return self.become_follower(now, "no majority was heard for an election timeout");
        }
        // Clients could send no keep-alives during a sleep. Other voters mostly depose a sleeping
        // leader, but not if they slept, too. A new term would restart all timeouts, so that short
        // stalls could keep dead sessions alive for ever.
        let Some(leader) = self.leading() else { return };
        let slept =
            now.monotonic.saturating_sub(std::mem::replace(&mut leader.awake, now.monotonic));
        if slept > self.election_timeout() {
            let since = self
                .leader_time(now)
                .saturating_sub(u64::try_from(slept.as_millis()).unwrap_or(u64::MAX));
            let Some(leader) = self.leading() else { return };
            leader.expiry.note_late((0, since));
        }
        if self.has_hung_disk(now) {
            return self.become_follower(now, "its disk does not finish a flush");
        }
        let interval = self.heartbeat_interval();
        let Some(leader) = self.leading() else { return };
        if leader.transfer.as_ref().is_some_and(|t| now.monotonic >= t.deadline) {
            leader.transfer = None;
            if let Some(reply) = self.transfer_reply.take() {
                self.decline(reply, Refusal::Configuration(ConfigurationError::NotTransferred));
            }
        }
        let Some(leader) = self.leading() else { return };
        if now.monotonic >= leader.heartbeat_at {
            leader.heartbeat_at = now.monotonic + interval;
            self.start_round(now);
        }
    }

    /// Starts a round of heartbeats and returns its number, which the next message to every member
    /// carries. The round is confirmed at once if this leader is the only voter. A quorum of one is
    /// not enough for that, because the one voter may be another server.
    pub(in crate::consensus) fn start_round(&mut self, now: Now) -> u64 {
        let (alone, lease) = (self.is_alone(), self.lease_timeout());
        let Some(leader) = self.leading() else { return 0 };
        leader.round += 1;
        leader.rounds.push_back((leader.round, now.monotonic));
        if leader.rounds.len() > ROUNDS_KEPT {
            leader.rounds.pop_front();
        }
        leader.round_unsent = leader.progress.keys().copied().collect();
        if alone {
            leader.confirmed = leader.round;
            leader.leased = lease.map(|length| (now.monotonic, length));
        }
        leader.round
    }

    /// Returns the end of this leader's lease, if it has one. A leader whose vote was removed, or
    /// is being removed by an entry in its log, has no lease, because others may be elected without
    /// it.
    pub(in crate::consensus) fn lease_end(&self) -> Option<Duration> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let both = [self.configuration(), self.configurations.committed().1];
        let votes = both.iter().all(|c| c.is_voter(self.id));
        if leader.no_lease || !self.serves_reads() || !votes {
            return None;
        }
        let ((began, length), lease) = (leader.leased?, self.lease_timeout()?);
        Some(began + length.min(lease))
    }

    #[allow(clippy::too_many_arguments)] // the fields of one message
    pub(in crate::consensus) fn on_append_reply(
        &mut self,
        now: Now,
        from: ServerId,
        start: u64,
        (round, outcome, wants): (u64, AppendOutcome, Index),
        (lost, is_full): (bool, bool),
        configuration: Index,
        digest: (Index, u32),
    ) {
        let last = self.storage.last_index();
        let hint = self.agreement_hint(outcome);
        let reserve = self.configuration().type_of(from) == Some(MemberType::Reserve);
        let is_comparable = digest.0 >= self.storage.resumed_at();
        let (restored_at, t) = (self.restored_at(), self.election_timeout());
        let Some(leader) = self.leading() else { return };
        let Some(p) = leader.progress.get_mut(&from) else { return };
        if !p.is_of_last_start(start, round, leader.round) {
            return;
        }
        if digest.0 > 0 && is_comparable {
            leader.digests.insert(from, digest);
        }
        if now.monotonic >= p.heard + t {
            p.steady_since = now.monotonic;
        }
        (p.heard, p.answered) = (now.monotonic, Some(now.monotonic));
        p.configuration = p.configuration.max(configuration);
        p.round = p.round.max(round.min(leader.round));
        (p.wants, p.digested) = (wants, p.digested.max(digest.0));
        let matched = if let AppendOutcome::Matched(index) = outcome { index } else { 0 };
        // A reserve member has given its log up, and has none to recover.
        if !reserve {
            p.reported(round.min(leader.round), lost, matched, last);
        }
        let mut broken = None;
        match outcome {
            // A reserve member is about to discard its log.
            _ if reserve => {}
            AppendOutcome::Matched(index) => {
                p.matched(index.min(last));
            }
            AppendOutcome::Rejected { previous_index, conflict_term, conflict_index } => {
                let end = (conflict_term == 0).then_some(conflict_index);
                // A member may acknowledge the restored index before it discards its own snapshot.
                if p.promised > restored_at {
                    broken = p.breaks_promise(previous_index, end, last);
                }
                p.rejected(previous_index, hint);
            }
        }
        if let Some(promised) = broken {
            self.complain_of(from, promised);
        }
        self.hear_room(from, is_full);
        self.confirm_rounds(now);
        self.continue_transfer(from);
    }

    fn complain_of(&mut self, member: ServerId, promised: Index) {
        let text = format!(
            "server {member} has less than it had acknowledged (through entry {promised}): its \
             directory is an older copy, or its disk lost what it had flushed; it does not count \
             towards a quorum until it has all of the log again"
        );
        self.outputs.push(Output::Event(Event::Trouble { text }));
    }

    /// Returns the next index at which the logs may agree, given the follower's conflicting entry.
    /// This is the index after the last entry of its term in this log, or else the first index of
    /// its term in the follower's log. Finding the match takes one round trip per term (Raft paper,
    /// 5.3).
    pub(in crate::consensus) fn agreement_hint(&self, outcome: AppendOutcome) -> Index {
        let AppendOutcome::Rejected { conflict_term: term, conflict_index: first, .. } = outcome
        else {
            return 0;
        };
        let mut index = self.storage.last_index();
        while index >= self.storage.first_index() && index > 0 {
            match self.storage.term(index) {
                Some(t) if t == term => return index + 1,
                Some(t) if t > term => index = self.storage.term_start(index) - 1,
                _ => break,
            }
        }
        first
    }

    fn confirm_rounds(&mut self, now: Now) {
        let RoleState::Leader(leader) = &self.role else { return };
        // Returns the highest round that a majority of the voters has answered, if only the answers
        // of members that satisfy `counts` are considered.
        let highest = |counts: &dyn Fn(&Progress) -> bool| {
            let of =
                |v: ServerId| leader.progress.get(&v).filter(|p| counts(p)).map_or(0, |p| p.round);
            let voters = self.configuration().voters();
            let mut answered: Vec<u64> =
                voters.map(|v| if v == self.id { leader.round } else { of(v) }).collect();
            reached_by_majority(&mut answered)
        };
        let (confirmed, leased) = (highest(&|_| true), highest(&|p| self.knows_settings(p)));
        let leased = leader.rounds.iter().rfind(|(round, _)| *round <= leased).copied();
        let lease = self.lease_timeout();
        let Some(leader) = self.leading() else { return };
        leader.confirmed = leader.confirmed.max(confirmed);
        if let (Some((round, began)), Some(length)) = (leased, lease) {
            leader.leased = Some((began.min(now.monotonic), length));
            leader.rounds.retain(|&(later, _)| later > round);
        }
    }

    /// Commits the entries that a majority holds durably, if the last of them is of this term.
    pub(in crate::consensus) fn advance_commit(&mut self) {
        let memory = planted!(self.options, LeaderCountsMemory);
        let own = if memory { self.storage.last_index() } else { self.storage.durable_index() };
        let RoleState::Leader(leader) = &self.role else { return };
        let copy = |v| leader.progress.get(&v).map_or(0, Progress::counted);
        let voters = self.configuration().voters();
        let mut copies: Vec<Index> =
            voters.map(|v| if v == self.id { own } else { copy(v) }).collect();
        let index = reached_by_majority(&mut copies).min(self.storage.last_index());
        // Only an entry of the leader's own term is committed by counting copies (Raft paper, 5.4.2
        // and figure 8).
        let own_term = self.storage.term(index) == Some(self.term());
        if index > self.commit && own_term {
            self.set_commit(index);
            if self.serves_reads() {
                self.reads.learn(self.commit);
            }
        }
    }

    /// Returns the log time at which the next timer fires or token ends. The state must be here.
    pub(in crate::consensus) fn next_end(&self) -> Option<u64> {
        let state = self.state();
        state.next_due().into_iter().chain(state.access().next_end(state.time())).min()
    }

    /// Appends a tick if the log has been idle. The next leader may have been restarted since the
    /// last entry, and would not count that time.
    pub(in crate::consensus) fn hand_time_over(&mut self, now: Now) {
        if self.leading().is_none() || self.has_handed_over() || !self.is_resident() {
            return;
        }
        let most = if self.next_end().is_some() { HANDED_OVER_MS } else { UNLOGGED_MS };
        if self.leader_time(now) >= self.clock.logged().saturating_add(most) {
            // On a full disk, things end that much later.
            let _ = self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new());
        }
    }

    /// Appends a tick if a timer of the machine, a sweep of idempotency keys or the end of a token
    /// is due, and no other entry is on its way to advance time.
    pub(in crate::consensus) fn tick_timers(&mut self, now: Now) {
        if !self.is_resident() {
            return;
        }
        let (state, logged) = (self.state(), self.state().time());
        let end = self.next_end().map(|end| end.min(logged.saturating_add(UNLOGGED_MS)));
        let due = end.into_iter().chain(state.sessions().keys.next_sweep()).min();
        let idle = self.storage.last_index() == self.applied();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.tick_at = None;
        if self.has_handed_over() {
            return;
        }
        let time = self.leader_time(now);
        let RoleState::Leader(leader) = &mut self.role else { return };
        match due {
            Some(due) if idle && due <= time => {
                // On a full disk there is no tick. The next command or the next attempt advances
                // time.
                let _ = self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new());
            }
            Some(due) if idle => {
                leader.tick_at = Some(now.monotonic + Duration::from_millis(due - time));
            }
            _ => {}
        }
    }
}
