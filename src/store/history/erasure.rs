//! The store's part in removing compacted values from the disks.
//!
//! A live value keeps its whole batch in the log. So after a compact, the leader first empties the
//! batches that may have a dead value. Then the servers rewrite their files.
//!
//! The changes of a single compacted key stay in the history, [hidden](super::horizons). Before those
//! steps, the leader has their values emptied. It names them by number, because a server that has
//! [shed](super::recent::stubs) a change does not know its key.

use super::{History, Totals};
use crate::keys::record::Contents;
use crate::{Context, Event, Meta, Store};
use copycat_engine::Index;
use copycat_engine::machine::{Held, Upkeep};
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

    /// Returns the next command for the compacts of single keys. A leader that has shed changes
    /// waits: the history shrinks to fit its memory.
    pub(super) fn wanted_blanks(&self, upkeep: &Upkeep<'_>) -> Option<Command> {
        let compact = self.erasures.blanking.filter(|_| self.shed.count == 0)?;
        let most = (upkeep.largest_command / NUMBER).saturating_sub(4).clamp(1, BLANKS);
        let blanks = self.erasures.oldest.iter().find_map(|(key, &oldest)| {
            let last = self.kept.last_through(key, oldest);
            let all = std::iter::successors(last, |&at| self.kept.previous(at));
            let left = all.filter(|&at| self.kept[at].before.iter().any(|it| it.value_len() > 0));
            let numbers = (0..most).zip(left).map(|(_, at)| self.first_number() + at as u64);
            let (changes, key_bytes) = (Vec::from_iter(numbers), key.len() as u64);
            (!changes.is_empty()).then_some(Command::Blank { changes, key_bytes })
        });
        Some(blanks.unwrap_or(Command::Blanked(compact)))
    }

    /// Empties the values that the changes with these numbers have replaced.
    pub(super) fn blank(&mut self, numbers: &[u64], key_bytes: u64, context: &mut Context<Event>) {
        for at in numbers.iter().filter_map(|&it| self.position_of(it)).collect::<Vec<_>>() {
            let Some(old) = self.kept.from(at).next().and_then(|it| it.before.clone()) else {
                continue;
            };
            let affected = [Some(at), self.kept.previous(at)].into_iter().flatten();
            self.growth -= affected.clone().map(|at| self.kept[at].growth()).sum::<i64>();
            self.unlogged -= self.kept[at].unlogged();
            self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_sub);
            let meta = Meta { in_log: false, ..old.meta() };
            self.kept.replace_before(at, old.with_value(Contents::Small((&[]).into()), meta));
            self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_add);
            self.growth += affected.map(|at| self.kept[at].growth()).sum::<i64>();
            old.meta().held().into_iter().for_each(|held| context.release(held));
            self.archive.ledger.ended.extend(old.location());
        }
        let mut number = self.extent.dropped;
        self.shed = self.shed.changed(|mut stub| {
            number += 1;
            // They are in descending order.
            if stub.totals.stored > 0 && numbers.binary_search_by(|it| number.cmp(it)).is_ok() {
                self.totals.combine(stub.totals, u64::strict_sub);
                let bytes = stub.totals.bytes - stub.totals.stored + key_bytes;
                stub.totals = Totals { bytes, stored: key_bytes, held: 0, large: 0 };
                self.totals.combine(stub.totals, u64::strict_add);
                stub.held.take().into_iter().for_each(|index| context.release(Held::at(index)));
                self.archive.ledger.ended.extend(stub.logged.take());
            }
            stub
        });
        self.oldest = (0, 0);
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

    /// Forgets the states of one key before `oldest`.
    pub(super) fn compact_key(&mut self, key: &[u8], oldest: Index, context: &mut Context<Event>) {
        let (floor, erasures) = (self.history.extent.floor, &mut self.history.erasures);
        let (oldest, all) = (oldest.max(erasures.of(key)), Arc::make_mut(&mut erasures.oldest));
        all.retain(|_, &mut through| through > floor);
        all.insert(key.into(), oldest);
        erasures.blanking = Some(context.index());
        self.history.archive.erase_key(key, oldest);
        self.settle_uses(context);
    }

    /// Goes on with the batches, unless another compact has come after the one at an index.
    pub(super) fn end_blanks(&mut self, compact: Index, context: &mut Context<Event>) {
        if self.history.erasures.blanking.take_if(|last| *last == compact).is_some() {
            self.history.erasures.erasing = Some(context.index());
            // Without moves, the old versions of other keys in those batches would be dropped.
            self.begin_moves(true, context);
        }
    }

    /// Returns whether a compact waits although no batch is left to inline.
    pub(crate) fn can_erase(&self) -> bool {
        let is_done = |last| self.batches.partial(last).next().is_none();
        self.history.erasing().is_some_and(is_done)
            && !self.awaits_moves()
            && self.history.erasures.blanking.is_none()
    }

    /// Lets the servers rewrite their files up to the current entry, if that is due.
    pub(crate) fn try_erasure(&mut self, index: Index) {
        if self.can_erase() {
            let History { extent, erasures, .. } = &mut self.history;
            extent.erased = extent.erasing.take().map_or(extent.erased, |_| index);
            erasures.erased = erasures.erasing.take().map_or(erasures.erased, |_| index);
        }
    }
}
