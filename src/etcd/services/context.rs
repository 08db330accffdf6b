//! The state of a call, and its access to the store.

use super::errors::{self, is_transient, of_error, of_refusal};
use super::{Method, Protocol, Result};
use crate::caller::{Caller, ServerStatus};
use crate::messages::ResponseHeader;
use axum::http::HeaderMap;
use copycat_protocol::limits::Limit;
use copycat_protocol::store::etcd::{self, Command, Found, Query, Response};
use copycat_protocol::{Consistency, Index, Read, Refusal, Reply};
use copycat_runtime::budget::{Budget, Share};
use copycat_runtime::meter::{self, Meter, Slots};
use copycat_runtime::requests::Kind;
use copycat_runtime::{sleep, timeout};
use futures_lite::{FutureExt, future};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tonic::Status;

/// The maximum time of one command or query, as in etcd.
pub(super) const TIMEOUT: Duration = Duration::from_secs(7);
/// The pause before a retry.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// The interval at which a stream checks the state of its server.
pub(super) const CHECK: Duration = Duration::from_millis(500);
/// The memory that a watch, an observer or a waiter for a lock counts as, besides its keys.
const WATCH_BYTES: usize = 1024;

/// The resources that the listener provides for a request.
#[derive(Clone)]
pub(crate) struct Call {
    /// The server, with the caller's rights.
    pub(crate) caller: Arc<Caller>,
    /// The state of the listener's services.
    pub shared: Arc<Shared>,
    /// The memory for requests.
    pub requests: Budget,
    /// The memory for responses.
    pub replies: Budget,
    /// The time in which a message must arrive once it has begun.
    pub body_timeout: Duration,
}

/// The settings of the etcd port beside those of HTTP.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The maximum size of a request as protobuf, and of a fragment of a watch response.
    pub request_bytes: usize,
    /// The interval at which idle watches get progress notifications, if they ask for them.
    pub progress_interval: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { request_bytes: 1536 * 1024, progress_interval: Duration::from_secs(5) }
    }
}

/// The state that all calls of a listener share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) meter: Meter,
    pub(super) options: Options,
    watches: Slots,
    memory: Budget,
    /// The highest index of a reply. A follower may pass one on before it has applied that index.
    replied: AtomicU64,
}

impl Shared {
    pub(crate) fn new(meter: &Meter, options: Options) -> Self {
        let bytes = Limit::EtcdWatchBytes;
        let watches = meter.fixed_slots(Limit::EtcdWatches);
        let memory = Budget::new(bytes.row().default).metered(meter, bytes);
        Self { meter: meter.clone(), options, watches, memory, replied: 0.into() }
    }

    /// Admits a watch, an observer or a waiter for a lock, whose keys have this size.
    pub(super) fn admit(&self, key_bytes: usize) -> Result<Slot> {
        // The stream has a copy of the keys, and the change feed has two.
        let bytes = WATCH_BYTES + 3 * key_bytes;
        if !self.memory.admits(bytes) {
            return Err(errors::overloaded());
        }
        if !self.meter.connection_memory.admits_wait(bytes) {
            self.meter.hit(Limit::ConnectionBytes);
            return Err(errors::overloaded());
        }
        let mut share = self.memory.share();
        share.add(bytes);
        Ok((self.watches.take().map_err(|_| errors::overloaded())?, share))
    }
}

/// An admission, which ends when it is dropped.
pub(super) type Slot = (meter::Slot, Share);

/// A reply of the store.
pub(super) struct Answer<R = Response> {
    /// The index of the command, or of the state that answered the query.
    pub(super) index: Index,
    pub(super) revision: i64,
    pub(super) result: Result<R, etcd::Error>,
}

/// One call.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) call: Call,
    pub(super) protocol: Protocol,
    pub(super) method: Method,
    /// The kind under which the call is recorded, if that is not the one of its method.
    pub(super) kind: OnceLock<Kind>,
    deadline: Option<Instant>,
    needs_leader: bool,
}

impl Context {
    pub(super) fn new(
        call: Call,
        protocol: Protocol,
        method: Method,
        headers: &HeaderMap,
    ) -> Result<Self> {
        let name = if protocol == Protocol::Grpc { "hasleader" } else { "grpc-metadata-hasleader" };
        let needs_leader = headers.get(name).is_some_and(|value| value == "true");
        // Clients reopen their watches just when the next leader is being elected.
        let is_leaderless = |it: ServerStatus| it.leader.is_none() && it.is_cut_off;
        if needs_leader && is_leaderless(call.caller.server_status()) {
            return Err(errors::no_leader());
        }
        let time = headers.get("grpc-timeout").map(|value| parse_timeout(value.to_str().ok()?));
        let deadline = match time {
            Some(None) => return Err(Status::invalid_argument("malformed grpc-timeout")),
            Some(Some(time)) => Instant::now().checked_add(time),
            None => None,
        };
        Ok(Self { call, protocol, method, kind: OnceLock::new(), deadline, needs_leader })
    }

