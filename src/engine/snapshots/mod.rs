//! Snapshots and compaction (Raft paper, 7): taking snapshots, dropping the entries that they make
//! needless, and sending and receiving them.
//!
//! [`Snapshots`] is the side of a server that has the state. It freezes that, plans the jobs for
//! another thread, and serves the members that fetch a snapshot. [`Receiver`] is the side that
//! lacks entries. Both work on the log's files; neither appends a command or answers a request.
//!
//! One job runs at a time, and no kind can starve another: snapshots and rounds of compaction take
//! turns, and the jobs that go before both cannot repeat without a new snapshot.
//!
//! Invariant: holes exist only at or below the durable snapshot, and every entry that it refers to
//! is in the log. Compaction never looks above the snapshot, and the storage keeps its references.

mod backlog;
mod compaction;
mod erasure;
mod laggards;
mod loading;
mod receiving;
mod sending;
mod taking;
mod work;

pub(crate) use loading::load_snapshot;
pub(crate) use receiving::Receiver;
pub use work::{Work, Worked};

use crate::apply::{Applier, Batch};
use crate::fatal::Fatal;
use crate::raft::Raft;
use crate::repair::KnownDamage;
use copycat_storage::{AppendError, CompactionJob, WorkError};
use std::time::Duration;

/// Maximum number of entries in one message of a transfer.
const CHUNK_ENTRIES: usize = 128;
/// Number of election timeouts after which an idle transfer is dropped.
const IDLE_TIMEOUTS: u32 = 10;

/// The failure of a snapshot or a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failed {
    /// True if the disk was full.
    pub is_full: bool,
}

#[derive(Default)]
pub(crate) struct Snapshots {
    /// The time of the last poll.
    now: Duration,
    /// True while a job is running.
    is_busy: bool,
    /// True if the running job belongs to a state that was discarded.
    is_void: bool,
    /// A compaction that has handed over a part of its result, until the driver takes it again.
    paused: Option<CompactionJob>,
    /// The failure of the last snapshot or compaction, if it failed.
    failed: Option<Failed>,
    schedule: taking::Schedule,
    rounds: compaction::CompactionRounds,
    backlog: backlog::Backlog,
    erasure: erasure::Erasure,
    uploads: sending::Uploads,
}

impl Snapshots {
    pub(crate) fn pass_time(&mut self, now: Duration) {
        self.now = now;
        self.schedule.pass_time(now);
    }

    /// Counts applied entries towards the next snapshot.
    pub(crate) fn note_applied(&mut self, batch: &Batch) {
        self.schedule.add(batch.bytes, batch.released_bytes);
        self.backlog.add(batch.bytes, batch.unheld_bytes + batch.released_bytes);
    }

    /// Begins anew after the state was discarded. A running job and the transfers end by
    /// themselves.
    pub(crate) fn reset(&mut self) {
        let Self { is_busy, paused, uploads, .. } = std::mem::take(self);
        *self = Self { is_busy, is_void: is_busy, paused, uploads, ..Self::default() };
    }

    /// Returns whether a snapshot or a compaction is running or wanted.
    pub(crate) fn is_working(&self, raft: &Raft) -> bool {
        self.is_busy
            || self.schedule.is_pending()
            || self.rounds.is_open
            || raft.log.is_snapshot_pending()
    }

    pub(crate) fn failure(&self) -> Option<Failed> {
        self.failed
    }

    /// Returns the next job for another thread, or `None` if there is nothing to do or a job is
    /// still running.
    pub(crate) fn next_job(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        receiver: &mut Receiver,
    ) -> Option<Work> {
        if let Some(job) = self.paused.take() {
            return Some(Work::Compact(job));
        }
        if self.is_busy || raft.must_discard() {
            return None;
        }
        self.open_round(raft);
        let mut job = receiver.staging_job(raft).or_else(|| self.erasure_job(raft, applier));
        if job.is_none() && self.rounds.is_owed {
            job = self.compaction_job(raft, applier);
        }
        let job = job.or_else(|| self.snapshot_job(raft, applier, receiver.is_receiving()));
        let job = job.or_else(|| self.compaction_job(raft, applier));
        self.is_busy = job.is_some();
        job
    }

    /// Handles the result of a job. That of staging a received snapshot is for the [`Receiver`],
    /// and is returned.
    pub(crate) fn on_job_done(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        damage: &mut KnownDamage,
        worked: Worked,
    ) -> Result<Option<receiving::StagingResult>, Fatal> {
        let worked = match worked {
            Worked::Compacted(part) => match self.resume_compaction(raft, part) {
                Some(all) => Worked::Compacted(all),
                None => return Ok(None),
            },
            other => other,
        };
        self.is_busy = false;
        let is_void = std::mem::take(&mut self.is_void);
        match worked {
            Worked::Written(contents) => self.on_encoded(raft, applier, contents, is_void)?,
            Worked::Snapshot(result) => self.on_written(raft, damage, result, is_void)?,
            Worked::Compacted(compacted) => self.on_compacted(raft, damage, compacted)?,
            Worked::Staged(result) => return Ok(Some(result)),
        }
        Ok(None)
    }

    /// Handles the failure of a snapshot or a compaction. It is tried again when there is a new
    /// reason.
    fn on_failure(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        what: &'static str,
        error: WorkError,
    ) -> Result<(), Fatal> {
        if raft.log.has_failed() {
            return Err(AppendError::Failed.into());
        }
        self.failed = Some(Failed { is_full: error.is_full() });
        raft.outbox.warn_of(what, &error);
        if let WorkError::Corrupt(corrupt) = error {
            damage.report(raft, corrupt);
        }
        Ok(())
    }
}

/// The hooks of the explorer; see `engine/explore.rs`.
#[cfg(feature = "planted-bugs")]
impl Snapshots {
    pub(crate) fn fork(&self) -> Self {
        assert!(self.paused.is_none(), "a compaction cannot be copied");
        let schedule = self.schedule.clone();
        Self { paused: None, schedule, uploads: self.uploads.clone(), ..*self }
    }

    pub(crate) fn fingerprint(&self, to: &mut impl std::fmt::Write) -> std::fmt::Result {
        write!(to, "{:?}{} {} {:?}", self.now, self.is_busy, self.is_void, self.failed)?;
        write!(to, "{:?}{:?}{:?}{:?}", self.schedule, self.rounds, self.backlog, self.erasure)?;
        self.uploads.fingerprint(to)
    }
}
