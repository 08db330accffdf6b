//! The dead entries that wait for compaction, and the rate of writes that keeps them within bounds.
//!
//! While a server works them off, it offers the space that it has left over a time that grows with
//! the duration of the work. So writers slow down smoothly, and never take all of that space. A
//! leader admits the rate that it and a majority can take: a minority never limits the cluster.

use super::Snapshots;
use super::taking::{last_size, snapshot_interval};
use crate::apply::Applier;
use crate::machine::Replica;
use crate::raft::Raft;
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
pub(super) struct Backlog {
    /// The bytes that the latest snapshot covers, until its compactions have ended.
    covered: u64,
    /// The entries after that snapshot.
    recent: Turnover,
}

impl Backlog {
    pub(super) fn add(&mut self, applied: u64, dead: u64) {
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

/// Returns the bytes by which the log can grow before the disk counts as full.
pub(super) fn headroom(raft: &Raft, applier: &Applier) -> u64 {
    let next = applier.resident().map_or(0, Replica::snapshot_size);
    let needed =
        raft.log.reserve() + next.saturating_sub(last_size(raft)) + raft.log.segment_bytes();
    raft.log.free_space().map_or(u64::MAX, |free| free.saturating_sub(needed))
}

impl Snapshots {
    /// Returns whether the disk cannot wait for the snapshot's usual time.
    pub(crate) fn needs_space(&self, raft: &Raft, applier: &Applier) -> bool {
        let bytes = self.backlog.recent.bytes();
        bytes >= raft.log.segment_bytes() && bytes >= headroom(raft, applier) / 2
    }

    /// Returns the bytes per second that this server can take, if its compaction is behind.
    pub(crate) fn write_rate(&self, raft: &Raft, applier: &Applier) -> Option<u64> {
        let bytes = self.backlog.covered + self.backlog.recent.bytes();
        if bytes < raft.log.segment_bytes() / 2 || !self.is_working(raft) || raft.log.is_full() {
            return None;
        }
        let most = MOST.saturating_add(snapshot_interval(raft, 0).saturating_mul(2));
        let left = most.saturating_sub(bytes).min(headroom(raft, applier));
        let span = u64::try_from((FIRST_SPAN + self.age()).as_millis()).ok()?;
        (left < MOST / 2).then(|| (left * 1000 / span).max(LEAST_RATE))
    }
}
