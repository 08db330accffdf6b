//! Applying entries on another thread. With
//! [`Options::machine_thread`](crate::Options::machine_thread), all of them are, so that a slow
//! state machine delays neither heartbeats nor votes (Atomix Copycat's guide, 4). Without it, only
//! the entries are lent that the machine expects to take long, or that must wait for the disk.
//!
//! The executor leaves with the entries to apply, and returns with their results. Invariant: while
//! it is out, nothing is applied, queried, frozen, replaced or discarded here. Work that needs the
//! executor waits. Entries count as applied only when it is back.

use super::{Applier, Batch, Late, Slot, apply, read_ahead, shared};
use crate::fatal::Fatal;
use crate::log::weight;
use crate::machine::values::{self, Unread};
use crate::machine::{Applied, HeldEntries, Replica};
use crate::message::WireEntry;
use crate::raft::Raft;
use crate::repair::{KnownDamage, Stall};
use copycat_protocol::Index;

/// A function that replaces a state with that of a snapshot.
type Loader = Box<dyn FnOnce(&mut dyn Replica) -> Result<(), Fatal> + Send>;

/// Committed entries to apply, in order, or a snapshot to load, on another thread.
pub struct ApplyJob {
    executor: Box<dyn Replica>,
    loader: Option<Loader>,
    entries: Vec<WireEntry>,
    /// The lowest entry that is not applied if it may need a damaged value.
    careful_from: Index,
}

/// An [`ApplyJob`] that has run.
pub struct AppliedJob {
    executor: Box<dyn Replica>,
    /// The applied entries, with their weights.
    applied: Vec<(u64, Applied)>,
    error: Option<Fatal>,
    /// All of its entries, since each has waited for the job.
    late: Option<Late>,
    stall: Option<Stall>,
}

impl std::fmt::Debug for ApplyJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApplyJob").field("entries", &self.entries.len()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for AppliedJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppliedJob").field("entries", &self.applied.len()).finish_non_exhaustive()
    }
}

impl ApplyJob {
    /// Runs the job. Blocks for as long as the state machine takes.
    ///
    /// # Panics
    /// Panics if the state machine panics. The server must then stop.
    #[must_use]
    pub fn run(mut self) -> AppliedJob {
        let mut error = self.loader.and_then(|load| load(&mut *self.executor).err());
        let mut applied = Vec::with_capacity(self.entries.len());
        let mut stall = None;
        for entry in &self.entries {
            let read_values = || values::waiting(|| read_ahead(&*self.executor, &entry.borrow()));
            if entry.index >= self.careful_from
                && let Err(Unread::Damaged(damage)) = read_values()
            {
                stall = Some(Stall { entry: entry.index, damaged: damage.index });
                break;
            }
            match apply(&mut *self.executor, entry.borrow(), shared(entry)) {
                Ok(one) => applied.push((weight(entry.data.len()), one)),
                Err(fatal) => {
                    error = Some(fatal);
                    break;
                }
            }
        }
        let late = self.entries.first().map(|entry| Late { first: entry.index, since: entry.time });
        AppliedJob { executor: self.executor, applied, error, late, stall }
    }
}

impl Applier {
    /// Takes the job that loads an installed snapshot.
    pub(crate) fn take_load_job(&mut self) -> Option<ApplyJob> {
        self.load_job.take()
    }

    /// Lends out the executor with the next entries, if those are to be applied on another thread.
    pub(crate) fn lend(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
    ) -> Result<Option<ApplyJob>, Fatal> {
        let next = self.applied() + 1;
        let lends_all = raft.options().machine_thread;
        let most = if lends_all { raft.options().apply_batch } else { 1 };
        let last = raft.commit().min(self.applied() + most);
        if !self.is_resident() || next > last || damage.stalls(next) {
            return Ok(None);
        }
        let mut entries = Vec::new();
        for index in next..=last {
            entries.push(match raft.log.cached(index) {
                Some(entry) => entry.clone(),
                None => match raft.log.get(index) {
                    Ok(entry) => entry.ok_or(Fatal::Missing(index))?.to_owned().into(),
                    Err(_) if index > next => break,
                    Err(corrupt) => {
                        damage.stall_at(raft, corrupt);
                        return Ok(None);
                    }
                },
            });
        }
        let is_cheap = || self.state().effort(&entries[0].borrow()) < raft.options().lent_effort;
        if !lends_all && self.cold_entry != next && is_cheap() {
            return Ok(None);
        }
        raft.log.expose(last);
        let careful_from = match raft.log.job_reader() {
            Some(_) => next + u64::from(damage.has_waited_in_vain(next)),
            None => Index::MAX,
        };
        Ok(Some(ApplyJob { executor: self.take_out(raft), loader: None, entries, careful_from }))
    }

    /// Lends out the executor, which must be here, to have its state replaced.
    pub(crate) fn load_elsewhere(
        &mut self,
        raft: &mut Raft,
        load: impl FnOnce(&mut dyn Replica) -> Result<(), Fatal> + Send + 'static,
    ) {
        let executor = self.take_out(raft);
        // The entries that it held went with the old log, and their set is freed with the job.
        self.slot = Slot::Lent(self.summary(), HeldEntries::default());
        let loader: Option<Loader> = Some(Box::new(load));
        self.load_job = Some(ApplyJob { executor, loader, entries: Vec::new(), careful_from: 0 });
    }

    /// Takes the executor back. After an error, the caller must drop the state or replace it.
    pub(crate) fn take_back(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        job: AppliedJob,
    ) -> Result<Batch, Fatal> {
        assert!(!self.is_resident(), "an executor came back that was not out");
        let AppliedJob { mut executor, applied, error, late, stall } = job;
        executor.listen(self.is_listening);
        self.slot = Slot::Resident(executor);
        self.report_to(raft);
        let mut batch = Batch { late, ..Batch::default() };
        for (bytes, applied) in applied {
            self.finish_entry(raft, bytes, applied, &mut batch);
        }
        if let Some(error) = error {
            return Err(error);
        }
        damage.set_stall(stall);
        damage.collect_from_readers(raft);
        Ok(batch)
    }

    /// Drops a state that has failed, so that nobody reads it before the server has stopped.
    pub(crate) fn drop_state(&mut self, raft: &mut Raft, error: Fatal) -> Fatal {
        drop(self.take_out(raft));
        error
    }

    fn take_out(&mut self, raft: &mut Raft) -> Box<dyn Replica> {
        let lent = Slot::Lent(self.summary(), self.state().held().clone());
        let Slot::Resident(executor) = std::mem::replace(&mut self.slot, lent) else {
            unreachable!("it was here a moment ago")
        };
        self.report_to(raft);
        executor
    }
}
