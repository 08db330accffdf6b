//! The driver's access to the state machine, and the queries that it answers at once.

use super::Engine;
use crate::fatal::Fatal;
use crate::machine::{Ask, Executor, Replica, StateMachine, Topic};
use crate::queries;
use crate::sessions::Sessions;
use copycat_protocol::access::{Access, TokenId};
use copycat_protocol::{Index, Refusal, Reply};
use std::sync::Arc;

impl Engine {
    /// Returns the state machine and the state kept beside it, or `None` while they are lent out
    /// or if the engine was created for another type of state machine.
    pub fn executor<M: StateMachine>(&self) -> Option<&Executor<M>> {
        self.applier.resident()?.of()
    }

    /// Returns the state machine if it is here and of this type, for a change of what is no part of
    /// its replicated state.
    pub fn machine_mut<M: StateMachine>(&mut self) -> Option<&mut M> {
        self.applier.resident_mut()?.machine_mut()
    }

    /// Returns the client sessions, or `None` while they are lent out.
    pub fn sessions(&self) -> Option<&Sessions> {
        self.applier.resident().map(Replica::sessions)
    }

    /// Returns the roles and tokens, or `None` while they are lent out.
    pub fn access(&self) -> Option<&Arc<Access>> {
        self.applier.resident().map(Replica::access)
    }

    /// Returns the roles and tokens at the end of the log, whether or not that is committed. A
    /// server that starts without a majority knows by them whom to show its state.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    ///
    /// # Panics
    /// Panics if the executor is lent out.
    pub fn logged_access(&self) -> Result<Access, Fatal> {
        self.applier.logged_access(&self.raft)
    }

    /// Returns the [figures](StateMachine::figures) of the state machine, or `None` while it is
    /// lent out.
    pub fn figures(&self) -> Option<Vec<(&'static str, u64)>> {
        self.applier.resident().map(Replica::figures)
    }

    /// Returns the number of entries that the machine holds.
    pub fn live(&self) -> usize {
        self.applier.held().len()
    }

    /// Returns the number of entries from `first` to `last` that the machine holds.
    pub fn live_between(&self, first: Index, last: Index) -> usize {
        self.applier.held().between(first, last)
    }

    /// Starts or stops recording the topics that applied entries touch.
    pub fn listen(&mut self, listening: bool) {
        self.applier.listen(listening);
    }

    /// Takes the topics touched since the last call.
    pub fn take_touched(&mut self) -> Vec<Topic> {
        self.applier.resident_mut().map(Replica::take_touched).unwrap_or_default()
    }

    /// Answers a sequential query if its index is already applied, and returns `None` if it would
    /// have to wait, or is costly. Changes nothing, so it may be called between any two steps.
    #[must_use]
    pub fn query_now(&self, index: Index, ask: &Ask) -> Option<Reply> {
        self.queries.query_now(&self.raft, &self.applier, index, ask)
    }

    /// Works like [`query_now`](Self::query_now) for an encoded query of the machine by the caller
    /// with these tokens, but returns the answer itself, beside a reply with an empty output.
    pub fn answer_now<M: StateMachine>(
        &self,
        index: Index,
        tokens: &[TokenId],
        query: &[u8],
    ) -> Option<(Reply, M::Answer)> {
        self.queries.answer_now::<M>(&self.raft, &self.applier, index, tokens, query)
    }

    /// Returns the state machine, if it is of this type and may answer a sequential query now.
    pub fn machine_now<M: StateMachine>(&self) -> Option<&M> {
        Some(self.queries.state_at(&self.raft, &self.applier, 0)?.of::<M>()?.machine())
    }

    /// Commits the entries that the disk records as committed, unless a leader is known.
    pub fn recall_commit(&mut self) {
        let raft = &mut self.raft;
        let recorded = raft.log.recorded_commit().min(raft.log.last_index());
        if raft.leader().is_none() && recorded > raft.commit() && !raft.is_behind() {
            raft.set_commit(recorded);
        }
    }

    /// Answers a query from the committed state, however old that is, if it has reached an index.
    /// Returns `None` while committed entries remain to be applied.
    #[must_use]
    pub fn query_stale(&self, index: Index, ask: &Ask) -> Option<Result<Reply, Refusal>> {
        queries::query_stale(&self.raft, &self.applier, index, ask)
    }

    /// See [`Applier::effort`](crate::apply::Applier::effort).
    pub(crate) fn effort(&self, command: &[u8]) -> Option<u64> {
        self.applier.effort(&self.raft, command)
    }

    /// Returns whether a command only frees space or renews sessions.
    pub(crate) fn frees(&self, command: &[u8]) -> bool {
        self.applier.frees_space(command)
    }

    /// Returns the reason why a leader calls a command malformed. One that runs the release before
    /// cannot know that the command is of a higher feature level.
    pub(crate) fn why_malformed(&self, command: &[u8]) -> Refusal {
        let traits = self.applier.machine_type().traits(command);
        let too_new =
            traits.and_then(|traits| self.configuration().require_level(traits.level).err());
        too_new.unwrap_or(Refusal::Malformed)
    }
}
