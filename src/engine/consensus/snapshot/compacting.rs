//! The compactions that follow a snapshot or a request.
//!
//! They form a *round*: a major compaction if one is due, and minor ones until none is worth it.
//! The bound of a round is a snapshot, so each round ends, whatever is written meanwhile.

use crate::consensus::{Engine, Event, Fatal, Output, Work};
use crate::options::planted;
use copycat_protocol::Index;
use copycat_storage::{Bounds, Compacted};

/// Least number of snapshots from one major compaction to the next, unless space is at stake. A
/// major compaction searches the whole log for entries that undo earlier ones.
const MAJOR_EVERY: u64 = 8;
/// The number of segments that such entries may take in a small log, if the disk has the space.
const STUCK_SEGMENTS: u64 = 4;

/// The state of a server's compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::consensus) struct Rounds {
    /// Index of the last durable snapshot that was noticed.
    seen: Index,
    /// Number of snapshots since a major compaction was last due, or since this server started.
    /// It includes those that a late one has taken the place of.
    pub(super) snapshots: u64,
    /// Bytes that must be applied or released before another major compaction is due: as many as
    /// the earlier ones copied. They rewrite a segment for a single dead entry, so with many live
    /// values they would otherwise write far more than the clients do.
    pub(super) copied: u64,
    /// True during a round; `major` asks for a major compaction in it.
    pub(super) is_open: bool,
    pub(in crate::consensus) major: bool,
    /// True until the first round after a snapshot ends. The next snapshot waits for that.
    pub(super) is_owed: bool,
    /// True until that round has looked whether dead entries call for a major compaction.
    may_sweep: bool,
    /// The number of rounds that have ended.
    ended: u64,
    /// True if entries were kept only for another member at the last look.
    pinned: bool,
    /// On a full disk, the next compaction waits until this write is durable, because its flush
    /// deletes the files that the last compaction replaced.
    after: u64,
}

impl Engine {
    /// Requests a compaction as soon as possible. Returns whether one is possible: not before there
    /// is a snapshot.
    pub fn request_compaction(&mut self, major: bool) -> bool {
        self.background.failed = None;
        self.background.rounds.is_open = true;
        self.background.rounds.major |= major;
        self.storage.snapshot().is_some()
    }

    /// Returns a number that changes whenever all compactions that were requested have ended.
    pub fn compaction_rounds(&self) -> u64 {
        self.background.rounds.ended
    }

    /// Begins a round if there is something new to drop.
    pub(super) fn open_round(&mut self) {
        let durable = self.storage.snapshot().map_or(0, |s| s.index);
        let pinned = self.storage.is_pinned() || self.laggards().next().is_some();
        let rounds = &mut self.background.rounds;
        if std::mem::replace(&mut rounds.seen, durable) != durable {
            self.outputs.push(Output::Event(Event::Snapshot { index: durable }));
            rounds.snapshots += 1;
            (rounds.is_open, rounds.is_owed, rounds.may_sweep) = (true, durable > 0, true);
            if rounds.snapshots >= MAJOR_EVERY && (rounds.copied == 0 || self.room.is_full) {
                (rounds.snapshots, rounds.major) = (0, true);
            }
        }
        // When a stream ends or a member has caught up, there is something to drop without a new
        // snapshot.
        if std::mem::replace(&mut rounds.pinned, pinned) && !pinned {
            rounds.is_open = true;
            rounds.major |= self.room.is_full;
        }
    }

    fn end_round(&mut self) {
        let rounds = &mut self.background.rounds;
        (rounds.is_open, rounds.ended) = (false, rounds.ended + 1);
        if std::mem::take(&mut rounds.is_owed) {
            self.background.backlog.note_compacted();
        }
    }

    /// Returns the next job of the round.
    pub(super) fn compacting(&mut self) -> Option<Work> {
        let Rounds { is_open, seen, after, .. } = self.background.rounds;
        if !is_open || seen == 0 || self.storage.is_snapshot_pending() {
            return None;
        }
        if self.room.is_full && self.storage.durable_sequence() < after {
            return None;
        }
        let machine_snapshots = self.seen().freezes;
        let through = if planted!(self.options, ReleasedDroppedAtOnce) {
            self.applied()
        } else {
            self.compaction_bound()
        };
        let bounds = Bounds { through, global: self.global.min(through), machine_snapshots };
        let major = std::mem::take(&mut self.background.rounds.major);
        let job = major.then(|| self.storage.plan_major(bounds)).flatten();
        let job = job.or_else(|| self.storage.plan_minor(bounds)).or_else(|| {
            let is_due = std::mem::take(&mut self.background.rounds.may_sweep) && self.is_clogged();
            // A member that lacks a tombstone gets a snapshot, as for any other hole.
            is_due.then(|| self.storage.plan_major(Bounds { global: through, ..bounds }))?
        });
        if job.is_none() {
            self.end_round();
        }
        job.map(Work::Compact)
    }

    /// Returns whether the entries that only a major compaction drops take too much space.
    fn is_clogged(&self) -> bool {
        let segment = u64::from(self.storage.options().segment_size);
        let ample = (self.storage.file_bytes() / 2).max(STUCK_SEGMENTS * segment);
        self.storage.stuck_bytes() >= ample.min(self.headroom() / 2).max(segment)
    }

    /// Takes a part of a compaction's result, and lets the job go on. Returns a complete result.
    pub(super) fn resume_compaction(&mut self, part: Compacted) -> Option<Compacted> {
        let (copied, laggards) = (part.bytes(), self.laggards().collect());
        match self.storage.resume(part) {
            Ok(job) => self.paused = Some(job),
            Err(all) => return Some(all),
        }
        self.background.rounds.copied += copied;
        self.report_left_behind(laggards);
        None
    }

    /// Handles the result of a compaction.
    pub(super) fn compacted(&mut self, compacted: Compacted) -> Result<(), Fatal> {
        let (is_cut, segments) = (compacted.is_cut(), compacted.segments());
        if compacted.is_major() {
            self.background.rounds.copied += compacted.bytes();
        }
        let laggards = self.laggards().collect();
        let ended = self.storage.compacted(compacted);
        let has_erased = self.background.erasure.note_compacted(ended.is_ok() && !is_cut);
        self.unpin(self.background.now, has_erased || is_cut);
        self.report_left_behind(laggards);
        self.background.rounds.after = self.storage.write_sequence();
        match ended {
            Ok(()) => {
                self.background.rounds.major |= is_cut;
                self.outputs.push(Output::Event(Event::Compacted));
            }
            // The segments that it has rewritten make room for the rest.
            Err(e) if e.is_full() && segments > 0 => self.background.rounds.major = true,
            Err(e) => {
                self.end_round();
                self.work_has_failed("a compaction failed", e)?;
            }
        }
        Ok(())
    }
}
