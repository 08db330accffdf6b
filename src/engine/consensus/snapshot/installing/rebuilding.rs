//! The transfers of a server that [rebuilds](crate::consensus::repair) its log. The snapshot may be
//! its own, and each entry may come from another member.

use super::window::Position;
use crate::consensus::Engine;
use crate::message::{SnapshotId, WireEntry};
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::Reference;
use std::time::Duration;

impl Engine {
    /// Begins to fetch a snapshot from a member, or from the files that were set aside here.
    pub(in crate::consensus) fn take_snapshot_from(
        &mut self,
        now: Now,
        from: ServerId,
        id: SnapshotId,
    ) {
        self.installing.note_caught_up();
        self.on_offer(now, from, id);
    }

    /// Copies the next bytes of this server's own snapshot. Returns whether there were any.
    pub(super) fn copy_own_bytes(&mut self, now: Now) -> bool {
        let own = self.installing.receiving.as_mut().filter(|it| it.from == self.id);
        let Some(receiving) = own else { return false };
        // It waits for as long as a member may have an entry.
        receiving.got = now.monotonic;
        let (id, Position::Byte(offset)) = (receiving.id, receiving.position()) else {
            return false;
        };
        let remnants = self.storage.remnants();
        match remnants.and_then(|it| it.snapshot_bytes(offset, self.options.piece_bytes)) {
            Some(bytes) => self.on_piece(now, self.id, id, offset, &Vec::from(bytes)),
            None => self.abandon(),
        }
        self.installing.receiving.is_some()
    }

    /// Returns the snapshot and the next entries that it needs, if its sender has been silent.
    pub(in crate::consensus) fn late_entries(
        &self,
        now: Now,
        wait: Duration,
        most: usize,
    ) -> Option<(SnapshotId, Vec<Reference>)> {
        let receiving = self.installing.receiving.as_ref()?;
        let incoming = receiving.incoming.as_ref().filter(|it| it.received() == it.info().size)?;
        let late_at = receiving.excused.max(receiving.got + wait);
        let is_late = receiving.from == self.id || now.monotonic >= late_at;
        is_late.then(|| (receiving.id, self.storage.wanted(incoming, 0).take(most).collect()))
    }

    /// Returns whether an entry may have come with a snapshot that is not installed yet.
    pub(in crate::consensus) fn may_be_incoming(&self, index: Index) -> bool {
        let is_passed = |it: &super::Receiving| it.position() > Position::Entry(index);
        self.installing.receiving.as_ref().map_or(self.is_receiving(), is_passed)
    }

    /// Takes the next of them, or its damaged data.
    pub(in crate::consensus) fn stage_next(&mut self, now: Now, entry: Result<WireEntry, Vec<u8>>) {
        let receiving = self.installing.receiving.as_mut();
        let Some(incoming) = receiving.and_then(|it| it.incoming.as_mut()) else { return };
        let result = match entry {
            Ok(entry) => self.storage.stage(incoming, entry.borrow()),
            Err(data) => self.storage.stage_damaged(incoming, data),
        };
        self.go_on(now, result);
    }
}
