//! A queue of changes with an index by key. Cloning is cheap.
//!
//! A tree has the last change of each key, and each change links to the one before it. Links are
//! numbers, which count all changes from 1 and so outlast a pop. A position counts from the oldest
//! change that is kept.

pub(crate) mod bulk_load;
mod defrag;

use super::chunks::Chunks;
use crate::history::entry::HistoryEntry;
use crate::keys::record::Record;
use crate::keys::tree::{Keyed, Stamped, Stamps, Tree};
use copycat_engine::Index;
use copycat_protocol::ranges::Span;
use std::ops::Range;

/// Tests have few changes.
const IS_TEST: bool = cfg!(any(test, feature = "planted-bugs"));
/// The number of changes that a long link can pass.
const BLOCK: u64 = if IS_TEST { 8 } else { 1024 };
/// The number of changes that cost less to scan than to look up.
const FEW: usize = if IS_TEST { 2 } else { 16 };
/// The number of changes that are linked together, while they are in the processor's cache.
const RUN: usize = if IS_TEST { 5 } else { 256 };
/// The positions of the two stamps of a [`LastChange`].
const CHANGED: usize = 0;
const CREATED_OR_REMOVED: usize = 1;

#[derive(Clone, Debug)]
struct LinkedEntry {
    change: HistoryEntry,
    /// The number of the key's previous change, and of its last one in an earlier block.
    previous: u64,
    far: u64,
}

/// A key with a kept change.
#[derive(Clone, Debug)]
struct LastChange {
    record: Record,
    /// The number of its last change, and of the last one that created or removed it.
    stamps: Stamps,
}

impl LastChange {
    fn of(change: &HistoryEntry, number: u64) -> Self {
        let created_or_removed =
            if change.before.is_some() == change.after.is_some() { 0 } else { number };
        Self { record: change.record().clone(), stamps: [number, created_or_removed] }
    }
}

impl Keyed for LastChange {
    const UNORDERED: usize = 0;

    fn key(&self) -> &[u8] {
        self.record.key()
    }
}

impl Stamped for LastChange {
    fn stamps(&self) -> Stamps {
        self.stamps
    }

    fn inherit(&mut self, replaced: &Self) {
        self.stamps[CREATED_OR_REMOVED] =
            self.stamps[CREATED_OR_REMOVED].max(replaced.stamps[CREATED_OR_REMOVED]);
    }
}

/// Changes in the order of their indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeLog {
    changes: Chunks<LinkedEntry>,
    popped: u64,
    keys: Tree<LastChange>,
    /// The number of the last changes that have no links, and are not in the tree.
    unlinked: usize,
    /// True while changes are linked many at a time.
    is_in_run: bool,
}

/// The changes of a [`ChangeLog`] without its index, whose nodes writes would otherwise have to
/// copy.
#[derive(Clone)]
pub(in crate::history) struct FrozenChangeLog {
    changes: Chunks<LinkedEntry>,
}

impl FrozenChangeLog {
    pub(in crate::history) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns the records that the changes have replaced or removed.
    pub(in crate::history) fn replaced(&self) -> impl Iterator<Item = &Record> {
        self.changes.from(0).filter_map(|linked| linked.change.before.as_ref())
    }

    /// Visits the changes in order, and frees them on the way.
    pub(in crate::history) fn consume(self, mut visit: impl FnMut(&HistoryEntry)) {
        self.changes.consume(|linked| visit(&linked.change));
    }
}

/// Returns the number of the change at a position, after so many were popped.
fn number(popped: u64, position: usize) -> u64 {
    popped + 1 + position as u64
}

/// Returns the position of the change with a number, unless it is among the popped ones.
fn position(popped: u64, number: u64) -> Option<usize> {
    usize::try_from(number.checked_sub(popped + 1)?).ok()
}

/// Links the change at a position to the one that was the `latest` of its key.
fn link_to(changes: &mut Chunks<LinkedEntry>, popped: u64, at: usize, latest: &LastChange) {
    let previous = latest.stamps[CHANGED];
    let mut far = previous;
    if let Some(earlier) = position(popped, previous) {
        // The store may have copied the record meanwhile. The budget counts only one of them.
        if let Some(before) = &changes[at].change.before
            && !before.is(&latest.record)
            && before.version() == latest.record.version()
        {
            changes[earlier].change.after = Some(before.clone());
        }
        if previous / BLOCK == number(popped, at) / BLOCK {
            far = changes[earlier].far;
        }
    }
    let linked = &mut changes[at];
    linked.previous = previous;
    linked.far = far;
}

