//! The latest changes of keys, each with the record that it replaced.
//!
//! From feature level 5 on, this is replicated state. Below it, each server keeps only a window for
//! [`changes`], without the replaced values, and starts again when it installs a snapshot.
//!
//! # Invariants
//! - `shed`, `kept` and `touches` have all changes above the floor. Older ones go at the next trim.
//! - A replaced record whose value is in the log keeps holding its entry, which has no other put.
//!   Large values have [rules of their own](crate::values).

pub(crate) mod archive;
mod command;
pub(crate) mod erasure;
pub(crate) mod feed;
pub(crate) mod horizons;
mod logged_values;
pub(crate) mod reads;
pub(crate) mod recent;
pub(crate) mod retention;
mod revisions;
pub(crate) mod snapshot;
pub(crate) mod undo;

use crate::keys::record::Author;
use crate::{ANY_KEY, CHANGES_BYTES, ChangeKind, Context, Event, Meta, Record, Store};
use copycat_engine::Index;
use copycat_protocol::store::history::Error;
use recent::chunks::Chunks;
use recent::log::Log;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The approximate memory of a change beside its key and values, in bytes.
const OVERHEAD: u64 = 256;

/// One change of a key.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) index: Index,
    /// Log time in milliseconds.
    time: u64,
    kind: ChangeKind,
    /// The version that was replaced or removed; 0 if the key is new.
    replaced: Index,
    pub(crate) before: Option<Record>,
    /// The new record. Its TTL may be that of a later touch, and it holds no entry.
    pub(crate) after: Option<Record>,
    /// The token that deleted the key.
    remover: Option<Author>,
}

impl Kept {
    /// Returns the record that was put, or else the one that was removed.
    pub(crate) fn record(&self) -> &Record {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has a record")
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.record().key()
    }

    fn author(&self) -> Option<&str> {
        match &self.after {
            Some(record) => record.author(),
            None => self.remover.as_ref().and_then(Author::name),
        }
    }

    /// Returns the bytes by which it made the data grow, counted like those of the history.
    fn growth(&self) -> i64 {
        let size = |it: &Option<Record>| it.as_ref().map_or(0, |it| OVERHEAD + it.bytes());
        size(&self.after).cast_signed() - size(&self.before).cast_signed()
    }

    fn unlogged(&self) -> u64 {
        self.before.as_ref().is_some_and(Record::is_unlogged).into()
    }

    /// With `counts_once`, the new value counts as data, or else for the change that replaces it.
    fn totals(&self, counts_once: bool) -> Totals {
        let records = self.before.iter().chain(self.after.iter().filter(|_| !counts_once));
        let values: usize = records.map(|it| it.value_len() + it.content_type().len()).sum();
        Totals {
            bytes: OVERHEAD + (self.key().len() + values) as u64,
            stored: self.before.as_ref().map_or(0, Record::bytes),
            held: self.before.as_ref().map_or(0, Record::held_len),
            large: self.before.as_ref().map_or(0, Record::large_len),
        }
    }
}

impl PartialEq for Kept {
    fn eq(&self, other: &Self) -> bool {
        let [this, that] = [self, other].map(|it| {
            (
                it.index,
                it.time,
                it.kind,
                &it.before,
                it.key(),
                it.record().value_mark(),
                it.author(),
            )
        });
        this == that
    }
}

/// The sizes of some changes in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    /// The size that counts towards the budget.
    bytes: u64,
    /// The replaced keys and values.
    stored: u64,
    /// The replaced values that are in the log.
    held: u64,
    /// The replaced values that belong into the log.
    large: u64,
}

impl Totals {
    fn combine(&mut self, other: Self, by: fn(u64, u64) -> u64) {
        let (bytes, stored) = (by(self.bytes, other.bytes), by(self.stored, other.stored));
        let (held, large) = (by(self.held, other.held), by(self.large, other.large));
        *self = Self { bytes, stored, held, large };
    }

    /// Returns the memory, where large values are `logged` or are not.
    fn memory(self, logged: bool) -> u64 {
        self.bytes - if logged { self.large } else { 0 }
    }
}

/// The state of a history beside its changes. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Extent {
    /// The oldest readable index, and the log time since which its state was current.
    floor: Index,
    floor_time: u64,
    /// The number of dropped changes, so that a cursor outlasts a trim.
    dropped: u64,
    /// The budget that an operator has set, and the one of the leader's options, in bytes.
    budget: Option<u64>,
    default_budget: u64,
    /// The milliseconds by which log time is behind the wall clock, from each of these indexes on.
    lags: BTreeMap<Index, i64>,
    /// See [`History::erasing`] and [`History::erased`].
    erasing: Option<Index>,
    erased: Index,
    revisions: revisions::Revisions,
}

