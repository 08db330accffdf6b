//! The store's part in removing compacted values from the disks.
//!
//! A live value keeps its whole batch in the log. So after a compact, the leader first empties the
//! batches that may have a dead value. Then the servers rewrite their files.

use super::History;
use crate::{Context, Event, Store};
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
    /// Forgets the states before `oldest`.
    pub(super) fn compact(&mut self, oldest: Index, context: &mut Context<Event>) {
        let had_large = self.values.is_on && (self.sizes.loggable > 0 || self.history.has_large());
        self.history.erase(oldest, context);
        self.settle_uses(context);
        self.history.extent.erasing = Some(self.history.extent.floor);
        self.begin_moves(had_large, context);
    }

    /// Returns whether a compact waits although no batch is left to inline.
    pub(crate) fn can_erase(&self) -> bool {
        let is_done = |last| self.batches.partial(last).next().is_none();
        self.history.erasing().is_some_and(is_done) && !self.awaits_moves()
    }

    /// Lets the servers rewrite their files up to the current entry, if that is due.
    pub(crate) fn try_erasure(&mut self, index: Index) {
        if self.can_erase() {
            (self.history.extent.erasing, self.history.extent.erased) = (None, index);
        }
    }
}
