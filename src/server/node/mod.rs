//! The handle of a running server. Every front end reaches the server through it, whatever its
//! protocol: commands, queries, sessions, waits, administration and monitoring.
//!
//! It is independent of the state machine, and works on bytes. Every future ends by itself, because
//! the driver keeps its timeout. A future may be dropped earlier, which ends the wait but never a
//! command that was submitted.

mod access;
mod expiring;
mod figures;
mod inspect;
mod interceptor;
#[cfg(feature = "jwt")]
pub(crate) mod jwt;
mod limits;
mod log;
mod members;
mod new_admin;
mod pause;
mod poll;
mod polls;
mod readiness;
mod reports;
mod sessions;
mod snapshots;
mod stale;
mod status;
mod store;
mod timing;
mod typed;
mod uses;

pub use crate::inbox::Compaction;
pub use crate::monitor::events::{ClusterEvent, Feed};
pub(crate) use copycat_protocol::{Caller, Poll, Read};
pub use expiring::is_expiring;
pub use figures::{BudgetUse, Figures};
pub use inspect::{Inspection, SessionNote, Troubles};
pub use interceptor::{Call, Detour};
#[cfg(feature = "jwt")]
pub use jwt::keys::of_set as public_keys;
pub use poll::Polled;
pub use readiness::Checks;
pub use reports::{Report, Unheard};
pub use sessions::{KeptAlive, Registered, SessionPage, SessionView};
pub use snapshots::{Backup, SnapshotTaken};
pub use timing::{FollowerStages, Stages};
pub use typed::Typed;

use super::audit::Audit;
use super::changes::ChangeFeed;
use super::clock;
use super::driver::Shared;
use super::gate::{Connected, Gate};
use super::inbox::{Event, Inbox};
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
use access::Asker;
use async_channel::{Receiver, Sender};
use async_lock::Semaphore;
use copycat_protocol::access::{ANONYMOUS, ClusterRight, Proof, TokenId};
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use copycat_runtime::meter::Meter;
use interceptor::Interceptor;
use polls::Polls;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The maximum size of the events in one reply, in bytes. One batch is always returned, however
/// large it is.
const EVENT_BYTES: u32 = 1024 * 1024;

/// The result of a request.
type Answered = Result<Reply, Refusal>;

/// Returns the submission of an encoded command by a caller.
fn submission(operation: Vec<u8>, caller: Caller) -> Submit {
    // The leader chooses the mode.
    let (operation, mode) = (operation.into(), CompactionMode::Default as u8);
    let Caller { session, sequence, idempotency_key: key } = caller;
    let (session, sequence) = (session.unwrap_or(0), sequence.unwrap_or(0));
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
    pub(crate) gate: Gate,
    askers: (Sender<Asker>, Receiver<Asker>),
    pub(crate) audit: Option<Audit>,
    pub(crate) interceptor: Interceptor,
    #[cfg(feature = "jwt")]
    pub(crate) jwts: jwt::Jwts,
    token: TokenId,
    /// The credential with which the callers have shown that token.
    proof: Proof,
    accepts_stale: bool,
    _connected: Option<Arc<Connected>>,
}

impl Node {
    pub(crate) fn new(
        (id, machine, has_store): (ServerId, MachineType, bool),
        inbox: Inbox,
        driver: Arc<Shared>,
        views: Views,
        (waiters, feeds, changes): (Waiters, Feeds, ChangeFeed),
        monitor: Arc<Monitor>,
        (gate, audit): (Gate, Option<Audit>),
    ) -> Self {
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
            gate,
            askers: async_channel::unbounded(),
            audit,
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
    pub(crate) fn hand_in(&self, request: Request, timeout: Duration) -> Result<Awaited, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        self.hand_in_for(request, timeout, ReplyTo::One(reply))?;
        Ok(Awaited(answer))
    }

    /// Sends a request to the driver, in the order of the calls. The reply goes to `reply`.
    ///
    /// # Errors
    /// Returns the same errors as [`hand_in`](Self::hand_in).
    pub(crate) fn hand_in_for(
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
                Ok(()) => inbox.bring(Event::Request { request, timeout, reply }).await,
                Err(refusal) => reply.answer(Err(refusal)),
            }
        });
        Ok(())
    }

    /// Sends a request to the driver and waits for the reply.
    pub(crate) async fn ask(&self, request: Request, timeout: Duration) -> Answered {
        let (reply, answer) = futures_channel::oneshot::channel();
        self.hand_in_for(request, timeout, ReplyTo::Once(reply))?;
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
            Outcome::Events(page) => Ok((reply, page)),
            _ => Err(Refusal::Internal),
        }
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
    pub(crate) fn inquire(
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
    pub(crate) async fn hear<T>(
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
    pub(crate) fn wait_for_news(&self) -> Result<Waiter, Refusal> {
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
