//! An ordered map of pairs of numbers to bytes, in pages that its clones share.
//!
//! A general map takes some 80 bytes for an item beside its data. In a page, an item has only the
//! bytes in which its key differs from the page's bound, and takes about a tenth of that.

use super::page::{Item, Key, Page};
use imbl::OrdMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// Maximum number of items in a page. Tests have few timers, and must fill pages, too.
const ITEMS: usize = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 64 };
/// Size in bytes above which an insertion splits a page, since each change moves half of it.
const BYTES: usize = 8192;

fn is_sparse(page: &Page) -> bool {
    page.len() <= ITEMS / 4 && page.size() <= BYTES / 4
}

/// Invariants: no page is empty. The keys of a page are not below its bound, and those of the pages
/// before it are.
#[derive(Clone, Debug, Default)]
pub(super) struct Packed {
    pages: OrdMap<Key, Arc<Page>>,
    len: usize,
}

impl Packed {
    /// Creates a map of items whose keys rise.
    pub(super) fn of_sorted<'a>(mut items: impl Iterator<Item = Item<'a>>) -> Self {
        let mut packed = Self::default();
        loop {
            let some: Vec<_> = items.by_ref().take(ITEMS).collect();
            if some.is_empty() {
                return packed;
            }
            packed.len += some.len();
            packed.pack(&some);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Option<Item<'_>> {
        self.pages.get_min()?.1.items().next()
    }

    /// Returns the items from a key on.
    pub(super) fn onward(&self, first: Key) -> impl Iterator<Item = Item<'_>> {
        let bound = self.pages.get_prev(&first).map_or(first, |(bound, _)| *bound);
        let items = self.pages.range(bound..).flat_map(|(_, page)| page.items());
        items.skip_while(move |(key, _)| *key < first)
    }

    /// Returns the last key that is not above this one.
    pub(super) fn last_through(&self, key: Key) -> Option<Key> {
        let last = |page: &Page| Some(page.key(page.count_through(key).checked_sub(1)?));
        let (&bound, page) = self.pages.get_prev(&key)?;
        last(page).or_else(|| last(self.pages.range(..bound).next_back()?.1))
    }

    /// Adds an item. No other may have its key.
    pub(super) fn insert(&mut self, key: Key, data: &[u8]) {
        self.len += 1;
        let has_room = |page: &Page| page.len() < ITEMS && page.size() + data.len() <= BYTES;
        let bound = match self.pages.get_prev_mut(&key) {
            Some((_, page)) if has_room(page) && page.fits((key, data)) => {
                return Arc::make_mut(page).insert((key, data));
            }
            Some((&bound, _)) => bound,
            None => self.pages.get_min().map_or(key, |&(bound, _)| bound),
        };
        let page = self.pages.remove(&bound);
        let mut items = Vec::with_capacity(ITEMS + 1);
        items.extend(page.iter().flat_map(|page| page.items()));
        items.insert(items.partition_point(|item| item.0 < key), (key, data));
        self.pack(&items);
    }

    /// Removes the item of a key, if there is one.
    pub(super) fn remove(&mut self, key: Key) {
        let Some((&bound, page)) = self.pages.get_prev_mut(&key) else { return };
        let last = page.count_through(key).checked_sub(1);
        let Some(at) = last.filter(|&at| page.key(at) == key) else { return };
        Arc::make_mut(page).remove(at);
        self.len -= 1;
        if page.len() == 0 {
            self.pages.remove(&bound);
        } else if is_sparse(page) && page.len().is_power_of_two() {
            // Not each time, since a look at the neighbours costs more than the removal.
            self.merge(bound);
        }
    }

    /// Joins a sparse page with a sparse neighbour, if it has one.
    fn merge(&mut self, bound: Key) {
        let before = self.pages.range(..bound).next_back();
        let behind = self.pages.range((Excluded(bound), Unbounded)).next();
        if let Some((&other, _)) =
            before.into_iter().chain(behind).find(|(_, page)| is_sparse(page))
        {
            let both = [bound.min(other), bound.max(other)].map(|bound| self.pages.remove(&bound));
            self.pack(&both.iter().flatten().flat_map(|page| page.items()).collect::<Vec<_>>());
        }
    }

    /// Adds a page of items, or several if they are too many. There must be at least one item.
    fn pack(&mut self, items: &[Item<'_>]) {
        let bytes: usize = items.iter().map(|(_, data)| data.len()).sum();
        if items.len() > ITEMS || items.len() > 1 && bytes > BYTES / 2 {
            items.chunks(items.len().div_ceil(2)).for_each(|half| self.pack(half));
        } else {
            self.pages.insert(items[0].0, Arc::new(Page::of(items)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn same<'a>(items: impl Iterator<Item = Item<'a>>, plain: &'a BTreeMap<Key, Vec<u8>>) -> bool {
        items.eq(plain.iter().map(|(key, data)| (*key, &data[..])))
    }

    fn number() -> impl Strategy<Value = u64> {
        prop::sample::select(vec![0, 1, 255, 256, 1 << 40, 1 << 63, u64::MAX])
    }

    #[test]
    fn pages_follow_their_items_in_either_order() {
        for order in [0, u64::MAX] {
            let mut packed = Packed::default();
            (0..1000).for_each(|n| packed.insert((n ^ order, 0), &[7; 50]));
            assert!(packed.pages.len() <= 1000 / (ITEMS / 2));
            (0..1000).filter(|n| n % 10 > 0).for_each(|n| packed.remove((n ^ order, 0)));
            assert!(packed.pages.len() <= 70, "{}", packed.pages.len());
            assert!(packed.pages.values().all(|page| page.size() <= page.len() * 90));
        }
    }

    #[test]
    fn large_items_have_their_own_pages() {
        let mut packed = Packed::default();
        [5, 6, 4, 7].into_iter().for_each(|n| packed.insert((n, 0), &[7; BYTES]));
        assert_eq!(packed.pages.len(), 4);
    }

    proptest! {
        #[test]
        fn packed_matches_btreemap_model(
            steps in prop::collection::vec((any::<u8>(), (number(), number())), 1..300),
        ) {
            let (mut packed, mut plain) = (Packed::default(), BTreeMap::new());
            let mut frozen = (packed.clone(), plain.clone());
            for (step, key) in steps {
                match step {
                    0..2 => packed = Packed::of_sorted(packed.onward((0, 0))),
                    2..8 => frozen = (packed.clone(), plain.clone()),
                    8..120 => {
                        packed.remove(key);
                        plain.remove(&key);
                    }
                    _ => {
                        let data = vec![step; [0, 1, 2, 256, 5000][usize::from(step % 5)]];
                        packed.remove(key);
                        packed.insert(key, &data);
                        plain.insert(key, data);
                    }
                }
                let last = plain.range(..=key).next_back().map(|(key, _)| *key);
                prop_assert_eq!(packed.last_through(key), last);
                prop_assert_eq!(packed.len(), plain.len());
                prop_assert_eq!(packed.first(), packed.onward((0, 0)).next());
                prop_assert!(same(packed.onward((0, 0)), &plain));
                prop_assert!(same(packed.onward(key), &plain.clone().split_off(&key)));
                prop_assert!(same(frozen.0.onward((0, 0)), &frozen.1));
                for page in packed.pages.values() {
                    prop_assert!((1..=ITEMS).contains(&page.len()));
                }
            }
        }
    }
}
