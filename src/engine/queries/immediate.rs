//! The queries that are answered at once or not at all. They change nothing, so they may come
//! between any two steps.

use super::{Queries, effort_if_costly, to_reply};
use crate::apply::Applier;
use crate::machine::{Ask, Outcome, Replica, StateMachine, values};
use crate::raft::Raft;
use copycat_protocol::access::TokenId;
use copycat_protocol::{Consistency, Index, Refusal, Reply};

impl Queries {
    /// Returns the state if it may answer a sequential query for this index at once.
    pub(crate) fn state_at<'a>(
        &self,
        raft: &Raft,
        applier: &'a Applier,
        index: Index,
    ) -> Option<&'a dyn Replica> {
        let is_ready = !raft.is_behind() && raft.applied() >= index.max(self.floor?);
        applier.resident().filter(|_| is_ready)
    }

    /// See [`Engine::query_now`](crate::Engine::query_now).
    pub(crate) fn query_now(
        &self,
        raft: &Raft,
        applier: &Applier,
        index: Index,
        ask: &Ask,
    ) -> Option<Reply> {
        let state = self.state_at(raft, applier, index)?;
        if effort_if_costly(raft, state, ask).is_some() {
            return None;
        }
        let outcome = values::if_cached(|| state.ask(ask))?;
        to_reply(raft, state, ask, Consistency::Sequential, outcome).ok()
    }

    /// See [`Engine::answer_now`](crate::Engine::answer_now).
    pub(crate) fn answer_now<M: StateMachine>(
        &self,
        raft: &Raft,
        applier: &Applier,
        index: Index,
        tokens: &[TokenId],
        query: &[u8],
    ) -> Option<(Reply, M::Answer)> {
        let state = self.state_at(raft, applier, index)?;
        if state.query_effort(tokens, query) >= raft.options().costly_effort {
            return None;
        }
        let executor = state.of::<M>()?;
        let answer = values::if_cached(|| executor.typed_as(tokens, query))?.ok()??;
        let reply = raft.reply_at(raft.applied(), Outcome::Output(Vec::new()));
        Some((Reply { consistency: Some(Consistency::Sequential), ..reply }, answer))
    }
}

/// Answers a query at a server that has found no leader since its start; see
/// [`Engine::query_stale`](crate::Engine::query_stale).
///
/// Its disk records the commit index only about once a second. The state there may be older than
/// one that it served before the restart, so only a caller that accepts this gets it.
pub(crate) fn query_stale(
    raft: &Raft,
    applier: &Applier,
    index: Index,
    ask: &Ask,
) -> Option<Result<Reply, Refusal>> {
    if raft.is_behind()
        || raft.commit() < index.max(1)
        || !raft.committed_configuration().is_founded()
    {
        return Some(Err(Refusal::NoLeader));
    }
    let state = applier.resident().filter(|_| raft.applied() >= raft.commit())?;
    Some(to_reply(raft, state, ask, Consistency::Sequential, state.ask(ask)))
}