impl ChangeLog {
    pub(in crate::history) fn freeze(&self) -> FrozenChangeLog {
        FrozenChangeLog { changes: self.changes.clone() }
    }

    fn number(&self, position: usize) -> u64 {
        number(self.popped, position)
    }

    fn position(&self, number: u64) -> Option<usize> {
        position(self.popped, number)
    }

    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    pub(crate) fn first(&self) -> Option<&HistoryEntry> {
        self.changes.first().map(|linked| &linked.change)
    }

    pub(crate) fn last(&self) -> Option<&HistoryEntry> {
        self.changes.last().map(|linked| &linked.change)
    }

    /// Returns the changes from a position on.
    pub(crate) fn from(&self, first: usize) -> impl Iterator<Item = &HistoryEntry> + Clone {
        self.changes.from(first).map(|linked| &linked.change)
    }

    /// Works like [`slice::partition_point`].
    pub(crate) fn partition_point(&self, is_before: impl Fn(&HistoryEntry) -> bool) -> usize {
        self.changes.partition_point(|linked| is_before(&linked.change))
    }

    /// Returns the position of the first change after an index.
    pub(crate) fn position_after(&self, index: Index) -> usize {
        self.partition_point(|change| change.index <= index)
    }

    pub(crate) fn push(&mut self, change: HistoryEntry) {
        self.changes.push(LinkedEntry { change, previous: 0, far: 0 });
        self.unlinked += 1;
        if !self.is_in_run || self.unlinked >= RUN {
            self.link();
        }
    }

    /// Begins or ends a run of pushes, whose keys mostly rise. No key may be looked up meanwhile.
    pub(in crate::history) fn set_in_run(&mut self, is_in_run: bool) {
        self.is_in_run = is_in_run;
        self.link();
    }

    /// Enters the unlinked changes into the tree, and links each to the one before it.
    fn link(&mut self) {
        let mut at = self.len() - std::mem::take(&mut self.unlinked);
        let Self { changes, popped, keys, .. } = self;
        let last_change = |changes: &Chunks<LinkedEntry>, at: usize| {
            (at < changes.len()).then(|| LastChange::of(&changes[at].change, number(*popped, at)))
        };
        keys.insert_all(last_change(changes, at), |replaced| {
            if let Some(latest) = replaced {
                link_to(changes, *popped, at, &latest);
            }
            at += 1;
            last_change(changes, at)
        });
    }

    /// Gives a change the same replaced record with its value in another location.
    pub(in crate::history) fn replace_before(&mut self, at: usize, record: Record) {
        if let Some(previous) = self.previous(at) {
            self.replace_after(previous, &record);
        }
        self.changes[at].change.before = Some(record);
        self.refresh(at);
    }

    /// Does the same with the new record of the last change of a key.
    pub(super) fn replace_latest(&mut self, like: &Record) {
        if let Some(at) =
            self.keys.get(like.key()).and_then(|latest| self.position(latest.stamps[CHANGED]))
        {
            self.replace_after(at, like);
            self.refresh(at);
        }
    }

    fn replace_after(&mut self, at: usize, like: &Record) {
        let after = &mut self.changes[at].change.after;
        *after = after.take().map(|record| record.with_value(like.contents(), record.meta()));
    }

    /// Makes the index drop an earlier record of a change.
    fn refresh(&mut self, at: usize) {
        let record = self[at].record().clone();
        let number = self.number(at);
        if let Some(&LastChange { stamps, .. }) = self.keys.get(record.key())
            && stamps[CHANGED] == number
        {
            self.keys.insert(LastChange { record, stamps });
        }
    }

    /// Removes the oldest change.
    pub(crate) fn pop(&mut self) -> Option<HistoryEntry> {
        let LinkedEntry { change, .. } = self.changes.pop()?;
        self.popped += 1;
        self.unlinked = self.unlinked.min(self.len());
        if self.keys.get(change.key()).is_some_and(|latest| latest.stamps[CHANGED] == self.popped) {
            self.keys.remove(change.key());
        }
        Some(change)
    }

