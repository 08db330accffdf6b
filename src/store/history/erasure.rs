//! The store's part in removing compacted values from the disks.
//!
//! A live value keeps its whole batch in the log. So after a compact, the leader first empties the
//! batches that may have a dead value. Then the servers rewrite their files.
//!
//! The changes of a single compacted key stay in the history, [hidden](super::horizons). Before
//! those steps, the leader has their values emptied. It names them by number, because a server that
//! has [shed](super::recent::stubs) a change does not know its key.

use super::History;
use crate::Event;
use copycat_engine::Index;
use copycat_engine::machine::{Context, Upkeep};
use copycat_protocol::ranges::Span;
use copycat_protocol::store::history::Command;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The maximum number of values that one command empties.
const BLANKS: u64 = 4096;
/// The bytes that a number takes in that command, at most. Its other parts take less than four.
const NUMBER: u64 = 9;

/// The compacts of single keys. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyErasures {
    /// The oldest readable index of each key. It may be forgotten once the floor has reached it.
    oldest: Arc<BTreeMap<Vec<u8>, Index>>,
    /// The index of the last compact, until all their values are emptied.
    blanking: Option<Index>,
    /// Like [`History::erasing`] and [`History::erased`]. Those of the extent also end the states
    /// that the old versions of all other keys show.
    erasing: Option<Index>,
    erased: Index,
}

impl KeyErasures {
    /// Returns the index through which the replaced values of a key are erased.
    pub(super) fn of(&self, key: &[u8]) -> Index {
        self.oldest.get(key).copied().unwrap_or(0)
    }

    /// Returns the keys in a span of which a change after an index may be erased.
    pub(super) fn within(&self, span: &Span, after: Index) -> impl Iterator<Item = &[u8]> {
        let onward = (Bound::Included(&*span.first), Bound::Unbounded);
        let all = self.oldest.range::<[u8], _>(onward).take_while(|(key, _)| span.contains(key));
        all.filter(move |&(_, &oldest)| oldest > after).map(|(key, _)| &key[..])
    }
}

impl History {
    /// Returns the index up to which a compact waits for batches to be inlined.
    pub(crate) fn erasing(&self) -> Option<Index> {
        self.extent.erasing.max(self.erasures.erasing)
    }

    /// Returns the index from which on no held entry has a compacted value.
    pub(crate) fn erased(&self) -> Index {
        self.extent.erased.max(self.erasures.erased)
    }

    /// Returns the next command for the compacts of single keys. A leader that has stubs
    /// waits: the history shrinks to fit its memory.
    pub(super) fn wanted_blanks(&self, upkeep: &Upkeep<'_>) -> Option<Command> {
        let compact = self.erasures.blanking.filter(|_| self.recent.stubs().count == 0)?;
        let most = (upkeep.largest_command / NUMBER).saturating_sub(4).clamp(1, BLANKS);
        let blanks = self.erasures.oldest.iter().find_map(|(key, &oldest)| {
            let last = self.log().last_through(key, oldest);
            let all = std::iter::successors(last, |&at| self.log().previous(at));
            let left =
                all.filter(|&at| self.log()[at].before.iter().any(|record| record.value_len() > 0));
            let numbers = (0..most).zip(left).map(|(_, at)| self.first_number() + at as u64);
            let changes = Vec::from_iter(numbers);
            let key_bytes = key.len() as u64;
            (!changes.is_empty()).then_some(Command::Blank { changes, key_bytes })
        });
        Some(blanks.unwrap_or(Command::Blanked(compact)))
    }

    /// Empties the values that the changes with these numbers have replaced.
    pub(crate) fn blank(&mut self, numbers: &[u64], key_bytes: u64, context: &mut Context<Event>) {
        let ended = &mut self.archive.use_changes.ended;
        self.recent.blank(numbers, key_bytes, self.extent.dropped, ended, context);
    }

    /// Forgets the states before `oldest`.
    pub(crate) fn compact(&mut self, oldest: Index, context: &mut Context<Event>) {
        self.erase(oldest, context);
        self.extent.erasing = Some(self.extent.floor);
    }

    /// Forgets the states of one key before `oldest`, by the entry at an index.
    pub(crate) fn compact_key(&mut self, key: &[u8], oldest: Index, index: Index) {
        let oldest = oldest.max(self.erasures.of(key));
        let all = Arc::make_mut(&mut self.erasures.oldest);
        all.retain(|_, &mut through| through > self.extent.floor);
        all.insert(key.into(), oldest);
        self.erasures.blanking = Some(index);
        self.archive.erase_key(key, oldest);
    }

    /// Goes on with the batches from an index on. Returns false instead if another compact has come
    /// after the one at the index `compact`.
    pub(crate) fn end_blanks(&mut self, compact: Index, index: Index) -> bool {
        let is_last = self.erasures.blanking.take_if(|last| *last == compact).is_some();
        if is_last {
            self.erasures.erasing = Some(index);
        }
        is_last
    }

    /// Returns whether a compact of a key waits for its values to be emptied.
    pub(crate) fn is_blanking(&self) -> bool {
        self.erasures.blanking.is_some()
    }

    /// Lets the servers rewrite their files up to an index.
    pub(crate) fn end_erasure(&mut self, index: Index) {
        let Self { extent, erasures, .. } = self;
        extent.erased = extent.erasing.take().map_or(extent.erased, |_| index);
        erasures.erased = erasures.erasing.take().map_or(erasures.erased, |_| index);
    }
}
