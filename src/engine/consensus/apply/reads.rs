//! Queries: the conditions that each one waits for, and the answers.
//!
//! A linearizable query waits for a round of heartbeats that begins *after* it arrived, and takes
//! the commit index at that moment as its read index. One round serves all waiting queries. They
//! are answered once a majority has answered the round and the read index is applied (Raft
//! dissertation, 6.4). A lease query skips the round while the lease holds. A sequential query
//! waits for its index to be applied.
//!
//! Rounds overlap where each of them takes long. Otherwise, a query would wait for the end of
//! one round and then for the whole of the next.

use super::cold::Aside;
use super::waiting::{Task, Waiting};
use crate::consensus::{Engine, Fatal, Output, Query, Refusal, Reply, RoleState, Unserved};
use crate::machine::values::{self, Fetched};
use crate::machine::{Ask, GREAT_EFFORT, Outcome, Replica, StateMachine};
use crate::options::planted;
use copycat_protocol::access::TokenId;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Consistency, Index, Now, RequestId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The size of the answers after which a poll serves no further query. The driver can then pass
/// them on, or refuse them for lack of memory, before the next ones exist.
const ANSWER_BYTES: u64 = 1024 * 1024;
/// The bytes that a step of effort counts as.
const STEP: u64 = ANSWER_BYTES / GREAT_EFFORT;
/// The time that a round waits after the last one, for each that is under way. Near members answer
/// sooner, so rounds overlap only between far ones.
const GAP: Duration = Duration::from_millis(2);
/// The maximum number of rounds that queries wait for.
const ROUNDS: u32 = 16;

/// Linearizable queries that wait for a round to be confirmed, and then for an index to be applied.
/// Invariant: they arrived before that round began.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Round {
    number: u64,
    began: Duration,
    read_index: Index,
    waiting: Vec<Waiting>,
}

#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Reads {
    /// Linearizable queries that wait for the next round.
    arrived: Vec<Waiting>,
    /// The rounds under way, oldest first.
    rounds: VecDeque<Round>,
    /// Queries that wait for their index to be applied.
    ready: BTreeMap<(Index, RequestId), Waiting>,
    /// Queries that could be answered, with their efforts. They take long, so others go first.
    costly: VecDeque<(u64, Waiting)>,
    pub(super) aside: Aside,
    /// Sequential queries that arrived before this server learned how far the log is committed.
    early: Vec<(Index, Waiting)>,
    /// The first commit index that a leader had learned in its own term and reported. No query is
    /// answered from a state below it.
    learned: Option<Index>,
    /// Queries that are no longer wanted, and are removed with the next `poll`.
    cancelled: BTreeSet<RequestId>,
}

impl Reads {
    pub(in crate::consensus) fn len(&self) -> usize {
        self.arrived.len()
            + self.rounds.iter().map(|round| round.waiting.len()).sum::<usize>()
            + self.ready.len()
            + self.costly.len()
            + self.early.len()
            + self.aside.len()
    }

    /// Cancels a query. Thousands may time out together, and a search for each of them would take
    /// the leader longer than its heartbeats may wait, so they are removed together.
    pub(in crate::consensus) fn cancel(&mut self, id: RequestId) {
        self.cancelled.insert(id);
    }

    /// Removes the cancelled queries.
    pub(in crate::consensus) fn remove_cancelled(&mut self) {
        let cancelled = std::mem::take(&mut self.cancelled);
        if cancelled.is_empty() {
            return;
        }
        self.arrived.retain(|w| !cancelled.contains(&w.id));
        for round in &mut self.rounds {
            round.waiting.retain(|w| !cancelled.contains(&w.id));
        }
        self.ready.retain(|(_, id), _| !cancelled.contains(id));
        self.costly.retain(|(_, w)| !cancelled.contains(&w.id));
        self.early.retain(|(_, w)| !cancelled.contains(&w.id));
        self.aside.remove(|id| cancelled.contains(&id));
    }

    /// Takes back a task whose index was applied before.
    pub(super) fn retry(&mut self, waiting: Waiting) {
        self.ready.insert((0, waiting.id), waiting);
    }

    /// Records that a live leader has committed an entry of its own term, and the log through
    /// `commit`.
    pub(in crate::consensus) fn learn(&mut self, commit: Index) {
        if self.learned.is_none() {
            self.learned = Some(commit);
            for (index, waiting) in std::mem::take(&mut self.early) {
                self.ready.insert((index.max(commit), waiting.id), waiting);
            }
        }
    }

    /// Returns the time at which the first round after this one began, if queries wait for it.
    pub(in crate::consensus) fn begin_after(&self, number: u64) -> Option<Duration> {
        self.rounds.iter().find(|round| round.number > number).map(|round| round.began)
    }

