//! Renewals of leases. Those of one token share entries: while one round is on its way, the next
//! gathers. A renewal is answered only once its entry is applied, so it holds across a failover.

use super::Caller;
use async_channel::{Receiver, Sender};
use copycat_protocol::access::{Bearer, ForwardedCaller};
use copycat_protocol::store::etcd::{self, Error, RENEWALS, Response};
use copycat_protocol::store::{Command, Output};
use copycat_protocol::{Refusal, Reply};
use copycat_runtime as runtime;
use copycat_server::node::Typed;
use copycat_store::Store;
use futures_util::future::join_all;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);

type Renewed = Result<Reply<etcd::Reply>, Refusal>;

/// The renewals of one entry.
struct Batch {
    ids: Vec<i64>,
    /// The result, and a channel that closes once it is there.
    result: Arc<(OnceLock<Renewed>, Receiver<()>)>,
    _done: Sender<()>,
}

/// The next round of a caller. It exists while a task submits that caller's rounds.
type Round = Vec<Batch>;

/// The next rounds of all callers. The streams bound the number of renewals.
#[derive(Default)]
pub(super) struct Renewals(Mutex<HashMap<ForwardedCaller, Round>>);

impl Renewals {
    fn lock(&self) -> MutexGuard<'_, HashMap<ForwardedCaller, Round>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Submits the rounds of a caller until there is none.
    async fn submit(self: Arc<Self>, caller: ForwardedCaller, node: Typed<Store>) {
        loop {
            let batches = {
                let mut rounds = self.lock();
                match rounds.get_mut(&caller).filter(|round| !round.is_empty()) {
                    Some(round) => std::mem::take(round),
                    None => return drop(rounds.remove(&caller)),
                }
            };
            join_all(batches.into_iter().map(|batch| batch.submit(&node))).await;
        }
    }
}

impl Batch {
    fn new() -> Self {
        let (done, closed) = async_channel::bounded(1);
        Self { ids: Vec::new(), result: Arc::new((OnceLock::new(), closed)), _done: done }
    }

    async fn submit(self, node: &Typed<Store>) {
        let command = Command::Etcd(etcd::Command::KeepAlives(self.ids));
        let reply = node.execute(command, copycat_protocol::Caller::default(), TIMEOUT).await;
        self.result.0.get_or_init(|| match reply?.split() {
            (Output::Etcd(output), reply) => Ok(reply.with(output)),
            _ => Err(Refusal::Internal),
        });
    }
}

impl Caller {
    /// Renews a lease together with others. Any of them may be the cause of a denial.
    pub(super) async fn renew_together(&self, id: i64) -> Renewed {
        let all = &self.all.renewals;
        let caller = self.token.as_ref().map(Bearer::caller).unwrap_or_default();
        let (position, result) = {
            let mut rounds = all.lock();
            let batches = rounds.entry(caller.clone()).or_insert_with(|| {
                runtime::spawn(all.clone().submit(caller, self.node.clone()));
                Round::new()
            });
            let mut batch = batches.pop_if(|it| it.ids.len() < RENEWALS).unwrap_or_else(Batch::new);
            let ticket = (batch.ids.len(), batch.result.clone());
            batch.ids.push(id);
            batches.push(batch);
            ticket
        };
        let _ = result.1.recv().await;
        let reply = result.0.get().ok_or(Refusal::Internal)?.as_ref().map_err(Refusal::clone)?;
        let Reply { index, term, event_index, ref output, consistency, served_by } = *reply;
        let Ok(Response::Renewed(ttls)) = &output.result else { return Err(Refusal::Internal) };
        let ttl = ttls.get(position).ok_or(Refusal::Internal)?;
        let result = ttl.map(|ttl| Response::Lease { id, ttl }).ok_or(Error::LeaseNotFound);
        let output = etcd::Reply { revision: output.revision, result };
        Ok(Reply { index, term, event_index, output, consistency, served_by })
    }
}
