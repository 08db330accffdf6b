//! The earlier states of the keys.
//!
//! | Place | Job |
//! |---|---|
//! | [`recent`] | all changes above the floor, each with the record that it replaced |
//! | [`archive`] | the last versions of each key that have left the recent changes |
//! | [`retention`] | the bounds on both |
//! | [`reads`] | past states, versions, differences and pages of changes |
//! | [`undo`] | the plan of an undo |
//! | [`erasure`], [`horizons`] | the values that are erased, or hidden from a caller |
//! | [`feed`] | the changes for this server's change feed |
//!
//! The latest [removals](crate::removals) are remembered with the keys, whatever the history keeps.
//!
//! From feature level 5 on, this is replicated state. Below it, each server keeps only a window of
//! changes, without the replaced values, and starts again when it installs a snapshot.
//!
//! The history changes no key. It releases the entries that it holds, and reports its uses of large
//! values to [`Values`](crate::values::Values).
//!
//! # Invariants
//! - `recent` has all changes above the floor. Older ones go at the next trim.
//! - A replaced record whose value is in the log keeps holding its entry, which has no other put.
//!   Large values have [rules of their own](crate::values).

pub(crate) mod archive;
pub(crate) mod entry;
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

use crate::keys::record::{Author, Record};
use crate::{ChangeKind, Event};
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::Error;
use entry::HistoryEntry;
use reads::changes::{ANY_KEY, CHANGES_BYTES};
use recent::RecentChanges;
use recent::log::ChangeLog;
use recent::touches::Touch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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

