//! Queries: the conditions that each one waits for, and the answers.
//!
//! A linearizable query waits for a [round of heartbeats](crate::raft) that begins *after* it
//! arrived, and then until that round's read index is applied. One round serves all waiting
//! queries. A lease query skips the round while the lease holds. A sequential query waits for its
//! index to be applied. A submission whose check needs a fresh state waits here, too.
//!
//! This part reads the state and starts rounds. It never changes the log or the state.

mod cold;
mod immediate;
mod waiting;

pub(crate) use immediate::query_stale;
pub(crate) use waiting::Checked;

use crate::fatal::Fatal;
use crate::input::Query;
use crate::machine::values;
use crate::machine::{Ask, GREAT_EFFORT, Outcome, Replica};
use crate::options::planted;
use crate::output::{Output, Unserved};
use crate::raft::Raft;
use crate::repair::KnownDamage;
use crate::sessions::Submit;
use cold::ColdRequests;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Consistency, Index, Now, Refusal, Reply, RequestId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use waiting::{Task, Waiting};

/// The size of the answers after which a poll serves no further query. The driver can then pass
/// them on, or refuse them for lack of memory, before the next ones exist.
const ANSWER_BYTES: u64 = 1024 * 1024;
/// The bytes that a step of effort counts as.
const STEP: u64 = ANSWER_BYTES / GREAT_EFFORT;

/// A submission that has waited here, and is to be checked again.
pub(crate) struct Resubmission {
    pub(crate) id: RequestId,
    pub(crate) submit: Submit,
    pub(crate) checked: Checked,
}

#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Queries {
    /// Linearizable queries that wait for the next round.
    arrived: Vec<Waiting>,
    /// Those of each of Raft's read rounds, oldest first. They arrived before their round began.
    in_rounds: VecDeque<Vec<Waiting>>,
    /// Queries that wait for their index to be applied.
    ready: BTreeMap<(Index, RequestId), Waiting>,
    /// Queries that could be answered, with their efforts. They take long, so others go first.
    costly: VecDeque<(u64, Waiting)>,
    cold: ColdRequests,
    /// Sequential queries that arrived before there was a `floor`, with their indexes.
    early: Vec<(Index, Waiting)>,
    /// The first commit index that a leader had learned in its own term and reported. No query is
    /// answered from a state below it, so that reads never go back after a restart.
    floor: Option<Index>,
    /// Queries that are no longer wanted, and are removed with the next `poll`.
    cancelled: BTreeSet<RequestId>,
}

impl Queries {
    /// Accepts a query, or declines it.
    pub(crate) fn add(&mut self, raft: &mut Raft, now: Now, id: RequestId, query: Query) {
        if self.declines_if_full(raft, id) {
            return;
        }
        let Query { consistency, index, ask } = query;
        let waiting = Waiting::new(id, consistency, Task::Ask(ask));
        if consistency == Consistency::Sequential {
            match self.floor {
                _ if raft.is_behind() => raft.outbox.decline(id, Unserved::Behind),
                Some(floor) => self.await_index(index.max(floor), waiting),
                None => self.early.push((index, waiting)),
            }
        } else if !raft.is_leader() {
            raft.redirect(id);
        } else if planted!(raft.options(), ReadWithoutRound)
            || consistency == Consistency::Lease
                && raft.lease_end().is_some_and(|end| now.monotonic < end)
        {
            self.await_index(raft.commit(), waiting);
        } else {
            self.arrived.push(Waiting { consistency: Consistency::Linearizable, ..waiting });
        }
    }

    /// Returns a submission once it is certain that this server led after now, as for a
    /// linearizable query.
    pub(crate) fn confirm_leadership_for(
        &mut self,
        raft: &mut Raft,
        id: RequestId,
        submit: Submit,
        checked: Checked,
    ) {
        if !self.declines_if_full(raft, id) {
            let task = Task::Submit(submit, Checked { leadership: true, ..checked });
            self.arrived.push(Waiting::new(id, Consistency::Linearizable, task));
        }
    }

    fn declines_if_full(&self, raft: &mut Raft, id: RequestId) -> bool {
        let is_full = self.len() >= raft.options().waiting_queries;
        if is_full {
            raft.outbox.decline(id, Refusal::Overloaded(Some(Limit::Deferred)));
        }
        is_full
    }

    fn await_index(&mut self, index: Index, waiting: Waiting) {
        self.ready.insert((index, waiting.id), waiting);
    }

    pub(crate) fn len(&self) -> usize {
        self.arrived.len()
            + self.in_rounds.iter().map(Vec::len).sum::<usize>()
            + self.ready.len()
            + self.costly.len()
            + self.early.len()
            + self.cold.len()
    }

