//! The window of the latest changes of keys. It is not replicated: each server fills its own while
//! it applies entries, and starts again at the index of a snapshot that it installs.
//!
//! Invariant: `kept` contains exactly the changes above `floor`, in order.

use crate::watches::Change;
use crate::{ChangeKind, Changes, Context, Event, Follow, KeyChange, Record, Store};
#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use copycat_engine::planted_here;
use copycat_protocol::access::Visible;
use std::collections::VecDeque;

/// The default size of the window of changes in bytes.
pub const CHANGES_BYTES: u64 = 64 * 1024 * 1024;

/// The name of the topic that each entry touches which changes a key.
pub const ANY_KEY: &[u8] = b"c";

/// The approximate memory of a change beside its key and value, in bytes.
const OVERHEAD: u64 = 256;
/// Size in bytes after which a page ends.
const PAGE_BYTES: u64 = 1024 * 1024;
/// Maximum size of a page in bytes, so that it fits into a message between servers. An index with
/// more changes in the range counts as trimmed.
const LARGEST_PAGE: u64 = 16 * 1024 * 1024;
/// Number of changes, in the range or not, after which a page ends. They take about a millisecond.
const EXAMINED: usize = 32 * 1024;

#[derive(Clone, Debug)]
struct Kept {
    index: u64,
    kind: ChangeKind,
    version: u64,
    /// Shared with the map of keys until the key changes again.
    /// That of a removal has only the key.
    record: Record,
}

impl Kept {
    fn put(&self) -> Option<&Record> {
        matches!(self.kind, ChangeKind::Created | ChangeKind::Replaced).then_some(&self.record)
    }

    fn bytes(&self, values: bool) -> u64 {
        let record = self.put().filter(|_| values);
        let value = record.map_or(0, |record| record.value().len() + record.content_type().len());
        OVERHEAD + (self.record.key().len() + value) as u64
    }

    fn change(&self, values: bool) -> KeyChange {
        let Self { index, kind, version, .. } = *self;
        let record = self.put().filter(|_| values);
        let value = record
            .map(|record| (record.value().to_vec().into(), record.content_type().to_string()));
        KeyChange { index, kind, key: self.record.key().to_vec(), version, value }
    }
}

/// The latest changes. When they take more than `capacity` bytes, the oldest are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    kept: VecDeque<Kept>,
    floor: u64,
    bytes: u64,
    capacity: u64,
    /// A planted bug, which a query cannot ask a context for.
    splits: bool,
}

impl Default for Window {
    fn default() -> Self {
        Self { kept: VecDeque::new(), floor: 0, bytes: 0, capacity: CHANGES_BYTES, splits: false }
    }
}

impl Window {
    /// Returns an empty window of the same size that begins after an index.
    pub(crate) fn restarted(&self, floor: u64) -> Self {
        Self { floor, capacity: self.capacity, ..Self::default() }
    }

    /// Records a change by the current entry.
    pub(crate) fn note(&mut self, key: &[u8], change: &Change<'_>, context: &mut Context<Event>) {
        let index = context.index();
        if index <= self.floor {
            return;
        }
        if self.kept.back().is_none_or(|last| last.index < index) {
            context.touch(&[ANY_KEY]);
        }
        let (kind, version, record) = match *change {
            Change::Put { record, created: true } => (ChangeKind::Created, index, Some(record)),
            Change::Put { record, created: false } => (ChangeKind::Replaced, index, Some(record)),
            Change::Delete { version } => (ChangeKind::Deleted, version, None),
            Change::Expire { version } => (ChangeKind::Expired, version, None),
        };
        if planted_here!(context, ExpiryNotInChanges) && kind == ChangeKind::Expired {
            return;
        }
        if planted_here!(context, ChangesOverSnapshot) && self.kept.is_empty() {
            self.floor = 0;
        }
        self.splits = planted_here!(context, PageSplitsIndex);
        let record = record.map_or_else(|| Record::bare(key, &[]), Record::clone);
        let kept = Kept { index, kind, version, record };
        self.bytes += kept.bytes(true);
        self.kept.push_back(kept);
        while let Some(first) = self.kept.front()
            && (self.bytes > self.capacity || first.index <= self.floor)
        {
            if !planted_here!(context, TrimmedSilently) {
                self.floor = first.index;
            }
            self.bytes -= first.bytes(true);
            self.kept.pop_front();
        }
    }

    /// Answers a query.
    pub(crate) fn page(&self, follow: &Follow, visible: &Visible<'_>) -> Changes {
        let after = follow.after.unwrap_or(u64::MAX);
        if after < self.floor {
            return Changes::Trimmed { oldest: self.floor };
        }
        let first = self.kept.partition_point(|kept| kept.index <= after);
        let (mut changes, mut bytes, mut last) = (Vec::<KeyChange>::new(), 0, after);
        for (examined, kept) in self.kept.range(first..).enumerate() {
            let is_full = changes.len() as u64 >= follow.limit.max(1)
                || bytes >= PAGE_BYTES
                || examined >= EXAMINED;
            if is_full && (kept.index > last || self.splits) {
                return Changes::Page { changes, through: Some(last) };
            }
            last = kept.index;
            if !follow.range.contains(kept.record.key()) || !visible.has(kept.record.key()) {
                continue;
            }
            bytes += kept.bytes(follow.values);
            if bytes > LARGEST_PAGE {
                changes.retain(|change| change.index < last);
                return match changes.is_empty() {
                    true => Changes::Trimmed { oldest: last },
                    false => Changes::Page { changes, through: Some(last - 1) },
                };
            }
            changes.push(kept.change(follow.values));
        }
        Changes::Page { changes, through: None }
    }

    /// Returns the number of changes after an index.
    pub(crate) fn count_after(&self, index: u64) -> u64 {
        (self.kept.len() - self.kept.partition_point(|kept| kept.index <= index)) as u64
    }
}

impl Store {
    /// Creates an empty store that keeps up to `bytes` of its latest changes, instead of
    /// [`CHANGES_BYTES`]. The servers of a cluster may differ in this.
    #[must_use]
    pub fn with_changes(bytes: u64) -> Self {
        let mut store = Self::default();
        store.changes.0.capacity = bytes;
        store
    }
}
