//! The bounds of the history: its budget, the quotas, and full disks.

mod default_budget;

use super::recent::touches::Touch;
use super::{History, Totals};
use crate::quotas::Weight;
use crate::{CHANGES_BYTES, Context, Event, Store};
use copycat_engine::Index;
use copycat_engine::machine::{Held, Upkeep};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::{Command, Summary};
use copycat_protocol::store::quotas::share_of;

/// The history yields to data down to this fraction of a quota, so that watchers can keep up.
const LEAST_SHARE: u64 = 16;
/// The stored bytes that are not worth clearing for a full disk.
const LITTLE: u64 = 64 * 1024;
/// The error of wall-clock times that is not worth an entry, in milliseconds.
const LAG_TOLERANCE: u64 = 1000;
/// The number of lags that are kept for the times of keys. Each outage makes one.
const LAGS: usize = 4096;

/// See [`History::lasting`].
pub(crate) type Lasting = (Option<u64>, std::collections::BTreeMap<Index, i64>);

impl History {
    pub(super) fn budget(&self) -> u64 {
        match self.is_replicated {
            true => self.extent.budget.unwrap_or(self.extent.default_budget),
            false => self.own_budget.unwrap_or(CHANGES_BYTES),
        }
    }

    /// Returns the bytes of the changes at the oldest index, which must be complete.
    fn bytes_of_oldest(&mut self, index: Index) -> u64 {
        if self.oldest.0 != index {
            let changes = self.kept.from(0).take_while(|change| change.index == index);
            let touches = self.touches.from(0).take_while(|touch| touch.index == index);
            let stubs = self.shed.stubs().take_while(|stub| stub.index == index);
            let sizes = changes
                .map(|it| it.totals(self.counts_once).bytes)
                .chain(stubs.map(|it| it.totals.bytes))
                .chain(touches.map(Touch::bytes));
            self.oldest = (index, sizes.sum());
        }
        self.oldest.1
    }

    /// Returns whether the oldest index has to go. However large it is, it stays until newer
    /// changes take half of the budget: a huge delete is the one that most needs an undo.
    fn is_over(&mut self, oldest: Index, room: Totals, logged: bool) -> bool {
        let (Totals { bytes, stored, .. }, budget) = (self.totals, self.budget());
        if !self.is_replicated || budget == 0 {
            return bytes > budget;
        }
        self.newest_index() > Some(oldest)
            && (self.totals.memory(logged) > room.bytes
                || stored > room.stored
                || bytes > budget && bytes > self.bytes_of_oldest(oldest) + budget / 2)
    }

    fn newest_index(&self) -> Option<Index> {
        self.kept.last().map(|it| it.index).max(self.touches.last().map(|it| it.index))
    }

    fn oldest_index(&self) -> Option<Index> {
        let change =
            self.shed.stubs().next().map(|it| it.index).or(self.kept.first().map(|it| it.index));
        change.into_iter().chain(self.touches.first().map(|it| it.index)).min()
    }

    /// Drops one change or touch of the oldest index. The archive may have so many bytes.
    fn drop_oldest(&mut self, oldest: Index, archived: u64, context: &mut Context<Event>) {
        if let Some(touch) = self.touches.first().filter(|touch| touch.index == oldest) {
            self.totals.bytes -= touch.bytes();
            self.date_floor(oldest, touch.time);
            self.touches.pop();
            return self.raise_floor(oldest);
        }
        let Some(change) = self.shed.pop().or_else(|| self.pop(archived)) else { return };
        self.totals.combine(change.totals, u64::strict_sub);
        if let Some(index) = change.held {
            context.release(Held::at(index));
        }
        self.archive.ledger.ended.extend(change.logged);
        self.extent.floor = self.extent.floor.max(change.index);
        self.date_floor(change.index, change.time);
        self.extent.revisions.lost = self.extent.revisions.lost.max(change.index);
        self.extent.dropped += 1;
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
        while let Some(oldest) = self.oldest_index().filter(|&it| it <= through) {
            self.drop_oldest(oldest, 0, context);
        }
        self.archive.erase(through);
    }

    /// Returns the part of the history that a restore keeps: its budget and the lags.
    pub(crate) fn lasting(&self) -> Lasting {
        (self.extent.budget, self.extent.lags.clone())
    }

