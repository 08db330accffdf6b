//! The handle of a running server. Every front end reaches the server through it, whatever its
//! protocol: commands, queries, sessions, waits, administration and monitoring.
//!
//! It is independent of the state machine, and works on bytes. Every future ends by itself, because
//! the driver keeps its timeout. A future may be dropped earlier, which ends the wait but never a
//! command that was submitted.

mod access;
mod expiring_tokens;
mod interceptor;
#[cfg(feature = "jwt")]
pub(crate) mod jwt;
mod members;
mod monitoring;
mod poll_order;
mod read_audit;
mod restored_token;
mod sessions;
mod status;
mod storage;
mod store;
mod timing;
mod token_uses;
mod typed;
mod waits;

pub use crate::inbox::Compaction;
pub use crate::monitor::events::{ClusterEvent, Feed};
pub(crate) use copycat_protocol::{Caller, Poll, Read};
pub use expiring_tokens::is_expiring;
pub use interceptor::{Call, Detour};
#[cfg(feature = "jwt")]
pub use jwt::{keys::of_given_set as public_keys, verify::subject_of};
pub use members::{Report, Unheard};
pub use monitoring::{BudgetUse, Figures, Inspection, SessionNote, Troubles};
pub(crate) use restored_token::add_restored_token;
pub use sessions::{KeptAlive, Polled, Registered, SessionPage, SessionView};
pub use status::Checks;
pub use storage::{Backup, SnapshotTaken};
pub use timing::{FollowerStages, Stages};
pub(crate) use token_uses::maintain_tokens;
pub use typed::Typed;

use super::access_cache::{AccessCache, Connected};
use super::audit::{Audit, Origin};
use super::changes::ChangeFeed;
use super::clock;
use super::driver::Shared;
use super::inbox::{Event, Inbox, Inspector};
use super::monitor::Monitor;
use super::monitor::etcd::EtcdPorts;
use super::monitor::feed::{Feeds, Page};
use super::monitor::view::{View, Views};
use super::peer::frame::Question;
use super::requests::{Awaited, Refusal, Reply, ReplyTo, Request};
use super::stop::Stop;
use super::waiters::{Waiter, Waiters};
use crate::engine::machine::{Ask, CompactionMode, MachineType, Outcome, Topic};
use crate::engine::sessions::{EventPage, Submit};
use crate::engine::{Consistency, Index, ServerId, SessionId};
use access::TableWaiter;
use async_channel::{Receiver, Sender};
use async_lock::Semaphore;
use copycat_protocol::access::{ANONYMOUS, ClusterRight, Proof, TokenId};
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use copycat_runtime::meter::Meter;
use interceptor::Interceptor;
use poll_order::Polls;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The maximum size of the events in one reply, in bytes. One batch is always returned, however
/// large it is.
const EVENT_BYTES: u32 = 1024 * 1024;
/// The pause of a stale read while the server applies its log.
const STALE_READ_PAUSE: Duration = Duration::from_millis(20);

/// The result of a request.
type Answered = Result<Reply, Refusal>;

/// Returns the submission of an encoded command by a caller.
fn submission(operation: Vec<u8>, caller: Caller) -> Submit {
    // The leader chooses the mode.
    let operation = operation.into();
    let mode = CompactionMode::Default as u8;
    let Caller { session, sequence, idempotency_key: key } = caller;
    let session = session.unwrap_or(0);
    let sequence = sequence.unwrap_or(0);
    Submit::Command { operation, mode, session, sequence, key }
}

/// The maximum number of views for lists. A list without a view reads the history.
const VIEWS: usize = 32;

/// The state that all handles of one server share, besides that of the driver.
struct Common {
    /// The time of the start, by the monotonic clock.
    started: Duration,
    /// The latest sample of the front end's recorder as JSON, for this server's report.
    sample: Mutex<String>,
    /// Lets one backup at a time cut the history out of its snapshot.
    picking: async_lock::Mutex<()>,
    /// The permits for views of keys.
    view_permits: Arc<Semaphore>,
}

/// The handle of a running server, for the callers with one token. The first has no token, and
/// [`acting`](Self::acting) gives the others.
#[derive(Clone)]
pub struct Node {
    common: Arc<Common>,
    /// True if the state machine is the store.
    has_store: bool,
    id: ServerId,
    machine: MachineType,
    inbox: Inbox,
    driver: Arc<Shared>,
    views: Views,
    waiters: Waiters,
    polls: Polls,
    feeds: Feeds,
    pub(crate) changes: ChangeFeed,
    monitor: Arc<Monitor>,
    pub(crate) access_cache: AccessCache,
    table_waiters: (Sender<TableWaiter>, Receiver<TableWaiter>),
    pub(crate) audit: Option<Audit>,
    /// The client that the audit log names for this handle's reads, imports and undos.
    pub(crate) origin: Arc<Origin>,
    pub(crate) interceptor: Interceptor,
    #[cfg(feature = "jwt")]
    pub(crate) jwts: jwt::Jwts,
    token: TokenId,
    /// The credential with which the callers have shown that token.
    proof: Proof,
    accepts_stale: bool,
    _connected: Option<Arc<Connected>>,
}

