//! The log, as the engine's parts see it: the [`Storage`], with a cache of its last entries, the
//! rules for a full disk, and the reads that other threads make.
//!
//! It knows no other part. Raft appends to it and reads from it without meeting a slow, full or
//! damaged disk: an append can be refused, and entries can be unavailable for a while.
//!
//! # Invariants
//! - The cached entries equal the last entries of the storage. Whoever replaces the log through the
//!   storage calls [`Log::note_replaced`].
//! - An append leaves the space that a snapshot and a compaction need, unless the cluster cannot
//!   commit without it.

mod jobs;
mod latency;
mod read_ahead;
mod recent;
mod recorded_commit;
mod restored;
mod space;

pub(crate) use jobs::{Entries, Read, ReadResult};
pub use jobs::{ReadDone, ReadJob};
pub(crate) use latency::FlushLatency;

use crate::message::WireEntry;
use copycat_protocol::{Index, LARGEST_ENTRY, Term};
use copycat_storage::{AppendError, Corrupt, EntryRef, Storage};
use recent::Recent;
use std::ops::{Deref, DerefMut};

/// Returns the number of bytes that an entry with so much data counts as, in every limit.
pub(crate) fn weight(data: usize) -> u64 {
    64 + data as u64
}

/// The term and the index of an entry. Of two logs, the one whose last entry has the greater
/// position is more up to date (Raft paper, 5.4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) term: Term,
    pub(crate) index: Index,
}

/// The log of one server. The methods of its [`Storage`] are available through it.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Log {
    storage: Storage,
    recent: Recent,
    jobs: jobs::Jobs,
    read_ahead: read_ahead::ReadAhead,
    space: space::Space,
    pub(crate) latency: FlushLatency,
    /// The highest entry that could not be read for another member; 0 if there is none.
    unreadable: Index,
    /// The damage that such reads have met, until its repair begins.
    damage: Vec<Corrupt>,
}

impl Deref for Log {
    type Target = Storage;

    fn deref(&self) -> &Storage {
        &self.storage
    }
}

impl DerefMut for Log {
    fn deref_mut(&mut self) -> &mut Storage {
        &mut self.storage
    }
}

impl Log {
    pub(crate) fn new(storage: Storage) -> Self {
        Self {
            jobs: jobs::Jobs::new(storage.reader()),
            storage,
            recent: Recent::default(),
            read_ahead: read_ahead::ReadAhead::default(),
            space: space::Space::default(),
            latency: FlushLatency::default(),
            unreadable: 0,
            damage: Vec::new(),
        }
    }

    /// Returns the position of the last entry.
    pub(crate) fn end(&self) -> Position {
        Position { term: self.storage.last_term(), index: self.storage.last_index() }
    }

    /// Returns the index of the snapshot, or 0 if there is none.
    pub(crate) fn snapshot_index(&self) -> Index {
        self.storage.snapshot().map_or(0, |snapshot| snapshot.index)
    }

    /// Returns the size of a segment in bytes.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.storage.options().segment_size.into()
    }

    /// Returns an entry if it is in the cache.
    pub(crate) fn cached(&self, index: Index) -> Option<&WireEntry> {
        self.recent.get(index)
    }

    /// Returns an entry from the cache, or else from the storage.
    pub(crate) fn entry(&self, index: Index) -> Result<Option<EntryRef<'_>>, Corrupt> {
        match self.recent.get(index) {
            Some(entry) => Ok(Some(entry.borrow())),
            None => self.storage.get(index),
        }
    }

    /// Drops the entries below an index from the cache.
    pub(crate) fn evict_below(&mut self, index: Index) {
        self.recent.keep_from(index);
    }

    /// Appends an entry. One that is larger than the segments makes them larger, since its size was
    /// already checked against the settings.
    pub(crate) fn append_entry(&mut self, entry: &WireEntry) -> Result<(), AppendError> {
        self.check_space_for(entry)?;
        self.append_into_reserve(entry)
    }

    /// Appends an entry as long as there is any space at all.
    fn append_into_reserve(&mut self, entry: &WireEntry) -> Result<(), AppendError> {
        match self.storage.append(entry.borrow()) {
            Err(AppendError::TooLarge { bytes, .. })
                if bytes as u64 <= LARGEST_ENTRY && self.storage.fit(bytes) =>
            {
                self.storage.append(entry.borrow())?;
            }
            result => result?,
        }
        self.recent.push(entry.clone());
        Ok(())
    }

    /// Drops the entries above `last`.
    pub(crate) fn truncate_after(&mut self, last: Index) -> Result<(), AppendError> {
        self.storage.truncate(last)?;
        self.recent.clear();
        self.unreadable = self.unreadable.min(last);
        Ok(())
    }

    /// Forgets all that is known of entries which the storage has discarded or replaced.
    pub(crate) fn note_replaced(&mut self) {
        self.recent.clear();
        self.unreadable = 0;
    }

    /// Writes a good copy over a damaged entry. Returns whether that was possible.
    pub(crate) fn repair_entry(&mut self, copy: EntryRef<'_>) -> bool {
        let is_repaired = self.storage.repair(copy);
        if is_repaired {
            self.unreadable = 0;
        }
        is_repaired
    }

    /// Returns whether a member that has the log before `next` can be sent entries. Otherwise, it
    /// needs a snapshot.
    pub(crate) fn has_entries_from(&self, next: Index) -> bool {
        next >= self.storage.contiguous_from()
            && next > self.storage.resumed_at()
            && next > self.unreadable
    }

    /// Returns the entries for a message: up to `count` consecutive ones, of up to `bytes` in
    /// total, but at least one unless it is damaged.
    pub(crate) fn entries_from(
        &mut self,
        from: Index,
        count: usize,
        bytes: usize,
    ) -> Vec<WireEntry> {
        if let Some(entries) = self.recent.entries(from, count, bytes) {
            return entries;
        }
        match self.storage.entries(from, count, bytes) {
            Ok(entries) => entries.into_iter().map(Into::into).collect(),
            Err(damage) if damage.index > from => {
                let intact = usize::try_from(damage.index - from).unwrap_or(1);
                self.entries_from(from, intact, bytes)
            }
            Err(damage) => {
                self.unreadable = self.unreadable.max(from);
                self.damage.push(damage);
                Vec::new()
            }
        }
    }

    /// Takes the damage that [`entries_from`](Self::entries_from) has met.
    pub(crate) fn take_unsent_damage(&mut self) -> Vec<Corrupt> {
        std::mem::take(&mut self.damage)
    }
}
