//! A running server: its events, its operations, and its end.

use super::ServerError;
use super::cluster::Cluster;
use super::driver::Stopped;
use super::inbox::{Event, Inbox};
use super::listeners::Listeners;
use super::monitor::feed::Feeds;
use super::port::{Caller, Port, Read, Typed};
use super::probe::Probe;
use super::requests::Reply as Answered;
use crate::calls::{Error, Reply};
use crate::engine::machine::{Ask, Codec, StateMachine};
use crate::engine::{
    ConfigurationError, Consistency, Event as EngineEvent, Index, MemberStatus, MemberType, Role,
    ServerId, Status, Term,
};
use async_channel::Receiver;
use copycat_runtime::{self as runtime, JoinHandle};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The time for which a leaving server tries to be removed from the cluster.
const LEAVING: Duration = Duration::from_secs(60);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The time that the HTTP server and the listeners have to finish after the server itself has
/// ended.
const CLOSING: Duration = Duration::from_secs(2);

/// A server of a cluster that replicates the state machine `M`.
///
/// It runs on the threads of async-std until it is shut down, leaves its cluster, or has to stop.
/// Dropping this handle does not stop it.
pub struct Server<M: StateMachine> {
    parts: Parts,
    port: Typed<M>,
    on: Listeners,
    /// The highest index in a reply.
    seen: AtomicU64,
}

/// The parts of a running server.
pub(super) struct Parts {
    pub(super) port: Arc<Port>,
    pub(super) inbox: Inbox,
    pub(super) http: Option<SocketAddr>,
    pub(super) etcd: Option<SocketAddr>,
    pub(super) feeds: Feeds,
    /// The timeout of a call by the embedding program.
    pub(super) timeout: Duration,
    /// The task of the driver. It returns the driver's result, or the panic that ended it.
    pub(super) driving: JoinHandle<thread::Result<Result<(), Stopped>>>,
    /// The tasks that accept connections and ask for tokens. They end when the driver does.
    pub(super) tasks: Vec<JoinHandle<()>>,
}

/// A handle that stops a server.
#[derive(Clone, Debug)]
pub struct Stopper(Inbox);

impl Stopper {
    /// Asks the server to stop, and returns at once. A leader hands over leadership first.
    pub fn stop(&self) {
        self.0.stop.begin();
    }
}

/// Carries out the stop of a server once it has begun. The driver goes on until the `listeners` of
/// the HTTP and etcd ports have finished their requests, which they do within a bound.
pub(super) async fn stop_in_order(
    inbox: Inbox,
    listeners: Vec<JoinHandle<()>>,
    last_work: impl Future<Output = ()>,
) {
    inbox.stop.begun().await;
    inbox.bring(Event::HandOver).await;
    for listener in listeners {
        listener.await;
    }
    inbox.attendance.withdrawn().await;
    last_work.await;
    inbox.bring(Event::Shutdown).await;
}

