//! Rounds of heartbeats, which prove that a server still leads: read indexes and leases
//! (dissertation, 6.4).
//!
//! Every append carries the number of the leader's latest round, and its reply echoes that. Once a
//! majority has answered a round, no other server led when it began. So the commit index of that
//! moment, the *read index*, covers every write that had completed. The same answers give the
//! leader a lease, within which it needs no round; `timing.rs` shows why that is safe.
//!
//! A round for queries needs only a majority, so it goes to those that have answered best. The
//! others are asked if it is still open after [`Options::append_pace`](crate::Options), and then
//! take their places. Rounds overlap where each of them takes long. Otherwise, a query would wait
//! for the end of one round and then for the whole of the next.

use super::replication::quorum::reached_by_majority;
use super::{Progress, Raft};
use copycat_protocol::{Index, Now, ServerId};
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Number of recent rounds from which a lease may still be counted.
const ROUNDS_KEPT: usize = 64;
/// The maximum number of rounds that queries wait for.
const READ_ROUNDS: u32 = 16;
/// The time that a round for queries waits after the last one, for each that is under way. Near
/// members answer sooner, so rounds overlap only between far ones.
const GAP: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
struct Round {
    number: u64,
    began: Duration,
}

/// A round that queries wait for.
#[derive(Clone, Copy, Debug)]
struct ReadRound {
    round: Round,
    read_index: Index,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    /// The start of the highest round that a majority has answered, counting only the members that
    /// know the leader's settings.
    began: Duration,
    /// The length of a lease at that time.
    length: Duration,
}

/// The rounds of one leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Rounds {
    /// The number of the latest round.
    pub(super) latest: u64,
    /// The members to which nothing was sent yet in it.
    pub(super) unsent: BTreeSet<ServerId>,
    /// The highest round that a majority has answered. It may be older than all of `recent`.
    confirmed: u64,
    recent: VecDeque<Round>,
    /// The rounds for queries that are under way, oldest first.
    reads: VecDeque<ReadRound>,
    lease: Option<Lease>,
    /// True once `TimeoutNow` was sent: another server may then lead before any lease expires.
    has_given_up_lease: bool,
}

impl Rounds {
    pub(super) fn give_up_lease(&mut self) {
        self.has_given_up_lease = true;
    }
}

impl Raft {
    /// Starts a round of heartbeats and returns its number, which the next message to every member
    /// carries. The round is confirmed at once if this leader is the only voter. A quorum of one is
    /// not enough for that, because the one voter may be another server.
    pub(crate) fn start_round(&mut self, now: Now) -> u64 {
        let is_alone = self.is_alone();
        let Some(leader) = self.role.leader_mut() else { return 0 };
        let rounds = &mut leader.rounds;
        rounds.latest += 1;
        rounds.recent.push_back(Round { number: rounds.latest, began: now.monotonic });
        if rounds.recent.len() > ROUNDS_KEPT {
            rounds.recent.pop_front();
        }
        rounds.unsent = leader.progress.keys().copied().collect();
        if is_alone {
            rounds.confirmed = rounds.latest;
            let length = self.configurations.lease_timeout();
            rounds.lease = length.map(|length| Lease { began: now.monotonic, length });
        }
        rounds.latest
    }

    /// Takes account of the rounds that the members have answered.
    pub(super) fn confirm_rounds(&mut self, now: Now) {
        let confirmed = self.answered_by_majority(|_| true);
        // Only a member with these settings refuses votes for as long as the lease assumes.
        let settings = self.configurations.committed_index();
        let leased = self.answered_by_majority(|voter| voter.quorum_match() >= settings);
        let Some(leader) = self.role.leader_mut() else { return };
        let rounds = &mut leader.rounds;
        rounds.confirmed = rounds.confirmed.max(confirmed);
        if let Some(&round) = rounds.recent.iter().rfind(|round| round.number <= leased)
            && let Some(length) = self.configurations.lease_timeout()
        {
            rounds.lease = Some(Lease { began: round.began.min(now.monotonic), length });
            rounds.recent.retain(|later| later.number > round.number);
        }
    }

    /// Returns the highest round that a majority of the voters has answered, if only the answers of
    /// members that satisfy `counts` are considered.
    fn answered_by_majority(&self, counts: impl Fn(&Progress) -> bool) -> u64 {
        let Some(leader) = self.as_leader() else { return 0 };
        let answered = |id| match leader.progress.get(&id) {
            _ if id == self.id => leader.rounds.latest,
            Some(voter) if counts(voter) => voter.round,
            _ => 0,
        };
        let mut rounds: Vec<u64> = self.configuration().voters().map(answered).collect();
        reached_by_majority(&mut rounds)
    }