/// The parts of a server that a [`Node`] reaches.
pub(crate) struct Parts {
    pub(crate) inbox: Inbox,
    pub(crate) driver: Arc<Shared>,
    pub(crate) views: Views,
    pub(crate) waiters: Waiters,
    pub(crate) feeds: Feeds,
    pub(crate) changes: ChangeFeed,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) access_cache: AccessCache,
    pub(crate) audit: Option<Audit>,
}

impl Node {
    pub(crate) fn new(id: ServerId, machine: MachineType, has_store: bool, parts: Parts) -> Self {
        let Parts { inbox, driver, views, waiters, feeds, changes, monitor, access_cache, audit } =
            parts;
        let common = Common {
            started: clock::monotonic(),
            sample: Mutex::new("null".into()),
            picking: async_lock::Mutex::default(),
            view_permits: Semaphore::new(VIEWS).into(),
        };
        Self {
            common: common.into(),
            has_store,
            id,
            machine,
            inbox,
            driver,
            views,
            waiters,
            polls: Polls::default(),
            feeds,
            changes,
            monitor,
            access_cache,
            table_waiters: async_channel::unbounded(),
            audit,
            origin: Arc::default(),
            interceptor: Interceptor::default(),
            #[cfg(feature = "jwt")]
            jwts: jwt::Jwts::default(),
            token: ANONYMOUS,
            proof: Proof::Lasting,
            accepts_stale: false,
            _connected: None,
        }
    }

    /// Returns the server's id.
    pub fn id(&self) -> ServerId {
        self.id
    }

    /// Returns whether the state machine is the store.
    pub(crate) fn has_store(&self) -> bool {
        self.has_store
    }

    /// Returns the type of the state machine.
    pub(crate) fn machine(&self) -> &MachineType {
        &self.machine
    }

    /// Returns the state of the server and of the cluster as of a moment ago.
    pub(crate) fn view(&self) -> View {
        self.views.get()
    }

    /// Returns the source of the views.
    pub(crate) fn views(&self) -> Views {
        self.views.clone()
    }

    /// Returns the index that a caller's number stands for. It may be the id of a session.
    pub fn index_of(&self, number: u64) -> Index {
        if number < Founding::LEAST_OFFSET {
            return number;
        }
        self.views.read(|View { configuration, status, .. }, _| {
            let reached = status.commit.max(configuration.index);
            crate::engine::sessions::ids::as_index(number, configuration.cluster, reached)
        })
    }

