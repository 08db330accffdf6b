//! The order of the jobs that run on another thread, and the times of snapshots.
//!
//! No kind of job can starve another: snapshots and rounds of compaction take turns, and the jobs
//! that go before both cannot repeat without a new snapshot.
//!
//! Invariant: holes exist only at or below the durable snapshot, and every entry that it refers to
//! is in the log. Compaction never looks above the snapshot, and the storage keeps its references.

use super::work::Streamed;
use crate::consensus::{Engine, Fatal, RoleState, Work, Worked, encode};
use crate::consensus::{MemberStatus, MemberType};
use copycat_protocol::format::Feature;
use copycat_protocol::{Index, ServerId};
use copycat_storage::{AppendError, Snapshot, WorkError};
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
struct Load {
    /// The start of the current second, and the bytes applied since then.
    since: Duration,
    bytes: u64,
    /// The number of quiet seconds just before it. A time in which the server did not run is one.
    quiet_seconds: u64,
}

impl Load {
    fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.bytes >= QUIET_BYTES {
            self.quiet_seconds = 0;
        }
    }

    fn pass_time(&mut self, now: Duration) {
        if now >= self.since + Duration::from_secs(1) {
            self.quiet_seconds += u64::from(self.bytes < QUIET_BYTES);
            (self.since, self.bytes) = (now, 0);
        }
    }
}

/// The failure of a snapshot or a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failed {
    /// True if the disk was full.
    pub is_full: bool,
}

/// The state of background work: the running job and the pending requests.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Background {
    /// True while a job is running.
    busy: bool,
    /// Bytes of entries applied since the state was last frozen.
    applied: u64,
    load: Load,
    /// The time of the last poll, and that at which the state was last frozen.
    pub(in crate::consensus) now: Duration,
    frozen_at: Duration,
    /// Bytes of held entries released since then. A few small deletes may free much of the log.
    pub(in crate::consensus) released: u64,
    /// The machine's estimate of its snapshot's size at that time, in bytes.
    frozen_size: u64,
    /// True if snapshots are built in memory, because one did not have its measured size.
    is_buffered: bool,
    /// Snapshot contents that wait to be written.
    contents: Option<Snapshot>,
    pub(in crate::consensus) rounds: super::compacting::Rounds,
    pub(in crate::consensus) backlog: super::backlog::Backlog,
    /// True if a snapshot was requested.
    wanted: bool,
    /// True if the running job belongs to a state that was discarded.
    void: bool,
    /// The failure of the last snapshot or compaction, if it failed.
    pub(super) failed: Option<Failed>,
    pub(super) erasure: super::erasure::Erasure,
}

impl Background {
    pub(in crate::consensus) fn note_applied(&mut self, bytes: u64) {
        self.applied += bytes;
        self.load.add(bytes);
    }

    /// Records that the state is that of the snapshot, with the machine's estimate of its bytes.
    pub(in crate::consensus) fn note_loaded(&mut self, size: u64) {
        (self.applied, self.released, self.frozen_size) = (0, 0, size);
    }

    pub(in crate::consensus) fn pass_time(&mut self, now: Duration) {
        self.now = now;
        self.load.pass_time(now);
    }

    /// Returns the time since the state was last frozen.
    pub(super) fn age(&self) -> Duration {
        self.now.saturating_sub(self.frozen_at)
    }

    /// Resets everything after the state was discarded. A running job ends by itself.
    pub(in crate::consensus) fn forget(&mut self) {
        *self = Self { busy: self.busy, void: self.busy, ..Self::default() };
    }
}

impl Engine {
    /// Returns the next job for another thread, or `None` if there is nothing to do or a job is
    /// still running.
    pub fn work(&mut self) -> Option<Work> {
        if let Some(job) = self.paused.take() {
            return Some(Work::Compact(job));
        }
        if self.background.busy || self.discard {
            return None;
        }
        self.open_round();
        let work = self.staging().or_else(|| self.erasing(self.background.now));
        let work = work.or_else(|| self.background.rounds.is_owed.then(|| self.compacting())?);
        let work = work.or_else(|| self.snapshotting()).or_else(|| self.compacting());
        self.background.busy = work.is_some();
        work
    }

