//! The bounds of the history: its budget, the quotas, and full disks.
//!
//! Invariant: a trim of the replicated history drops the same whole indexes on all servers.

mod default_budget;

use super::History;
use super::entry::ChangeSizes;
use super::reads::changes::CHANGES_BYTES;
use super::recent::stubs::Stub;
use crate::Event;
use crate::quotas::HistoryCapacity;
use crate::values::Values;
use copycat_engine::Index;
use copycat_engine::machine::{Context, Held, Upkeep};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::{Command, Scope, Summary};

/// The stored bytes that are not worth clearing for a full disk.
const LITTLE: u64 = 64 * 1024;
/// The error of wall-clock times that is not worth an entry, in milliseconds.
const LAG_TOLERANCE: u64 = 1000;
/// The number of lags that are kept for the times of keys. Each outage makes one.
const LAGS: usize = 4096;

/// See [`History::restored_settings`].
pub(crate) type RestoredSettings = (Option<u64>, std::collections::BTreeMap<Index, i64>);

impl History {
    pub(super) fn budget(&self) -> u64 {
        match self.is_replicated {
            true => self.extent.budget.unwrap_or(self.extent.default_budget),
            false => self.own_budget.unwrap_or(CHANGES_BYTES),
        }
    }

    /// Returns whether the oldest index has to go. However large it is, it stays until newer
    /// changes take half of the budget: a huge delete is the one that most needs an undo.
    fn is_over(&mut self, oldest: Index, capacity: HistoryCapacity, logged: bool) -> bool {
        let ChangeSizes { bytes, stored, .. } = self.recent.totals();
        let budget = self.budget();
        if !self.is_replicated || budget == 0 {
            return bytes > budget;
        }
        self.recent.newest_index() > Some(oldest)
            && (self.recent.totals().memory(logged) > capacity.bytes
                || stored > capacity.stored
                || bytes > budget && bytes > self.recent.bytes_of_oldest(oldest) + budget / 2)
    }

    /// Drops one change or touch of the oldest index. The archive may have so many bytes.
    fn drop_oldest(&mut self, oldest: Index, archived: u64, context: &mut Context<Event>) {
        if let Some(time) = self.recent.pop_touch(oldest) {
            self.date_floor(oldest, time);
            return self.raise_floor(oldest);
        }
        let Some(change) = self.recent.pop_stub().or_else(|| self.pop(archived)) else { return };
        self.recent.uncount(&change);
        if let Some(index) = change.held {
            context.release(Held::at(index));
        }
        self.archive.use_changes.ended.extend(change.logged);
        self.extent.floor = self.extent.floor.max(change.index);
        self.date_floor(change.index, change.time);
        self.extent.revisions.lost = self.extent.revisions.lost.max(change.index);
        self.extent.dropped += 1;
    }

    /// Moves the oldest change of the log into an archive of so many bytes. It still counts in the
    /// totals.
    fn pop(&mut self, archived: u64) -> Option<Stub> {
        let (change, stub) = self.recent.pop()?;
        self.archive_change(change, self.first_number(), archived);
        Some(stub)
    }

    /// Turns the oldest changes into stubs until the others fit into so many bytes.
    fn replace_by_stubs(&mut self, capacity: u64, logged: bool, archived: u64) {
        while self.recent.counts_once()
            && let Some((first, last)) = self.log().first().zip(self.log().last())
            && (first.index == self.recent.stubs().last.index
                || first.index < last.index && self.memory_of_log_and_stubs(logged).0 > capacity)
            && let Some(stub) = self.pop(archived)
        {
            self.recent.push_stub(stub);
        }
    }

    /// Drops the oldest indexes until the history is within its budget and the `capacity` of the
    /// quotas. Of the rest, this server has memory for `own_capacity` bytes.
    pub(crate) fn trim(
        &mut self,
        capacity: HistoryCapacity,
        own_capacity: u64,
        values: &mut Values,
        context: &mut Context<Event>,
    ) {
        let logged = values.is_enabled();
        let archived = self.archive_budget(context.level());
        while let Some(oldest) = self.recent.oldest_index()
            && (oldest <= self.extent.floor || self.is_over(oldest, capacity, logged))
        {
            if oldest > self.extent.floor {
                self.cut = Some(oldest);
            }
            self.drop_oldest(oldest, archived, context);
        }
        self.replace_by_stubs(own_capacity, logged, archived);
        self.archive.trim(archived, context.time());
        self.settle_uses(values, context);
    }

    /// Returns whether the outcome of an undo depends on changes that are stubs here.
    pub(crate) fn lacks_for_undo(&self, scope: &Scope) -> bool {
        let floor = self.extent.floor;
        let last = self.recent.stubs().last.index;
        match *scope {
            Scope::To { index, unchanged_since } => {
                index >= floor && index.min(unchanged_since.unwrap_or(index)) < last
            }
            _ => scope.indexes().iter().any(|index| (floor + 1..=last).contains(index)),
        }
    }

