//! Reads of the etcd API, and waits for changes.

use super::backend::EtcdBackend;
use crate::engine::MemberType;
use crate::engine::machine::Executor;
use crate::server::http::followers::Follower;
use crate::server::port::Typed;
use crate::store::{self, Changes, Follow, Store};
use copycat_extension::{Answer, Query, etcd};
use copycat_protocol::access::{Right, Rights};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::{Consistency, Index, Read, Refusal, Reply};
use copycat_runtime as runtime;
use std::time::Duration;

/// The maximum number of frozen copies at a time. Further reads wait until their timeout.
pub(super) const COPIES: usize = 2;
/// The timeout of the queries that prepare a wait.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause before the next attempt to copy the keys of a server that lags.
const RETRY: Duration = Duration::from_millis(20);

fn at_least(index: Index) -> Read {
    Read { consistency: Consistency::Sequential, index, timeout: PATIENCE }
}

impl EtcdBackend {
    pub(super) async fn ask(
        &self,
        query: &Query,
        read: Read,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        // Probes have no token, and still need to know whether the cluster answers.
        let own = match (query, &self.token) {
            (Query::Etcd(etcd::Query::Status), None) => Some(Typed::new(self.port.own().await)),
            _ => None,
        };
        match own.as_ref().unwrap_or(&self.port).query_extended(query, read).await?.split() {
            (Answer::Etcd(output), reply) => Ok(reply.with(output)),
            _ => Err(Refusal::Internal),
        }
    }

    /// Repeats a read whose reply was `too_large` for a message, on a frozen copy of this server's
    /// keys. The copy is at least as new as that reply, so the read keeps its consistency.
    pub(super) async fn read_copy(
        &self,
        query: &etcd::Query,
        too_large: Reply<etcd::Reply>,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        if self.views.read(|view, _| view.status.member_type) == Some(MemberType::Reserve) {
            return Err(Refusal::Stateless);
        }
        let freeze = |store: &Executor<Store>| {
            (store.machine().etcd_view(), store.applied(), store.access().clone())
        };
        let take = async {
            let permit = self.server.copies.acquire_arc().await;
            loop {
                match self.port.inspect(at_least(too_large.index), freeze).await {
                    Some(frozen) => return (permit, frozen),
                    None => runtime::sleep(RETRY).await,
                }
            }
        };
        let (permit, (view, index, access)) = runtime::timeout(timeout, take)
            .await
            .map_err(|_| Refusal::Timeout { maybe_applied: false })?;
        let (port, query, most) = (self.port.clone(), query.clone(), self.server.response_bytes);
        let answer = runtime::compute(move || {
            let _permit = permit;
            port.with_rights(&access, |rights| view.query(&query, rights, most))
        });
        Ok(Reply { output: answer.await?, index, ..too_large })
    }

    /// Returns a recent index that the cluster has reached, which a client's own may not be.
    async fn reached(&self, wanted: Index) -> Result<Index, Refusal> {
        match self.views.read(|view, _| view.status.applied) {
            applied if applied >= wanted => Ok(applied),
            // A member without a state forwards this.
            _ => {
                Ok(Box::pin(self.ask(&Query::Etcd(etcd::Query::Status), at_least(0))).await?.index)
            }
        }
    }

    /// See [`copycat_etcd::Backend::changed`].
    pub(super) async fn wait_for_change<'a, F: Future<Output = Index>>(
        &'a self,
        range: KeyRange,
        after: Index,
        wait: impl FnOnce(Follower<'a>) -> F,
    ) -> Result<Index, Refusal> {
        let seen = self.reached(after).await?;
        let follower = self.server.followers.register(range.clone(), seen)?;
        if follower.since > after {
            // Nothing would wake this wait for the changes in between.
            let follow =
                Follow { range: range.clone(), after: Some(after), limit: 1, values: false };
            let query = store::Query::Changes(follow);
            match Box::pin(self.port.look(&query, at_least(follower.since))).await?.1 {
                store::Answer::Changes(Changes::Page { changes, through: None })
                    if changes.is_empty() => {}
                _ => return Ok(after),
            }
        }
        let needs = |rights: Rights<'_>| rights.check_range(&range, Right::Read);
        let at = (Consistency::Sequential, seen.min(after));
        Ok(self.port.pause(at, needs, wait(follower)).await?.max(after))
    }
}