    /// Returns the highest round that a majority has answered.
    pub(crate) fn confirmed_round(&self) -> u64 {
        self.as_leader().map_or(0, |leader| leader.rounds.confirmed)
    }

    /// Returns the end of this leader's lease, if it has one. A leader whose vote was removed, or
    /// is being removed by an entry in its log, has no lease, because others may be elected without
    /// it.
    pub(crate) fn lease_end(&self) -> Option<Duration> {
        let rounds = &self.as_leader()?.rounds;
        let is_voter = self.configuration().is_voter(self.id)
            && self.committed_configuration().is_voter(self.id);
        if rounds.has_given_up_lease || !self.is_ready_leader() || !is_voter {
            return None;
        }
        let lease = rounds.lease?;
        Some(lease.began + lease.length.min(self.configurations.lease_timeout()?))
    }

    /// Returns the time from which the next round for queries can begin.
    pub(crate) fn next_read_round_at(&self) -> Option<Duration> {
        let reads = &self.as_leader()?.rounds.reads;
        let count = u32::try_from(reads.len()).ok().filter(|&count| count < READ_ROUNDS)?;
        let at = reads.back().map_or(Duration::ZERO, |last| last.round.began + GAP * count);
        self.is_ready_leader().then_some(at)
    }

    /// Starts a round for the queries that have arrived until now.
    pub(crate) fn start_read_round(&mut self, now: Now) {
        let owes_heartbeats =
            self.as_leader().is_some_and(|leader| !leader.rounds.unsent.is_empty());
        let round = Round { number: self.start_round(now), began: now.monotonic };
        if let Some(leader) = self.role.leader_mut() {
            leader.rounds.reads.push_back(ReadRound { round, read_index: self.commit });
        }
        if !owes_heartbeats && !self.options.append_pace.is_zero() {
            self.narrow_round();
        }
    }

    /// Ends the oldest round for queries if it is confirmed, and returns its read index.
    pub(crate) fn take_read_index(&mut self) -> Option<Index> {
        let rounds = &mut self.role.leader_mut()?.rounds;
        let confirmed = rounds.reads.pop_front_if(|read| read.round.number <= rounds.confirmed)?;
        Some(confirmed.read_index)
    }

    /// Leaves the members that a majority does not need out of the round that has just begun.
    fn narrow_round(&mut self) {
        let needed = self.quorum() - usize::from(self.configuration().is_voter(self.id));
        let Some(leader) = self.role.leader_mut() else { return };
        let voters = self.configurations.current().voters();
        let mut asked: Vec<ServerId> =
            voters.filter(|id| leader.progress.contains_key(id)).collect();
        asked.sort_by_key(|id| {
            let voter = &leader.progress[id];
            (voter.is_cut_off, Reverse((voter.round, voter.quorum_match())), voter.answered)
        });
        asked.truncate(needed);
        leader.rounds.unsent.retain(|id| asked.contains(id));
    }

    /// Returns the time at which the voters that were left out of an open round are asked.
    pub(super) fn widen_round_at(&self) -> Option<Duration> {
        let rounds = &self.as_leader()?.rounds;
        let voters = self.configuration().voters().filter_map(|id| self.progress(id));
        let settled = voters.map(|voter| voter.round_sent).min()?.max(rounds.confirmed);
        let open = rounds.reads.iter().find(|read| read.round.number > settled)?;
        Some(open.round.began + self.options.append_pace)
    }

    /// Asks them if that is due.
    pub(super) fn widen_round(&mut self, now: Now) {
        if self.widen_round_at().is_none_or(|at| now.monotonic < at) {
            return;
        }
        let Some(leader) = self.role.leader_mut() else { return };
        for id in self.configurations.current().voters() {
            if leader.progress.get(&id).is_some_and(|voter| voter.round_sent < leader.rounds.latest)
            {
                leader.rounds.unsent.insert(id);
            }
        }
    }

    /// Returns the leader's commit index as this follower knows it, once that covers every state
    /// that was read in earlier terms.
    ///
    /// A new leader first reports its earlier commit index, which may be older. Once an entry of
    /// its own term is committed, so is everything before it. The log here shows whether the
    /// reported index covers such an entry, as soon as that entry has arrived. The result also
    /// covers the founding.
    pub(crate) fn current_leader_commit(&self) -> Option<Index> {
        let commit = self.leader_commit();
        let is_current = commit > 0
            && self.committed_configuration().is_founded()
            && self.log.term(commit.min(self.log.last_index())) == Some(self.term());
        is_current.then(|| commit.max(self.configurations.committed_index()))
    }
}
