//! The way back for a member whose disk is too full for the entries that it lacks.
//!
//! The deletes that would free its space are behind those entries. So it asks for a snapshot
//! instead. If that fits only without its old log, it gives the log up, and counts as a member that
//! has lost it. A majority without it has committed the snapshot, so no write loses a needed copy.
//!
//! Its configuration is outdated, and does not tell whether other voters have lost their logs. So
//! it first waits until it sees the leader commit without it, which proves that it can be spared.

use super::Receiver;
use crate::message::{Message, SnapshotId, Want};
use crate::raft::Raft;
use copycat_protocol::{Index, Now, ServerId, Term};
use std::time::Duration;

/// The number of election timeouts for which it waits before each request.
const WAIT_TIMEOUTS: u32 = 4;

/// The highest commit index that the leader of a term has sent, and the time of its last append.
#[derive(Clone, Copy, Debug)]
struct LeaderCommit {
    term: Term,
    index: Index,
    at: Duration,
}

/// A snapshot that would fit without the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClearingPlan {
    from: ServerId,
    id: SnapshotId,
    needed_bytes: u64,
    /// The end of the log when the plan was made.
    last: Index,
    leader_commit: Option<LeaderCommit>,
    /// True if that has just risen beyond this log.
    is_safe: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Skipping {
    /// The time before which this server does not ask for a snapshot again.
    ask_at: Duration,
    plan: Option<ClearingPlan>,
    /// The write with which the log was last given up for a snapshot's sake, or 0.
    cleared_by: u64,
}

impl Receiver {
    /// Asks for a snapshot if the next entry does not fit, and no compaction can change that.
    pub(crate) fn ask_to_skip(&mut self, raft: &mut Raft, now: Now) {
        let wait = raft.election_timeout() * WAIT_TIMEOUTS;
        let last = raft.log.last_index();
        let refused = raft.log.refused_entry();
        let is_stuck =
            refused.is_some_and(|entry| entry.index > last && now.monotonic >= entry.since + wait);
        let awaits_commit = self.skipping.plan.is_some_and(|plan| plan.leader_commit.is_some());
        if let Some(leader) = raft.leader().filter(|&leader| leader != raft.id())
            && (is_stuck || awaits_commit)
            && !self.is_receiving()
            && now.monotonic >= self.skipping.ask_at
        {
            self.skipping.ask_at = now.monotonic + wait;
            // A server answers the request for a snapshot that it lacks by offering its own.
            let index = refused.map_or(last + 1, |entry| entry.index);
            let snapshot = SnapshotId { index, term: raft.term(), checksum: 0 };
            raft.outbox.send(leader, Message::Fetch { snapshot, want: Want::Bytes(0) });
        }
    }

    /// Notes whether giving up the log would free the bytes that the download needs.
    pub(super) fn plan_to_clear_log(&mut self, raft: &Raft, needed_bytes: u64) {
        let all = raft.log.file_bytes().saturating_add(raft.log.free_space().unwrap_or(0));
        let would_fit = all >= needed_bytes + raft.log.segment_bytes();
        let leader_commit = self.skipping.plan.and_then(|plan| plan.leader_commit);
        self.skipping.plan =
            self.download.as_ref().filter(|_| would_fit).map(|download| ClearingPlan {
                from: download.from,
                id: download.id,
                needed_bytes,
                last: raft.log.last_index(),
                leader_commit,
                is_safe: false,
            });
        if self.skipping.plan.is_some() && leader_commit.is_none() {
            self.skipping.ask_at = Duration::ZERO;
        }
    }

    /// Takes note of the commit index in an append of this term. A full member may be told 0
    /// instead.
    pub(crate) fn note_leader_commit(&mut self, raft: &Raft, now: Now, term: Term, commit: Index) {
        let Some(plan) = self.skipping.plan.as_mut().filter(|_| commit > 0) else { return };
        let is_recent = |before: &LeaderCommit| {
            before.term == term && now.monotonic < before.at + raft.election_timeout()
        };
        let before = plan.leader_commit.filter(is_recent).map(|before| before.index);
        plan.is_safe |= before.is_some_and(|before| commit > before.max(raft.log.last_index()));
        let index = commit.max(before.unwrap_or(0));
        plan.leader_commit = Some(LeaderCommit { term, index, at: now.monotonic });
    }

    /// Returns the plan if the log is to be given up now.
    pub(crate) fn take_due_plan(&mut self, raft: &Raft) -> Option<ClearingPlan> {
        let last = raft.log.last_index();
        let free = raft.log.free_space().unwrap_or(0);
        self.skipping.plan = self.skipping.plan.filter(|plan| {
            plan.last == last && (1..plan.id.index).contains(&last) && free < plan.needed_bytes
        });
        let plan = self.skipping.plan.as_mut()?;
        let plan = std::mem::take(&mut plan.is_safe).then_some(*plan)?;
        // The last look at the disk may be a heartbeat old, and this step is final.
        let has_space = raft.log.available().is_ok_and(|free| free >= plan.needed_bytes);
        (!has_space && !raft.must_discard() && !self.is_receiving()).then_some(plan)
    }

    /// Begins the transfer again, now that the log is given up.
    pub(crate) fn on_log_cleared(&mut self, raft: &mut Raft, now: Now, plan: ClearingPlan) {
        raft.log.close_replaced_files(now.monotonic, true);
        raft.log.forget_refused_entry();
        raft.outbox
            .warn_of("its log was given up", "the disk has no space for a snapshot beside it");
        self.shortage = None;
        self.skipping.plan = None;
        self.skipping.cleared_by = raft.log.write_sequence();
        self.on_offer(raft, now, plan.from, plan.id);
    }

    /// Returns whether the files of a log that was given up still take the snapshot's space.
    pub(crate) fn is_clearing(&self, raft: &Raft) -> bool {
        raft.log.durable_sequence() < self.skipping.cleared_by
    }

    /// Returns whether entries must be refused, because they would take that space again.
    pub(crate) fn needs_empty_log(&self, raft: &Raft) -> bool {
        self.skipping.cleared_by > 0 && raft.log.last_index() == 0 && self.is_receiving()
    }
}
