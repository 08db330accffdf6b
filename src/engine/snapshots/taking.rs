//! The times of snapshots, and the jobs that write them.

use super::work::Streamed;
use super::{Snapshots, Work, loading};
use crate::apply::Applier;
use crate::fatal::Fatal;
use crate::raft::Raft;
use crate::repair::KnownDamage;
use copycat_protocol::format::Feature;
use copycat_protocol::{Index, ServerId, encode};
use copycat_storage::{Snapshot, WorkError, Written};
use std::io::ErrorKind::InvalidInput;
use std::time::Duration;

/// Size in bytes from which a snapshot delays the next one.
const LARGE: u64 = 16 << 20;

/// The number of applied bytes below which a second is quiet.
const QUIET_BYTES: u64 = 256 << 10;
/// The least number of quiet seconds after which a server is quiet. An election takes fewer.
const QUIET_SECONDS: u64 = 3;

/// Returns the number of bytes by which the log must grow before the next snapshot, given the
/// configured number and the size of the last snapshot. Large snapshots thus write no more than the
/// log does (Ongaro's dissertation, 5.1.2), and members drift apart in when they take them. A quiet
/// server can afford eight times as many, which spare its next start most of the entries.
fn growth(least: u64, last: u64, server: ServerId, quiet_seconds: u64) -> u64 {
    let is_quiet = quiet_seconds >= QUIET_SECONDS + server % 4;
    let bytes = (last + last / 16 * (server % 8)) / if is_quiet { 8 } else { 1 };
    if last < LARGE { least } else { least.max(bytes) }
}

/// The least time between two snapshots of a log that grows fast.
const PAUSE: Duration = Duration::from_secs(1);
/// The number of segments by which the log may grow in that time.
const PAUSE_SEGMENTS: u64 = 8;

/// Returns whether a snapshot that is due is put off. `grown` bytes were applied or released in the
/// `age` of the last one, and the disk has `free` bytes. Writers of large values would otherwise
/// cause a snapshot every few values, each of which goes through all keys and reads those values.
fn is_put_off(grown: u64, age: Duration, segment_size: u32, free: u64) -> bool {
    let most = (PAUSE_SEGMENTS * u64::from(segment_size)).min(free / 8);
    age < PAUSE && (LARGE..most).contains(&grown)
}

/// The rate at which entries are applied.
#[derive(Clone, Copy, Debug, Default)]
struct ApplyRate {
    /// The start of the current second, and the bytes applied since then.
    since: Duration,
    bytes: u64,
    /// The number of quiet seconds just before it. A time in which the server did not run is one.
    quiet_seconds: u64,
}

impl ApplyRate {
    fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.bytes >= QUIET_BYTES {
            self.quiet_seconds = 0;
        }
    }

    fn pass_time(&mut self, now: Duration) {
        if now >= self.since + Duration::from_secs(1) {
            self.quiet_seconds += u64::from(self.bytes < QUIET_BYTES);
            self.since = now;
            self.bytes = 0;
        }
    }
}

/// The changes since the state was last frozen.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Schedule {
    frozen_at: Duration,
    /// The machine's estimate of its snapshot's size at that time, in bytes.
    frozen_bytes: u64,
    /// The bytes of entries that were applied since.
    applied_bytes: u64,
    /// The bytes of held entries that were released since. A few small deletes may free much of the
    /// log.
    released_bytes: u64,
    rate: ApplyRate,
    is_requested: bool,
    /// True if snapshots are built in memory, because one did not have its measured size.
    is_buffered: bool,
    /// Such a snapshot, while it waits to be written.
    contents: Option<Snapshot>,
}

impl Schedule {
    pub(super) fn pass_time(&mut self, now: Duration) {
        self.rate.pass_time(now);
    }

    pub(super) fn add(&mut self, applied_bytes: u64, released_bytes: u64) {
        self.applied_bytes += applied_bytes;
        self.released_bytes += released_bytes;
        self.rate.add(applied_bytes);
    }

    /// Counts from a state for which the machine estimates this size.
    fn restart(&mut self, bytes: u64) {
        self.frozen_bytes = bytes;
        self.applied_bytes = 0;
        self.released_bytes = 0;
    }

