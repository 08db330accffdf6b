//! The compactions that follow a snapshot or a request.
//!
//! They form a *round*: a major compaction if one is due, and minor ones until none is worth it.
//! The bound of a round is a snapshot, so each round ends, whatever is written meanwhile.

use super::backlog::headroom;
use super::laggards::{Laggard, report_left_behind};
use super::{Snapshots, Work};
use crate::apply::Applier;
use crate::events::Event;
use crate::fatal::Fatal;
use crate::options::planted;
use crate::raft::Raft;
use crate::repair::KnownDamage;
use copycat_protocol::Index;
use copycat_storage::{Bounds, Compacted};

/// Least number of snapshots from one major compaction to the next, unless space is at stake. A
/// major compaction searches the whole log for entries that undo earlier ones.
const MAJOR_EVERY: u64 = 8;
/// The number of segments that such entries may take in a small log, if the disk has the space.
const STUCK_SEGMENTS: u64 = 4;

/// The state of a server's compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CompactionRounds {
    /// Index of the last durable snapshot that was noticed.
    seen: Index,
    /// Number of snapshots since a major compaction was last due, or since this server started.
    /// It includes those that a late one has taken the place of.
    pub(super) snapshots: u64,
    /// Bytes that must be applied or released before another major compaction is due: as many as
    /// the earlier ones copied. They rewrite a segment for a single dead entry, so with many live
    /// values they would otherwise write far more than the clients do.
    pub(super) copied_bytes: u64,
    /// True during a round.
    pub(super) is_open: bool,
    /// True if the round is to have a major compaction.
    pub(super) is_major: bool,
    /// True until the first round after a snapshot ends. The next snapshot waits for that.
    pub(super) is_owed: bool,
    /// True until that round has looked whether dead entries call for a major compaction.
    may_sweep: bool,
    /// The number of rounds that have ended.
    ended: u64,
    /// True if entries were kept only for another member at the last look.
    was_pinned: bool,
    /// On a full disk, the next compaction waits until this write is durable, because its flush
    /// deletes the files that the last compaction replaced.
    awaited_write: u64,
}

impl Snapshots {
    /// See [`Engine::request_compaction`](crate::Engine::request_compaction).
    pub(crate) fn request_compaction(&mut self, raft: &Raft, is_major: bool) -> bool {
        self.failed = None;
        self.rounds.is_open = true;
        self.rounds.is_major |= is_major;
        raft.log.snapshot().is_some()
    }

    pub(crate) fn ended_rounds(&self) -> u64 {
        self.rounds.ended
    }

    /// Begins a round if there is something new to drop.
    pub(super) fn open_round(&mut self, raft: &mut Raft) {
        let durable = raft.log.snapshot_index();
        let is_pinned = raft.log.is_pinned() || self.laggards(raft).next().is_some();
        let rounds = &mut self.rounds;
        if std::mem::replace(&mut rounds.seen, durable) != durable {
            raft.outbox.report(Event::Snapshot { index: durable });
            rounds.snapshots += 1;
            rounds.is_open = true;
            rounds.is_owed = durable > 0;
            rounds.may_sweep = true;
            if rounds.snapshots >= MAJOR_EVERY && (rounds.copied_bytes == 0 || raft.log.is_full()) {
                rounds.snapshots = 0;
                rounds.is_major = true;
            }
        }
        // When a stream ends or a member has caught up, there is something to drop without a new
        // snapshot.
        if std::mem::replace(&mut rounds.was_pinned, is_pinned) && !is_pinned {
            rounds.is_open = true;
            rounds.is_major |= raft.log.is_full();
        }
    }

    fn end_round(&mut self) {
        self.rounds.is_open = false;
        self.rounds.ended += 1;
        if std::mem::take(&mut self.rounds.is_owed) {
            self.backlog.note_compacted();
        }
    }

    /// Returns the next job of the round.
    pub(super) fn compaction_job(&mut self, raft: &mut Raft, applier: &Applier) -> Option<Work> {
        if !self.rounds.is_open || self.rounds.seen == 0 || raft.log.is_snapshot_pending() {
            return None;
        }
        if raft.log.is_full() && raft.log.durable_sequence() < self.rounds.awaited_write {
            return None;
        }
        let through = match planted!(raft.options(), ReleasedDroppedAtOnce) {
            true => raft.applied(),
            false => self.compaction_bound(raft),
        };
        let machine_snapshots = applier.summary().freezes;
        let bounds =
            Bounds { through, global: raft.global_index().min(through), machine_snapshots };
        let is_major = std::mem::take(&mut self.rounds.is_major);
        let job = is_major.then(|| raft.log.plan_major(bounds)).flatten();
        let mut job = job.or_else(|| raft.log.plan_minor(bounds));
        if job.is_none() && std::mem::take(&mut self.rounds.may_sweep) && is_clogged(raft, applier)
        {
            // A member that lacks a tombstone gets a snapshot, as for any other hole.
            job = raft.log.plan_major(Bounds { global: through, ..bounds });
        }
        if job.is_none() {
            self.end_round();
        }
        job.map(Work::Compact)
    }

    /// Takes a part of a compaction's result, and lets the job go on. Returns a complete result.
    pub(super) fn resume_compaction(
        &mut self,
        raft: &mut Raft,
        part: Compacted,
    ) -> Option<Compacted> {
        let copied_bytes = part.bytes();
        let laggards: Vec<Laggard> = self.laggards(raft).collect();
        match raft.log.resume(part) {
            Ok(job) => self.paused = Some(job),
            Err(all) => return Some(all),
        }
        self.rounds.copied_bytes += copied_bytes;
        report_left_behind(raft, &laggards);
        None
    }

    pub(super) fn on_compacted(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        compacted: Compacted,
    ) -> Result<(), Fatal> {
        let is_cut = compacted.is_cut();
        let segments = compacted.segments();
        if compacted.is_major() {
            self.rounds.copied_bytes += compacted.bytes();
        }
        let laggards: Vec<Laggard> = self.laggards(raft).collect();
        let ended = raft.log.compacted(compacted);
        let has_erased = self.erasure.note_compacted(ended.is_ok() && !is_cut);
        raft.log.close_replaced_files(self.now, has_erased || is_cut);
        report_left_behind(raft, &laggards);
        self.rounds.awaited_write = raft.log.write_sequence();
        match ended {
            Ok(()) => {
                self.rounds.is_major |= is_cut;
                raft.outbox.report(Event::Compacted);
            }
            // The segments that it has rewritten free the space for the rest.
            Err(error) if error.is_full() && segments > 0 => self.rounds.is_major = true,
            Err(error) => {
                self.end_round();
                self.on_failure(raft, damage, "a compaction failed", error)?;
            }
        }
        Ok(())
    }
}

/// Returns whether the entries that only a major compaction drops take too much space.
fn is_clogged(raft: &Raft, applier: &Applier) -> bool {
    let segment = raft.log.segment_bytes();
    let ample = (raft.log.file_bytes() / 2).max(STUCK_SEGMENTS * segment);
    raft.log.stuck_bytes() >= ample.min(headroom(raft, applier) / 2).max(segment)
}