/// The latest changes.
#[derive(Clone, Debug)]
pub(crate) struct History {
    is_replicated: bool,
    /// True from feature level 8 on: see [`hidden`].
    pub(crate) is_guarded: bool,
    /// True from level 9 on, when the gaps of the archive count, and snapshots have them.
    pub(crate) stores_gaps: bool,
    pub(crate) erasures: erasure::KeyErasures,
    extent: Extent,
    pub(crate) archive: archive::Archive,
    pub(crate) shed: recent::stubs::Shed,
    pub(crate) kept: Log,
    /// The sum of [`Kept::growth`] over `kept`.
    growth: i64,
    touches: Chunks<recent::touches::Touch>,
    /// True from feature level 6 on: see [`Kept::totals`].
    counts_once: bool,
    /// An index since which no restore has taken changes back. Below feature level 6, snapshots
    /// lack it, so it may differ between servers.
    began: Index,
    /// The last index that this server has seen dropped for lack of space.
    cut: Option<Index>,
    totals: Totals,
    /// The number of replaced records whose values belong into the log, and are not there.
    pub(crate) unlogged: u64,
    /// The oldest index and the bytes of its changes, if they have been added up.
    oldest: (Index, u64),
    /// The budget in this server's options, in bytes. Without one, it follows the memory.
    own_budget: Option<u64>,
}

impl Default for History {
    fn default() -> Self {
        Self::local(None, 0)
    }
}

impl PartialEq for History {
    fn eq(&self, other: &Self) -> bool {
        !self.is_replicated && !other.is_replicated
            || (&self.extent, self.totals, self.growth)
                == (&other.extent, other.totals, other.growth)
                && self.kept.from(0).eq(other.kept.from(0))
                && self.touches.from(0).eq(other.touches.from(0))
                && self.archive == other.archive
                && (self.is_guarded, &self.erasures) == (other.is_guarded, &other.erasures)
    }
}

impl Eq for History {}

impl History {
    /// Creates an empty history that is not replicated.
    pub(crate) fn local(own_budget: Option<u64>, floor: Index) -> Self {
        Self {
            is_replicated: false,
            is_guarded: false,
            stores_gaps: false,
            erasures: erasure::KeyErasures::default(),
            extent: Extent { floor, default_budget: CHANGES_BYTES, ..Extent::default() },
            archive: archive::Archive::default(),
            shed: recent::stubs::Shed::default(),
            kept: Log::default(),
            growth: 0,
            touches: Chunks::default(),
            counts_once: false,
            began: floor,
            cut: None,
            totals: Totals::default(),
            unlogged: 0,
            oldest: (0, 0),
            own_budget,
        }
    }

    /// Returns an empty history with this server's options that begins after an index.
    pub(crate) fn restarted(&self, floor: Index) -> Self {
        Self::local(self.own_budget, floor)
    }

    fn push(&mut self, change: Kept) {
        self.totals.combine(change.totals(self.counts_once), u64::strict_add);
        self.growth += change.growth();
        self.unlogged += change.unlogged();
        self.kept.push(change);
    }

    /// Moves the oldest change from `kept` into an archive of so many bytes. It still counts in the
    /// totals.
    fn pop(&mut self, archived: u64) -> Option<recent::stubs::Stub> {
        let change = self.kept.pop()?;
        self.growth -= change.growth();
        self.unlogged -= change.unlogged();
        let stub = change.stub(self.counts_once);
        self.archive_change(change, self.extent.dropped + self.shed.count + 1, archived);
        Some(stub)
    }

    /// Puts the rules of feature level 6 in force.
    pub(crate) fn upgrade(&mut self) {
        if !std::mem::replace(&mut self.counts_once, true) {
            let twice = self.kept.from(0).map(|it| it.totals(false).bytes - it.totals(true).bytes);
            self.totals.bytes -= twice.sum::<u64>();
            (self.oldest, self.began) = ((0, 0), self.extent.floor);
        }
    }

    /// Gives a restored state the time of its new cluster's founding. At any earlier time, the old
    /// cluster may have had another state.
    pub(crate) fn date_restore(&mut self, wall_ms: u64) {
        if self.began > 0 && self.extent.floor_time == 0 {
            self.extent.floor_time = wall_ms.saturating_sub_signed(self.lag(self.floor()));
        }
    }

