//! The check of all that the next start or a request may need: the snapshot, the held entries, and
//! those after the snapshot. It finds damage while the state and other members have good copies.

use super::{Entries, Order};
use crate::consensus::Engine;
use copycat_protocol::{Index, Now};
use copycat_storage::SnapshotInfo;
use std::time::Duration;

/// The most that one job reads: bytes and entries.
const STEP: (usize, usize) = (512 << 10, 512);
/// The bytes that a check reads in a second.
const RATE: u64 = 4 << 20;
/// The bytes that a read counts as at least.
const PAGE: u64 = 4096;
/// The pause after a check, as a multiple of its duration. 8 GB are thus read twice a day.
const REST: u32 = 20;
/// The least pause, in election timeouts. It also precedes the first check.
const LEAST_REST: u32 = 20;

/// The progress of a check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scrub {
    /// The time of the next step; `None` before the first look.
    at: Option<Duration>,
    is_reading: bool,
    /// The indexes that are left. Later entries wait for the next check, so that each one ends.
    left: Option<(Index, Index)>,
    /// The time that this check takes so far, at its rate.
    spent: Duration,
}

impl Scrub {
    pub(super) fn note_read(&mut self, now: Duration, last: Index, bytes: u64) {
        let time = Duration::from_micros(bytes * 1_000_000 / RATE);
        (self.at, self.is_reading, self.spent) = (Some(now + time), false, self.spent + time);
        self.left = self.left.map(|(_, end)| (last + 1, end));
    }
}

/// Reads entries, and returns the last index and the cost in bytes. The reader reports damage.
pub(super) fn run(entries: Entries) -> (Index, u64) {
    entries.read().fold((0, 0), |(_, bytes), (index, read)| {
        (index, bytes + read.map_or(0, |entry| entry.data.len() as u64).max(PAGE))
    })
}

impl Engine {
    pub(super) fn scrubbed_snapshot(&mut self, now: Now, info: SnapshotInfo, is_intact: bool) {
        self.cold.scrub.note_read(now.monotonic, 0, info.size);
        if !is_intact && self.storage.snapshot() == Some(info) {
            self.replace_snapshot("a checksum is wrong, or the disk cannot read it");
        }
    }

    /// Orders the next step, if one is due.
    pub(super) fn scrub(&mut self, now: Duration) {
        let (rest, applied) = (self.election_timeout() * LEAST_REST, self.applied());
        let scrub = &mut self.cold.scrub;
        if scrub.is_reading || now < *scrub.at.get_or_insert(now + rest) || !self.cold.is_on {
            return;
        }
        let is_new = scrub.left.is_none();
        let (first, last) = *scrub.left.get_or_insert((0, applied));
        if let Some(check) = is_new.then(|| self.storage.snapshot_check()).flatten() {
            self.cold.scrub.is_reading = true;
            return self.cold.orders.push_back(Order::ScrubSnapshot(check));
        }
        let covered = self.storage.snapshot().map_or(0, |it| it.index).min(last);
        let held = self.held().indexes_from(first).take_while(|&index| index <= covered);
        let indexes: Vec<_> = held.chain(first.max(covered + 1)..=last).take(STEP.1).collect();
        match self.committed_entries().filter(|_| !indexes.is_empty()) {
            Some(log) => {
                self.cold.scrub.is_reading = true;
                self.cold.orders.push_back(Order::Scrub(Entries { log, indexes, bytes: STEP.0 }));
            }
            None => {
                let at = Some(now + rest.max(self.cold.scrub.spent * REST));
                self.cold.scrub = Scrub { at, ..Scrub::default() };
            }
        }
    }
}
