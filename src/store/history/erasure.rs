//! The store's part in removing compacted values from the disks.
//!
//! A live value keeps its whole batch in the log. So after a compact, the leader first inlines the
//! batches that may have a dead value. Then the servers rewrite their files.

use super::History;
use crate::Store;
use copycat_engine::Index;

impl History {
    /// Returns the index up to which a compact waits for batches to be inlined.
    pub(crate) fn erasing(&self) -> Option<Index> {
        self.extent.erasing
    }

    /// Returns the index from which on no held entry has a compacted value.
    pub(crate) fn erased(&self) -> Index {
        self.extent.erased
    }
}

impl Store {
    /// Forgets the states before `oldest`. `index` is that of the current entry.
    pub(super) fn compact(&mut self, oldest: Index, index: Index) {
        self.history.raise_floor(oldest);
        self.history.extent.erasing = Some(self.history.extent.floor);
        self.try_erasure(index);
    }

    /// Returns whether a compact waits although no batch is left to inline.
    pub(crate) fn can_erase(&self) -> bool {
        self.history.erasing().is_some_and(|last| self.batches.partial(last).next().is_none())
    }

    /// Lets the servers rewrite their files up to the current entry, if that is due.
    pub(crate) fn try_erasure(&mut self, index: Index) {
        if self.can_erase() {
            (self.history.extent.erasing, self.history.extent.erased) = (None, index);
        }
    }
}