    /// Returns the changes after an index, in order.
    pub(crate) fn after(&self, index: Index) -> impl Iterator<Item = &Kept> + use<'_> {
        self.kept.from(self.kept.position_after(index))
    }

    /// Returns the number of changes after an index.
    pub(crate) fn count_after(&self, index: Index) -> u64 {
        (self.kept.len() - self.kept.position_after(index)) as u64
    }

    /// Checks that the state at an index can be read. `latest` is the last applied index.
    pub(crate) fn check(&self, index: Index, latest: Index) -> Result<(), Error> {
        match self.floor() {
            oldest if index < oldest => Err(Error::Trimmed { oldest }),
            _ => self.check_replicated(index, latest),
        }
    }

    /// Works like [`check`](Self::check), with the same result on all servers.
    fn check_replicated(&self, index: Index, latest: Index) -> Result<(), Error> {
        if index > latest {
            Err(Error::Future { latest })
        } else if index < self.extent.floor {
            Err(Error::Trimmed { oldest: self.extent.floor })
        } else {
            Ok(())
        }
    }

    fn lag(&self, index: Index) -> i64 {
        self.extent.lags.range(..=index).next_back().map_or(0, |(_, &lag)| lag)
    }

    /// Returns the index and the size of the latest lag.
    pub(crate) fn last_lag(&self) -> (Index, i64) {
        self.extent.lags.last_key_value().map_or((0, 0), |(&from, &lag)| (from, lag))
    }

    /// Returns whether it has all changes after an index.
    pub(crate) fn reaches(&self, index: Index) -> bool {
        self.is_replicated && self.floor() <= index
    }

    /// Returns the keys that were removed or given another TTL after an index.
    pub(crate) fn unversioned_after(&self, index: Index) -> impl Iterator<Item = &[u8]> {
        let removed = self.after(index).filter(|change| change.after.is_none()).map(Kept::key);
        removed.chain(self.touches_after(index).map(|touch| &touch.key[..]))
    }

    /// Returns the wall-clock time of the first change after an index, if that is known.
    pub(crate) fn time_after(&self, index: Index) -> Option<u64> {
        let change = self.after(index).next().map(|change| (change.index, change.time));
        let touch = self.touches_after(index).next().map(|touch| (touch.index, touch.time));
        let (first, time) = change.into_iter().chain(touch).min()?;
        self.reaches(index).then(|| time.saturating_add_signed(self.lag(first)))
    }

    /// Returns the wall-clock time of a change.
    fn time_of(&self, change: &Kept) -> u64 {
        change.time.saturating_add_signed(self.lag(change.index))
    }

    /// Returns the wall-clock time of a record's put, if the record has a time.
    pub(crate) fn time_of_put(&self, record: &Record) -> Option<u64> {
        Some(record.time()?.saturating_add_signed(self.lag(record.version())))
    }

    /// Returns the bytes of the log's values that only the history needs.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.totals.held
    }
}

impl Store {
    /// Begins the replicated history at the current entry.
    pub(crate) fn replicate_history(&mut self, context: &Context<Event>) {
        let never_had_keys = self.keys.len() == 0 && self.removed.is_empty();
        self.history = self.history.restarted(if never_had_keys { 0 } else { context.index() });
        self.history.is_replicated = true;
        self.history.restart_revisions();
        self.history.extent.floor_time = context.time();
    }

    /// Returns a replaced record as the history keeps it, and releases its entry unless that stays
    /// held. A single value must not keep a whole batch in the log.
    pub(crate) fn retire(&self, record: &Record, context: &mut Context<Event>) -> Record {
        let meta = record.meta();
        match meta.held() {
            Some(held) if !self.history.is_replicated => context.release(held),
            Some(held) if self.batches.has(meta.version) => {
                context.release(held);
                return record.with(Meta { in_log: false, ..meta });
            }
            _ => {}
        }
        record.clone()
    }

    /// Records a change by the current entry. `before` is [retired](Self::retire).
    pub(crate) fn record_change(
        &mut self,
        kind: ChangeKind,
        mut before: Option<Record>,
        after: Option<Record>,
        context: &mut Context<Event>,
    ) {
        let (history, index, time) = (&mut self.history, context.index(), context.time());
        // A dropped touch may have raised the floor to this index.
        let told = history.extent.floor.min(history.extent.revisions.latest);
        if history.kept.last().map_or(told, |last| last.index) < index {
            context.touch(&[ANY_KEY]);
        }
        let replaced = before.as_ref().map_or(0, Record::version);
        if !history.is_replicated {
            before = before.filter(|_| after.is_none()).map(|it| Record::bare(it.key(), &[]));
        }
        let remover = context.author().filter(|_| kind == ChangeKind::Deleted);
        let remover = remover.map(|name| self.authors.0.named(name));
        history.extent.revisions.latest = index;
        let change = Kept { index, time, kind, replaced, before, after, remover };
        if let Some(journal) = &mut self.journal.0 {
            journal.push(change.clone());
        }
        self.journal.0.take_if(|journal| journal.has_overflowed());
        history.push(change);
        self.trim_history(context);
    }
}

#[cfg(test)]
impl History {
    pub(crate) fn set_budget(&mut self, bytes: u64) {
        self.extent.budget = Some(bytes);
    }
}
