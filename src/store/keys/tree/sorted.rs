//! The items of a node, in the order of their keys.
//!
//! A key is behind a pointer, so comparing it costs a cache miss. A node therefore keeps the prefix
//! that its keys share, and the next eight bytes of each (Graefe, "Modern B-Tree Techniques", 3.4:
//! poor man's normalized keys). A search reads only those keys in which these bytes are equal.

use std::cmp::Ordering;

/// The maximum length in bytes of the prefix that a node keeps.
const PREFIX: usize = 47;
/// The number of items by which the capacity of a node grows.
const STEP: usize = 3;

/// An item with a key.
pub(crate) trait Keyed {
    /// The number of items at the start of a node whose keys are never compared.
    const UNORDERED: usize;

    fn key(&self) -> &[u8];
}

/// Invariant: all keys that are compared begin with the prefix, and each is paired with its
/// [`head`].
#[derive(Clone, Debug)]
pub(super) struct Sorted<T> {
    items: Vec<(u64, T)>,
    prefix: [u8; PREFIX],
    prefix_bytes: u8,
}

/// Returns the eight bytes of a key after `skip`, filled up with zeros. Heads never fall where keys
/// rise.
fn head(key: &[u8], skip: usize) -> u64 {
    let rest = key.get(skip..).unwrap_or_default();
    let filled = || std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(filled))
}

impl<T: Keyed> Sorted<T> {
    /// Creates a node of items whose keys rise.
    pub(super) fn new(items: impl IntoIterator<Item = T>) -> Self {
        let items = items.into_iter().map(|item| (0, item)).collect();
        let mut sorted = Self { items, prefix: [0; PREFIX], prefix_bytes: 0 };
        sorted.derive_heads();
        sorted
    }

    fn derive_heads(&mut self) {
        let ordered = self.items.get(T::UNORDERED..).unwrap_or_default();
        let [first, last] = [ordered.first(), ordered.last()]
            .map(|item| item.map_or(&[][..], |(_, item)| item.key()));
        let shared = first.iter().zip(last).take(PREFIX).take_while(|(a, b)| a == b).count();
        self.prefix[..shared].copy_from_slice(&first[..shared]);
        self.prefix_bytes = u8::try_from(shared).expect("a prefix is short");
        for (own, item) in &mut self.items {
            *own = head(item.key(), shared);
        }
    }

    fn prefix(&self) -> &[u8] {
        &self.prefix[..usize::from(self.prefix_bytes)]
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn at(&self, at: usize) -> &T {
        let (_, item) = &self.items[at];
        item
    }

    /// Returns an item for a change that keeps its key.
    pub(super) fn at_mut(&mut self, at: usize) -> &mut T {
        let (_, item) = &mut self.items[at];
        item
    }

    /// Does the same, and also returns the key of the next item.
    pub(super) fn at_mut_before(&mut self, at: usize) -> (&mut T, Option<&[u8]>) {
        let (through, later) = self.items.split_at_mut(at + 1);
        let (_, item) = &mut through[at];
        (item, later.first().map(|(_, next)| next.key()))
    }

    pub(super) fn range(&self, from: usize, to: usize) -> impl DoubleEndedIterator<Item = &T> {
        self.items[from..to].iter().map(|(_, item)| item)
    }

    /// Returns the position of a key, or that at which it would be inserted.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let prefix = self.prefix();
        match key[..prefix.len().min(key.len())].cmp(prefix) {
            Ordering::Less => return Err(T::UNORDERED),
            Ordering::Greater => return Err(self.len()),
            Ordering::Equal => {}
        }
        let wanted = head(key, prefix.len());
        let ordered = &self.items[T::UNORDERED..];
        // Unlike those of a binary search, these reads do not wait for each other.
        let below = ordered.iter().filter(|(head, _)| *head < wanted).count();
        let equal = ordered[below..].iter().take_while(|(head, _)| *head == wanted).count();
        let found = ordered[below..below + equal].binary_search_by(|(_, item)| item.key().cmp(key));
        let first = T::UNORDERED + below;
        found.map(|at| first + at).map_err(|at| first + at)
    }

    pub(super) fn insert(&mut self, at: usize, item: T) {
        let fits = item.key().starts_with(self.prefix());
        if self.len() == self.items.capacity() {
            self.items.reserve_exact(STEP);
        }
        self.items.insert(at, (head(item.key(), self.prefix().len()), item));
        if !fits {
            self.derive_heads();
        }
    }

    pub(super) fn remove(&mut self, at: usize) -> T {
        let (_, item) = self.items.remove(at);
        self.shrink();
        item
    }

    pub(super) fn remove_range(&mut self, from: usize, to: usize) {
        self.items.drain(from..to);
        self.shrink();
    }

    /// Gives back capacity that is not needed soon. An allocator may keep the whole of a block that
    /// it is asked to shrink.
    fn shrink(&mut self) {
        if self.items.capacity() > self.len() + 2 * STEP {
            let mut smaller = Vec::with_capacity(self.len());
            smaller.append(&mut self.items);
            self.items = smaller;
        }
    }

    pub(super) fn into_items(self) -> impl Iterator<Item = T> {
        self.items.into_iter().map(|(_, item)| item)
    }

    /// Splits off the upper half of the items if there are more than `width`.
    pub(super) fn excess(&mut self, width: usize) -> Option<Self> {
        if self.len() <= width {
            return None;
        }
        let upper = Self::new(self.items.drain(width / 2 + 1..).map(|(_, item)| item));
        self.shrink();
        self.derive_heads();
        Some(upper)
    }
}
