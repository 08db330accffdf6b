//! Index of the last removal of each key, as far as it is remembered. A caller that waits for a key
//! to change must learn of a removal that came before its request. The same goes for locks, which
//! exist as long as somebody has them or waits for them.
//!
//! Invariants: the latest removals are remembered, at most [`REMEMBERED`] of them. Any other was at
//! or below `floor`.

use crate::keys::tree::{Keyed, Stamped, Stamps, Tree};
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_protocol::ranges::Span;
use serde_bytes::{ByteBuf, Bytes};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Maximum number of remembered removals. For an older one, the caller learns that the key may have
/// changed, and reads it again.
const REMEMBERED: usize = 16 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Removal {
    index: u64,
    key: Arc<[u8]>,
}

impl Keyed for Removal {
    const UNORDERED: usize = 0;

    fn key(&self) -> &[u8] {
        &self.key
    }
}

impl Stamped for Removal {
    fn stamps(&self) -> Stamps {
        [0; 2]
    }
}

/// The latest removals of keys, or of other things with names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentRemovals {
    /// The last removal of each key that is still gone.
    by_key: Tree<Removal>,
    order: VecDeque<Removal>,
    floor: u64,
}

/// The part of [`RecentRemovals`] that a snapshot keeps: the removals in order, and the floor.
#[derive(Clone, Debug)]
pub(crate) struct FrozenRemovals {
    order: VecDeque<Removal>,
    floor: u64,
}

impl FrozenRemovals {
    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&(self.floor, self.order.len() as u64));
        for Removal { index, key } in &self.order {
            writer.write(&(index, Bytes::new(key)));
        }
    }

    pub(crate) fn read(reader: &mut SnapshotReader<'_>) -> Result<Self, SnapshotError> {
        let (floor, count): (u64, u64) = reader.read()?;
        let mut order = VecDeque::new();
        for _ in 0..count {
            let (index, key): (u64, ByteBuf) = reader.read()?;
            order.push_back(Removal { index, key: key.into_vec().into() });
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
        self.order.back().map_or(self.floor, |last| last.index)
    }

    pub(crate) fn note(&mut self, key: Arc<[u8]>, index: u64) {
        self.note_all([key].into_iter(), index);
    }

    /// Notes a run of removals that so many `others` follow at once. Enough of them displace a
    /// removal, and all before it.
    pub(crate) fn note_run<'a>(
        &mut self,
        keys: impl ExactSizeIterator<Item = &'a [u8]>,
        others: usize,
        index: u64,
    ) {
        let displaced = (keys.len() + others).saturating_sub(REMEMBERED);
        if displaced > 0 {
            *self = Self::after(index);
        }
        self.note_all(keys.skip(displaced).map(Arc::from), index);
    }

    /// Notes at most [`REMEMBERED`] removals.
    fn note_all(&mut self, keys: impl ExactSizeIterator<Item = Arc<[u8]>>, index: u64) {
        let excess = (self.order.len() + keys.len()).saturating_sub(REMEMBERED);
        for oldest in self.order.drain(..excess) {
            self.floor = oldest.index;
            if self.by_key.get(&oldest.key).is_some_and(|last| last.index == oldest.index) {
                self.by_key.remove(&oldest.key);
            }
        }
        let first = self.order.len();
        self.order.extend(keys.map(|key| Removal { index, key }));
        let mut noted = self.order.range(first..).cloned();
        self.by_key.insert_all(noted.next(), |_| noted.next());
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
        let mut gone = order.iter().filter(|removal| !exists(&removal.key)).cloned();
        let mut by_key = Tree::default();
        by_key.insert_all(gone.next(), |_| gone.next());
        Self { by_key, order, floor }
    }

    /// Returns the keys that were removed from an index on and are still gone, the latest first.
    /// Returns `None` unless all of them are remembered.
    pub(crate) fn since(&self, first: u64) -> Option<impl Iterator<Item = &[u8]>> {
        let latest = self.order.iter().rev().take_while(move |removal| removal.index >= first);
        let gone = latest.map(Removal::key).filter(|&key| self.has(key));
        (self.floor < first).then_some(gone)
    }

    /// Returns the removals after an index in order, if all of them are remembered.
    pub(crate) fn after_index(&self, after: u64) -> Option<impl Iterator<Item = (&[u8], u64)>> {
        let first = self.order.partition_point(|removal| removal.index <= after);
        let later = self.order.range(first..).map(|removal| (removal.key(), removal.index));
        (self.floor <= after).then_some(later)
    }

    /// Does the same for only their keys, which it shares.
    pub(crate) fn keys_after(&self, after: u64) -> Option<impl Iterator<Item = Arc<[u8]>>> {
        let latest = self.order.iter().rev().take_while(move |removal| removal.index > after);
        (self.floor <= after).then(|| latest.map(|removal| removal.key.clone()))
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
            let is_in = |Removal { index, key }: &Removal| at.contains(index) && span.contains(key);
            return !self.order.iter().any(is_in);
        }
        let mut within = self.by_key.between(&span.first, span.behind.as_deref());
        !within.any(|removal| at.contains(&removal.index))
    }

    /// Returns whether the removal of a key is remembered.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.by_key.contains_key(key)
    }

    /// Forgets the removal of a key that exists again.
    pub(crate) fn forget(&mut self, key: &[u8]) {
        self.by_key.remove(key);
    }

    /// Returns the index of the key's last removal, or an upper bound if that is not remembered.
    pub(crate) fn last(&self, key: &[u8]) -> u64 {
        self.by_key.get(key).map_or(self.floor, |removal| removal.index)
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
            let keys = Vec::from_iter((0..count).map(usize::to_be_bytes));
            keys.iter().for_each(|name| all.note(key(name), 9));
            let mut others = count;
            for run in keys.chunks(100) {
                others -= run.len();
                last.note_run(run.iter().map(|name| &name[..]), others, 9);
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
        assert!(r.by_key.len() <= REMEMBERED && r.order.len() == REMEMBERED);
    }
}
