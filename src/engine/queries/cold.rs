//! The queries and commands that wait for values from the disk, or for their repair.

use super::Queries;
use super::waiting::{Checked, Task, Waiting};
use crate::apply::Applier;
use crate::fatal::Fatal;
use crate::log::Read;
use crate::machine::HeldEntries;
use crate::machine::values::{self, Fetched, Lack, Unread, Wanted};
use crate::raft::Raft;
use crate::repair::KnownDamage;
use crate::sessions::Submit;
use copycat_protocol::{Consistency, Index, Now, Refusal, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The number of jobs at a time for a few values each.
const SMALL_JOBS: usize = 8;
/// The same for many values. Scans thus never hold up single reads, and leave most of the disk to
/// flushes.
const BULK_JOBS: usize = 2;

/// The running jobs of one size, and the requests that wait for one of them to end.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Lane {
    jobs: usize,
    queued: VecDeque<Waiting>,
}

impl Lane {
    fn pop_if_below(&mut self, jobs: usize) -> Option<Waiting> {
        self.queued.pop_front_if(|_| self.jobs < jobs)
    }
}

/// Invariant: a request keeps values in memory only while a job counts for it, or while it is
/// ready to be answered.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct ColdRequests {
    small: Lane,
    bulk: Lane,
    reading: BTreeMap<RequestId, Waiting>,
    /// The requests that wait for the repair of an entry.
    damaged: Vec<(Index, Waiting)>,
}

impl ColdRequests {
    pub(super) fn len(&self) -> usize {
        self.small.queued.len() + self.bulk.queued.len() + self.reading.len() + self.damaged.len()
    }

    /// Removes the requests that `goes` selects. Their jobs end by themselves.
    pub(super) fn remove(&mut self, mut goes: impl FnMut(RequestId) -> bool) {
        self.small.queued.retain(|waiting| !goes(waiting.id));
        self.bulk.queued.retain(|waiting| !goes(waiting.id));
        self.reading.retain(|&id, _| !goes(id));
        self.damaged.retain(|(_, waiting)| !goes(waiting.id));
    }

    fn lane(&mut self, is_bulk: bool) -> &mut Lane {
        if is_bulk { &mut self.bulk } else { &mut self.small }
    }

    /// Starts a job for a request, or queues the request.
    fn start_job(&mut self, raft: &mut Raft, mut waiting: Waiting, wanted: Wanted) {
        let id = waiting.id;
        let fetched = std::mem::take(&mut waiting.fetched);
        let most = if wanted.is_bulk() { BULK_JOBS } else { SMALL_JOBS };
        let lane = self.lane(wanted.is_bulk());
        if lane.jobs >= most {
            return lane.queued.push_back(waiting);
        }
        lane.jobs += 1;
        raft.log.read_in_background(match waiting.task {
            Task::Ask(_) => Read::Query { id, wanted, fetched },
            Task::Submit(..) => Read::Command { id, wanted },
        });
        self.reading.insert(id, waiting);
    }

    fn end_job(&mut self, id: RequestId, is_bulk: bool) -> Option<Waiting> {
        self.lane(is_bulk).jobs -= 1;
        self.reading.remove(&id)
    }

    fn await_repair(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        mut waiting: Waiting,
        index: Index,
    ) {
        damage.collect_from_readers(raft);
        if damage.has_failed(index, now.monotonic) {
            raft.outbox.decline(waiting.id, Refusal::Internal);
        } else {
            waiting.fetched = Fetched::default();
            self.damaged.push((index, waiting));
        }
    }
}

impl Queries {
    /// Lets a request wait for the values that it lacks.
    pub(super) fn await_values(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        waiting: Waiting,
        lack: Lack,
    ) -> Result<(), Fatal> {
        match lack {
            Lack::Cold(wanted) => self.cold.start_job(raft, waiting, wanted),
            Lack::Failed(Unread::Damaged(corrupt)) => {
                self.cold.await_repair(raft, damage, now, waiting, corrupt.index);
            }
            Lack::Failed(Unread::Lost(key)) => {
                let refusal = Refusal::ValueLost { key: key.into(), maybe_applied: false };
                raft.outbox.decline(waiting.id, refusal);
            }
            Lack::Failed(why) => return Err(why.into()),
        }
        Ok(())
    }

    /// Returns a command if the values that it reads are cached, or else lets it wait for them.
    pub(crate) fn warm_up(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        damage: &mut KnownDamage,
        now: Now,
        id: RequestId,
        submit: Submit,
    ) -> Result<Option<Submit>, Fatal> {
        let Submit::Command { operation, .. } = submit.inner() else { return Ok(Some(submit)) };
        let Some(state) = applier.resident() else { return Ok(Some(submit)) };
        if raft.log.job_reader().is_none() || !state.has_logged_values() {
            return Ok(Some(submit));
        }
        let ((), lack) = values::attempt(raft.log.reading(None), || state.read_ahead(operation));
        let Some(lack) = lack else { return Ok(Some(submit)) };
        if !self.declines_if_full(raft, id) {
            let task = Task::Submit(submit, Checked::default());
            let waiting = Waiting::new(id, Consistency::Sequential, task);
            self.await_values(raft, damage, now, waiting, lack)?;
        }
        Ok(None)
    }

    /// Takes the values of a query.
    pub(crate) fn on_values_fetched(&mut self, id: RequestId, is_bulk: bool, fetched: Fetched) {
        if let Some(waiting) = self.cold.end_job(id, is_bulk) {
            self.retry(Waiting { fetched, ..waiting });
        }
    }

    /// Goes on with a command whose values were read, unless one of them is `damaged`.
    pub(crate) fn on_values_cached(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        id: RequestId,
        is_bulk: bool,
        damaged: Option<Index>,
    ) {
        let Some(mut waiting) = self.cold.end_job(id, is_bulk) else { return };
        if let Some(index) = damaged {
            return self.cold.await_repair(raft, damage, now, waiting, index);
        }
        if let Task::Submit(_, checked) = &mut waiting.task {
            checked.values = true;
        }
        self.retry(waiting);
    }

    /// Lets the requests try again whose wait is over. Returns whether there may be more.
    pub(crate) fn retry_cold(
        &mut self,
        held: &HeldEntries,
        damage: &KnownDamage,
        now: Now,
    ) -> bool {
        let is_over = |&mut (index, _): &mut (Index, Waiting)| {
            !damage.expects_repair(index, now.monotonic) || !held.has(index)
        };
        let repaired: Vec<_> = self.cold.damaged.extract_if(.., is_over).collect();
        repaired.into_iter().for_each(|(_, waiting)| self.retry(waiting));
        let ColdRequests { small, bulk, .. } = &mut self.cold;
        let next = small.pop_if_below(SMALL_JOBS).or_else(|| bulk.pop_if_below(BULK_JOBS));
        next.map(|waiting| self.retry(waiting)).is_some()
    }

    /// Takes back a request whose index was applied before.
    fn retry(&mut self, waiting: Waiting) {
        self.await_index(0, waiting);
    }
}
