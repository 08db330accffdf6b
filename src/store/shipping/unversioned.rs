//! What a continuous backup must know of the changes that leave no version behind.

use crate::Event;
use crate::local::Local;
use crate::removals::RecentRemovals;
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_protocol::format::Feature;

/// The changes that leave no version behind, apart from removals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnversionedChanges {
    pub(super) touched: Local<RecentRemovals>,
    /// The index of the last touch at feature level 8. It spares a restarted server a list of all
    /// keys.
    last_touch: Index,
    /// An index after which the [`Limits`](super::Limits) have not changed.
    pub(super) limits: Local<Index>,
    /// The locks that a session with a lock delay has got, or that have become free after that.
    pub(super) delayed: Local<RecentRemovals>,
    /// The index of the last leader's first entry, and how far its clock was ahead of log time.
    pub(super) lead: Local<(Index, i64)>,
}

impl UnversionedChanges {
    /// Creates the knowledge of a server that has loaded a snapshot.
    pub(crate) fn at(index: Index, last_touch: Option<Index>) -> Self {
        let touched = Local(RecentRemovals::after(last_touch.unwrap_or(index)));
        let last_touch = last_touch.unwrap_or(0);
        let delayed = Local(RecentRemovals::after(index));
        Self { touched, last_touch, limits: Local(index), delayed, lead: Local((0, 0)) }
    }

    pub(crate) fn last_touch(&self) -> Index {
        self.last_touch
    }

    pub(crate) fn note_clock(&mut self, wall_ms: u64, context: &Context<Event>) {
        *self.lead = (context.index(), wall_ms.checked_signed_diff(context.time()).unwrap_or(0));
    }

    /// Notes that a session with a lock delay holds a lock.
    pub(crate) fn note_delay(&mut self, lock: &[u8], context: &Context<Event>) {
        if Feature::CompletePieces.is_in(context.level()) {
            self.delayed.note(lock.into(), context.index());
        }
    }

    pub(crate) fn note_free_lock(&mut self, lock: &[u8], context: &Context<Event>) {
        if self.delayed.has(lock) {
            self.note_delay(lock, context);
            self.delayed.forget(lock);
        }
    }

    pub(crate) fn note_touch(&mut self, key: &[u8], context: &Context<Event>) {
        self.touched.note(key.into(), context.index());
        if Feature::GuardedPast.is_in(context.level()) {
            self.last_touch = context.index();
        }
    }

    pub(crate) fn note_limits(&mut self, context: &Context<Event>) {
        *self.limits = context.index();
    }
}
