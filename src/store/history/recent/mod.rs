//! The recent changes: all above the history's floor, in the order of their indexes.
//!
//! The [`log`] has the puts and removals, and [`touches`] the changes of TTLs. A server that lacks
//! memory has only [`stubs`] of the oldest ones.
//!
//! Invariant: `totals` sums all three, and `growth` and `unlogged` sum the log.

pub(super) mod chunks;
pub(crate) mod log;
pub(crate) mod stubs;
pub(super) mod touches;

use super::entry::{ChangeSizes, HistoryEntry};
use crate::Event;
use crate::keys::record::{Contents, Meta, Record};
use chunks::Chunks;
use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use copycat_engine::machine::{Context, Held};
use log::ChangeLog;
use stubs::{Stub, Stubs};
use touches::Touch;

/// The recent changes with their sums. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentChanges {
    stubs: Stubs,
    log: ChangeLog,
    touches: Chunks<Touch>,
    totals: ChangeSizes,
    /// The sum of [`HistoryEntry::growth`].
    growth: i64,
    /// The number of replaced records whose values belong into the log, and are not there.
    unlogged: u64,
    /// True from feature level 6 on: see [`HistoryEntry::totals`].
    counts_once: bool,
    /// The oldest index and the bytes of its changes, if they have been added up.
    oldest: Option<(Index, u64)>,
}

impl PartialEq for RecentChanges {
    fn eq(&self, other: &Self) -> bool {
        self.totals == other.totals
            && self.growth == other.growth
            && self.log.from(0).eq(other.log.from(0))
            && self.touches.from(0).eq(other.touches.from(0))
    }
}

impl RecentChanges {
    /// Takes over the changes of a snapshot, which have made the data grow by `growth`.
    pub(super) fn of(log: ChangeLog, growth: i64, counts_once: bool) -> Self {
        let mut totals = ChangeSizes::default();
        let mut unlogged = 0;
        for change in log.from(0) {
            totals.combine(change.totals(counts_once), u64::strict_add);
            unlogged += change.unlogged();
        }
        Self { log, totals, growth, unlogged, counts_once, ..Self::default() }
    }

    pub(super) fn log(&self) -> &ChangeLog {
        &self.log
    }

    pub(super) fn stubs(&self) -> &Stubs {
        &self.stubs
    }

    pub(super) fn touches(&self) -> &Chunks<Touch> {
        &self.touches
    }

    pub(super) fn totals(&self) -> ChangeSizes {
        self.totals
    }

    pub(super) fn growth(&self) -> i64 {
        self.growth
    }

    pub(super) fn unlogged(&self) -> u64 {
        self.unlogged
    }

    pub(super) fn counts_once(&self) -> bool {
        self.counts_once
    }

    pub(super) fn push(&mut self, change: HistoryEntry) {
        self.totals.combine(change.totals(self.counts_once), u64::strict_add);
        self.growth += change.growth();
        self.unlogged += change.unlogged();
        self.log.push(change);
    }

    /// See [`ChangeLog::set_in_run`].
    pub(super) fn set_in_run(&mut self, is_in_run: bool) {
        self.log.set_in_run(is_in_run);
    }

    /// Takes the oldest change out of the log. Its stub still counts in the totals, so the caller
    /// [keeps](Self::push_stub) that or [uncounts](Self::uncount) it.
    pub(super) fn pop(&mut self) -> Option<(HistoryEntry, Stub)> {
        let change = self.log.pop()?;
        self.growth -= change.growth();
        self.unlogged -= change.unlogged();
        let stub = change.stub(self.counts_once);
        Some((change, stub))
    }

    pub(super) fn push_stub(&mut self, stub: Stub) {
        self.stubs.push(stub);
    }

    /// Takes out the oldest stub, which still counts in the totals.
    pub(super) fn pop_stub(&mut self) -> Option<Stub> {
        self.stubs.pop()
    }

    pub(super) fn uncount(&mut self, stub: &Stub) {
        self.totals.combine(stub.totals, u64::strict_sub);
    }

    /// Drops the oldest touch, if it is of this index. Returns its log time.
    pub(super) fn pop_touch(&mut self, index: Index) -> Option<u64> {
        let touch = self.touches.first().filter(|touch| touch.index == index)?;
        self.totals.bytes -= touch.bytes();
        self.touches.pop().map(|touch| touch.time)
    }

    /// Counts by the rules of feature level 6 from here on. Returns false if it did so already.
    pub(super) fn begin_counting_once(&mut self) -> bool {
        if std::mem::replace(&mut self.counts_once, true) {
            return false;
        }
        let counted_twice =
            |change: &HistoryEntry| change.totals(false).bytes - change.totals(true).bytes;
        self.totals.bytes -= self.log.from(0).map(counted_twice).sum::<u64>();
        self.oldest = None;
        true
    }

    /// Returns the bytes of the changes at the oldest index, which must be complete.
    pub(super) fn bytes_of_oldest(&mut self, index: Index) -> u64 {
        if let Some((known, bytes)) = self.oldest
            && known == index
        {
            return bytes;
        }
        let changes = self.log.from(0).take_while(|change| change.index == index);
        let touches = self.touches.from(0).take_while(|touch| touch.index == index);
        let stubs = self.stubs.stubs().take_while(|stub| stub.index == index);
        let sizes = changes
            .map(|change| change.totals(self.counts_once).bytes)
            .chain(stubs.map(|stub| stub.totals.bytes))
            .chain(touches.map(Touch::bytes));
        let bytes = sizes.sum();
        self.oldest = Some((index, bytes));
        bytes
    }