    /// Requests a snapshot as soon as possible. Returns whether one will be taken: not if the last
    /// snapshot already covers everything that is applied.
    pub fn request_snapshot(&mut self) -> bool {
        self.background.failed = None;
        self.background.wanted = self.improves_snapshot(self.applied()) && self.is_stateful();
        self.background.wanted
    }

    /// Returns whether a snapshot at an index would be better than the one that is here.
    fn improves_snapshot(&self, index: Index) -> bool {
        let own = self.storage.snapshot().map_or(0, |it| it.index);
        index > own || index == own && self.storage.is_snapshot_damaged()
    }

    /// Returns whether a snapshot or a compaction is running or wanted.
    #[must_use]
    pub fn is_working(&self) -> bool {
        let b = &self.background;
        b.busy
            || b.wanted
            || b.rounds.is_open
            || b.contents.is_some()
            || self.storage.is_snapshot_pending()
    }

    /// Returns the failure of the last snapshot or compaction, if it failed.
    pub fn work_failed(&self) -> Option<Failed> {
        self.background.failed
    }

    /// Returns whether the machine expects a smaller snapshot than the last one that was tried.
    pub(in crate::consensus) fn has_shrunk(&self) -> bool {
        let state = self.executor_slot.resident();
        state.is_some_and(|state| state.snapshot_size() < self.background.frozen_size)
    }

    /// Returns the bytes by which the log grows from one snapshot to the next.
    pub(super) fn snapshot_interval(&self, quiet_seconds: u64) -> u64 {
        let last = self.storage.snapshot().map_or(0, |s| s.size);
        growth(self.options.snapshot_bytes, last, self.id, quiet_seconds)
    }

    fn snapshotting(&mut self) -> Option<Work> {
        if self.background.rounds.is_owed || !self.storage.can_take_snapshot() {
            return None;
        }
        if let Some(contents) = self.background.contents.take() {
            return self.storage.take_snapshot(contents).map(Work::Snapshot);
        }
        let last = self.storage.snapshot().map_or(0, |s| s.size);
        let Background { released, wanted, load, now, .. } = self.background;
        let estimate = self.executor_slot.resident()?.snapshot_size();
        // Twice, because the next snapshot frees these bytes, and need not write them.
        let shrunk = self.background.frozen_size.saturating_sub(estimate).min(last) * 2;
        let (grown, age) = (self.background.applied.max(released + shrunk), self.background.age());
        let enough = self.snapshot_interval(load.quiet_seconds);
        let (segment, free) = (self.storage.options().segment_size, self.free_space().unwrap_or(0));
        let due = wanted
            || self.is_pressed()
            || grown >= enough && !is_put_off(grown, age, segment, free);
        let (entry, configuration) = self.configurations.committed();
        let applied = self.applied();
        let news = self.improves_snapshot(applied)
            && Feature::NumberedFields.is_in(configuration.feature_level.used);
        if !due || !news || entry > applied || !self.is_stateful() || self.is_receiving() {
            self.background.wanted &= news;
            return None;
        }
        let configuration = encode(&(entry, configuration.clone()));
        (self.background.applied, self.background.released) = (0, 0);
        self.background.frozen_size = estimate;
        self.background.backlog.note_frozen();
        self.background.rounds.copied = self.background.rounds.copied.saturating_sub(grown);
        // Values with a TTL go only with a major compaction, which must not be put off, too.
        self.background.rounds.snapshots += (grown / enough.max(LARGE)).saturating_sub(1);
        (self.background.wanted, self.background.frozen_at) = (false, now);
        let (frozen, time) = (self.state().freeze(), self.state().time());
        if self.background.is_buffered || self.checks_next_snapshot() {
            let size = usize::try_from(last + last / 8).unwrap_or_default();
            return Some(Work::Write { frozen: Box::new(frozen), configuration, time, size });
        }
        let (index, state) = (frozen.index(), Box::new(Streamed::new(frozen, &configuration)));
        self.storage.take_snapshot_of(index, time, state).map(Work::Snapshot)
    }