    pub(in crate::consensus) fn learned(&self) -> Option<Index> {
        self.learned
    }

    /// Removes the queries that only a leader can answer. Returns their ids.
    pub(in crate::consensus) fn leave_office(&mut self) -> Vec<RequestId> {
        let unconfirmed = self.rounds.drain(..).flat_map(|round| round.waiting);
        self.arrived.drain(..).chain(unconfirmed).map(|w| w.id).collect()
    }

    /// Removes the queries that wait for entries only a leader can supply. Returns their ids.
    fn leaderless(&mut self, commit: Index) -> Vec<RequestId> {
        let beyond = self.ready.split_off(&(commit.saturating_add(1), 0));
        beyond.into_values().chain(self.early.drain(..).map(|(_, w)| w)).map(|w| w.id).collect()
    }

    /// Removes all queries, because the state is gone. Returns their ids.
    pub(in crate::consensus) fn abandon(&mut self) -> Vec<RequestId> {
        let mut waiting = self.leave_office();
        let Self { ready, early, costly, aside, .. } = std::mem::take(self);
        self.aside = aside;
        self.aside.remove(|id| {
            waiting.push(id);
            true
        });
        waiting.extend(costly.into_iter().map(|(_, w)| w.id));
        waiting.extend(ready.into_values().chain(early.into_iter().map(|(_, w)| w)).map(|w| w.id));
        waiting
    }

    /// Returns the highest index whose commit a query waits for; 0 if there is none.
    pub(in crate::consensus) fn wants(&self) -> Index {
        // Until this server knows how far the log is committed, queries wait for any commit.
        let early = if self.early.is_empty() { 0 } else { Index::MAX };
        self.ready.last_key_value().map_or(early, |(&(index, _), _)| index.max(early))
    }
}

impl Engine {
    pub(in crate::consensus) fn query(&mut self, now: Now, id: RequestId, query: Query) {
        if self.reads.len() >= self.options.waiting_queries {
            return self.decline(id, Refusal::Overloaded(Some(Limit::Deferred)));
        }
        let Query { consistency, index, ask } = query;
        let waiting = Waiting::new(id, consistency, Task::Ask(ask));
        if consistency == Consistency::Sequential {
            return self.sequential(index, waiting);
        }
        if !matches!(self.role, RoleState::Leader(_)) {
            return self.decline(id, Unserved::NotLeader { leader: self.leader });
        }
        if planted!(self.options, ReadWithoutRound)
            || consistency == Consistency::Lease
                && self.lease_end().is_some_and(|end| now.monotonic < end)
        {
            self.reads.ready.insert((self.commit, id), waiting);
        } else {
            self.reads.arrived.push(Waiting { consistency: Consistency::Linearizable, ..waiting });
        }
    }

    /// Learns the leader's commit index, once the leader has learned it in its own term. A new
    /// leader first reports its earlier commit index, which may be older than states that were
    /// already read. Once an entry of its own term is committed, so is everything before it. The
    /// log here shows whether the reported index covers such an entry, as soon as that entry has
    /// arrived. The learned index also covers the founding.
    pub(in crate::consensus) fn learn_readiness(&mut self) {
        let RoleState::Follower(f) = &self.role else { return };
        let told = f.leader_commit;
        let (configured, committed) = self.configurations.committed();
        if self.reads.learned.is_none()
            && told > 0
            && committed.is_founded()
            && self.storage.term(told.min(self.storage.last_index())) == Some(self.term())
        {
            self.reads.learn(told.max(configured));
        }
    }

    /// Returns whether this server is too far behind its leader to answer sequential queries, or
    /// has no state that it trusts.
    pub(in crate::consensus) fn is_behind(&self) -> bool {
        !self.is_stateful()
            || self.is_loading()
            || self.is_disputed()
            || matches!(&self.role, RoleState::Follower(f)
                if f.leader_commit > self.applied() + self.options.sequential_lag)
    }

    /// Answers a sequential query if its index is already applied, and returns `None` if it would
    /// have to wait, or is costly. Changes nothing, so it may be called between any two steps.
    #[must_use]
    pub fn query_now(&self, index: Index, ask: &Ask) -> Option<Reply> {
        let state = self.state_for(index).filter(|_| self.cost_of(ask).is_none())?;
        let applied = self.applied();
        let output = values::if_cached(|| state.ask(ask))?
            .filter(|output| !matches!(output, Outcome::Refused(_) | Outcome::Denied(_)))?;
        let (consistency, event_index) = (Some(Consistency::Sequential), state.event_index(ask));
        Some(Reply { event_index, consistency, ..self.answer_of(applied, output) })
    }