    pub(super) fn is_pending(&self) -> bool {
        self.is_requested || self.contents.is_some()
    }
}

/// Returns the bytes by which the log grows from one snapshot to the next.
pub(super) fn snapshot_interval(raft: &Raft, quiet_seconds: u64) -> u64 {
    growth(raft.options().snapshot_bytes, last_size(raft), raft.id(), quiet_seconds)
}

/// Returns the size of the durable snapshot in bytes.
pub(super) fn last_size(raft: &Raft) -> u64 {
    raft.log.snapshot().map_or(0, |snapshot| snapshot.size)
}

/// Returns whether a snapshot at an index would be better than the one that is here.
fn is_improvement(raft: &Raft, index: Index) -> bool {
    let own = raft.log.snapshot_index();
    index > own || index == own && raft.log.is_snapshot_damaged()
}

/// Returns whether the next snapshot is loaded before it is kept. Until there is a first one, the
/// log has every entry, so a machine that cannot read what it writes has lost nothing yet.
fn checks_next(raft: &Raft, applier: &Applier) -> bool {
    applier.machine_type().checks_first_snapshot && raft.log.snapshot().is_none()
}

impl Snapshots {
    /// See [`Engine::request_snapshot`](crate::Engine::request_snapshot).
    pub(crate) fn request_snapshot(&mut self, raft: &Raft) -> bool {
        self.failed = None;
        self.schedule.is_requested = is_improvement(raft, raft.applied()) && raft.keeps_state();
        self.schedule.is_requested
    }

    /// Takes a snapshot if there is anything new, and then runs a major compaction.
    pub(crate) fn free_space(&mut self, raft: &Raft) {
        self.rounds.is_major = true;
        if !self.request_snapshot(raft) {
            self.request_compaction(raft, true);
        }
    }

    /// Returns whether the machine expects a smaller snapshot than the last one that was tried.
    pub(crate) fn has_shrunk(&self, applier: &Applier) -> bool {
        applier.resident().is_some_and(|state| state.snapshot_size() < self.schedule.frozen_bytes)
    }

    /// Records that the state is now that of the snapshot.
    pub(crate) fn note_loaded(&mut self, applier: &Applier) {
        self.schedule.restart(applier.state().snapshot_size());
    }

    /// Returns the time since the state was last frozen.
    pub(super) fn age(&self) -> Duration {
        self.now.saturating_sub(self.schedule.frozen_at)
    }

    /// Freezes the state if a snapshot is due, and returns the job that writes it.
    pub(super) fn snapshot_job(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        is_receiving: bool,
    ) -> Option<Work> {
        if self.rounds.is_owed || !raft.log.can_take_snapshot() {
            return None;
        }
        if let Some(contents) = self.schedule.contents.take() {
            return raft.log.take_snapshot(contents).map(Work::Snapshot);
        }
        let state = applier.resident()?;
        let estimate = state.snapshot_size();
        let last = last_size(raft);
        // Twice, because the next snapshot frees these bytes, and need not write them.
        let shrunk = self.schedule.frozen_bytes.saturating_sub(estimate).min(last) * 2;
        let grown = self.schedule.applied_bytes.max(self.schedule.released_bytes + shrunk);
        let interval = snapshot_interval(raft, self.schedule.rate.quiet_seconds);
        let free = raft.log.free_space().unwrap_or(0);
        let is_due = self.schedule.is_requested
            || self.needs_space(raft, applier)
            || grown >= interval
                && !is_put_off(grown, self.age(), raft.log.options().segment_size, free);
        let configuration_index = raft.configurations().committed_index();
        let configuration = raft.committed_configuration();
        let is_useful = is_improvement(raft, raft.applied())
            && Feature::NumberedFields.is_in(configuration.feature_level.used);
        let is_possible =
            configuration_index <= raft.applied() && raft.keeps_state() && !is_receiving;
        if !is_due || !is_useful || !is_possible {
            self.schedule.is_requested &= is_useful;
            return None;
        }

        let configuration = encode(&(configuration_index, configuration.clone()));
        self.schedule.restart(estimate);
        self.schedule.is_requested = false;
        self.schedule.frozen_at = self.now;
        self.backlog.note_frozen();
        self.rounds.copied_bytes = self.rounds.copied_bytes.saturating_sub(grown);
        // Values with a TTL go only with a major compaction, which must not be put off, too.
        self.rounds.snapshots += (grown / interval.max(LARGE)).saturating_sub(1);
        let frozen = state.freeze();
        let time = state.time();
        if self.schedule.is_buffered || checks_next(raft, applier) {
            let size = usize::try_from(last + last / 8).unwrap_or_default();
            return Some(Work::Write { frozen: Box::new(frozen), configuration, time, size });
        }
        let index = frozen.index();
        let streamed = Box::new(Streamed::new(frozen, &configuration));
        raft.log.take_snapshot_of(index, time, streamed).map(Work::Snapshot)
    }