/// The recent changes, the old versions, and their bounds. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct History {
    is_replicated: bool,
    /// True from feature level 8 on: see [`horizons`].
    is_guarded: bool,
    /// True from level 9 on, when the gaps of the archive count, and snapshots have them.
    stores_gaps: bool,
    erasures: erasure::KeyErasures,
    extent: Extent,
    recent: RecentChanges,
    archive: archive::Archive,
    /// An index since which no restore has taken changes back. Below feature level 6, snapshots
    /// lack it, so it may differ between servers.
    began: Index,
    /// The last index that this server has seen dropped for lack of space.
    cut: Option<Index>,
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
            || self.extent == other.extent
                && self.recent == other.recent
                && self.archive == other.archive
                && self.is_guarded == other.is_guarded
                && self.erasures == other.erasures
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
            recent: RecentChanges::default(),
            archive: archive::Archive::default(),
            began: floor,
            cut: None,
            own_budget,
        }
    }

    /// Returns an empty history with this server's options that begins after an index.
    pub(crate) fn restarted(&self, floor: Index) -> Self {
        Self::local(self.own_budget, floor)
    }

    /// Begins the replicated history at the current entry.
    pub(crate) fn replicate(&mut self, never_had_keys: bool, context: &Context<Event>) {
        *self = self.restarted(if never_had_keys { 0 } else { context.index() });
        self.is_replicated = true;
        self.restart_revisions();
        self.extent.floor_time = context.time();
    }

    /// Puts the rules of a feature level in force.
    pub(crate) fn set_level(&mut self, level: u32) {
        self.is_guarded = Feature::GuardedPast.is_in(level);
        if Feature::ArchiveGaps.is_in(level) && !self.stores_gaps {
            self.stores_gaps = true;
            self.archive.reset_gaps(self.floor());
        }
        if Feature::LongHistory.is_in(level) && self.recent.begin_counting_once() {
            self.began = self.extent.floor;
        }
    }

    /// Returns whether feature level 5 is in use.
    pub(crate) fn is_replicated(&self) -> bool {
        self.is_replicated
    }

    /// Returns the recent puts and removals.
    pub(crate) fn log(&self) -> &ChangeLog {
        self.recent.log()
    }

    pub(crate) fn archive(&self) -> &archive::Archive {
        &self.archive
    }

    /// Returns the number of changes of which this server has only stubs.
    pub(crate) fn stub_count(&self) -> u64 {
        self.recent.stubs().count
    }

    /// Returns the memory of the changes that are here, and that which the stubs' would take.
    pub(crate) fn memory_of_log_and_stubs(&self, logged: bool) -> (u64, u64) {
        self.recent.memory_of_log_and_stubs(logged)
    }

    /// Returns the oldest index that this server can read.
    pub(crate) fn floor(&self) -> Index {
        self.extent.floor.max(self.recent.stubs().last.index)
    }

    /// Describes a change by the current entry, which the caller must [`push`](Self::push).
    pub(crate) fn begin_change(
        &mut self,
        kind: ChangeKind,
        mut before: Option<Record>,
        after: Option<Record>,
        remover: Option<Author>,
        context: &mut Context<Event>,
    ) -> HistoryEntry {
        let index = context.index();
        // A dropped touch may have raised the floor to this index.
        let announced = self.extent.floor.min(self.extent.revisions.latest);
        if self.log().last().map_or(announced, |last| last.index) < index {
            context.touch(&[ANY_KEY]);
        }
        let replaced = before.as_ref().map_or(0, Record::version);
        if !self.is_replicated {
            before =
                before.filter(|_| after.is_none()).map(|record| Record::bare(record.key(), &[]));
        }
        self.extent.revisions.latest = index;
        HistoryEntry { index, time: context.time(), kind, replaced, before, after, remover }
    }

    /// Adds a change. A [`trim`](Self::trim) must follow.
    pub(crate) fn push(&mut self, change: HistoryEntry) {
        self.recent.push(change);
    }

    /// Begins or ends a run of changes, during which the history may only be added to and trimmed.
    pub(crate) fn set_in_run(&mut self, is_in_run: bool) {
        self.recent.set_in_run(is_in_run);
    }

    /// Records that the current entry gives a record a TTL. A mere renewal takes no space.
    /// Returns whether the history has grown.
    pub(crate) fn record_touch(
        &mut self,
        before: &Record,
        new_ttl_ms: u64,
        context: &Context<Event>,
    ) -> bool {
        let ttl_ms = before.meta().expiry.map_or(0, |expiry| expiry.ttl_ms);
        let is_recorded = ttl_ms != new_ttl_ms && Feature::AtomicUndo.is_in(context.level());
        if is_recorded {
            let index = context.index();
            let time = context.time();
            let key = before.key().to_vec();
            self.recent.push_touch(Touch { index, time, key, version: before.version(), ttl_ms });
        }
        is_recorded
    }

    /// Follows a current record to its copy, for defragmentation.
    pub(crate) fn follow_copy(&mut self, record: &Record, copy: &Record) {
        self.recent.follow_copy(record, copy);
    }

    /// See [`ChangeLog::copy_replaced`].
    pub(crate) fn copy_replaced(&mut self, passed: u64) -> Option<(u64, Option<&Record>)> {
        self.recent.copy_replaced(passed)
    }

    /// See [`Archive::copy_versions`](archive::Archive::copy_versions).
    pub(crate) fn copy_archived(&mut self, passed: u64, count: u64) -> Option<u64> {
        self.archive.copy_versions(passed, count)
    }

    /// Returns the key and index of each change after an index, and then those of each touch.
    pub(crate) fn changed_after(&self, index: Index) -> impl Iterator<Item = (&[u8], Index)> {
        let touches = self.recent.touches_after(index).map(|touch| (&touch.key[..], touch.index));
        self.after(index).map(|change| (change.key(), change.index)).chain(touches)
    }

    /// Gives a restored state the time of its new cluster's founding. At any earlier time, the old
    /// cluster may have had another state.
    pub(crate) fn date_restore(&mut self, wall_ms: u64) {
        if self.began > 0 && self.extent.floor_time == 0 {
            self.extent.floor_time = wall_ms.saturating_sub_signed(self.lag(self.floor()));
        }
    }

    /// Returns the changes after an index, in order.
    pub(crate) fn after(&self, index: Index) -> impl Iterator<Item = &HistoryEntry> + use<'_> {
        self.log().from(self.log().position_after(index))
    }

    /// Returns the number of changes after an index.
    pub(crate) fn count_after(&self, index: Index) -> u64 {
        (self.log().len() - self.log().position_after(index)) as u64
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
        let removed =
            self.after(index).filter(|change| change.after.is_none()).map(HistoryEntry::key);
        removed.chain(self.recent.touches_after(index).map(|touch| &touch.key[..]))
    }

    /// Returns the wall-clock time of the first change after an index, if that is known.
    pub(crate) fn time_after(&self, index: Index) -> Option<u64> {
        let change = self.after(index).next().map(|change| (change.index, change.time));
        let touch = self.recent.touches_after(index).next().map(|touch| (touch.index, touch.time));
        let (first, time) = change.into_iter().chain(touch).min()?;
        self.reaches(index).then(|| time.saturating_add_signed(self.lag(first)))
    }

    /// Returns the wall-clock time of a change.
    fn time_of(&self, change: &HistoryEntry) -> u64 {
        change.time.saturating_add_signed(self.lag(change.index))
    }

    /// Returns the wall-clock time of a record's put, if the record has a time.
    fn time_of_put(&self, record: &Record) -> Option<u64> {
        Some(record.time()?.saturating_add_signed(self.lag(record.version())))
    }

    /// Returns the bytes of the log's values that only the history needs.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.recent.totals().held
    }
}
