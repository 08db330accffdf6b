//! The size of a history whose budget nobody has set. A leader decides it, and logs the result.
//!
//! Memory and disk set a ceiling, which is the budget. Below it, all recent changes stay, and older
//! ones only as far as the size of the data warrants.

use crate::history::History;
use crate::history::entry::OVERHEAD;
use crate::history::reads::changes::CHANGES_BYTES;
use crate::keys::Keys;
use copycat_engine::Index;
use copycat_engine::machine::Upkeep;
use copycat_protocol::store::history::Command;

/// The ceiling is this fraction of the smallest voter's memory.
const MEMORY_SHARE: u64 = 8;
/// The highest ceiling in bytes.
const MOST: u64 = 1 << 30;
/// The bytes that are kept however small memory and disk are.
const LEAST: u64 = 4 << 20;
/// The time for which changes are recent, in milliseconds. Kubernetes reads five minutes back, and
/// compacts as often.
const RECENT: u64 = 10 * 60 * 1000;
/// The further time and bytes by which the history overshoots, so that it rarely needs an entry.
const SLACK_MS: u64 = 5000;
const SLACK_BYTES: u64 = 1 << 20;
/// The number of changes after which one entry forgets no further index.
const STEP: usize = 8192;

/// A change or a touch, as far as it decides whether that is outdated.
struct Aging {
    index: Index,
    time: u64,
    bytes: u64,
    growth: i64,
}

/// Returns the ceiling on a disk where `data` of the `capacity` bytes are taken. A snapshot may
/// need the space of data and history a second time, and the log grows meanwhile.
fn on_disk(capacity: u64, data: u64) -> u64 {
    (capacity / 2).saturating_sub(data).clamp(capacity / 32, capacity / 5).max(LEAST)
}

/// Returns the ceiling that follows the `logged` one, given those that memory and disk allow.
fn next_ceiling(logged: u64, memory: u64, disk: Option<u64>, knows_all_voters: bool) -> u64 {
    // Free space changes all the time.
    let disk =
        disk.map(|fitting| if fitting.abs_diff(logged) < logged / 8 { logged } else { fitting });
    let fitting = memory.min(disk.unwrap_or(u64::MAX));
    // The smallest voter may be one that has not reported.
    if knows_all_voters { fitting } else { fitting.min(logged) }
}

/// Returns the bytes that a history with old changes may have, if the data had `then` bytes at its
/// beginning. Deleted data comes on top, so that a large delete stays undoable.
fn allowance(now: u64, then: u64) -> u64 {
    CHANGES_BYTES.max(now).max(then) + then.saturating_sub(now)
}

impl History {
    /// Returns the command that keeps a history of level 5 or 6 whole in its migration. Its default
    /// budget followed only the memory, and later defaults would forget most of it.
    pub(crate) fn pinned_budget(&self) -> Option<Command> {
        let is_default = self.extent.budget.is_none() && self.own_budget.is_none();
        (self.is_replicated && is_default)
            .then_some(Command::SetBudget(Some(self.extent.default_budget)))
    }

    /// Returns the command that a leader should log for this, if any.
    pub(crate) fn wanted_history(&self, keys: &Keys, upkeep: &Upkeep<'_>) -> Option<Command> {
        if self.extent.budget.is_some() {
            return None;
        }
        let budget = self.own_budget.unwrap_or_else(|| self.ceiling(keys, upkeep));
        if budget != self.extent.default_budget {
            return Some(Command::SetDefaultBudget(budget));
        }
        self.own_budget.is_none().then(|| self.outdated(keys, upkeep.time))?.map(Command::Forget)
    }

    fn ceiling(&self, keys: &Keys, upkeep: &Upkeep<'_>) -> u64 {
        let logged = self.extent.default_budget;
        let memory =
            upkeep.memory.map_or(CHANGES_BYTES, |bytes| (bytes / MEMORY_SHARE).clamp(LEAST, MOST));
        let disk = upkeep.disk.map(|bytes| on_disk(bytes, keys.disk_bytes()));
        let knows_all = (upkeep.knows_all_memory || upkeep.memory.is_none())
            && (upkeep.knows_all_disks || disk.is_none());
        next_ceiling(logged, memory, disk, knows_all)
    }

    /// Returns an index through which the changes are old at a log time, and exceed the allowance.
    pub(crate) fn outdated(&self, keys: &Keys, time: u64) -> Option<Index> {
        let now = keys.sizes().weight.bytes + keys.len() as u64 * OVERHEAD;
        let mut bytes = self.recent.totals().bytes;
        let mut then = now.saturating_add_signed(-self.recent.growth());
        let changes = self.log().from(0);
        let mut changes = changes
            .map(|change| Aging {
                index: change.index,
                time: change.time,
                bytes: change.totals(true).bytes,
                growth: change.growth(),
            })
            .peekable();
        let mut touches = self
            .recent
            .touches()
            .from(0)
            .map(|touch| Aging {
                index: touch.index,
                time: touch.time,
                bytes: touch.bytes(),
                growth: 0,
            })
            .peekable();
        let all = std::iter::from_fn(|| {
            let touch = touches
                .next_if(|touch| changes.peek().is_none_or(|change| touch.index < change.index));
            touch.or_else(|| changes.next())
        });
        let mut last = None;
        for (count, Aging { index, time: at, bytes: size, growth }) in all.enumerate() {
            let slack_ms = if count == 0 { SLACK_MS } else { 0 };
            let slack_bytes = if count == 0 { SLACK_BYTES } else { 0 };
            let stays =
                at + RECENT + slack_ms > time || bytes <= allowance(now, then) + slack_bytes;
            if last != Some(index) && (stays || count >= STEP) {
                break;
            }
            last = Some(index);
            bytes -= size;
            then = then.saturating_add_signed(growth);
        }
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_and_data_fit_the_disk_twice() {
        let mib = |data: u64| on_disk(1600 << 20, data << 20) >> 20;
        assert_eq!([0, 600, 1500].map(mib), [320, 200, 50]);
    }

    #[test]
    fn ceiling_ignores_small_changes_and_rises_only_when_all_have_reported() {
        let next = |all| [700, 701, 899, 2000].map(|it| next_ceiling(800, 1000, Some(it), all));
        assert_eq!([next(true), next(false)], [[700, 800, 800, 1000], [700, 800, 800, 800]]);
    }
}