    pub(super) fn newest_index(&self) -> Option<Index> {
        self.log.last().map(|change| change.index).max(self.touches.last().map(|touch| touch.index))
    }

    pub(super) fn oldest_index(&self) -> Option<Index> {
        let change = self
            .stubs
            .stubs()
            .next()
            .map(|stub| stub.index)
            .or(self.log.first().map(|change| change.index));
        change.into_iter().chain(self.touches.first().map(|touch| touch.index)).min()
    }

    pub(super) fn push_touch(&mut self, touch: Touch) {
        self.totals.bytes += touch.bytes();
        self.touches.push(touch);
    }

    /// Returns the touches after an index, in order.
    pub(super) fn touches_after(&self, index: Index) -> impl Iterator<Item = &Touch> + use<'_> {
        self.touches.from(self.touches.partition_point(|touch| touch.index <= index))
    }

    /// Returns the memory of the changes that are here, and that which the others would take.
    pub(super) fn memory_of_log_and_stubs(&self, logged: bool) -> (u64, u64) {
        (self.totals.memory(logged) - self.stubs.memory(logged), self.stubs.memory(logged))
    }

    /// Adds stubs that are older than all that it has.
    pub(super) fn prepend(&mut self, mut older: Stubs) {
        older.stubs().for_each(|stub| self.totals.combine(stub.totals, u64::strict_add));
        if older.count > 0 {
            self.stubs.stubs().for_each(|stub| older.push(stub));
            self.stubs = older;
        }
    }

    /// Gives the change at a position another replaced record.
    fn replace_before(&mut self, at: usize, record: Record) {
        self.totals.combine(self.log[at].totals(self.counts_once), u64::strict_sub);
        self.log.replace_before(at, record);
        self.totals.combine(self.log[at].totals(self.counts_once), u64::strict_add);
    }

    /// Gives the change at a position the same replaced record, with its value in the log.
    pub(super) fn adopt_replaced(&mut self, at: usize, record: Record) {
        self.replace_before(at, record);
        self.unlogged -= 1;
    }

    /// See [`ChangeLog::replace_latest`].
    pub(super) fn adopt_latest(&mut self, like: &Record) {
        self.log.replace_latest(like);
    }

    /// See [`ChangeLog::follow_copy`].
    pub(super) fn follow_copy(&mut self, record: &Record, copy: &Record) {
        self.log.follow_copy(record, copy);
    }

    /// See [`ChangeLog::copy_replaced`].
    pub(super) fn copy_replaced(&mut self, passed: u64) -> Option<(u64, Option<&Record>)> {
        self.log.copy_replaced(passed)
    }

    /// Releases an entry that replaced records hold. Their values go into the snapshots instead.
    pub(super) fn release_entry(&mut self, entry: Index, context: &mut Context<Event>) {
        let holding = self.log.from(0).enumerate().filter_map(|(at, change)| {
            let old = change
                .before
                .as_ref()
                .filter(|record| record.is_in_log() && record.version() == entry)?;
            Some((at, old.released()))
        });
        for (at, record) in Vec::from_iter(holding) {
            self.replace_before(at, record);
            context.release(Held::at(entry));
        }
        self.stubs = self.stubs.changed(|mut stub| {
            if stub.held.take_if(|held| *held == entry).is_some() {
                self.totals.combine(stub.totals, u64::strict_sub);
                stub.totals.held = stub.logged.map_or(0, |_| stub.totals.held);
                self.totals.combine(stub.totals, u64::strict_add);
                context.release(Held::at(entry));
            }
            stub
        });
    }

    /// Empties the values that the changes with these numbers have replaced. So many changes were
    /// `dropped` before all that it has. The uses of large values that end go to `ended`.
    pub(super) fn blank(
        &mut self,
        numbers: &[u64],
        key_bytes: u64,
        dropped: u64,
        ended: &mut Vec<Location>,
        context: &mut Context<Event>,
    ) {
        let first = dropped + self.stubs.count + 1;
        for at in
            numbers.iter().filter_map(|number| usize::try_from(number.checked_sub(first)?).ok())
        {
            let Some(old) = self.log.from(at).next().and_then(|change| change.before.clone())
            else {
                continue;
            };
            let affected = [Some(at), self.log.previous(at)].into_iter().flatten();
            self.growth -= affected.clone().map(|at| self.log[at].growth()).sum::<i64>();
            self.unlogged -= self.log[at].unlogged();

            let meta = Meta { in_log: false, ..old.meta() };
            self.replace_before(at, old.with_value(Contents::Small((&[]).into()), meta));

            self.growth += affected.map(|at| self.log[at].growth()).sum::<i64>();
            if let Some(held) = old.meta().held() {
                context.release(held);
            }
            ended.extend(old.location());
        }
        let mut number = dropped;
        self.stubs = self.stubs.changed(|mut stub| {
            number += 1;
            // They are in descending order.
            if stub.totals.stored > 0 && numbers.binary_search_by(|other| number.cmp(other)).is_ok()
            {
                self.totals.combine(stub.totals, u64::strict_sub);
                let bytes = stub.totals.bytes - stub.totals.stored + key_bytes;
                stub.totals = ChangeSizes { bytes, stored: key_bytes, held: 0, large: 0 };
                self.totals.combine(stub.totals, u64::strict_add);
                if let Some(index) = stub.held.take() {
                    context.release(Held::at(index));
                }
                ended.extend(stub.logged.take());
            }
            stub
        });
        self.oldest = None;
    }
}
