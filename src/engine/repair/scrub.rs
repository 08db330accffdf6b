//! The check of all that the next start or a request may need: the snapshot, the held entries, and
//! those after the snapshot. It finds damage while the state and other members have good copies.

use super::KnownDamage;
use crate::log::{Entries, Read};
use crate::machine::HeldEntries;
use crate::raft::Raft;
use copycat_protocol::Index;
use copycat_storage::SnapshotInfo;
use std::time::Duration;

/// The most bytes that one job reads.
const STEP_BYTES: usize = 512 << 10;
/// The most entries that one job reads.
const STEP_ENTRIES: usize = 512;
/// The bytes that a check reads in a second.
const RATE: u64 = 4 << 20;
/// The pause after a check, as a multiple of its duration. 8 GB are thus read twice a day.
const PAUSE_FACTOR: u32 = 20;
/// The least pause, in election timeouts. It also precedes the first check.
const PAUSE_TIMEOUTS: u32 = 20;

/// The indexes that a check has yet to read. Later entries wait for the next one, so that each
/// ends.
#[derive(Clone, Copy, Debug)]
struct Unchecked {
    first: Index,
    last: Index,
}

/// The progress of a check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scrub {
    /// The time of the next step; `None` before the first look.
    step_at: Option<Duration>,
    is_reading: bool,
    unchecked: Option<Unchecked>,
    /// The time that this check takes so far, at its rate.
    spent: Duration,
}

impl Scrub {
    /// Starts the job for the next step, if one is due. `held` are the entries that the state
    /// holds.
    pub(crate) fn step(&mut self, raft: &mut Raft, held: &HeldEntries, now: Duration) {
        let pause = raft.election_timeout() * PAUSE_TIMEOUTS;
        if self.is_reading
            || now < *self.step_at.get_or_insert(now + pause)
            || !raft.log.has_jobs_enabled()
        {
            return;
        }
        let is_new = self.unchecked.is_none();
        let all = Unchecked { first: 0, last: raft.applied() };
        let Unchecked { first, last } = *self.unchecked.get_or_insert(all);
        if is_new && let Some(check) = raft.log.snapshot_check() {
            self.is_reading = true;
            return raft.log.read_in_background(Read::ScrubSnapshot(check));
        }
        let covered = raft.log.snapshot_index().min(last);
        let below = held.indexes_from(first).take_while(|&index| index <= covered);
        let indexes: Vec<_> =
            below.chain(first.max(covered + 1)..=last).take(STEP_ENTRIES).collect();
        let commit = raft.commit();
        match raft.log.reader_through(commit).filter(|_| !indexes.is_empty()) {
            Some(log) => {
                self.is_reading = true;
                raft.log.read_in_background(Read::Scrub(Entries {
                    log,
                    indexes,
                    bytes: STEP_BYTES,
                }));
            }
            None => {
                let step_at = Some(now + pause.max(self.spent * PAUSE_FACTOR));
                *self = Self { step_at, ..Self::default() };
            }
        }
    }

    /// Records that a job has read so many bytes, through the entry at `last`.
    pub(crate) fn on_entries_read(&mut self, now: Duration, last: Index, bytes: u64) {
        let time = Duration::from_micros(bytes * 1_000_000 / RATE);
        self.step_at = Some(now + time);
        self.is_reading = false;
        self.spent += time;
        if let Some(unchecked) = &mut self.unchecked {
            unchecked.first = last + 1;
        }
    }

    pub(crate) fn on_snapshot_read(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Duration,
        snapshot: SnapshotInfo,
        is_intact: bool,
    ) {
        self.on_entries_read(now, 0, snapshot.size);
        if !is_intact && raft.log.snapshot() == Some(snapshot) {
            damage.distrust_snapshot(raft, "a checksum is wrong, or the disk cannot read it");
        }
    }
}