impl<M: StateMachine> std::fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (id, http) = (self.id(), self.parts.http);
        f.debug_struct("Server").field("id", &id).field("http", &http).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Server<M> {
    pub(super) fn new(parts: Parts) -> Self {
        #[cfg(feature = "http")]
        if parts.http.is_some()
            && std::any::TypeId::of::<M>() == std::any::TypeId::of::<crate::store::Store>()
        {
            runtime::spawn(Typed::<crate::store::Store>::new(parts.port.clone()).end_orphans());
        }
        let on = Listeners::new(parts.port.id(), parts.feeds.clone());
        Self { port: Typed::new(parts.port.clone()), parts, on, seen: AtomicU64::new(0) }
    }

    /// Returns the server's id.
    #[must_use]
    pub fn id(&self) -> ServerId {
        self.parts.port.id()
    }

    /// Returns the address at which the server serves HTTP, if it does.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.parts.http
    }

    /// Returns the address at which the server serves the etcd API, if it does.
    #[must_use]
    pub fn etcd(&self) -> Option<SocketAddr> {
        self.parts.etcd
    }

    /// Returns the server's role and term, the leader, and the committed and applied indexes, as of
    /// a moment ago.
    #[must_use]
    pub fn state(&self) -> Status {
        self.parts.port.view().status
    }

    /// Returns the cluster as this server knows it now. Its members can be changed through it.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.parts.inbox.clone(), self.parts.port.view())
    }

    /// Submits a command, and returns its output once it is applied. The command has no session and
    /// is sent to a leader only once. If the reply is lost, it is therefore unknown whether the
    /// command had an effect.
    ///
    /// # Errors
    /// Returns an error if there is no reply within the server's
    /// [timeout](super::Builder::timeout). [`Error::outcome`] tells whether the command may have
    /// had an effect.
    pub async fn submit(&self, command: M::Command) -> Result<Reply<M::Output>, Error> {
        let timeout = self.parts.timeout;
        let port = Typed::<M>::new(self.port.own().await);
        let (answered, output) = port.operate(command, Caller::default(), timeout).await?;
        Ok(self.reply(&answered, output))
    }

    /// Turns tokens on, and returns the secret of the first one, which has all rights. Returns
    /// `None` if they are on already. The future waits for a leader as long as that takes.
    ///
    /// [`submit`](Self::submit) and [`query`](Self::query) never need a token.
    ///
    /// # Errors
    /// Returns an error if the server ends.
    pub fn enable_tokens(&self) -> impl Future<Output = Result<Option<String>, Error>> + use<M> {
        self.enable_tokens_with(None)
    }

    /// Works like [`enable_tokens`](Self::enable_tokens). If tokens were never on, the first one
    /// gets the given secret, which is not returned.
    pub fn enable_tokens_with(
        &self,
        secret: Option<&str>,
    ) -> impl Future<Output = Result<Option<String>, Error>> + use<M> {
        let (port, hash) = (self.parts.port.clone(), secret.map(crate::secret::hash));
        async move { Ok(port.enable_tokens(hash).await?) }
    }

    /// Returns, once there is a leader, whether [`enable_tokens_with`](Self::enable_tokens_with)
    /// would return a new secret now.
    #[doc(hidden)]
    pub fn needs_new_token(
        &self,
        is_supplied: bool,
    ) -> impl Future<Output = Result<bool, Error>> + use<M> {
        let port = self.parts.port.clone();
        async move { Ok(port.needs_new_token(is_supplied).await?) }
    }

    /// Returns whether the cluster needs tokens and has none, as after a move from etcd.
    #[must_use]
    pub fn lacks_first_token(&self) -> bool {
        self.parts.port.gate.table().0.is_unclaimed()
    }

    /// Runs a query with the given consistency. Even a sequential query sees everything that this
    /// server's `submit` and `query` have returned before.
    ///
    /// # Errors
    /// Returns an error if there is no reply within the server's
    /// [timeout](super::Builder::timeout).
    pub async fn query(
        &self,
        query: M::Query,
        consistency: Consistency,
    ) -> Result<Reply<M::Answer>, Error> {
        self.look(query, consistency, self.seen.load(Ordering::Acquire)).await
    }

    /// Runs a sequential query on a state that includes everything through `index`, such as the
    /// index of another server's reply.
    ///
    /// # Errors
    /// Returns an error if there is no reply within the server's
    /// [timeout](super::Builder::timeout).
    pub async fn query_at(&self, query: M::Query, index: Index) -> Result<Reply<M::Answer>, Error> {
        self.look(query, Consistency::Sequential, index).await
    }

    async fn look(
        &self,
        query: M::Query,
        consistency: Consistency,
        index: Index,
    ) -> Result<Reply<M::Answer>, Error> {
        let ask = Ask::Machine(M::Codec::encode(&query));
        drop(query);
        let read = Read { consistency, index, timeout: self.parts.timeout };
        let (answered, output) = Typed::<M>::answer(self.port.own().await.query(ask, read).await?)?;
        Ok(self.reply(&answered, output))
    }

    fn reply<T>(&self, answered: &Answered, output: T) -> Reply<T> {
        self.seen.fetch_max(answered.index, Ordering::AcqRel);
        Reply { output, index: answered.index, session: 0, consistency: answered.consistency }
    }

    /// Returns a channel of the events that this server sees from now on, about itself and the
    /// cluster: elections, and members that join, leave or change. The channel is closed when the
    /// server has ended, and when 1,024 events are unread.
    #[must_use]
    pub fn events(&self) -> Receiver<EngineEvent> {
        self.parts.feeds.listen()
    }

    /// Calls `f` with the role and the term whenever this server's role changes.
    ///
    /// All listeners are called on one thread of their own, in the order of the events, from now on
    /// until the server has ended. A slow listener delays the others, but never the server. When
    /// 1,024 events are waiting, further events are lost until the listeners have caught up, and
    /// the server logs this. A listener that panics is not called again.
    pub fn on_state_change(&self, mut f: impl FnMut(Role, Term) + Send + 'static) {
        self.on.add(move |event| {
            if let EngineEvent::Role { role, term, .. } = event {
                f(*role, *term);
            }
        });
    }

    /// Calls `f` with the leader and the term whenever this server first learns of a term's leader,
    /// or becomes leader itself. [`on_state_change`](Self::on_state_change) describes how listeners
    /// are called.
    pub fn on_leader(&self, mut f: impl FnMut(ServerId, Term) + Send + 'static) {
        let id = self.id();
        self.on.add(move |event| match event {
            EngineEvent::Leader { leader, term } => f(*leader, *term),
            EngineEvent::Role { role: Role::Leader, term, .. } => f(id, *term),
            _ => {}
        });
    }

    /// Calls `f` with the member and its type whenever a member has joined.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_join(&self, mut f: impl FnMut(ServerId, MemberType) + Send + 'static) {
        self.on.member(move |member, change| {
            if let crate::engine::MemberChange::Joined(member_type) = change {
                f(member, member_type);
            }
        });
    }

    /// Calls `f` with the member whenever one has left or was removed.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_leave(&self, mut f: impl FnMut(ServerId) + Send + 'static) {
        self.on.member(move |member, change| {
            if let crate::engine::MemberChange::Left = change {
                f(member);
            }
        });
    }

    /// Calls `f` with the member and its new type whenever a member's type has changed.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_type_change(&self, mut f: impl FnMut(ServerId, MemberType) + Send + 'static) {
        self.on.member(move |member, change| {
            if let crate::engine::MemberChange::Type(member_type) = change {
                f(member, member_type);
            }
        });
    }

    /// Calls `f` with the member and its status whenever a member stops or resumes responding.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_status_change(&self, mut f: impl FnMut(ServerId, MemberStatus) + Send + 'static) {
        self.on.member(move |member, change| {
            if let crate::engine::MemberChange::Status(status) = change {
                f(member, status);
            }
        });
    }

    /// Returns a handle that stops the server.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(self.parts.inbox.clone())
    }

    /// Returns a handle that tells how the server is, also to a thread that does not own it.
    #[must_use]
    pub fn probe(&self) -> Probe {
        Probe::new(self.parts.inbox.clone(), self.parts.port.views())
    }

    /// Removes the server from its cluster for good. It then stops by itself, and
    /// [`wait`](Self::wait) waits for that. Its storage cannot be used again.
    ///
    /// # Errors
    /// Returns an error if the others would have no quorum without this server, or if there is no
    /// leader for a minute.
    pub async fn leave(&self) -> Result<(), Error> {
        let begun = Instant::now();
        loop {
            let has_ended = self.parts.inbox.is_closed();
            let removed = match self.cluster().member(self.id()) {
                _ if self.parts.port.view().is_removed => return Ok(()),
                Some(me) => me.remove().await,
                // The removal is only logged, and another leader may replace it.
                None if has_ended || begun.elapsed() >= LEAVING => Err(Error::Unknown),
                None => {
                    runtime::sleep(PAUSE).await;
                    continue;
                }
            };
            let again = match removed {
                Ok(_) | Err(Error::Configuration(ConfigurationError::NotMember(_))) => {
                    return Ok(());
                }
                Err(
                    again @ (Error::Configuration(
                        ConfigurationError::Stale { .. } | ConfigurationError::Busy,
                    )
                    | Error::NoLeader
                    | Error::Overloaded),
                ) => again,
                Err(error) => return Err(error),
            };
            if begun.elapsed() >= LEAVING {
                return Err(again);
            }
            runtime::sleep(PAUSE).await;
        }
    }

    /// Stops the server in an orderly way, and waits until that is done. A leader hands over
    /// leadership, all callers get their replies, and everything is made durable. The cluster
    /// continues without the server, and takes it back when it is started again.
    ///
    /// Blocks the thread, so an async task should call this through `spawn_blocking`.
    ///
    /// # Errors
    /// Returns an error if the server had to stop by itself.
    pub fn shutdown(self) -> Result<(), ServerError> {
        self.stopper().stop();
        self.wait()
    }

    /// Waits until the server has stopped, for whatever reason.
    ///
    /// Blocks the thread, so an async task should call this through `spawn_blocking`.
    ///
    /// # Errors
    /// Returns an error if the server had to stop by itself.
    pub fn wait(self) -> Result<(), ServerError> {
        let Parts { driving, tasks, port, .. } = self.parts;
        let result = runtime::wait_for(async {
            let result = driving.await;
            // All callers have been answered. The HTTP server sends these replies and ends.
            let closing = async {
                for task in tasks {
                    task.await;
                }
            };
            let _ = runtime::timeout(CLOSING, closing).await;
            result
        });
        port.audit.iter().for_each(super::audit::Audit::drain);
        match result {
            Ok(result) => result.map_err(|stopped| ServerError::of_kind(stopped.kind(), &stopped)),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_string()));
                let text = text.unwrap_or_else(|| "unknown".into());
                Err(ServerError::new(format!(
                    "the server panicked, which is a bug of the server or of its state machine: \
                     {text}"
                )))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::Inspector;
    use crate::{Storage, store::Store, transport::LocalNetwork};

    /// Keeps an inbox from becoming empty until the channel is closed.
    fn refill(inbox: &Inbox, goes_on: async_channel::Sender<()>) {
        let same = inbox.clone();
        inbox.offer(Event::Inspect(Inspector(Box::new(move |_| {
            if goes_on.force_send(()).is_ok() {
                refill(&same, goes_on);
            }
        }))));
    }

    #[test]
    fn driver_whose_inbox_is_never_empty_lets_other_tasks_run() {
        let builder = Server::<Store>::builder(1).storage(Storage::Memory);
        let builder = builder.transport(LocalNetwork::new().host("a"));
        let server = builder.bootstrap([(1, "a")]).expect("it starts");
        let (goes_on, has_begun) = async_channel::bounded(1);
        refill(&server.parts.inbox, goes_on);
        has_begun.recv_blocking().expect("the driver runs");
        let other = runtime::spawn(async {
            for _ in 0..100 {
                runtime::yield_now().await;
            }
        });
        let ran = runtime::block_on(runtime::timeout(Duration::from_secs(60), other));
        drop(has_begun);
        server.shutdown().expect("it stops");
        assert_eq!(ran, Ok(()));
    }

    #[test]
    fn busy_server_is_stopped() {
        let (inbox, arriving) = Inbox::new();
        while inbox.offer(Event::Applied) {}
        runtime::spawn(stop_in_order(inbox.clone(), Vec::new(), async {}));
        Stopper(inbox).stop();
        let asked = async {
            while let Some(event) = arriving.next().await {
                if let Event::Shutdown = event {
                    return true;
                }
            }
            false
        };
        assert_eq!(runtime::block_on(runtime::timeout(Duration::from_secs(20), asked)), Ok(true));
    }
}
