//! The node as one caller of the etcd API uses it: with its token, counted and audited. Each future
//! may be dropped before it ends.

mod audit;
mod audit_subjects;
mod callers;
mod export;
mod reads;
mod renewals;
mod status;
mod watches;

pub(crate) use callers::Callers;
pub(crate) use status::ServerStatus;
pub(crate) use watches::Subscriber;

use audit_subjects::{describe_command, describe_query};
use copycat_engine::machine::values;
use copycat_protocol::access::{Bearer, ClusterRight};
use copycat_protocol::store::etcd::Found;
use copycat_protocol::store::{Command, Output, Query, etcd};
use copycat_protocol::{Read, Refusal, Reply, Request, ServerId};
use copycat_runtime::{self as runtime, clock};
use copycat_server::node::Typed;
use copycat_store::Store;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a keep-alive above its token's rate tries again.
const THROTTLE: Duration = Duration::from_millis(50);
/// The maximum size of a response that is copied, in bytes. Any one value fits.
const COPIED: u64 = 32 << 20;

/// The server as one caller sees it.
pub(crate) struct Caller {
    all: Arc<Callers>,
    /// The node, which acts with the token.
    pub(crate) node: Typed<Store>,
    token: Option<Bearer>,
    address: IpAddr,
    /// The queue of keep-alives that wait for the token's rate.
    throttled: async_lock::Mutex<()>,
}

impl Caller {
    /// Delays a message of a stream until the token's rate allows it. A refusal would end the
    /// stream for all leases.
    async fn throttle(&self, timeout: Duration) -> Result<(), Refusal> {
        let Some(token) = &self.token else { return Ok(()) };
        let _turn = self.throttled.lock().await;
        let end = clock::monotonic() + timeout;
        loop {
            match self.node.count(token) {
                Err(_) if clock::monotonic() < end => runtime::sleep(THROTTLE).await,
                counted => return counted.map_err(Refusal::Access),
            }
        }
    }

    /// Counts a call for its caller, and for the keys of its operation.
    fn sample(&self, operation: Option<&etcd::Operation>, is_write: bool) {
        let samples = &self.node.meter().samples;
        samples.count_caller(self.token.as_ref(), &self.address, is_write);
        operation.inspect(|operation| samples.count_keys(|need| operation.needs(need)));
    }

    /// Counts a query, unless it is a step of another call.
    fn sample_read(&self, query: &etcd::Query) {
        match query {
            etcd::Query::Kv(operation) => self.sample(Some(operation), false),
            etcd::Query::TimeToLive { .. } | etcd::Query::Leases => self.sample(None, false),
            etcd::Query::Events { .. } | etcd::Query::Status => {}
        }
    }

    /// Audits a read that was denied.
    fn audit_read(&self, query: &Query, refusal: &Refusal) {
        if let Query::Etcd(query) = query
            && let Some(record) = self.audit(false, |subjects| describe_query(query, subjects))
        {
            record.end(Err(refusal));
        }
    }

    async fn submit(
        &self,
        command: etcd::Command,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        let reply =
            self.node.execute(Command::Etcd(command), copycat_protocol::Caller::default(), timeout);
        match reply.await?.split() {
            (Output::Etcd(output), reply) => Ok(reply.with(output)),
            _ => Err(Refusal::Internal),
        }
    }

    /// Logs and applies a write, and audits it.
    pub(crate) async fn execute(
        &self,
        command: etcd::Command,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        let mutates = !matches!(command, etcd::Command::KeepAlive(_));
        match &command {
            etcd::Command::Kv(operation) => self.sample(Some(operation), true),
            _ if mutates => self.sample(None, true),
            _ => {}
        }
        let record = self.audit(mutates, |subjects| describe_command(&command, subjects));
        let result = self.submit(command, timeout).await;
        if let Some(record) = record {
            audit::end_command(record, &result);
        }
        result
    }

