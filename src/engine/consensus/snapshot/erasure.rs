//! The removal from the disk of all that the state machine has forgotten up to an index.
//!
//! A server ends the segment with that index, takes a snapshot that covers it, and runs a major
//! compaction. The next step follows from the storage, so a crash loses nothing. Only the end is
//! not stored: each start repeats the compaction. Damaged files go too, since nobody can tell what
//! they contain.

use crate::consensus::{Engine, Work};
use copycat_protocol::Index;
use copycat_storage::Bounds;
use std::time::Duration;

/// The least time between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// The same after a snapshot or a compaction has failed.
const RETRY: Duration = Duration::from_secs(10);
/// The time for which an erasure waits for a member that lags. That member then gets a snapshot.
const PATIENCE: Duration = Duration::from_secs(60);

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

impl Engine {
    /// Returns the index up to which all that the state machine has forgotten has left the files.
    pub(in crate::consensus) fn erased_through(&self) -> Index {
        self.background.erasure.done
    }

    /// Takes the next step of an erasure, if one is due. Returns the job of the last step.
    pub(super) fn erasing(&mut self, now: Duration) -> Option<Work> {
        let pause = if self.work_failed().is_some() { RETRY } else { PAUSE };
        let erasure = &mut self.background.erasure;
        if erasure.target <= erasure.done {
            erasure.target = self.executor_slot.resident()?.erased();
            erasure.began_at = now;
        }
        let Erasure { target, done, began_at, stepped_at, .. } = *erasure;
        if target <= done || now < stepped_at + pause || self.storage.is_snapshot_pending() {
            return None;
        }
        erasure.stepped_at = now;
        let segments = self.storage.segments();
        let at = segments.iter().position(|segment| segment.last >= target)?;
        if at + 1 == segments.len() {
            let size = u64::from(self.storage.options().segment_size);
            if self.storage.has_room(size).unwrap_or(true)
                && let Err(error) = self.storage.end_segment()
            {
                self.background.erasure.stepped_at += RETRY;
                self.complain("a segment was not created", error);
            }
            return None;
        }
        let last = segments[at].last;
        if self.storage.snapshot().is_none_or(|snapshot| snapshot.index < last) {
            if self.applied() >= last {
                self.request_snapshot();
            }
            return None;
        }
        let is_sealed = segments[..=at].iter().all(|segment| segment.sealed);
        let is_awaited = self.compaction_bound() < last && now < began_at + PATIENCE;
        if !is_sealed || is_awaited || self.storage.is_pinned_below(last) {
            return None;
        }
        if let Err(error) = self.storage.erase_damaged() {
            self.background.erasure.stepped_at += RETRY;
            self.complain("damaged files were not deleted", error);
            return None;
        }
        // Tombstones go too. A member that lacks one gets a snapshot, as for any other hole.
        let bounds = Bounds { through: last, global: last, machine_snapshots: self.seen().freezes };
        let job = self.storage.plan_major(bounds)?;
        self.background.erasure.is_compacting = true;
        Some(Work::Compact(job))
    }
}