    /// Handles the result of a finished job.
    pub(in crate::consensus) fn worked(
        &mut self,
        now: crate::Now,
        worked: Worked,
    ) -> Result<(), Fatal> {
        let worked = match worked {
            Worked::Compacted(part) => match self.resume_compaction(part) {
                Some(all) => Worked::Compacted(all),
                None => return Ok(()),
            },
            other => other,
        };
        self.background.busy = false;
        let void = std::mem::take(&mut self.background.void);
        match worked {
            Worked::Written(contents) => {
                // A snapshot that was installed in the meantime is newer.
                let newer = self.improves_snapshot(contents.index);
                let contents = (newer && !void && self.is_stateful()).then_some(contents);
                if let Some(first) = contents.as_ref().filter(|_| self.checks_next_snapshot()) {
                    self.read_back(first)?;
                }
                self.background.contents = contents;
            }
            Worked::Snapshot(result) => match self.storage.snapshotted(result) {
                Ok(_) => {}
                // The entries that it refers to were discarded, too.
                Err(_) if void => {}
                Err(WorkError::Io(e))
                    if e.kind() == InvalidInput && !self.background.is_buffered =>
                {
                    (self.background.is_buffered, self.background.wanted) = (true, true);
                    self.complain("snapshots are built in memory from now on", e);
                }
                Err(e) => self.work_has_failed("a snapshot was not written", e)?,
            },
            Worked::Compacted(compacted) => self.compacted(compacted)?,
            Worked::Staged(result) => self.staged(now, result)?,
        }
        Ok(())
    }

    /// Handles the failure of a snapshot or a compaction. It is tried again when there is a new
    /// reason.
    pub(super) fn work_has_failed(
        &mut self,
        what: &'static str,
        error: WorkError,
    ) -> Result<(), Fatal> {
        if self.storage.has_failed() {
            return Err(AppendError::Failed.into());
        }
        self.background.failed = Some(Failed { is_full: error.is_full() });
        self.complain(what, &error);
        if let WorkError::Corrupt(damage) = error {
            self.found_damage(damage);
        }
        Ok(())
    }

    pub(in crate::consensus) fn complain(
        &mut self,
        what: &'static str,
        error: impl std::fmt::Display,
    ) {
        let text = format!("{what}: {error}");
        self.outputs
            .push(crate::consensus::Output::Event(crate::consensus::Event::Trouble { text }));
    }

    /// Raises the global index to the lowest durable index of all available stateful members, as
    /// far as this leader knows.
    pub(in crate::consensus) fn learn_global(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let counts = |id: &ServerId| {
            let m = &self.configuration().members[id];
            m.member_type != MemberType::Reserve && m.status == MemberStatus::Available
        };
        let held = |id: ServerId| match leader.progress.get(&id) {
            Some(p) => p.counted(),
            None => self.storage.durable_index(),
        };
        let global = self
            .configuration()
            .members
            .keys()
            .copied()
            .filter(counts)
            .map(held)
            .min()
            .unwrap_or(0);
        self.global = self.global.max(global.min(self.commit));
    }

    /// Returns the lowest durable index of all available stateful members, as last reported.
    pub fn global_index(&self) -> Index {
        self.global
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
        let mut load = Load::default();
        let steps =
            [(0, 999), (QUIET_BYTES - 1, 1000), (1, 9000), (QUIET_BYTES, 9001), (0, 10_000)];
        let seen = steps.map(|(bytes, ms)| {
            load.add(bytes);
            load.pass_time(Duration::from_millis(ms));
            load.quiet_seconds
        });
        assert_eq!(seen, [0, 1, 2, 0, 0]);
    }
}