    /// Returns a context for work that outlives the call.
    pub(super) fn detached(&self) -> Self {
        Self { deadline: None, ..self.clone() }
    }

    pub(super) fn server_status(&self) -> ServerStatus {
        self.call.caller.server_status()
    }

    pub(super) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let ServerStatus { cluster, id, term, .. } = self.server_status();
        Some(ResponseHeader { cluster_id: cluster, member_id: id, revision, raft_term: term })
    }

    pub(super) fn time_left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns the time that the next command or query may take.
    pub(super) fn timeout(&self) -> Duration {
        self.time_left().map_or(TIMEOUT, |left| left.min(TIMEOUT))
    }

    /// Runs a long call until its deadline, or until it has lost the leader that it requires.
    pub(super) async fn supervise<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let work = work.or(async {
            if !self.needs_leader {
                return future::pending().await;
            }
            loop {
                sleep(CHECK).await;
                if self.server_status().is_cut_off {
                    return Err(errors::no_leader());
                }
            }
        });
        let Some(left) = self.time_left() else { return work.await };
        let late = |_| Status::deadline_exceeded("context deadline exceeded");
        timeout(left, work).await.map_err(late)?
    }

    pub(super) async fn execute(&self, command: Command) -> Result<Answer, Refusal> {
        Ok(self.note(self.call.caller.execute(command, self.timeout()).await?))
    }

    /// Works like [`execute`](Self::execute) for a command with a long reply. If the client leaves,
    /// the space stays `reserved` until the reply has come all the same.
    pub(super) async fn execute_with(
        &self,
        command: Command,
        reserved: Share,
    ) -> Result<Answer, Refusal> {
        let caller = self.call.caller.clone();
        let timeout = self.timeout();
        let run = async move { (caller.execute(command, timeout).await, reserved) };
        let (answer, _reserved) = copycat_runtime::spawn(run).await;
        Ok(self.note(answer?))
    }

    pub(super) async fn linearizable(&self, query: Query) -> Result<Answer, Refusal> {
        self.query(query, Consistency::Linearizable, 0).await
    }

    /// Reads this server's state, at an index or later.
    pub(super) async fn local(&self, query: Query, index: Index) -> Result<Answer, Refusal> {
        self.query(query, Consistency::Sequential, index).await
    }

    /// Reads this server's state. While it has a leader, that includes all writes that it has
    /// acknowledged, as in etcd.
    pub(super) async fn serializable(&self, query: Query) -> Result<Answer, Refusal> {
        self.local(query, self.acknowledged()).await
    }

    /// Returns the index that a serializable read must see.
    pub(super) fn acknowledged(&self) -> Index {
        self.server_status().leader.map_or(0, |_| self.call.shared.replied.load(Relaxed))
    }

    /// Reads keys or events without a copy: locally from an index on, or else linearizably.
    pub(super) async fn read(
        &self,
        query: Query,
        index: Option<Index>,
    ) -> Result<Answer<Found>, Refusal> {
        let consistency = index.map_or(Consistency::Linearizable, |_| Consistency::Sequential);
        let read = Read { consistency, index: index.unwrap_or(0), timeout: self.timeout() };
        Ok(self.note(self.call.caller.read(query, read).await?))
    }

    pub(super) async fn renew(&self, id: i64) -> Result<Answer, Refusal> {
        Ok(self.note(self.call.caller.renew(id, self.timeout()).await?))
    }

    async fn query(
        &self,
        query: Query,
        consistency: Consistency,
        index: Index,
    ) -> Result<Answer, Refusal> {
        let read = Read { consistency, index, timeout: self.timeout() };
        Ok(self.note(self.call.caller.query(query, read).await?))
    }

    fn note<R>(&self, reply: Reply<etcd::Reply<R>>) -> Answer<R> {
        self.call.shared.replied.fetch_max(reply.index, Relaxed);
        if matches!(reply.output.result, Err(etcd::Error::TooManyLeases)) {
            self.call.shared.meter.hit(Limit::Sessions);
        }
        Answer { index: reply.index, revision: reply.output.revision, result: reply.output.result }
    }

    /// Splits an answer into its header and its response, or returns its error.
    pub(super) fn open<R>(
        &self,
        answer: Result<Answer<R>, Refusal>,
    ) -> Result<(Option<ResponseHeader>, R)> {
        let answer = answer.map_err(of_refusal)?;
        Ok((self.header(answer.revision), answer.result.map_err(of_error)?))
    }
}

/// Retries an idempotent request after transient refusals, for about this long.
pub(super) async fn retry<T, F: Future<Output = Result<T, Refusal>>>(
    limit: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, Refusal> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(refusal) if is_transient(&refusal) && begun.elapsed() < limit => {}
            result => return result,
        }
        sleep(PAUSE).await;
    }
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?)
}
