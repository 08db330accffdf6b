//! The removal from the disk of all that the state machine has forgotten up to an index.
//!
//! A server ends the segment with that index, takes a snapshot that covers it, and runs a major
//! compaction. The next step follows from the storage, so a crash loses nothing. Only the end is
//! not stored: each start repeats the compaction. Damaged files go too, since nobody can tell what
//! they contain.

use super::{Snapshots, Work};
use crate::apply::Applier;
use crate::raft::Raft;
use copycat_protocol::Index;
use copycat_storage::Bounds;
use std::time::Duration;

/// The least time between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// The same after a snapshot or a compaction has failed.
const RETRY: Duration = Duration::from_secs(10);
/// The time for which an erasure waits for a member that lags. That member then gets a snapshot.
const LAGGARD_WAIT: Duration = Duration::from_secs(60);

/// The progress of a server's erasures.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Erasure {
    /// The index of the current one. Later ones wait, so that they cannot put it off for ever.
    target: Index,
    /// The index of the last complete one.
    done: Index,
    began_at: Duration,
    stepped_at: Duration,
    is_compacting: bool,
}

impl Erasure {
    /// Records the end of any compaction. Returns whether it has completed an erasure.
    pub(super) fn note_compacted(&mut self, is_complete: bool) -> bool {
        let has_erased = std::mem::take(&mut self.is_compacting) && is_complete;
        if has_erased {
            self.done = self.target;
        }
        has_erased
    }
}

impl Snapshots {
    /// Returns the index up to which all that the state machine has forgotten has left the files.
    pub(crate) fn erased_through(&self) -> Index {
        self.erasure.done
    }

    /// Takes the next step of an erasure, if one is due. Returns the job of the last step.
    pub(super) fn erasure_job(&mut self, raft: &mut Raft, applier: &Applier) -> Option<Work> {
        let now = self.now;
        if self.erasure.target <= self.erasure.done {
            self.erasure.target = applier.resident()?.erased();
            self.erasure.began_at = now;
        }
        let Erasure { target, done, began_at, stepped_at, .. } = self.erasure;
        let pause = if self.failed.is_some() { RETRY } else { PAUSE };
        if target <= done || now < stepped_at + pause || raft.log.is_snapshot_pending() {
            return None;
        }
        self.erasure.stepped_at = now;
        let segments = raft.log.segments();
        let at = segments.iter().position(|segment| segment.last >= target)?;
        if at + 1 == segments.len() {
            if raft.log.has_space(raft.log.segment_bytes()).unwrap_or(true)
                && let Err(error) = raft.log.end_segment()
            {
                self.erasure.stepped_at += RETRY;
                raft.outbox.warn_of("a segment was not created", error);
            }
            return None;
        }
        let last = segments[at].last;
        if raft.log.snapshot().is_none_or(|snapshot| snapshot.index < last) {
            if raft.applied() >= last {
                self.request_snapshot(raft);
            }
            return None;
        }
        let is_sealed = segments[..=at].iter().all(|segment| segment.sealed);
        let awaits_member = self.compaction_bound(raft) < last && now < began_at + LAGGARD_WAIT;
        if !is_sealed || awaits_member || raft.log.is_pinned_below(last) {
            return None;
        }
        if let Err(error) = raft.log.erase_damaged() {
            self.erasure.stepped_at += RETRY;
            raft.outbox.warn_of("damaged files were not deleted", error);
            return None;
        }
        // Tombstones go too. A member that lacks one gets a snapshot, as for any other hole.
        let machine_snapshots = applier.summary().freezes;
        let job = raft.log.plan_major(Bounds { through: last, global: last, machine_snapshots })?;
        self.erasure.is_compacting = true;
        Some(Work::Compact(job))
    }
}