    /// Keeps a snapshot that was built in memory, unless a newer one was installed meanwhile.
    pub(super) fn on_encoded(
        &mut self,
        raft: &Raft,
        applier: &Applier,
        contents: Snapshot,
        is_void: bool,
    ) -> Result<(), Fatal> {
        let is_kept = is_improvement(raft, contents.index) && !is_void && raft.keeps_state();
        if is_kept && checks_next(raft, applier) {
            loading::read_back(raft, applier.machine_type(), &contents)?;
        }
        self.schedule.contents = is_kept.then_some(contents);
        Ok(())
    }

    pub(super) fn on_written(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        result: Result<Written, WorkError>,
        is_void: bool,
    ) -> Result<(), Fatal> {
        match raft.log.snapshotted(result) {
            Ok(_) => {}
            // The entries that it refers to were discarded, too.
            Err(_) if is_void => {}
            Err(WorkError::Io(error))
                if error.kind() == InvalidInput && !self.schedule.is_buffered =>
            {
                self.schedule.is_buffered = true;
                self.schedule.is_requested = true;
                raft.outbox.warn_of("snapshots are built in memory from now on", error);
            }
            Err(error) => self.on_failure(raft, damage, "a snapshot was not written", error)?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_snapshots_are_rare_and_differ_between_members() {
        let busy = |least, last, id| growth(least, last, id, 0);
        assert_eq!(busy(4096, LARGE - 1, 1), 4096);
        assert_eq!([1, 2, 8].map(|id| busy(LARGE, 16 * LARGE, id) / LARGE), [17, 18, 16]);
        assert_eq!(busy(u64::MAX, LARGE, 1), u64::MAX);
    }

    #[test]
    fn quiet_members_take_large_snapshots_sooner_and_at_different_times() {
        let after = |seconds| [1, 2, 8].map(|id| growth(LARGE, 128 * LARGE, id, seconds) / LARGE);
        let sizes = [[136, 144, 128], [136, 144, 16], [17, 144, 16], [17, 18, 16]];
        assert_eq!([2, 3, 4, 5].map(after), sizes);
        assert_eq!((growth(LARGE, LARGE, 1, 9), growth(4096, LARGE - 1, 1, 9)), (LARGE, 4096));
    }

    #[test]
    fn snapshot_is_put_off_only_briefly_and_only_with_room() {
        let (soon, plenty) = (PAUSE - Duration::from_millis(1), u64::MAX);
        let waits = |grown, age, free| is_put_off(grown, age, 4 << 20, free);
        let sizes = [LARGE - 1, LARGE, (32 << 20) - 1, 32 << 20];
        assert_eq!(sizes.map(|grown| waits(grown, soon, plenty)), [false, true, true, false]);
        assert!(!waits(LARGE, PAUSE, plenty));
        assert!(waits(LARGE, soon, 8 * LARGE + 8) && !waits(LARGE, soon, 8 * LARGE));
    }

    #[test]
    fn busy_second_ends_the_quiet_at_once() {
        let mut rate = ApplyRate::default();
        let steps =
            [(0, 999), (QUIET_BYTES - 1, 1000), (1, 9000), (QUIET_BYTES, 9001), (0, 10_000)];
        let seen = steps.map(|(bytes, ms)| {
            rate.add(bytes);
            rate.pass_time(Duration::from_millis(ms));
            rate.quiet_seconds
        });
        assert_eq!(seen, [0, 1, 2, 0, 0]);
    }
}
