//! The queries and commands that wait for values from the disk, or for their repair.

use super::waiting::{Checked, Task, Waiting};
use crate::consensus::cold::Order;
use crate::consensus::{Engine, Fatal, Refusal};
use crate::machine::values::{self, Fetched, Lack, Unread, Wanted};
use crate::sessions::Submit;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Consistency, Index, Now, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The number of jobs at a time, for a few values and for many. Scans thus never hold up single
/// reads, and leave most of the disk to flushes.
const JOBS: [usize; 2] = [8, 2];

/// Invariant: a request keeps values in memory only while a job counts for it, or while it is
/// ready to be answered.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Aside {
    /// The number of jobs of each of the two sizes, and the requests that wait for one to end.
    jobs: [usize; 2],
    queued: [VecDeque<Waiting>; 2],
    reading: BTreeMap<RequestId, Waiting>,
    /// The requests that wait for the repair of an entry.
    damaged: Vec<(Index, Waiting)>,
}

impl Aside {
    pub(super) fn len(&self) -> usize {
        self.queued.iter().map(VecDeque::len).sum::<usize>()
            + self.reading.len()
            + self.damaged.len()
    }

    /// Removes the requests that `goes` selects. Their jobs end by themselves.
    pub(super) fn remove(&mut self, mut goes: impl FnMut(RequestId) -> bool) {
        self.queued.iter_mut().for_each(|queue| queue.retain(|it| !goes(it.id)));
        self.reading.retain(|&id, _| !goes(id));
        self.damaged.retain(|(_, it)| !goes(it.id));
    }

    /// Returns a request for which a job is free.
    fn next(&mut self) -> Option<Waiting> {
        (0..2).find_map(|size| self.queued[size].pop_front_if(|_| self.jobs[size] < JOBS[size]))
    }

    fn end_job(&mut self, id: RequestId, is_bulk: bool) -> Option<Waiting> {
        self.jobs[usize::from(is_bulk)] -= 1;
        self.reading.remove(&id)
    }
}

impl Engine {
    /// Lets a request wait for the values that it lacks.
    pub(super) fn set_aside(
        &mut self,
        now: Now,
        waiting: Waiting,
        lack: Lack,
    ) -> Result<(), Fatal> {
        match lack {
            Lack::Cold(wanted) => self.order(waiting, wanted),
            Lack::Failed(Unread::Damaged(damage)) => self.await_repair(now, waiting, damage.index),
            Lack::Failed(Unread::Lost(key)) => {
                self.decline(
                    waiting.id,
                    Refusal::ValueLost { key: key.into(), maybe_applied: false },
                );
            }
            Lack::Failed(why) => return Err(why.into()),
        }
        Ok(())
    }

    fn order(&mut self, mut waiting: Waiting, wanted: Wanted) {
        let (aside, size) = (&mut self.reads.aside, usize::from(wanted.is_bulk()));
        let (id, fetched) = (waiting.id, std::mem::take(&mut waiting.fetched));
        if aside.jobs[size] >= JOBS[size] {
            return aside.queued[size].push_back(waiting);
        }
        aside.jobs[size] += 1;
        self.cold.orders.push_back(match waiting.task {
            Task::Ask(_) => Order::Query(id, wanted, fetched),
            Task::Submit(..) => Order::Command(id, wanted),
        });
        aside.reading.insert(id, waiting);
    }

    fn await_repair(&mut self, now: Now, mut waiting: Waiting, index: Index) {
        self.note_damage();
        if self.repairs.has_failed(index, now.monotonic) {
            self.decline(waiting.id, Refusal::Internal);
        } else {
            waiting.fetched = Fetched::default();
            self.reads.aside.damaged.push((index, waiting));
        }
    }

    /// Returns a command if it can be logged now, or else lets it wait for its values.
    pub(in crate::consensus) fn when_warm(
        &mut self,
        now: Now,
        id: RequestId,
        submit: Submit,
    ) -> Result<Option<Submit>, Fatal> {
        let (Submit::Command { operation, .. }, Some(state)) =
            (submit.inner(), self.executor_slot.resident())
        else {
            return Ok(Some(submit));
        };
        if self.cold.elsewhere().is_none() || !state.has_logged_values() {
            return Ok(Some(submit));
        }
        let ((), lack) = values::attempt(self.cold.reading(None), || state.read_ahead(operation));
        let Some(lack) = lack else { return Ok(Some(submit)) };
        if self.reads.len() >= self.options.waiting_queries {
            self.decline(id, Refusal::Overloaded(Some(Limit::Deferred)));
        } else {
            let task = Task::Submit(submit, Checked::default());
            self.set_aside(now, Waiting::new(id, Consistency::Sequential, task), lack)?;
        }
        Ok(None)
    }

    /// Takes the values of a query.
    pub(in crate::consensus) fn fetched(&mut self, id: RequestId, is_bulk: bool, fetched: Fetched) {
        if let Some(waiting) = self.reads.aside.end_job(id, is_bulk) {
            self.reads.retry(Waiting { fetched, ..waiting });
        }
    }

    /// Goes on with a command whose values were read.
    pub(in crate::consensus) fn warmed(
        &mut self,
        now: Now,
        id: RequestId,
        is_bulk: bool,
        damaged: Option<Index>,
    ) {
        let Some(mut waiting) = self.reads.aside.end_job(id, is_bulk) else { return };
        if let Some(index) = damaged {
            return self.await_repair(now, waiting, index);
        }
        if let Task::Submit(_, checked) = &mut waiting.task {
            checked.values = true;
        }
        self.reads.retry(waiting);
    }

    /// Lets requests try again whose wait is over. Returns whether there may be more.
    pub(super) fn resume_aside(&mut self, now: Now) -> bool {
        let held = self.executor_slot.resident().map(crate::machine::Replica::held);
        let is_over = |(index, _): &mut (Index, Waiting)| {
            !self.repairs.awaits(*index, now.monotonic) || held.is_some_and(|it| !it.has(*index))
        };
        let mut due: Vec<_> =
            self.reads.aside.damaged.extract_if(.., is_over).map(|(_, it)| it).collect();
        let next = self.reads.aside.next();
        let has_more = next.is_some();
        due.extend(next);
        due.into_iter().for_each(|waiting| self.reads.retry(waiting));
        has_more
    }
}
