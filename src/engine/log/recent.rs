//! The latest entries of the log, in the buffers in which they arrived. They are sent and applied
//! from here, which spares each of these a checksum, and each message a copy.

use super::weight;
use crate::message::WireEntry;
use copycat_protocol::Index;
use std::collections::VecDeque;

/// The maximum size of the entries in bytes, and their maximum number. A member that is further
/// behind gets its entries from the log.
const BYTES: u64 = 16 << 20;
const ENTRIES: usize = 8192;

/// Invariant: `entries` are equal to the last entries of the log, and `bytes` is their [`weight`].
#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    entries: VecDeque<WireEntry>,
    bytes: u64,
}

impl Recent {
    /// Adds the entry that was just appended to the log.
    pub(super) fn push(&mut self, entry: WireEntry) {
        let follows = self.entries.back().is_none_or(|last| last.index + 1 == entry.index);
        assert!(follows, "entry {} does not follow the recent ones", entry.index);
        self.bytes += weight(entry.data.len());
        self.entries.push_back(entry);
        while self.bytes > BYTES || self.entries.len() > ENTRIES {
            self.pop();
        }
    }

    fn pop(&mut self) {
        self.bytes -= self.entries.pop_front().map_or(0, |entry| weight(entry.data.len()));
    }

    /// Forgets the entries below an index.
    pub(super) fn keep_from(&mut self, index: Index) {
        while self.entries.front().is_some_and(|entry| entry.index < index) {
            self.pop();
        }
    }

    /// Forgets all entries. This must follow each truncation or replacement of the log.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn get(&self, index: Index) -> Option<&WireEntry> {
        let at = index.checked_sub(self.entries.front()?.index)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// Works like [`Storage::entries`](copycat_storage::Storage::entries). Returns `None` if the
    /// first entry is not here.
    pub(super) fn entries(
        &self,
        from: Index,
        count: usize,
        bytes: usize,
    ) -> Option<Vec<WireEntry>> {
        self.get(from)?;
        let mut sum = 0;
        let fits = |entry: &&WireEntry| {
            sum += weight(entry.data.len());
            sum <= bytes as u64 || entry.index == from
        };
        let entries = (from..).map_while(|index| self.get(index));
        Some(entries.take(count).take_while(fits).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_storage::Entry;

    fn filled(count: u64, bytes: usize) -> Recent {
        let entry = WireEntry::from(Entry { data: vec![7; bytes], ..Entry::default() });
        let mut recent = Recent::default();
        (1..=count).for_each(|index| recent.push(WireEntry { index, ..entry.clone() }));
        recent
    }

    #[test]
    fn oldest_entries_make_room() {
        for (count, bytes, first) in [(20, 1 << 20, 6), (ENTRIES as u64 + 2, 0, 3)] {
            let mut recent = filled(count, bytes);
            let found = [first - 1, first, count, count + 1].map(|at| Some(recent.get(at)?.index));
            assert_eq!(found, [None, Some(first), Some(count), None]);
            recent.keep_from(count);
            assert_eq!((recent.entries.len(), recent.bytes), (1, weight(bytes)));
        }
    }

    #[test]
    fn message_shares_entries_within_its_limits() {
        let recent = filled(9, 36);
        let counted = |from, count, bytes| Some(recent.entries(from, count, bytes)?.len());
        assert_eq!([0, 199, 200, 5000].map(|bytes| counted(2, 9, bytes)), [1, 1, 2, 8].map(Some));
        assert_eq!([0, 3].map(|count| counted(2, count, 5000)), [0, 3].map(Some));
        assert_eq!([0, 10].map(|from| counted(from, 9, 5000)), [None, None]);
        let sent = recent.entries(4, 1, 0).expect("it is there");
        assert_eq!(Some(sent[0].data.as_ptr()), recent.get(4).map(|entry| entry.data.as_ptr()));
    }
}
