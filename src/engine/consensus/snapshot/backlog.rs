//! The dead entries that wait for compaction, and the rate of writes that keeps them within bounds.
//!
//! While a server works them off, it offers the space that it has left over a time that grows with
//! the duration of the work. So writers slow down smoothly, and never take all of that space. A
//! leader admits the rate that it and a majority can take: a minority never limits the cluster.

use crate::consensus::{Engine, RoleState};
use std::time::Duration;

/// The bytes by which the backlog may exceed two snapshots' worth of entries, on any disk.
const MOST: u64 = 512 << 20;
/// The time over which the space is offered when the work begins.
const FIRST_SPAN: Duration = Duration::from_millis(500);
/// The lowest rate in bytes per second, so that small writes go on even if the work hangs.
const LEAST_RATE: u64 = 256 << 10;

/// The bytes of entries that were applied and that died, in some time.
#[derive(Clone, Copy, Debug, Default)]
struct Turnover {
    applied: u64,
    dead: u64,
}

impl Turnover {
    /// Returns the bytes of overwrites. An import leaves nothing to drop, and a large delete does
    /// not make the log grow.
    fn bytes(self) -> u64 {
        self.applied.min(self.dead)
    }
}

/// The part of the log that compaction has yet to look at.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::consensus) struct Backlog {
    /// The bytes that the latest snapshot covers, until its compactions have ended.
    covered: u64,
    /// The entries after that snapshot.
    recent: Turnover,
}

impl Backlog {
    pub(in crate::consensus) fn add(&mut self, applied: u64, dead: u64) {
        self.recent.applied += applied;
        self.recent.dead += dead;
    }

    pub(super) fn note_frozen(&mut self) {
        self.covered = std::mem::take(&mut self.recent).bytes();
    }

    pub(super) fn note_compacted(&mut self) {
        self.covered = 0;
    }
}

impl Engine {
    /// Returns the bytes by which the log can grow before the disk counts as full.
    pub(super) fn headroom(&self) -> u64 {
        let last = self.storage.snapshot().map_or(0, |it| it.size);
        let next = self.executor_slot.resident().map_or(0, crate::machine::Replica::snapshot_size);
        let segment = u64::from(self.storage.options().segment_size);
        let needed = self.storage.reserve() + next.saturating_sub(last) + segment;
        self.free_space().map_or(u64::MAX, |free| free.saturating_sub(needed))
    }

    /// Returns whether the disk cannot wait for the snapshot's usual time.
    pub(in crate::consensus) fn is_pressed(&self) -> bool {
        let bytes = self.background.backlog.recent.bytes();
        bytes >= self.storage.options().segment_size.into() && bytes >= self.headroom() / 2
    }

    /// Returns the bytes per second that this server can take, if its compaction is behind.
    pub fn own_write_rate(&self) -> Option<u64> {
        let Backlog { covered, recent } = self.background.backlog;
        let bytes = covered + recent.bytes();
        let is_little = bytes < u64::from(self.storage.options().segment_size) / 2;
        if is_little || !self.is_working() || self.room.is_full {
            return None;
        }
        let most = MOST.saturating_add(self.snapshot_interval(0).saturating_mul(2));
        let left = most.saturating_sub(bytes).min(self.headroom());
        let span = u64::try_from((FIRST_SPAN + self.background.age()).as_millis()).ok()?;
        (left < MOST / 2).then(|| (left * 1000 / span).max(LEAST_RATE))
    }

    /// Returns the bytes per second that this leader may log, if there is a limit.
    pub(crate) fn write_rate(&self) -> Option<u64> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let own = self.own_write_rate();
        if self.room.reports.values().all(|report| report.rate.is_none()) {
            return own;
        }
        let configuration = self.configuration();
        let stores = |id: &_| {
            configuration.is_available(*id) && leader.progress.get(id).is_none_or(|p| !p.is_full)
        };
        let rate = |id| self.room.reports.get(&id).and_then(|it| it.rate).unwrap_or(u64::MAX);
        let mut rates: Vec<_> = configuration.voters().filter(stores).map(rate).collect();
        rates.sort_unstable_by(|a, b| b.cmp(a));
        let shared = rates.get(self.quorum() - 1).copied().filter(|&rate| rate < u64::MAX);
        own.into_iter().chain(shared).min()
    }
}
