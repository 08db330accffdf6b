//! The appends to a disk that is nearly full.
//!
//! A follower cannot choose its entries, so any of them may take the reserve's segment for the log.
//! It gives up the rest of the reserve only if nothing can be committed without it.

use super::Log;
use crate::message::WireEntry;
use copycat_protocol::{Index, Kind};
use copycat_storage::{AppendError, Headroom};
use std::io::ErrorKind::StorageFull;
use std::time::Duration;

/// A leader's entry that did not fit beside the space that is kept free.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusedEntry {
    pub(crate) index: Index,
    /// The time at which it was first refused.
    pub(crate) since: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Space {
    /// True if the reserve is not free, or if the next segment would use part of it or is denied.
    is_full: bool,
    /// The free space in bytes at the last measurement.
    free: Option<u64>,
    refused: Option<RefusedEntry>,
    /// True while the space of a discarded log is kept for the snapshot that replaces it.
    is_kept_for_snapshot: bool,
}

impl Log {
    /// Returns whether the disk has no space left but its reserve.
    pub(crate) fn is_full(&self) -> bool {
        self.space.is_full
    }

    pub(crate) fn set_full(&mut self, is_full: bool) {
        self.space.is_full = is_full;
    }

    /// Returns the free bytes at the last measurement, if the system reports them.
    pub(crate) fn free_space(&self) -> Option<u64> {
        self.space.free
    }

    pub(crate) fn measure_free_space(&mut self) {
        // If the system does not report the free space, appending will show it.
        self.space.free = self.storage.available().ok();
    }

    /// Returns whether the log takes entries from other members.
    pub(crate) fn accepts_entries(&self) -> bool {
        !self.space.is_kept_for_snapshot
    }

    pub(crate) fn keep_space_for_snapshot(&mut self, keeps: bool) {
        self.space.is_kept_for_snapshot = keeps;
    }

    pub(crate) fn refused_entry(&self) -> Option<RefusedEntry> {
        self.space.refused
    }

    pub(crate) fn forget_refused_entry(&mut self) {
        self.space.refused = None;
    }

    /// Checks that an entry leaves enough space for a snapshot and a compaction. Only a leader's
    /// first entry is exempt, because without a leader no space can be freed.
    pub(super) fn check_space_for(&self, entry: &WireEntry) -> Result<(), AppendError> {
        if entry.kind == Kind::Initialize as u8
            || self.storage.fits(entry.data.len(), Headroom::Work)
        {
            return Ok(());
        }
        Err(AppendError::Full(StorageFull.into()))
    }

    /// Appends an entry from a member whose commit index is `commit`. It gets the last space if it
    /// is still not committed `timeout` after it was first refused: nothing after it could be
    /// committed either, including deletes.
    pub(crate) fn append_received(
        &mut self,
        now: Duration,
        entry: &WireEntry,
        commit: Index,
        timeout: impl FnOnce() -> Duration,
    ) -> Result<(), AppendError> {
        let appended = self.append_entry(entry);
        if !matches!(appended, Err(AppendError::Full(_))) {
            return appended;
        }
        let earlier = self.space.refused.filter(|refused| refused.index == entry.index);
        let since = earlier.map_or(now, |refused| refused.since);
        self.space.refused = Some(RefusedEntry { index: entry.index, since });
        let is_needed = commit < entry.index && now >= since + timeout();
        if is_needed { self.append_into_reserve(entry) } else { appended }
    }
}
