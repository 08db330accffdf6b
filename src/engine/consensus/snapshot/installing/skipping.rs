//! The way back for a member whose disk is too full for the entries that it lacks.
//!
//! The deletes that would free its space are behind those entries. So it asks for a snapshot
//! instead. If that fits only without its old log, it gives the log up, and counts as a member that
//! has lost it. A majority without it has committed the snapshot, so no write loses a needed copy.

use crate::consensus::Engine;
use crate::message::{Message, SnapshotId, Want};
use copycat_protocol::Now;
use copycat_storage::Disk;

/// The number of election timeouts for which it waits before each request.
const WAIT: u32 = 4;

impl<D: Disk> Engine<D> {
    /// Asks for a snapshot if the next entry does not fit, and no compaction can change that.
    pub(in crate::consensus) fn ask_to_skip(&mut self, now: Now) {
        let (Some((index, since)), Some(leader)) = (self.room.refused, self.leader) else { return };
        let wait = self.election_timeout() * WAIT;
        let is_stuck = index > self.storage.last_index() && !self.is_receiving();
        if is_stuck && leader != self.id && now.monotonic >= self.room.skip_at.max(since + wait) {
            self.room.skip_at = now.monotonic + wait;
            // A server answers the request for a snapshot that it lacks by offering its own.
            let snapshot = SnapshotId { index, term: self.term(), checksum: 0 };
            self.send(leader, Message::Fetch { snapshot, want: Want::Bytes(0) });
        }
    }

    /// Gives up the log if that frees the `needed` bytes for the snapshot that is being received,
    /// and begins its transfer again. Returns whether it did.
    pub(super) fn clear_for_snapshot(&mut self, now: Now, needed: u64) -> bool {
        let Some((from, id)) = self.installing.receiving.as_ref().map(|r| (r.from, r.id)) else {
            return false;
        };
        let segment = u64::from(self.storage.options().segment_size);
        let all = self.storage.file_bytes().saturating_add(self.free_space().unwrap_or(0));
        let is_behind = (1..id.index).contains(&self.storage.last_index());
        // Its configuration is outdated, so the next election may need its vote after all.
        let is_spare = self.is_dispensable() && self.hears_leader(now);
        if self.discard || !is_behind || all < needed + segment || !is_spare {
            return false;
        }
        self.discard = true;
        // A storage that has failed stops the server at its next write.
        let has_failed = self.discard_state().is_err();
        if std::mem::take(&mut self.discard) || has_failed {
            return false;
        }
        self.unpin(now.monotonic, true);
        self.complain("its log was given up", "the disk has no space for a snapshot beside it");
        (self.room.refused, self.installing.cramped) = (None, None);
        self.installing.cleared = self.storage.write_sequence();
        self.on_offer(now, from, id);
        true
    }

    /// Returns whether the files of a log that was given up still take the snapshot's space.
    pub(in crate::consensus) fn is_clearing(&self) -> bool {
        self.storage.durable_sequence() < self.installing.cleared
    }

    /// Returns whether entries are refused, because they would take that space again.
    pub(in crate::consensus) fn is_skipping(&self) -> bool {
        self.installing.cleared > 0 && self.storage.last_index() == 0 && self.is_receiving()
    }
}