    /// Works like [`query_now`](Self::query_now) for an encoded query of the machine by the caller
    /// with this token, but returns the answer itself, beside a reply with an empty output.
    pub fn answer_now<M: StateMachine>(
        &self,
        index: Index,
        token: TokenId,
        query: &[u8],
    ) -> Option<(Reply, M::Answer)> {
        let state = self.state_for(index).filter(|_| self.cost(token, query).is_none())?;
        let executor = state.of::<M>()?;
        let answer = values::if_cached(|| executor.typed_as(token, query))?.ok()??;
        let reply = self.answer_of(self.applied(), Outcome::Output(Vec::new()));
        Some((Reply { consistency: Some(Consistency::Sequential), ..reply }, answer))
    }

    /// Returns the state machine, if it is of this type and may answer a sequential query now.
    pub fn machine_now<M: StateMachine>(&self) -> Option<&M> {
        Some(self.state_for(0)?.of::<M>()?.machine())
    }

    /// Returns the state if it may answer a sequential query for this index at once.
    fn state_for(&self, index: Index) -> Option<&dyn Replica> {
        let is_ready = !self.is_behind() && self.applied() >= index.max(self.reads.learned()?);
        self.executor_slot.resident().filter(|_| is_ready)
    }

    /// Returns the effort of a machine's query if it is costly. The state must be here.
    fn cost(&self, token: TokenId, query: &[u8]) -> Option<u64> {
        self.costly(self.state().query_effort(token, query))
    }

    /// Works like [`cost`](Self::cost) for any query.
    fn cost_of(&self, ask: &Ask) -> Option<u64> {
        let Ask::Sessions { limit, .. } = *ask.inner() else {
            return self.cost(ask.token(), ask.query()?);
        };
        self.costly(u64::from(limit).min(self.seen().sessions as u64))
    }

    fn costly(&self, effort: u64) -> Option<u64> {
        (effort >= self.options.costly_effort).then_some(effort.min(GREAT_EFFORT))
    }

    fn sequential(&mut self, index: Index, waiting: Waiting) {
        if self.is_behind() {
            return self.decline(waiting.id, Unserved::Behind);
        }
        match self.reads.learned {
            Some(learned) => {
                self.reads.ready.insert((index.max(learned), waiting.id), waiting);
            }
            None => self.reads.early.push((index, waiting)),
        }
    }

    /// Performs a task once it is certain that this server led after now, as for a linearizable
    /// query.
    pub(in crate::consensus) fn after_confirming_leadership(&mut self, id: RequestId, task: Task) {
        if self.reads.len() >= self.options.waiting_queries {
            return self.decline(id, Refusal::Overloaded(Some(Limit::Deferred)));
        }
        self.reads.arrived.push(Waiting::new(id, Consistency::Linearizable, task));
    }

    /// Returns the time from which the next round of heartbeats can begin, if queries wait for one.
    pub(in crate::consensus) fn read_round_at(&self) -> Option<Duration> {
        let Reads { arrived, rounds, .. } = &self.reads;
        let count = u32::try_from(rounds.len()).ok().filter(|&count| count < ROUNDS)?;
        let at = rounds.back().map_or(Duration::ZERO, |last| last.began + GAP * count);
        (!arrived.is_empty() && self.serves_reads()).then_some(at)
    }

    /// Returns whether queries wait for a round of heartbeats that can begin now.
    pub(in crate::consensus) fn needs_read_round(&self, now: Now) -> bool {
        self.read_round_at().is_some_and(|at| now.monotonic >= at)
    }

    /// Starts a round of heartbeats if queries wait for one that can begin now.
    pub(in crate::consensus) fn begin_read_round(&mut self, now: Now) {
        let owes_round = self.leading().is_some_and(|it| !it.round_unsent.is_empty());
        if !self.needs_read_round(now) {
            return;
        }
        let read_index = self.commit;
        let number = self.start_round(now);
        let waiting = std::mem::take(&mut self.reads.arrived);
        self.reads.rounds.push_back(Round { number, began: now.monotonic, read_index, waiting });
        if !owes_round && !self.options.append_pace.is_zero() {
            self.ask_only_majority();
        }
    }

    /// Performs tasks whose conditions are met. Returns whether there are more.
    pub(in crate::consensus) fn serve_reads(&mut self, now: Now) -> Result<bool, Fatal> {
        while let RoleState::Leader(leader) = &self.role
            && let Some(Round { read_index, waiting, .. }) =
                self.reads.rounds.pop_front_if(|round| round.number <= leader.confirmed_round())
        {
            for w in waiting {
                self.reads.ready.insert((read_index, w.id), w);
            }
        }
        if self.leader.is_none() {
            for id in self.reads.leaderless(self.commit) {
                self.decline(id, Unserved::Behind);
            }
        }
        if !self.is_resident() {
            return Ok(false);
        }
        Ok(self.resume_aside(now) | self.serve_ready(now)? | self.serve_costly(now)?)
    }

