//! The downloads of a server that [rebuilds](crate::repair) its log. The snapshot may be its own,
//! and each entry may come from another member.

use super::window::Offset;
use super::{Receiver, has_all_bytes};
use crate::message::{SnapshotId, WireEntry};
use crate::raft::Raft;
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::Reference;
use std::time::Duration;

impl Receiver {
    /// Begins to fetch a snapshot from a member, or from the files that were set aside here.
    pub(crate) fn fetch_from(&mut self, raft: &mut Raft, now: Now, from: ServerId, id: SnapshotId) {
        self.stalls = 0;
        self.on_offer(raft, now, from, id);
    }

    /// Copies the next bytes of this server's own snapshot. Returns whether there were any.
    pub(super) fn copy_own_bytes(&mut self, raft: &mut Raft, now: Now) -> bool {
        let own = self.download.as_mut().filter(|download| download.from == raft.id());
        let Some(download) = own else { return false };
        // It waits for as long as a member may have an entry.
        download.progressed_at = now.monotonic;
        let id = download.id;
        let Offset::Byte(offset) = download.offset() else { return false };
        let chunk = raft.options().chunk_bytes;
        match raft
            .log
            .damaged_files()
            .and_then(|files| files.snapshot_bytes(offset, chunk))
            .map(Vec::from)
        {
            Some(bytes) => self.on_bytes(raft, now, raft.id(), id, offset, &bytes),
            None => self.abandon(raft),
        }
        self.download.is_some()
    }

    /// Returns the snapshot and the next entries that it needs, if its sender has been silent.
    pub(crate) fn late_entries(
        &self,
        raft: &Raft,
        now: Now,
        wait: Duration,
        most: usize,
    ) -> Option<(SnapshotId, Vec<Reference>)> {
        let download = self.download.as_ref()?;
        let incoming = download.incoming.as_ref().filter(|incoming| has_all_bytes(incoming))?;
        let is_late = download.from == raft.id() || download.is_idle(now, wait);
        is_late.then(|| (download.id, raft.log.wanted(incoming, 0).take(most).collect()))
    }

    /// Returns whether an entry may have come with a snapshot that is not installed yet.
    pub(crate) fn may_have(&self, index: Index) -> bool {
        match &self.download {
            Some(download) => download.offset() > Offset::Entry(index),
            None => self.is_receiving(),
        }
    }

    /// Takes the next entry that the snapshot needs, or its damaged data.
    pub(crate) fn stage_next(
        &mut self,
        raft: &mut Raft,
        now: Now,
        entry: Result<WireEntry, Vec<u8>>,
    ) {
        let download = self.download.as_mut();
        let Some(incoming) = download.and_then(|download| download.incoming.as_mut()) else {
            return;
        };
        let result = match entry {
            Ok(entry) => raft.log.stage(incoming, entry.borrow()),
            Err(data) => raft.log.stage_damaged(incoming, data),
        };
        self.after_chunk(raft, now, result);
    }
}