    /// Returns the estimated current log time, in milliseconds since the Unix epoch.
    pub fn log_time(&self) -> u64 {
        let (last, at) = self.views.clock();
        let since = clock::monotonic().saturating_sub(at);
        last.saturating_add(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// Sends a request to the driver. The reply arrives on the returned channel.
    ///
    /// # Errors
    /// Returns an error if the driver is too busy or has ended. The request then had no effect.
    pub(crate) fn enqueue(&self, request: Request, timeout: Duration) -> Result<Awaited, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        self.enqueue_for(request, timeout, ReplyTo::One(reply))?;
        Ok(Awaited(answer))
    }

    /// Sends a request to the driver, in the order of the calls. The reply goes to `reply`.
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`](Self::enqueue).
    pub(crate) fn enqueue_for(
        &self,
        request: Request,
        timeout: Duration,
        reply: ReplyTo,
    ) -> Result<(), Refusal> {
        let detour = self.interceptor.detour(Call::Request { request: &request, timeout });
        let request = self.sign(request)?;
        let Some(detour) = detour else {
            return self.offer(Event::Request { request, timeout, reply });
        };
        let inbox = self.inbox.clone();
        runtime::spawn(async move {
            match detour.await {
                Ok(()) => inbox.send_waiting(Event::Request { request, timeout, reply }).await,
                Err(refusal) => reply.answer(Err(refusal)),
            }
        });
        Ok(())
    }

    /// Sends a request to the driver and waits for the reply.
    pub(crate) async fn ask(&self, request: Request, timeout: Duration) -> Answered {
        let (reply, answer) = futures_channel::oneshot::channel();
        self.enqueue_for(request, timeout, ReplyTo::Once(reply))?;
        answer.await.map_err(|_| Refusal::LeaderLost)?
    }

    /// Logs and applies a submission.
    pub(crate) async fn submit(&self, submit: Submit, timeout: Duration) -> Answered {
        self.refuse_declined(self.ask(Request::Submit(submit), timeout).await)
    }

    /// Logs and applies an encoded command of the state machine.
    pub async fn command(&self, operation: Vec<u8>, caller: Caller, timeout: Duration) -> Answered {
        self.submit(submission(operation, caller), timeout).await
    }

    /// Records that a limit is reached, and returns the refusal.
    pub(crate) fn overloaded(&self, limit: Limit) -> Refusal {
        self.monitor.meter.overloaded(limit)
    }

    fn offer(&self, event: Event) -> Result<(), Refusal> {
        match self.inbox.try_offer(event) {
            Err(Refusal::Overloaded(None)) => Err(self.overloaded(Limit::Inbox)),
            other => other,
        }
    }

    /// Turns the reply to a request that the state machine has declined into its refusal.
    pub(crate) fn refuse_declined(&self, result: Answered) -> Answered {
        let reply = result?;
        let Some(refusal) = self.machine.refusal(&reply.output) else { return Ok(reply) };
        refusal.limit().map(|limit| self.monitor.meter.hit(limit));
        Err(refusal)
    }

    /// Answers a query. Returns an error only if the query cannot be answered.
    pub async fn query(&self, ask: Ask, read: Read) -> Answered {
        let Read { consistency, index, timeout } = read;
        if !self.interceptor.is_set()
            && let Some(reply) = self.query_at_once(consistency, index, &ask)
        {
            return Ok(reply);
        }
        if self.accepts_stale && consistency == Consistency::Sequential && !self.views.has_leader()
        {
            return Box::pin(self.query_stale(ask, read)).await;
        }
        self.ask(Request::Query { consistency, index, ask }, timeout).await
    }

    /// Answers a query if it does not have to wait. The way through the driver's inbox and back
    /// costs more than all the rest of such a query.
    pub(crate) fn query_at_once(
        &self,
        consistency: Consistency,
        index: Index,
        ask: &Ask,
    ) -> Option<Reply> {
        if consistency != Consistency::Sequential {
            return None;
        }
        let index = self.admit_query(index).ok()?;
        let signed = (self.token != ANONYMOUS).then(|| ask.clone().by(self.signer()));
        self.driver.try_lock().ok()?.as_ref()?.query_now(index, signed.as_ref().unwrap_or(ask))
    }

    /// Returns a handle whose sequential reads accept any committed state, if those of this one
    /// need a leader first. They do until the server has caught up after its start.
    #[must_use]
    pub fn accepting_stale(&self) -> Option<Self> {
        let is_needed = !self.started().is_closed();
        is_needed.then(|| Self { accepts_stale: true, ..self.clone() })
    }

    /// Answers a query from any committed state, without a leader.
    async fn query_stale(&self, ask: Ask, read: Read) -> Answered {
        // The state must be as new as the table that has admitted the caller.
        let index = self.admit_query(read.index)?.max(self.access_cache.table().0.index());
        let ask = ask.by(self.signer());
        let end = clock::monotonic() + read.timeout;
        self.offer(Event::RecallCommit)?;
        while let Some(left) = end.checked_sub(clock::monotonic()) {
            let ask = ask.clone();
            let event = |reply: Sender<_>| {
                Event::Inspect(Inspector(Box::new(move |engine| {
                    drop(reply.try_send(engine.query_stale(index, &ask)));
                })))
            };
            match self.ask_driver(left, event).await? {
                Some(answered) => return answered,
                None => runtime::sleep(STALE_READ_PAUSE).await,
            }
        }
        Err(Refusal::Timeout { maybe_applied: false })
    }

    /// Returns a session's events after an index, or after the acknowledged one if it is `None`.
    /// The state is at or above `floor`.
    pub(crate) async fn events(
        &self,
        session: SessionId,
        after: Option<Index>,
        floor: Index,
        timeout: Duration,
    ) -> Result<(Reply, EventPage), Refusal> {
        let after = after.map(|it| self.index_of(it));
        let ask = Ask::Events { session, after, bytes: EVENT_BYTES };
        let read = Read { consistency: Consistency::Sequential, index: floor, timeout };
        let mut reply = self.query(ask, read).await?;
        match std::mem::replace(&mut reply.output, Outcome::Closed) {
            Outcome::Events(page) => {
                self.audit_events(&page);
                Ok((reply, page))
            }
            _ => Err(Refusal::Internal),
        }
    }

    /// Shows each further call of this server to `intercept`. Sequential queries then go through
    /// the driver too, so that it sees them. This is for tests only.
    ///
    /// # Panics
    /// Panics if the server has such a function already.
    #[doc(hidden)]
    pub fn intercept(
        &self,
        intercept: impl Fn(Call<'_>) -> Option<Detour> + Send + Sync + 'static,
    ) {
        self.interceptor.set(Box::new(intercept));
    }

    /// Returns the measurements of the server.
    pub(crate) fn monitor(&self) -> &Monitor {
        &self.monitor
    }

    /// Returns the meter that this server's ports share.
    #[must_use]
    pub fn meter(&self) -> &Meter {
        &self.monitor.meter
    }

    /// Returns what the members' etcd ports have told of themselves.
    #[must_use]
    pub fn etcd_ports(&self) -> &EtcdPorts {
        &self.monitor.etcd
    }

    /// Returns the audit log, if there is one.
    #[must_use]
    pub fn audit(&self) -> Option<&Audit> {
        self.audit.as_ref()
    }

    /// Returns the feed of the latest changes of keys.
    #[must_use]
    pub fn changes(&self) -> &ChangeFeed {
        &self.changes
    }

    pub(crate) fn view_permits(&self) -> &Arc<Semaphore> {
        &self.common.view_permits
    }

    /// Returns all events that the feed keeps, whatever the rights of this handle are.
    pub(crate) fn recent_events(&self) -> Page {
        self.feeds.behind(None)
    }

    /// Asks another member a question. The answer is `None` if that member does not know such
    /// questions. The channel is closed if there is no connection to it.
    ///
    /// # Errors
    /// Returns an error if the driver is too busy or has ended.
    pub(crate) fn ask_member(
        &self,
        member: ServerId,
        question: Question,
    ) -> Result<Receiver<Option<Vec<u8>>>, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        self.offer(Event::Ask { member, question, reply })?;
        Ok(answer)
    }

    /// Sends an event to this server's driver and waits for its reply.
    ///
    /// # Errors
    /// Returns an error if the driver does not reply in time, is too busy, or has ended. After a
    /// timeout the requested operation continues.
    pub(crate) async fn ask_driver<T>(
        &self,
        timeout: Duration,
        event: impl FnOnce(Sender<T>) -> Event,
    ) -> Result<T, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        // Boxed, so that this future does not have the size of an event.
        let event = Box::new(event(reply));
        let passing = self.interceptor.pass(Call::Local { event: &event, timeout });
        passing.await?;
        self.offer(*event)?;
        let answer = runtime::timeout(timeout, answer.recv()).await;
        answer
            .map_err(|_| Refusal::Timeout { maybe_applied: true })?
            .map_err(|_| Refusal::ShuttingDown)
    }

    /// Registers a waiter for a change. Must be called before the first query, so that no change is
    /// missed in between.
    ///
    /// # Errors
    /// Returns an error if there are too many waiters.
    pub(crate) fn wait(&self, topic: Topic) -> Result<Waiter, Refusal> {
        self.waiters.register(topic).ok_or_else(|| self.overloaded(Limit::Waiters))
    }

    /// Returns the events in this server's feed after an id, or all that are kept if it is `None`.
    /// Waits until there is one, but at most for `wait`.
    ///
    /// # Errors
    /// Returns an error if there are too many waiters, the server has ended, or the token has lost
    /// its right by then.
    pub async fn feed(&self, after: Option<u64>, wait: Duration) -> Result<Feed, Refusal> {
        self.interceptor.pass(Call::Wait { after, wait }).await?;
        let waiter = self.feeds.wait().ok_or_else(|| self.overloaded(Limit::Waiters))?;
        let mut found = self.feeds.behind(after);
        if !wait.is_zero()
            && !found.is_trimmed
            && found.events.is_empty()
            && self.stop().wait(wait, waiter.woken()).await.is_some()
        {
            if self.has_ended() {
                return Err(Refusal::ShuttingDown);
            }
            found = self.feeds.behind(after);
        }
        self.check_again(ClusterRight::Read).await?;
        Ok(found.into())
    }

    /// Registers a waiter for the next event in this server's feed.
    ///
    /// # Errors
    /// Returns an error if there are too many waiters.
    pub(crate) fn wait_for_event(&self) -> Result<Waiter, Refusal> {
        self.feeds.wait().ok_or_else(|| self.overloaded(Limit::Waiters))
    }

    pub(crate) fn stop(&self) -> &Stop {
        &self.inbox.stop
    }

    /// Returns whether the server has ended or is about to.
    pub(crate) fn has_ended(&self) -> bool {
        self.driver.try_lock().is_ok_and(|driver| driver.is_none())
    }
}