    /// Returns the same for a read at a revision of the etcd API.
    pub(crate) fn lacks_revision(&self, revision: i64) -> bool {
        let lacking = self.extent.revisions.lost.max(1)..self.recent.stubs().last.index;
        u64::try_from(revision).is_ok_and(|revision| lacking.contains(&revision))
    }

    /// Drops all changes and old versions. `latest` is the last applied index.
    pub(crate) fn clear(&mut self, latest: Index, context: &mut Context<Event>) {
        self.erase(self.log().last().map_or(0, |last| last.index), context);
        self.archive.erase(latest);
    }

    /// Sets the budget of an operator, in bytes.
    pub(crate) fn set_budget(&mut self, bytes: Option<u64>) {
        self.extent.budget = bytes;
    }

    pub(crate) fn set_default_budget(&mut self, bytes: u64) {
        self.extent.default_budget = bytes;
    }

    /// Dates the oldest state by a dropped change, unless a restore has cut that change off.
    fn date_floor(&mut self, index: Index, time: u64) {
        if index > self.began {
            self.extent.floor_time = time;
        }
    }

    /// Makes the states before an index unreadable. The next trim drops their changes.
    pub(crate) fn raise_floor(&mut self, index: Index) {
        self.extent.floor = self.extent.floor.max(index);
    }

    /// Drops the changes through an index, and leaves nothing of them in the archive.
    pub(super) fn erase(&mut self, through: Index, context: &mut Context<Event>) {
        self.raise_floor(through);
        while let Some(oldest) = self.recent.oldest_index().filter(|&index| index <= through) {
            self.drop_oldest(oldest, 0, context);
        }
        self.archive.erase(through);
    }

    /// Returns the part of the history that a restore keeps: its budget and the lags.
    pub(crate) fn restored_settings(&self) -> RestoredSettings {
        (self.extent.budget, self.extent.lags.clone())
    }

    pub(crate) fn set_restored_settings(&mut self, settings: RestoredSettings) {
        (self.extent.budget, self.extent.lags) = settings;
    }

    /// Records a lag. Those below the floor stay if keys `are_dated`.
    pub(crate) fn set_lag(&mut self, from: Index, ms: i64, are_dated: bool) {
        if are_dated {
            let lags = &mut self.extent.lags;
            lags.split_off(&from);
            let steps = lags.iter().zip(lags.iter().skip(1)).filter(|_| lags.len() >= LAGS);
            if let Some((_, (&least, _))) =
                steps.min_by_key(|((_, lag), (_, next))| lag.abs_diff(**next))
            {
                lags.remove(&least);
            }
            lags.insert(from, ms);
            return;
        }
        let floor = self.extent.floor;
        let at_floor = self.lag(self.extent.floor);
        self.extent.lags.retain(|&index, _| index > floor && index < from);
        self.extent.lags.extend([(floor.min(from), at_floor), (from, ms)]);
    }

    pub(crate) fn summary(&self) -> Summary {
        let oldest = self.floor();
        let since = self.extent.floor_time.max(self.recent.stubs().last.time);
        Summary {
            oldest,
            oldest_time: since.saturating_add_signed(self.lag(oldest.max(1))),
            changes: self.count_after(oldest),
            bytes: self.recent.totals().bytes,
            stored_bytes: self.recent.totals().stored,
            budget: self.budget(),
            is_set: self.extent.budget.is_some(),
        }
    }

    /// Returns the figures for monitoring.
    pub(crate) fn figures(&self, logged: bool) -> impl Iterator<Item = (&'static str, u64)> {
        let Summary { oldest, oldest_time, bytes, budget, .. } = self.summary();
        let figures = [
            ("history_bytes", bytes),
            ("history_memory_bytes", self.memory_of_log_and_stubs(logged).0),
            ("history_archive_bytes", self.archive.bytes()),
            ("history_budget_bytes", budget),
            ("history_full", (budget > 0 && self.cut == Some(oldest)).into()),
            ("history_oldest_index", oldest),
            ("history_oldest_timestamp_seconds", oldest_time / 1000),
        ];
        figures.into_iter().filter(|_| self.is_replicated)
    }

    /// Returns the commands that a leader should log.
    pub(crate) fn upkeep(&self, upkeep: &Upkeep<'_>) -> impl Iterator<Item = Command> {
        // Older changes keep their times, since log time also falls behind while a leader sleeps.
        let from = upkeep.first_new;
        let newest = self.recent.newest_index().unwrap_or(self.extent.floor);
        // The time of a key must be right from its put on, so the lag comes before the first.
        let newest = if Feature::DatedKeys.is_in(upkeep.level) { Index::MAX } else { newest };
        let is_misdated =
            |&ms: &i64| newest >= from && self.lag(newest).abs_diff(ms) > LAG_TOLERANCE;
        let wanted = [
            upkeep.lag_ms.filter(is_misdated).map(|ms| Command::SetLag { from, ms }),
            (upkeep.lacks_space
                && self.recent.totals().stored + self.archive.snapshot_size() > LITTLE)
                .then_some(Command::Clear),
            self.wanted_blanks(upkeep),
            // Any command trims the archive.
            self.archive.is_due(upkeep.time).then_some(Command::Forget(0)),
        ];
        wanted.into_iter().flatten()
    }
}
