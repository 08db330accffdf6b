//! Reads of the etcd API.

use super::Caller;
use async_lock::SemaphoreGuardArc;
use copycat_engine::machine::{Executor, values};
use copycat_protocol::MemberType;
use copycat_protocol::store::etcd::{Error, Found, Operation};
use copycat_protocol::store::{Answer, Query, etcd};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use copycat_runtime as runtime;
use copycat_server::node::Typed;
use copycat_store::{EtcdView, Store};
use std::time::Duration;

/// The maximum number of frozen views at a time. Further reads wait for one.
pub(super) const COPIES: usize = 2;
/// The pause before the next attempt to read the keys of a server that lags.
const RETRY: Duration = Duration::from_millis(20);

/// The refusal for a value that is damaged or was dropped. Clients try again, as after a timeout.
pub(super) const UNREAD: Refusal = Refusal::Timeout { maybe_applied: false };

pub(super) type Shared = Reply<etcd::Reply<Found>>;

impl Caller {
    pub(super) async fn ask(
        &self,
        query: &Query,
        read: Read,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        // Probes have no token, and still need to know whether the cluster answers.
        let own = match (query, &self.token) {
            (Query::Etcd(etcd::Query::Status), None) => Some(Typed::new(self.node.own().await)),
            _ => None,
        };
        match own.as_ref().unwrap_or(&self.node).read(query, read).await?.split() {
            (Answer::Etcd(output), reply) => Ok(reply.with(output)),
            _ => Err(Refusal::Internal),
        }
    }

    /// Returns whether a query is of one small value, which costs the leader no more than an index.
    fn is_short(&self, query: &etcd::Query) -> bool {
        let etcd::Query::Kv(Operation::Range(etcd::Range { keys, .. })) = query else {
            return false;
        };
        keys.range_end.is_empty() && !self.node.reads_value_here(&keys.key)
    }

    /// Reads keys or events from this server's state, at an index that the leader has confirmed if
    /// the read is linearizable. Only a server that lags or has no state leaves it to the leader.
    pub(super) async fn read_shared(&self, query: &Query, read: Read) -> Result<Shared, Refusal> {
        let Query::Etcd(inner) = query else { return Err(Refusal::Internal) };
        if !self.is_short(inner) {
            let seen = self.ask(&Query::Etcd(etcd::Query::Status), read).await?.with(());
            if let Some(reply) =
                Box::pin(self.read_here(inner, seen, read.timeout, u64::MAX)).await?
            {
                return Ok(reply);
            }
        }
        let (etcd::Reply { revision, result }, seen) = self.ask(query, read).await?.split();
        let result = match result {
            Ok(response) => Ok(Found::of(response).ok_or(Refusal::Internal)?),
            Err(Error::ResponseTooLarge) => {
                return Box::pin(self.read_large(inner, seen, read.timeout, u64::MAX)).await;
            }
            Err(error) => Err(error),
        };
        Ok(seen.with(etcd::Reply { revision, result }))
    }

    /// Repeats a read whose reply was too large for a message, once this server has caught up.
    pub(super) async fn read_large(
        &self,
        query: &etcd::Query,
        seen: Reply<()>,
        timeout: Duration,
        max_memory: u64,
    ) -> Result<Shared, Refusal> {
        if self.node.status().member_type == Some(MemberType::Reserve) {
            return Err(Refusal::Stateless);
        }
        let attempts = async {
            loop {
                match self.read_here(query, seen.clone(), timeout, max_memory).await? {
                    Some(reply) => return Ok(reply),
                    None => runtime::sleep(RETRY).await,
                }
            }
        };
        runtime::timeout(timeout, attempts)
            .await
            .map_err(|_| Refusal::Timeout { maybe_applied: false })?
    }

    /// Answers a query on another thread.
    async fn read_view(
        &self,
        view: EtcdView,
        query: etcd::Query,
        max_memory: u64,
        permit: SemaphoreGuardArc,
    ) -> Result<etcd::Reply<Found>, Refusal> {
        let reads_log = view.compares_values(&query);
        let node = self.node.clone();
        let read = move || {
            let _permit = permit;
            let found = values::waiting(|| view.read(&query, max_memory));
            found.inspect(|reply| node.audit_etcd_read(&query, reply))
        };
        let found = match reads_log {
            true => runtime::read_disk(true, read).await,
            false => runtime::compute(read).await,
        };
        found.map_err(|_| UNREAD)
    }

    /// Reads at most `max_memory` bytes from a local state that is as new as one that was `seen`.
    /// Returns `None` if it has no such state at the moment.
    async fn read_here(
        &self,
        query: &etcd::Query,
        seen: Reply<()>,
        timeout: Duration,
        max_memory: u64,
    ) -> Result<Option<Shared>, Refusal> {
        let read = Read { consistency: Consistency::Sequential, index: seen.index, timeout };
        let mut permit = None;
        loop {
            let node = self.node.clone();
            let own = query.clone();
            let take = move |executor: &Executor<Store>| {
                let found = node.with_rights(executor.access(), |rights| {
                    executor.machine().read_etcd(&own, rights)
                });
                (found, executor.applied(), own)
            };
            let Some((found, index, query)) = self.node.inspect(read, take).await else {
                return Ok(None);
            };
            let output = match found? {
                Ok(output) => {
                    self.node.audit_etcd_read(&query, &output);
                    output
                }
                Err(view) => {
                    let Some(permit) = permit.or_else(|| self.all.copies.try_acquire_arc()) else {
                        // A view that waits would keep replaced records in memory.
                        drop(view);
                        permit = Some(self.all.copies.acquire_arc().await);
                        continue;
                    };
                    self.read_view(view, query, max_memory, permit).await?
                }
            };
            return Ok(Some(Reply { index, ..seen.with(output) }));
        }
    }
}