    /// Cancels a query. Thousands may time out together, and a search for each of them would take
    /// the leader longer than its heartbeats may wait, so they are removed together.
    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.cancelled.insert(id);
    }

    pub(crate) fn remove_cancelled(&mut self) {
        let cancelled = std::mem::take(&mut self.cancelled);
        if cancelled.is_empty() {
            return;
        }
        let stays = |waiting: &Waiting| !cancelled.contains(&waiting.id);
        self.arrived.retain(stays);
        self.in_rounds.iter_mut().for_each(|round| round.retain(stays));
        self.ready.retain(|_, waiting| stays(waiting));
        self.costly.retain(|(_, waiting)| stays(waiting));
        self.early.retain(|(_, waiting)| stays(waiting));
        self.cold.remove(|id| cancelled.contains(&id));
    }

    pub(crate) fn floor(&self) -> Option<Index> {
        self.floor
    }

    /// Records that a live leader has committed an entry of its own term, and the log through
    /// `commit`.
    pub(crate) fn set_floor(&mut self, commit: Index) {
        if self.floor.is_none() {
            self.floor = Some(commit);
            for (index, waiting) in std::mem::take(&mut self.early) {
                self.await_index(index.max(commit), waiting);
            }
        }
    }

    /// Returns the highest index whose commit a query waits for; 0 if there is none.
    pub(crate) fn awaited_index(&self) -> Index {
        // Until this server knows how far the log is committed, queries wait for any commit.
        if !self.early.is_empty() {
            return Index::MAX;
        }
        self.ready.last_key_value().map_or(0, |(&(index, _), _)| index)
    }

    /// Removes the queries that only a leader can answer. Returns their ids.
    pub(crate) fn step_down(&mut self) -> Vec<RequestId> {
        let unconfirmed = self.in_rounds.drain(..).flatten();
        self.arrived.drain(..).chain(unconfirmed).map(|waiting| waiting.id).collect()
    }

    /// Removes all queries, because the state is gone. Returns their ids.
    pub(crate) fn reset(&mut self) -> Vec<RequestId> {
        let mut ids = self.step_down();
        let Self { ready, early, costly, cold, .. } = std::mem::take(self);
        self.cold = cold;
        self.cold.remove(|id| {
            ids.push(id);
            true
        });
        ids.extend(costly.iter().map(|(_, waiting)| waiting.id));
        ids.extend(ready.values().map(|waiting| waiting.id));
        ids.extend(early.iter().map(|(_, waiting)| waiting.id));
        ids
    }

    /// Returns the time from which the next round of heartbeats can begin, if queries wait for one.
    pub(crate) fn next_round_at(&self, raft: &Raft) -> Option<Duration> {
        if self.arrived.is_empty() { None } else { raft.next_read_round_at() }
    }

    /// Returns whether queries wait for a round of heartbeats that can begin now.
    pub(crate) fn needs_round(&self, raft: &Raft, now: Now) -> bool {
        self.next_round_at(raft).is_some_and(|at| now.monotonic >= at)
    }

    pub(crate) fn start_round_if_needed(&mut self, raft: &mut Raft, now: Now) {
        if self.needs_round(raft, now) {
            raft.start_read_round(now);
            self.in_rounds.push_back(std::mem::take(&mut self.arrived));
        }
    }

    /// Moves on the queries whose round is confirmed, and declines those that wait for entries
    /// which only a leader can supply, if there is none.
    pub(crate) fn follow_raft(&mut self, raft: &mut Raft) {
        if self.floor.is_none()
            && let Some(commit) = raft.current_leader_commit()
        {
            self.set_floor(commit);
        }
        while let Some(read_index) = raft.take_read_index() {
            for waiting in self.in_rounds.pop_front().unwrap_or_default() {
                self.await_index(read_index, waiting);
            }
        }
        if raft.leader().is_none() {
            let uncommitted = self.ready.split_off(&(raft.commit().saturating_add(1), 0));
            let early = self.early.drain(..).map(|(_, waiting)| waiting);
            for waiting in uncommitted.into_values().chain(early) {
                raft.outbox.decline(waiting.id, Unserved::Behind);
            }
        }
    }

    /// Returns whether there is a query whose index is applied.
    pub(crate) fn has_ready(&self, applied: Index) -> bool {
        self.ready.first_key_value().is_some_and(|(&(index, _), _)| index <= applied)
    }

    /// Answers the queries whose index is applied, until their answers have brought `bytes` to the
    /// limit of a poll, or it is a submission's turn. The state must be here.
    pub(crate) fn answer_ready(
        &mut self,
        raft: &mut Raft,
        state: &dyn Replica,
        damage: &mut KnownDamage,
        now: Now,
        bytes: &mut u64,
    ) -> Result<Option<Resubmission>, Fatal> {
        while *bytes < ANSWER_BYTES
            && self.has_ready(raft.applied())
            && let Some((_, waiting)) = self.ready.pop_first()
        {
            match waiting.task {
                Task::Submit(submit, checked) => {
                    return Ok(Some(Resubmission { id: waiting.id, submit, checked }));
                }
                Task::Ask(ref ask) if let Some(effort) = effort_if_costly(raft, state, ask) => {
                    self.costly.push_back((effort, waiting));
                    *bytes += STEP;
                }
                Task::Ask(_) => *bytes += self.answer(raft, state, damage, now, waiting)?,
            }
        }
        Ok(None)
    }

    /// Answers some costly queries. Returns whether there are more.
    pub(crate) fn answer_costly(
        &mut self,
        raft: &mut Raft,
        state: &dyn Replica,
        damage: &mut KnownDamage,
        now: Now,
    ) -> Result<bool, Fatal> {
        let mut bytes = 0;
        while let Some((effort, waiting)) = self.costly.pop_front_if(|_| bytes < ANSWER_BYTES) {
            bytes += self.answer(raft, state, damage, now, waiting)?.max(effort * STEP);
        }
        Ok(!self.costly.is_empty())
    }

    /// Answers a query, and returns the size of the answer.
    fn answer(
        &mut self,
        raft: &mut Raft,
        state: &dyn Replica,
        damage: &mut KnownDamage,
        now: Now,
        mut waiting: Waiting,
    ) -> Result<u64, Fatal> {
        let Waiting { id, consistency, .. } = waiting;
        let Task::Ask(ask) = &waiting.task else { unreachable!("submissions are returned") };
        let mut valid_until = None;
        if consistency == Consistency::Lease {
            valid_until = raft.lease_end().filter(|&end| now.monotonic < end);
            if valid_until.is_none() {
                match raft.is_leader() {
                    true => {
                        self.arrived.push(Waiting::new(
                            id,
                            Consistency::Linearizable,
                            waiting.task,
                        ));
                    }
                    false => raft.redirect(id),
                }
                return Ok(0);
            }
        }
        let reading = raft.log.reading(Some(&mut waiting.fetched));
        let (outcome, lack) = values::attempt(reading, || state.ask(ask));
        if let Some(lack) = lack {
            self.await_values(raft, damage, now, waiting, lack)?;
            return Ok(outcome.map_or(0, |outcome| outcome.bytes()));
        }
        let result = to_reply(raft, state, ask, consistency, outcome);
        let bytes = result.as_ref().map_or(0, |reply| reply.output.bytes());
        raft.outbox.push(Output::Reply { id, result: result.map_err(Into::into), valid_until });
        Ok(bytes)
    }
}

