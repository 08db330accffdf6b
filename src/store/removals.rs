//! Index of the last removal of each key, as far as it is remembered. A caller that waits for a key
//! to change must learn of a removal that came before its request. The same goes for locks, which
//! exist as long as somebody has them or waits for them.
//!
//! Invariants: the latest removals are remembered, at most [`REMEMBERED`] of them. Any other was at
//! or below `floor`.

use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_protocol::ranges::Span;
use serde_bytes::{ByteBuf, Bytes};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

/// Maximum number of remembered removals. For an older one, the caller learns that the key may have
/// changed, and reads it again.
const REMEMBERED: usize = 16 * 1024;

/// The latest removals of keys, or of other things with names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentRemovals {
    index: BTreeMap<Arc<[u8]>, u64>,
    order: VecDeque<(u64, Arc<[u8]>)>,
    floor: u64,
}

/// The part of [`RecentRemovals`] that a snapshot keeps: the removals in order, and the floor.
#[derive(Clone, Debug)]
pub(crate) struct FrozenRemovals {
    order: VecDeque<(u64, Arc<[u8]>)>,
    floor: u64,
}

impl FrozenRemovals {
    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&(self.floor, self.order.len() as u64));
        for (index, key) in &self.order {
            writer.write(&(index, Bytes::new(key)));
        }
    }

    pub(crate) fn read(reader: &mut SnapshotReader<'_>) -> Result<Self, SnapshotError> {
        let (floor, count): (u64, u64) = reader.read()?;
        let mut order = VecDeque::new();
        for _ in 0..count {
            let (index, key): (u64, ByteBuf) = reader.read()?;
            order.push_back((index, key.into_vec().into()));
        }
        Ok(Self { order, floor })
    }
}

impl RecentRemovals {
    /// Creates a memory of removals that knows none up to an index.
    pub(crate) fn after(floor: u64) -> Self {
        Self { floor, ..Self::default() }
    }

    /// Returns whether nothing was ever removed.
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty() && self.floor == 0
    }

    /// Returns an index after which nothing was removed.
    pub(crate) fn latest(&self) -> u64 {
        self.order.back().map_or(self.floor, |(index, _)| *index)
    }

    pub(crate) fn note(&mut self, key: Arc<[u8]>, index: u64) {
        self.order.push_back((index, Arc::clone(&key)));
        self.index.insert(key, index);
        if self.order.len() > REMEMBERED
            && let Some((index, key)) = self.order.pop_front()
        {
            self.floor = index;
            if self.index.get(&key) == Some(&index) {
                self.index.remove(&key);
            }
        }
    }

    /// Notes a removal that so many `others` follow at once. Enough of them displace it, and all
    /// before it.
    pub(crate) fn note_before(&mut self, others: usize, key: &[u8], index: u64) {
        match others.cmp(&REMEMBERED) {
            Ordering::Greater => {}
            Ordering::Equal => *self = Self::after(index),
            Ordering::Less => self.note(key.into(), index),
        }
    }

    pub(crate) fn freeze(&self) -> FrozenRemovals {
        FrozenRemovals { order: self.order.clone(), floor: self.floor }
    }

    /// Restores the removals. `exists` must hold for exactly the keys that existed when they were
    /// frozen.
    pub(crate) fn thaw(
        FrozenRemovals { order, floor }: FrozenRemovals,
        exists: impl Fn(&[u8]) -> bool,
    ) -> Self {
        let gone = order.iter().filter(|(_, key)| !exists(key));
        Self { index: gone.map(|(index, key)| (Arc::clone(key), *index)).collect(), order, floor }
    }

    /// Returns the keys that were removed from an index on and are still gone, the latest first.
    /// Returns `None` unless all of them are remembered.
    pub(crate) fn since(&self, first: u64) -> Option<impl Iterator<Item = &[u8]>> {
        let latest = self.order.iter().rev().take_while(move |(index, _)| *index >= first);
        let gone = latest.map(|(_, key)| &**key).filter(|&key| self.index.contains_key(key));
        (self.floor < first).then_some(gone)
    }

    /// Returns the removals after an index in order, if all of them are remembered.
    pub(crate) fn after_index(&self, after: u64) -> Option<impl Iterator<Item = (&[u8], u64)>> {
        let first = self.order.partition_point(|(index, _)| *index <= after);
        (self.floor <= after).then(|| self.order.range(first..).map(|(at, key)| (&**key, *at)))
    }

    /// Does the same for only their keys, which it shares.
    pub(crate) fn keys_after(&self, after: u64) -> Option<impl Iterator<Item = Arc<[u8]>>> {
        let latest = self.order.iter().rev().take_while(move |(index, _)| *index > after);
        (self.floor <= after).then(|| latest.map(|(_, key)| key.clone()))
    }

    /// Returns whether certainly no key in a span was removed at these indexes. Unless
    /// `may_be_back`, this is faster, and overlooks keys that were created again.
    pub(crate) fn has_none_in(
        &self,
        span: &Span,
        at: RangeInclusive<u64>,
        may_be_back: bool,
    ) -> bool {
        if self.floor >= *at.start() {
            return false;
        }
        if may_be_back {
            return !self.order.iter().any(|(index, key)| at.contains(index) && span.contains(key));
        }
        let onward = self.index.range::<[u8], _>((Bound::Included(&*span.first), Bound::Unbounded));
        !onward.take_while(|(key, _)| span.contains(key)).any(|(_, index)| at.contains(index))
    }

    /// Returns whether the removal of a key is remembered.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.index.contains_key(key)
    }

    /// Forgets the removal of a key that exists again.
    pub(crate) fn forget(&mut self, key: &[u8]) {
        self.index.remove(key);
    }

    /// Returns the index of the key's last removal, or an upper bound if that is not remembered.
    pub(crate) fn last(&self, key: &[u8]) -> u64 {
        self.index.get(key).copied().unwrap_or(self.floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &[u8]) -> Arc<[u8]> {
        name.into()
    }

    #[test]
    fn skipping_displaced_removals_changes_nothing() {
        for count in REMEMBERED - 1..REMEMBERED + 3 {
            let mut all = RecentRemovals::default();
            all.note(key(b"a"), 5);
            let mut last = all.clone();
            for others in (0..count).rev() {
                all.note(key(&others.to_be_bytes()), 9);
                last.note_before(others, &others.to_be_bytes(), 9);
            }
            assert!(all == last, "{count}");
        }
    }

    #[test]
    fn the_latest_removals_are_known_and_older_ones_bounded() {
        let mut r = RecentRemovals::default();
        assert_eq!(r.last(b"a"), 0);
        r.note(key(b"a"), 5);
        r.note(key(b"b"), 6);
        assert_eq!((r.last(b"a"), r.last(b"b"), r.last(b"c")), (5, 6, 0));
        r.forget(b"b");
        assert_eq!(r.last(b"b"), 0, "it exists: its version tells");
        r.note(key(b"a"), 9);
        for i in 0..REMEMBERED as u64 - 1 {
            r.note(key(&i.to_be_bytes()), 10 + i);
        }
        assert_eq!(
            (r.last(b"a"), r.last(b"c")),
            (9, 6),
            "its first removal is forgotten, not its second"
        );
        r.note(key(b"z"), 100_000);
        assert_eq!((r.last(b"a"), r.last(b"c")), (9, 9));
        assert_eq!([9, 10].map(|first| r.since(first).is_some()), [false, true]);
        assert!(r.index.len() <= REMEMBERED && r.order.len() == REMEMBERED);
    }
}