    pub(crate) fn set_lasting(&mut self, lasting: Lasting) {
        (self.extent.budget, self.extent.lags) = lasting;
    }

    /// Records a lag. Those below the floor stay if keys `are_dated`.
    pub(super) fn set_lag(&mut self, from: Index, ms: i64, are_dated: bool) {
        if are_dated {
            let lags = &mut self.extent.lags;
            lags.split_off(&from);
            let steps = lags.iter().zip(lags.iter().skip(1)).filter(|_| lags.len() >= LAGS);
            if let Some((_, (&least, _))) = steps.min_by_key(|(a, b)| a.1.abs_diff(*b.1)) {
                lags.remove(&least);
            }
            lags.insert(from, ms);
            return;
        }
        let (floor, at_floor) = (self.extent.floor, self.lag(self.extent.floor));
        self.extent.lags.retain(|&index, _| index > floor && index < from);
        self.extent.lags.extend([(floor.min(from), at_floor), (from, ms)]);
    }

    pub(crate) fn summary(&self) -> Summary {
        let (oldest, since) = (self.floor(), self.extent.floor_time.max(self.shed.last.1));
        Summary {
            oldest,
            oldest_time: since.saturating_add_signed(self.lag(oldest.max(1))),
            changes: self.count_after(oldest),
            bytes: self.totals.bytes,
            stored_bytes: self.totals.stored,
            budget: self.budget(),
            is_set: self.extent.budget.is_some(),
        }
    }

    /// Returns the figures for monitoring.
    pub(crate) fn figures(&self, logged: bool) -> impl Iterator<Item = (&'static str, u64)> {
        let Summary { oldest, oldest_time, bytes, budget, .. } = self.summary();
        let figures = [
            ("history_bytes", bytes),
            ("history_memory_bytes", self.memory_kept_and_shed(logged).0),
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
        let newest = self.newest_index().unwrap_or(self.extent.floor);
        // The time of a key must be right from its put on, so the lag comes before the first.
        let newest = if Feature::DatedKeys.is_in(upkeep.level) { Index::MAX } else { newest };
        let is_misdated =
            |&ms: &i64| newest >= from && self.lag(newest).abs_diff(ms) > LAG_TOLERANCE;
        let wanted = [
            upkeep.lag_ms.filter(is_misdated).map(|ms| Command::SetLag { from, ms }),
            (upkeep.lacks_space && self.totals.stored + self.archive.snapshot_size() > LITTLE)
                .then_some(Command::Clear),
            self.wanted_blanks(upkeep),
            // Any command trims the archive.
            self.archive.is_due(upkeep.time).then_some(Command::Forget(0)),
        ];
        wanted.into_iter().flatten()
    }
}

impl Store {
    /// Returns the sizes that the quotas leave to the history, once some keys are `freed`.
    pub(super) fn history_room(&self, freed: Weight, level: u32) -> Totals {
        let left = |quota: Option<u64>, used| match quota {
            None => u64::MAX,
            Some(most) if !Feature::LongHistory.is_in(level) => {
                most.saturating_sub(used).max(most / LEAST_SHARE)
            }
            // Deleted keys take the space that they leave, and later changes need some beside it.
            Some(most) => most.saturating_sub(used).saturating_add(most / LEAST_SHARE),
        };
        let (stored, freed) = (freed.bytes, freed.memory(self.values.is_on));
        Totals {
            bytes: left(self.quotas.memory.map(share_of), self.memory() - freed),
            stored: left(self.quotas.bytes, self.sizes.weight.bytes - stored),
            ..Totals::default()
        }
    }

    /// Drops the oldest indexes until the history is within its bounds.
    pub(crate) fn trim_history(&mut self, context: &mut Context<Event>) {
        let room = self.history_room(Weight::default(), context.level());
        let own_room = self.own_memory.0.history_room(self.memory());
        let (history, logged) = (&mut self.history, self.values.is_on);
        let archived = history.archive_budget(context.level());
        while let Some(oldest) = history.oldest_index()
            && (oldest <= history.extent.floor || history.is_over(oldest, room, logged))
        {
            if oldest > history.extent.floor {
                history.cut = Some(oldest);
            }
            history.drop_oldest(oldest, archived, context);
        }
        history.shed_to((own_room, logged), archived);
        history.archive.trim(archived, context.time());
        self.settle_uses(context);
    }
}
