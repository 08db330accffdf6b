//! The way back for a member whose disk is too full for the entries that it lacks.
//!
//! The deletes that would free its space are behind those entries. So it asks for a snapshot
//! instead. If that fits only without its old log, it gives the log up, and counts as a member that
//! has lost it. A majority without it has committed the snapshot, so no write loses a needed copy.
//!
//! Its configuration is outdated, and does not tell whether other voters have lost their logs. So
//! it first waits until it sees the leader commit without it, which proves that it can be spared.

use crate::consensus::{Engine, RoleState};
use crate::machine::CompactionMode;
use crate::message::{Message, SnapshotId, Want};
use copycat_protocol::{Index, Kind, Now, ServerId, Term};
use std::time::Duration;

/// The number of election timeouts for which it waits before each request.
const WAIT: u32 = 4;

/// A snapshot that would fit without the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wish {
    from: ServerId,
    id: SnapshotId,
    /// The free bytes that it needs, and the end of the log.
    needed: u64,
    last: Index,
    /// The leader's term and highest commit index since then, and the time of its last append.
    seen: Option<(Term, Index, Duration)>,
    /// True if that index has just risen beyond this log.
    is_granted: bool,
}

impl Engine {
    /// Asks for a snapshot if the next entry does not fit, and no compaction can change that.
    pub(in crate::consensus) fn ask_to_skip(&mut self, now: Now) {
        let wait = self.election_timeout() * WAIT;
        let is_stuck = self.room.refused.is_some_and(|(index, since)| {
            index > self.storage.last_index() && now.monotonic >= since + wait
        });
        let is_waiting = self.installing.wish.is_some_and(|wish| wish.seen.is_some());
        if let Some(leader) = self.leader.filter(|&leader| leader != self.id)
            && (is_stuck || is_waiting)
            && !self.is_receiving()
            && now.monotonic >= self.room.skip_at
        {
            self.room.skip_at = now.monotonic + wait;
            // A server answers the request for a snapshot that it lacks by offering its own.
            let index = self.room.refused.map_or(self.storage.last_index() + 1, |it| it.0);
            let snapshot = SnapshotId { index, term: self.term(), checksum: 0 };
            self.send(leader, Message::Fetch { snapshot, want: Want::Bytes(0) });
        }
    }

    /// Lets an idle leader commit an entry, for which the sender of such a request may wait.
    pub(super) fn show_commit(&mut self, now: Now) {
        if matches!(self.role, RoleState::Leader(_)) && self.commit == self.storage.last_index() {
            // The request is repeated.
            let _ = self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new());
        }
    }

    /// Notes whether giving up the log would free the `needed` bytes for the snapshot that is
    /// being received.
    pub(super) fn wish_to_clear(&mut self, needed: u64) {
        let segment = u64::from(self.storage.options().segment_size);
        let all = self.storage.file_bytes().saturating_add(self.free_space().unwrap_or(0));
        let receiving = self.installing.receiving.as_ref().filter(|_| all >= needed + segment);
        let (last, seen) = (self.storage.last_index(), self.installing.wish.and_then(|it| it.seen));
        let wish = |from, id| Wish { from, id, needed, last, seen, is_granted: false };
        self.installing.wish = receiving.map(|it| wish(it.from, it.id));
        if self.installing.wish.is_some() && seen.is_none() {
            self.room.skip_at = Duration::ZERO;
        }
    }

    /// Takes note of the commit index in an append. A full member may be told 0 instead.
    pub(in crate::consensus) fn watch_commit(&mut self, now: Now, commit: Index) {
        let (term, last, t) = (self.term(), self.storage.last_index(), self.election_timeout());
        let Some(wish) = self.installing.wish.as_mut().filter(|_| commit > 0) else { return };
        let before = wish.seen.filter(|&(of, _, at)| of == term && now.monotonic < at + t);
        let before = before.map(|(_, index, _)| index);
        wish.is_granted |= before.is_some_and(|before| commit > before.max(last));
        wish.seen = Some((term, commit.max(before.unwrap_or(0)), now.monotonic));
    }

    /// Gives up the log once that wish is granted, and begins the transfer again.
    pub(super) fn clear_for_snapshot(&mut self, now: Now) {
        let (last, free) = (self.storage.last_index(), self.free_space().unwrap_or(0));
        let stands =
            |it: &Wish| it.last == last && (1..it.id.index).contains(&last) && free < it.needed;
        self.installing.wish = self.installing.wish.filter(stands);
        let is_granted = |wish: &mut Wish| std::mem::take(&mut wish.is_granted).then_some(*wish);
        let Some(wish) = self.installing.wish.as_mut().and_then(is_granted) else { return };
        // The last look at the disk may be a heartbeat old, and this step is final.
        let has_room = self.storage.available().is_ok_and(|free| free >= wish.needed);
        if has_room || self.discard || self.is_receiving() {
            return;
        }
        self.discard = true;
        // A storage that has failed stops the server at its next write.
        let has_failed = self.discard_state().is_err();
        if std::mem::take(&mut self.discard) || has_failed {
            return;
        }
        self.unpin(now.monotonic, true);
        self.complain("its log was given up", "the disk has no space for a snapshot beside it");
        (self.room.refused, self.installing.cramped, self.installing.wish) = (None, None, None);
        self.installing.cleared = self.storage.write_sequence();
        self.on_offer(now, wish.from, wish.id);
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
