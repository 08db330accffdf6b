//! The jobs that a driver runs on other threads, and the way of their results back to the parts.

use super::Engine;
use crate::apply::{AppliedJob, ApplyJob};
use crate::fatal::Fatal;
use crate::log::{ReadDone, ReadJob, ReadResult};
use crate::snapshots::{Failed, Work, Worked};
use copycat_protocol::{Index, Now};
use copycat_storage::{FlushJob, LogReader};

impl Engine {
    /// Returns a job that makes all pending writes durable, or `None` if there are none or an
    /// earlier job is still running.
    pub fn flush(&mut self, now: Now) -> Option<FlushJob> {
        let job = self.raft.log.flush()?;
        self.raft.log.latency.begin(now, &job);
        Some(job)
    }

    /// Like [`flush`](Self::flush), for a server that acknowledges writes held only in memory; see
    /// [`Storage::flush_promises`](copycat_storage::Storage::flush_promises).
    pub fn flush_promises(&mut self, now: Now) -> Option<FlushJob> {
        let job = self.raft.log.flush_promises()?;
        self.raft.log.latency.begin(now, &job);
        Some(job)
    }

    /// Lends out the state machine, with committed entries to apply on another thread. After the
    /// job has run, it must be returned through [`take_back`](Self::take_back). Returns `None` if
    /// there is nothing to apply or the state machine is already out. Without
    /// [`Options::machine_thread`](crate::Options::machine_thread), only a single entry of
    /// [`lent_effort`](crate::Options::lent_effort) is lent, or the load of an installed snapshot.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    pub fn lend(&mut self) -> Result<Option<ApplyJob>, Fatal> {
        if let Some(job) = self.applier.take_load_job() {
            return Ok(Some(job));
        }
        // A state that is about to be discarded or replaced is not lent out. A leader discards
        // nothing before it has transferred its leadership, and must go on applying entries until
        // then.
        if self.raft.must_discard() && self.raft.is_follower() || self.receiver.is_installing() {
            return Ok(None);
        }
        self.applier.lend(&mut self.raft, &mut self.damage)
    }

    /// Takes the executor back. Call [`poll`](Self::poll) afterwards, to process the requests that
    /// clients submitted in the meantime.
    ///
    /// # Errors
    /// Returns an error if an entry could not be applied, or a snapshot not loaded. The server must
    /// then stop.
    ///
    /// # Panics
    /// Panics if the executor was not lent out.
    pub fn take_back(&mut self, job: AppliedJob) -> Result<(), Fatal> {
        let was_loading = self.raft.is_loading();
        match self.applier.take_back(&mut self.raft, &mut self.damage, job) {
            Ok(_) if was_loading => self.on_loaded(),
            Ok(batch) => self.on_applied(&batch),
            Err(error) if was_loading => self.on_failed_load(error)?,
            Err(error) => return Err(self.applier.drop_state(&mut self.raft, error)),
        }
        Ok(())
    }

    /// Returns the next snapshot or compaction for another thread, or `None` if there is nothing to
    /// do or a job is still running.
    pub fn work(&mut self) -> Option<Work> {
        self.snapshots.next_job(&mut self.raft, &self.applier, &mut self.receiver)
    }

    pub(super) fn on_worked(&mut self, now: Now, worked: Worked) -> Result<(), Fatal> {
        let Self { raft, applier, damage, snapshots, receiver, .. } = self;
        if let Some(result) = snapshots.on_job_done(raft, applier, damage, worked)? {
            receiver.on_staged(raft, result);
            self.install_snapshot(now)?;
        }
        Ok(())
    }

    /// Requests a snapshot as soon as possible. Returns whether one will be taken: not if the last
    /// snapshot already covers everything that is applied.
    pub fn request_snapshot(&mut self) -> bool {
        self.snapshots.request_snapshot(&self.raft)
    }

    /// Requests a compaction as soon as possible. Returns whether one is possible: not before there
    /// is a snapshot.
    pub fn request_compaction(&mut self, major: bool) -> bool {
        self.snapshots.request_compaction(&self.raft, major)
    }

    /// Returns whether a snapshot or a compaction is running or wanted.
    #[must_use]
    pub fn is_working(&self) -> bool {
        self.snapshots.is_working(&self.raft)
    }

    /// Returns the failure of the last snapshot or compaction, if it failed.
    pub fn work_failed(&self) -> Option<Failed> {
        self.snapshots.failure()
    }

    /// Returns a number that changes whenever all compactions that were requested have ended.
    pub fn compaction_rounds(&self) -> u64 {
        self.snapshots.ended_rounds()
    }

    /// Returns the index above which compaction drops nothing: that of the snapshot, or a lower one
    /// while a member catches up.
    #[must_use]
    pub fn compaction_bound(&self) -> Index {
        self.snapshots.compaction_bound(&self.raft)
    }

    /// Leaves the reads that wait for the disk to [`read_job`](Self::read_job), and checks the held
    /// entries in the background. The driver must also run the jobs of [`lend`](Self::lend).
    pub fn read_elsewhere(&mut self) {
        self.raft.log.enable_jobs();
    }

    /// Returns the next read. Its result belongs to [`has_read`](Self::has_read).
    pub fn read_job(&mut self) -> Option<ReadJob> {
        self.raft.log.next_read_job()
    }

    /// Takes the result of a read. Call [`poll`](Self::poll) afterwards.
    pub fn has_read(&mut self, now: Now, done: ReadDone) {
        let Self { raft, damage, queries, snapshots, scrub, .. } = self;
        match done.0 {
            ReadResult::Query { id, is_bulk, fetched } => {
                queries.on_values_fetched(id, is_bulk, fetched);
            }
            ReadResult::Command { id, is_bulk, damaged } => {
                queries.on_values_cached(raft, damage, now, id, is_bulk, damaged);
            }
            ReadResult::Upkeep(values) => self.upkeep.on_values_fetched(values),
            ReadResult::SnapshotEntries { to, snapshot, entries } => {
                snapshots.on_entries_read(raft, damage, now, to, snapshot, entries);
            }
            ReadResult::Ahead { to, read } => raft.log.note_read_ahead(to, read),
            ReadResult::Scrub { last, bytes } => scrub.on_entries_read(now.monotonic, last, bytes),
            ReadResult::ScrubSnapshot { info, is_intact } => {
                scrub.on_snapshot_read(raft, damage, now.monotonic, info, is_intact);
            }
        }
    }

    /// Returns a reader of all committed entries, for another thread.
    pub fn committed_entries(&mut self) -> Option<LogReader> {
        let commit = self.raft.commit();
        self.raft.log.reader_through(commit)
    }
}