/// Turns the outcome of a query into its reply. `None` means that it was not understood.
fn to_reply(
    raft: &Raft,
    state: &dyn Replica,
    ask: &Ask,
    consistency: Consistency,
    outcome: Option<Outcome>,
) -> Result<Reply, Refusal> {
    match outcome.ok_or(Refusal::Malformed)? {
        Outcome::Refused(error) => Err(Refusal::Session(error)),
        Outcome::Denied(error) => Err(Refusal::Access(error)),
        output => Ok(Reply {
            event_index: state.event_index(ask),
            consistency: Some(consistency),
            ..raft.reply_at(raft.applied(), output)
        }),
    }
}

/// Returns the effort of a query, if that makes it wait for the others.
fn effort_if_costly(raft: &Raft, state: &dyn Replica, ask: &Ask) -> Option<u64> {
    let effort = match *ask.inner() {
        Ask::Sessions { limit, .. } => u64::from(limit).min(state.sessions().len() as u64),
        _ => state.query_effort(ask.signer().tokens(), ask.query()?),
    };
    (effort >= raft.options().costly_effort).then_some(effort.min(GREAT_EFFORT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_queries_are_removed_together() {
        let waiting =
            |id| Waiting::new(id, Consistency::Sequential, Task::Ask(Ask::Machine(vec![])));
        let mut queries = Queries::default();
        queries.arrived.extend([1, 2].map(waiting));
        queries.in_rounds.extend([4, 3].map(|id| vec![waiting(id)]));
        queries.ready.extend([5, 6].map(|id| ((900, id), waiting(id))));
        queries.early.extend([7, 8].map(|id| (900, waiting(id))));
        queries.costly.extend([9, 10].map(|id| (900, waiting(id))));
        for id in [1, 3, 5, 7, 9, 99] {
            queries.cancel(id);
        }
        assert_eq!(queries.len(), 10, "no search for each of them");
        queries.remove_cancelled();
        assert_eq!(queries.reset(), [2, 4, 10, 6, 8]);
    }
}