    /// Estimates the bytes that an operation would return now, if this server can tell.
    pub(crate) fn reply_bytes(&self, operation: &etcd::Operation) -> Option<u64> {
        self.node.peek_soon(|store| store.etcd_reply_bytes(operation))
    }

    /// Renews a lease. It may share its entry with others.
    pub(crate) async fn renew(
        &self,
        id: i64,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        self.sample(None, true);
        self.throttle(timeout).await?;
        match self.renew_together(id).await {
            Err(Refusal::Access(_)) => self.execute(etcd::Command::KeepAlive(id), timeout).await,
            result => result,
        }
    }

    /// Answers a read with a short response.
    pub(crate) async fn query(
        &self,
        query: etcd::Query,
        read: Read,
    ) -> Result<Reply<etcd::Reply>, Refusal> {
        self.sample_read(&query);
        let query = Query::Etcd(query);
        let reply = self.ask(&query, read).await.inspect_err(|it| self.audit_read(&query, it))?;
        let (Query::Etcd(query), Err(etcd::Error::ResponseTooLarge)) =
            (&query, &reply.output.result)
        else {
            return Ok(reply);
        };
        let large = Box::pin(self.read_large(query, reply.with(()), read.timeout, COPIED));
        let (etcd::Reply { revision, result }, reply) = large.await?.split();
        let copy = move || values::waiting(|| result.map(etcd::Found::copied));
        let result = copycat_runtime::read_disk(true, copy).await.map_err(|_| reads::UNREAD)?;
        Ok(reply.with(etcd::Reply { revision, result }))
    }

    /// Reads any amount of keys, or of the events of a running watch, without copying them.
    pub(crate) async fn read(
        &self,
        query: etcd::Query,
        read: Read,
    ) -> Result<Reply<etcd::Reply<Found>>, Refusal> {
        self.sample_read(&query);
        let query = Query::Etcd(query);
        self.read_shared(&query, read).await.inspect_err(|it| self.audit_read(&query, it))
    }

    /// Subscribes to the change feed.
    pub(crate) fn subscribe(&self) -> Subscriber {
        Subscriber::new(self.node.clone())
    }

    /// Checks the secret of a token. Returns false if the cluster has no tokens.
    pub(crate) async fn authenticate(&self, secret: &str) -> Result<bool, Refusal> {
        let (token, verdict) = self.node.admit(Some(secret), ClusterRight::None).await;
        // An empty secret only asks whether tokens are on.
        if let Err(refusal) = &verdict
            && !secret.is_empty()
            && let Some(record) = self.audit(false, |_| "Authenticate")
        {
            record.end(Err(refusal));
        }
        verdict.map(|()| token.is_some())
    }

    /// Freezes all keys and leases for a caller with the right to take backups, and audits that.
    /// Other callers may have to wait until the second value is dropped.
    pub(crate) async fn export(
        &self,
        timeout: Duration,
    ) -> Result<(etcd::Export, Box<dyn Send>), Refusal> {
        let record = self.audit(true, |_| "Snapshot");
        let result = self.freeze(timeout).await;
        if let Some(record) = record {
            record.end(result.as_ref().map(|it| it.0.revision.cast_unsigned()));
        }
        result
    }

    /// Transfers leadership to a member.
    pub(crate) async fn transfer(
        &self,
        member: ServerId,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let record = self.audit(true, |subjects| {
            subjects.add("member", member.to_string().as_bytes());
            "MoveLeader"
        });
        let reply = self.node.administer(Request::Transfer(member), timeout).await;
        let result = reply.map(|reply| reply.index);
        if let Some(record) = record {
            record.end(result.as_ref().copied());
        }
        result.map(drop)
    }

    /// Waits until the caller would not be admitted again, and returns the reason.
    pub(crate) async fn revoked(&self) -> Refusal {
        // This server's own table has admitted the caller, so none is too old to count.
        Refusal::Access(self.node.loss_of_right(0, |_| Ok(())).await)
    }
}