    /// Returns the position of the change before this one to the same key.
    pub(crate) fn previous(&self, at: usize) -> Option<usize> {
        self.position(self.changes[at].previous)
    }

    /// Goes back from a change to the first one of its key from the position `start` on.
    pub(crate) fn rewind(&self, mut at: usize, start: usize) -> usize {
        loop {
            let LinkedEntry { previous, far, .. } = self.changes[at];
            let mut links = [far, previous].into_iter().filter_map(|link| self.position(link));
            let Some(earlier) = links.find(|&position| position >= start) else { return at };
            at = earlier;
        }
    }

    /// Returns the first and the last change of a key from a position on.
    fn ends(&self, latest: &LastChange, start: usize) -> Option<[&HistoryEntry; 2]> {
        let last = self.position(latest.stamps[CHANGED]).filter(|&last| last >= start)?;
        Some([&self[self.rewind(last, start)], &self[last]])
    }

    /// Returns the position of a key's last change through an index.
    pub(in crate::history) fn last_through(&self, key: &[u8], index: Index) -> Option<usize> {
        let last = self.position(self.keys.get(key)?.stamps[CHANGED])?;
        let later = self.position_after(index);
        if last < later { Some(last) } else { self.previous(self.rewind(last, later)) }
    }

    /// Returns the first change of a key after an index.
    pub(in crate::history) fn next_change(
        &self,
        key: &[u8],
        index: Index,
    ) -> Option<&HistoryEntry> {
        Some(self.ends(self.keys.get(key)?, self.position_after(index))?[0])
    }

    /// Returns the first change of each key in a span after an index, in the order of the keys.
    pub(in crate::history) fn next_changes(
        &self,
        span: &Span,
        index: Index,
    ) -> impl DoubleEndedIterator<Item = &HistoryEntry> + use<'_> {
        let start = self.position_after(index);
        let keys = self.keys.stamped(span, CHANGED, self.number(start));
        keys.filter_map(move |latest| Some(self.ends(latest, start)?[0]))
    }

    /// Returns the first and the last change after an index, of each key in a span that was created
    /// or removed since.
    pub(in crate::history) fn created_or_removed(
        &self,
        span: &Span,
        index: Index,
    ) -> impl Iterator<Item = [&HistoryEntry; 2]> {
        let start = self.position_after(index);
        let keys = self.keys.stamped(span, CREATED_OR_REMOVED, self.number(start));
        keys.filter_map(move |latest| self.ends(latest, start))
    }

    /// Looks up the changes of a span among some positions, unless that takes more than `steps`.
    fn search(&self, span: &Span, among: &Range<usize>, mut steps: usize) -> Option<Vec<usize>> {
        let mut found = Vec::new();
        for latest in self.keys.stamped(span, CHANGED, self.number(among.start)) {
            let mut next = self.position(latest.stamps[CHANGED]);
            while let Some(at) = next.filter(|&at| at >= among.start) {
                steps = steps.checked_sub(1)?;
                found.extend((at < among.end).then_some(at));
                next = self.previous(self.rewind(at, among.end));
            }
        }
        found.sort_unstable();
        Some(found)
    }

    /// Returns some of the positions in order, among them all changes within a span.
    ///
    /// A scan is the faster way to a page of a busy span, and the index to that of a quiet one. So
    /// the two take turns, each with twice as many steps as before.
    pub(crate) fn candidates(
        &self,
        span: &Span,
        mut rest: Range<usize>,
        backwards: bool,
    ) -> impl Iterator<Item = usize> {
        let mut steps = FEW / 2;
        let turns = std::iter::from_fn(move || {
            steps *= 2;
            let found = (rest.len() > steps).then(|| self.search(span, &rest, steps)).flatten();
            let Some(mut found) = found else {
                let scanned = crate::keys::list::directed(&mut rest, backwards).take(steps);
                return Some(Vec::from_iter(scanned)).filter(|some| !some.is_empty());
            };
            rest = 0..0;
            if backwards {
                found.reverse();
            }
            Some(found)
        });
        turns.flatten()
    }
}

impl std::ops::Index<usize> for ChangeLog {
    type Output = HistoryEntry;

    fn index(&self, at: usize) -> &HistoryEntry {
        &self.changes[at].change
    }
}