    /// Performs some tasks whose index is applied. Returns whether there are more.
    fn serve_ready(&mut self, now: Now) -> Result<bool, Fatal> {
        let (applied, mut bytes) = (self.applied(), 0);
        while let Some(entry) = self.reads.ready.first_entry()
            && entry.key().0 <= applied
        {
            if bytes >= ANSWER_BYTES {
                return Ok(true);
            }
            let waiting = entry.remove();
            if let Task::Ask(ask) = &waiting.task
                && let Some(effort) = self.cost_of(ask)
            {
                self.reads.costly.push_back((effort, waiting));
                bytes += STEP;
            } else {
                bytes += self.perform(now, waiting)?;
            }
        }
        Ok(false)
    }

    /// Answers some costly queries. Returns whether there are more.
    fn serve_costly(&mut self, now: Now) -> Result<bool, Fatal> {
        let mut bytes = 0;
        while let Some((effort, waiting)) = self.reads.costly.pop_front_if(|_| bytes < ANSWER_BYTES)
        {
            bytes += self.perform(now, waiting)?.max(effort * STEP);
        }
        Ok(!self.reads.costly.is_empty())
    }

    /// Performs a task, and returns the size of its answer.
    fn perform(&mut self, now: Now, waiting: Waiting) -> Result<u64, Fatal> {
        let Waiting { id, consistency, task, fetched } = waiting;
        match task {
            Task::Ask(ask) => self.answer(now, (id, consistency), ask, fetched),
            Task::Submit(submit, checked) => self.submit(now, id, submit, checked).map(|()| 0),
        }
    }

    /// Answers a query, and returns the size of the answer.
    fn answer(
        &mut self,
        now: Now,
        (id, consistency): (RequestId, Consistency),
        ask: Ask,
        mut fetched: Fetched,
    ) -> Result<u64, Fatal> {
        let valid_until = if consistency == Consistency::Lease {
            match self.lease_end() {
                Some(end) if now.monotonic < end => Some(end),
                _ if matches!(self.role, RoleState::Leader(_)) => {
                    let consistency = Consistency::Linearizable;
                    self.reads.arrived.push(Waiting::new(id, consistency, Task::Ask(ask)));
                    return Ok(0);
                }
                _ => {
                    self.decline(id, Unserved::NotLeader { leader: self.leader });
                    return Ok(0);
                }
            }
        } else {
            None
        };
        let reading = self.cold.reading(Some(&mut fetched));
        let (outcome, lack) = values::attempt(reading, || self.state().ask(&ask));
        if let Some(lack) = lack {
            let waiting = Waiting { id, consistency, task: Task::Ask(ask), fetched };
            return self.set_aside(now, waiting, lack).map(|()| outcome.map_or(0, |it| it.bytes()));
        }
        let result = match outcome {
            Some(Outcome::Refused(error)) => Err(Refusal::Session(error).into()),
            Some(Outcome::Denied(error)) => Err(Refusal::Access(error).into()),
            Some(output) => {
                let (consistency, event_index) =
                    (Some(consistency), self.state().event_index(&ask));
                Ok(Reply { event_index, consistency, ..self.answer_of(self.applied(), output) })
            }
            None => Err(Refusal::Malformed.into()),
        };
        let bytes = result.as_ref().map_or(0, |reply| reply.output.bytes());
        self.outputs.push(Output::Reply { id, result, valid_until });
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_queries_are_removed_together() {
        let waiting = |id| Waiting {
            fetched: Fetched::default(),
            id,
            consistency: Consistency::Sequential,
            task: Task::Ask(Ask::Machine(Vec::new())),
        };
        let mut reads = Reads::default();
        reads.arrived.extend([1, 2].map(waiting));
        let round =
            |id| Round { number: id, began: GAP, read_index: 1, waiting: vec![waiting(id)] };
        reads.rounds.extend([4, 3].map(round));
        reads.ready.extend([5, 6].map(|id| ((900, id), waiting(id))));
        reads.early.extend([7, 8].map(|id| (900, waiting(id))));
        reads.costly.extend([9, 10].map(|id| (900, waiting(id))));
        for id in [1, 3, 5, 7, 9, 99] {
            reads.cancel(id);
        }
        assert_eq!(reads.len(), 10, "no search for each of them");
        reads.remove_cancelled();
        assert_eq!(reads.abandon(), [2, 4, 10, 6, 8]);
    }
}
