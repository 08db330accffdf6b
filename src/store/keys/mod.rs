//! The current keys: their records, the tree that orders them, and the sums over them.
//!
//! This part touches no other. A write concerns several parts, so it goes through
//! [`KeyWriter`](crate::write::KeyWriter).
//!
//! # Invariants
//! - A key's version is the log index of its last change, so a version is never used twice.
//! - Each key with a value above 64 bytes holds the log entry of its last put, until it is
//!   inlined. The history takes that hold over. Large values have their own rules.
//! - A key that was put with a TTL has one timer, which removes it. A key without a TTL has none.
//! - The session of an ephemeral key is open, and `by_session` has the same record as `records`.
//! - `sizes` and `batches` count exactly the records.

mod batches;
pub(crate) mod folders;
pub(crate) mod list;
mod media_types;
pub(crate) mod numbers;
mod queues;
pub(crate) mod range_budget;
pub(crate) mod record;
pub(crate) mod sizes;
pub(crate) mod snapshot;
pub(crate) mod tree;

use crate::Event;
use crate::local::Local;
use crate::removals::RecentRemovals;
use batches::BatchFills;
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use imbl::OrdMap;
use record::{Authors, Meta, Record};
use sizes::Sizes;
use tree::RecordTree;

/// The puts of a command, whether they are executed or not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PutTotals {
    pub(crate) count: u32,
    /// The size of their keys and values.
    pub(crate) bytes: u64,
}

/// The current keys. It dereferences to the tree of their records, which can only be read that way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Keys {
    records: RecordTree,
    /// The ephemeral keys of each session that has any.
    by_session: OrdMap<SessionId, RecordTree>,
    removals: RecentRemovals,
    sizes: Sizes,
    batches: BatchFills,
    authors: Local<Authors>,
}

impl std::ops::Deref for Keys {
    type Target = RecordTree;

    fn deref(&self) -> &RecordTree {
        &self.records
    }
}

impl Keys {
    /// Returns the records. Unlike the whole part, they are cheap to clone.
    pub(crate) fn records(&self) -> &RecordTree {
        &self.records
    }

    pub(crate) fn removals(&self) -> &RecentRemovals {
        &self.removals
    }

    pub(crate) fn sizes(&self) -> &Sizes {
        &self.sizes
    }

    /// Returns the held entries that have several puts.
    pub(crate) fn batches(&self) -> &BatchFills {
        &self.batches
    }

    pub(crate) fn version(&self, key: &[u8]) -> Option<u64> {
        self.records.get(key).map(Record::version)
    }

    /// Returns the ephemeral keys of a session, if it has any.
    pub(crate) fn of_session(&self, session: SessionId) -> Option<&RecordTree> {
        self.by_session.get(&session)
    }

    /// Estimates the bytes that the keys take in the snapshot and in the log.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.sizes.in_snapshot() + self.sizes.held
    }

    /// Returns a copy that can only be read. Copying the removals takes time.
    pub(crate) fn view(&self, with_removals: bool) -> Self {
        let removals =
            if with_removals { self.removals.clone() } else { RecentRemovals::default() };
        Self { records: self.records.clone(), removals, ..Self::default() }
    }

    /// Returns the names of the tokens that records share.
    pub(crate) fn authors(&mut self) -> &mut Authors {
        &mut self.authors
    }

    /// Counts a new record, and inserts it. Returns the one that it replaces, which the caller must
    /// [`uncount`](Self::uncount).
    pub(crate) fn add(&mut self, record: Record, session: SessionId) -> Option<Record> {
        self.sizes.add(&record);
        self.batches.add(&record);
        self.insert(record, session)
    }

    /// Replaces a record by one that counts the same in all sums.
    pub(crate) fn replace(&mut self, record: Record, session: SessionId) {
        self.insert(record, session);
    }

    /// Replaces a record by one with the same value, which no longer holds the entry of its put.
    pub(crate) fn replace_released(&mut self, old: &Record, new: Record, session: SessionId) {
        self.sizes.remove(old);
        self.sizes.add(&new);
        self.batches.remove(old);
        self.insert(new, session);
    }

    fn insert(&mut self, record: Record, session: SessionId) -> Option<Record> {
        if session != 0 {
            self.by_session.entry(session).or_default().insert(record.clone());
        }
        self.records.insert(record)
    }

    /// Takes out a record, which the caller must [`uncount`](Self::uncount).
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Record> {
        self.records.remove(key)
    }

    /// Does the same for many current records.
    pub(crate) fn remove_all(&mut self, records: &[Record]) {
        self.records.remove_all(records);
    }

    /// Takes a replaced or removed record out of the sums. It also loses the timer and the session
    /// that it had `before`, unless the key has them `now`, too.
    pub(crate) fn uncount(
        &mut self,
        record: &Record,
        before: &Meta,
        now: Meta,
        context: &mut Context<Event>,
    ) {
        self.sizes.remove(record);
        self.batches.remove(record);
        if let Some(expiry) = before.expiry.filter(|_| before.expiry != now.expiry) {
            context.cancel(expiry.timer);
        }
        if before.session != 0
            && before.session != now.session
            && let Some(owned) = self.by_session.get_mut(&before.session)
        {
            owned.remove(record.key());
            if owned.len() == 0 {
                self.by_session.remove(&before.session);
            }
        }
    }

    /// Forgets a session that has ended. Returns its keys, which the caller must remove.
    pub(crate) fn take_session(&mut self, session: SessionId) -> Option<RecordTree> {
        self.by_session.remove(&session)
    }

    /// Remembers the removal of these records' keys at an index. So many `others` follow at once.
    pub(crate) fn note_removals(&mut self, records: &[Record], others: usize, index: u64) {
        self.removals.note_run(records.iter().map(Record::key), others, index);
    }

    /// Forgets the removal of a key that exists again.
    pub(crate) fn note_creation(&mut self, key: &[u8]) {
        self.removals.forget(key);
    }

    /// Forgets which keys were removed through an index.
    pub(crate) fn forget_removals(&mut self, index: u64) {
        self.removals = RecentRemovals::after(index);
    }

    /// See [`BatchFills::begin`].
    pub(crate) fn begin_batch(&mut self, index: u64, puts: PutTotals) {
        self.batches.begin(index, puts);
    }

    pub(crate) fn end_batch(&mut self, index: u64) {
        self.batches.end(index);
    }
}

#[cfg(test)]
impl Keys {
    pub(crate) fn has_no_sessions(&self) -> bool {
        self.by_session.is_empty()
    }

    pub(crate) fn sizes_mut(&mut self) -> &mut Sizes {
        &mut self.sizes
    }
}
