//! A queue whose clones share their items, so that freezing the history is cheap.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

/// The number of items in a chunk. A clone visits each chunk, and while it lives, changing an item
/// copies that item's chunk. Tests have few changes.
const CHUNK: usize = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 128 };

/// Invariant: no chunk is empty, and all but the first and the last are full.
#[derive(Clone, Debug)]
pub(in crate::history) struct Chunks<T> {
    chunks: VecDeque<Arc<VecDeque<T>>>,
    len: usize,
}

impl<T> Default for Chunks<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), len: 0 }
    }
}

impl<T: Clone> Chunks<T> {
    pub(in crate::history) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::history) fn first(&self) -> Option<&T> {
        self.chunks.front()?.front()
    }

    pub(in crate::history) fn last(&self) -> Option<&T> {
        self.chunks.back()?.back()
    }

    pub(in crate::history) fn push(&mut self, item: T) {
        self.len += 1;
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push_back(item),
            _ => self.chunks.push_back(Arc::new([item].into())),
        }
    }

    /// Removes the first item.
    pub(in crate::history) fn pop(&mut self) -> Option<T> {
        let first = Arc::make_mut(self.chunks.front_mut()?);
        let item = first.pop_front();
        if first.is_empty() {
            self.chunks.pop_front();
        }
        self.len -= 1;
        item
    }

    /// Returns the items from a position on.
    pub(in crate::history) fn from(&self, first: usize) -> impl Iterator<Item = &T> + Clone {
        (first..self.len).map(|at| &self[at])
    }

    /// Visits the items in order. Those that no clone has are freed on the way.
    pub(in crate::history) fn consume(self, mut visit: impl FnMut(&T)) {
        self.chunks.into_iter().for_each(|chunk| chunk.iter().for_each(&mut visit));
    }

    /// Works like [`slice::partition_point`].
    pub(in crate::history) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let begun = self.chunks.partition_point(|chunk| is_before(&chunk[0]));
        let Some(at) = begun.checked_sub(1) else { return 0 };
        let start = if at == 0 { 0 } else { self.chunks[0].len() + (at - 1) * CHUNK };
        start + self.chunks[at].partition_point(is_before)
    }
}

impl<T> Chunks<T> {
    /// Returns the chunk of a position, and the offset in it.
    fn locate(&self, at: usize) -> (usize, usize) {
        at.checked_sub(self.chunks[0].len())
            .map_or((0, at), |rest| (1 + rest / CHUNK, rest % CHUNK))
    }
}

impl<T> Index<usize> for Chunks<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        let (chunk, offset) = self.locate(at);
        &self.chunks[chunk][offset]
    }
}

impl<T: Clone> IndexMut<usize> for Chunks<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        let (chunk, offset) = self.locate(at);
        &mut Arc::make_mut(&mut self.chunks[chunk])[offset]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumed_items_are_freed_on_the_way() {
        let (shared, mut chunks, mut seen) = (Arc::new(()), Chunks::default(), Vec::new());
        (0..50).for_each(|number| chunks.push((number, shared.clone())));
        chunks.consume(|&(number, _)| {
            assert!(Arc::strong_count(&shared) <= 50 - number + CHUNK, "at {number}");
            seen.push(number);
        });
        assert_eq!(seen, Vec::from_iter(0..50));
    }
}
