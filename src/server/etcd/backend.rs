//! The backend of one caller of the etcd API.

use super::describe::{describe_command, describe_query};
use super::reads::Shared;
use super::{EtcdBackend, watches};
use crate::clock;
use crate::engine::MemberType;
use crate::engine::machine::values;
use crate::http::ServerBackend;
use crate::requests::Request;
use async_trait::async_trait;
use copycat_etcd::{Backend, Measurements, Member, Standing, Subscriber, listener};
use copycat_protocol::access::ClusterRight;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Command, Output, Query, etcd};
use copycat_protocol::{Caller, Index, Read, Refusal, Reply, ServerId};
use copycat_runtime as runtime;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a keep-alive above its token's rate tries again.
const THROTTLE: Duration = Duration::from_millis(50);
/// The maximum size of a response that is copied, in bytes. Any one value fits.
const COPIED: u64 = 32 << 20;

impl EtcdBackend {
    /// Delays a message of a stream until the token's rate allows it. A refusal would end the
    /// stream for all leases.
    async fn throttle(&self, timeout: Duration) -> Result<(), Refusal> {
        let Some(token) = &self.token else { return Ok(()) };
        let _turn = self.throttled.lock().await;
        let end = clock::monotonic() + timeout;
        loop {
            match self.port.count(token) {
                Err(_) if clock::monotonic() < end => runtime::sleep(THROTTLE).await,
                counted => return counted.map_err(Refusal::Access),
            }
        }
    }

    /// Counts a call for its caller, and for the keys of its operation.
    fn sample(&self, operation: Option<&etcd::Operation>, is_write: bool) {
        let samples = &self.port.monitor().meter.samples;
        samples.count_caller(self.token.as_deref(), &self.address, is_write);
        operation.inspect(|it| samples.count_keys(|need| it.needs(need)));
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
        let reply = self.port.execute(Command::Etcd(command), Caller::default(), timeout);
        match reply.await?.split() {
            (Output::Etcd(output), reply) => Ok(reply.with(output)),
            _ => Err(Refusal::Internal),
        }
    }
}

#[async_trait]
impl Backend for EtcdBackend {
    async fn execute(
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
            record.end_command(&result);
        }
        result
    }

    fn reply_bytes(&self, operation: &etcd::Operation) -> Option<u64> {
        self.port.peek_soon(|store| store.etcd_reply_bytes(operation))
    }

    async fn renew(&self, id: i64, timeout: Duration) -> Result<Reply<etcd::Reply>, Refusal> {
        self.sample(None, true);
        self.throttle(timeout).await?;
        match self.renew_together(id).await {
            Err(Refusal::Access(_)) => self.execute(etcd::Command::KeepAlive(id), timeout).await,
            result => result,
        }
    }

    async fn query(&self, query: etcd::Query, read: Read) -> Result<Reply<etcd::Reply>, Refusal> {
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
        let result =
            copycat_runtime::read_disk(true, copy).await.map_err(|_| super::reads::UNREAD)?;
        Ok(reply.with(etcd::Reply { revision, result }))
    }

    async fn read(&self, query: etcd::Query, read: Read) -> Result<Shared, Refusal> {
        self.sample_read(&query);
        let query = Query::Etcd(query);
        self.read_shared(&query, read).await.inspect_err(|it| self.audit_read(&query, it))
    }

    async fn changed(
        &self,
        range: KeyRange,
        after: Index,
        wait: Duration,
    ) -> Result<Index, Refusal> {
        self.wait_for_change(range, after, wait).await
    }

    fn subscribe(&self) -> Arc<dyn Subscriber> {
        Arc::new(watches::Subscriber::new(self.port.clone()))
    }

    async fn authenticate(&self, secret: &str) -> Result<bool, Refusal> {
        let (token, verdict) = self.port.admit(Some(secret), ClusterRight::None).await;
        // An empty secret only asks whether tokens are on.
        if let Err(refusal) = &verdict
            && !secret.is_empty()
            && let Some(record) = self.audit(false, |_| "Authenticate")
        {
            record.end(Err(refusal));
        }
        verdict.map(|()| token.is_some())
    }

    async fn export(&self, timeout: Duration) -> Result<(etcd::Export, Box<dyn Send>), Refusal> {
        let record = self.audit(true, |_| "Snapshot");
        let result = self.freeze(timeout).await;
        if let Some(record) = record {
            record.end(result.as_ref().map(|it| it.0.revision.cast_unsigned()));
        }
        result
    }

    async fn members(&self) -> Result<Vec<Member>, Refusal> {
        let (etcd, own) = (&self.port.monitor().etcd, self.port.id());
        let knows_all = self.port.may_know_members() && !self.port.gate.awaits_tokens();
        let url = etcd.url(own).unwrap_or_default();
        let (scheme, _) = url.split_once(':').unwrap_or_default();
        let members = self.port.view().configuration.members.into_iter();
        let shown = members.filter(|&(id, _)| knows_all || id == own).map(|(id, member)| Member {
            id,
            peer_url: if knows_all { format!("{scheme}://{}", member.peer) } else { String::new() },
            client_url: etcd.url(id),
            is_learner: member.member_type != MemberType::Active,
        });
        Ok(shown.collect())
    }

    async fn transfer(&self, member: ServerId, timeout: Duration) -> Result<(), Refusal> {
        let record = self.audit(true, |subjects| {
            subjects.add("member", member.to_string().as_bytes());
            "MoveLeader"
        });
        let reply = self.port.administer(Request::Transfer(member), timeout).await;
        let result = reply.map(|reply| reply.index);
        if let Some(record) = record {
            record.end(result.as_ref().copied());
        }
        result.map(drop)
    }

    fn measurements(&self) -> Measurements {
        let monitor = self.port.monitor();
        Measurements {
            figures: ServerBackend::figures_at(&self.port, true),
            requests: monitor.meter.requests.totals(),
            round_trips: monitor.etcd.round_trips().clone(),
        }
    }

    fn standing(&self) -> Standing {
        let (s, is_cut_off) = self.views.read(|view, is_out| (view.status.clone(), is_out));
        // Some clients read the id as a signed number.
        let folded = (s.cluster ^ (s.cluster >> 64)) & u128::from(u64::MAX >> 1);
        Standing {
            cluster: u64::try_from(folded).unwrap_or_default(),
            id: s.id,
            leader: s.leader,
            term: s.term,
            commit: s.commit,
            applied: s.applied,
            time: self.port.log_time(),
            is_ready: s.leader.is_some()
                && s.ready
                && !(s.lost_log || s.is_disputed || s.is_hung)
                && !self.port.stop().has_begun(),
            is_cut_off,
            is_stopping: self.port.stop().has_begun(),
            is_full: s.is_full,
        }
    }
}

#[async_trait]
impl listener::Caller for EtcdBackend {
    async fn revoked(&self) -> Refusal {
        // This server's own table has admitted the caller, so none is too old to count.
        Refusal::Access(self.port.loss_of_right(0, |_| Ok(())).await)
    }
}
