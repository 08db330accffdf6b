//! A server inside a program: its calls, its events, and its end.

use async_channel::Receiver;
use copycat_client::{Error, Reply};
use copycat_engine::machine::StateMachine;
use copycat_engine::{
    Consistency, Event as EngineEvent, Index, MemberChange, MemberStatus, MemberType, Role,
    ServerId, Status, Term,
};
use copycat_protocol::access::secret;
use copycat_protocol::{Caller, Read, Reply as Answered};
use copycat_server::node::Typed;
use copycat_server::{Cluster, Probe, Running, ServerError, Stopper};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A server of a cluster that replicates the state machine `M`.
///
/// It runs on the threads of async-std until it is shut down, leaves its cluster, or has to stop.
/// Dropping this handle does not stop it.
pub struct Server<M: StateMachine> {
    running: Running,
    node: Typed<M>,
    /// The timeout of a call.
    timeout: Duration,
    /// The highest index in a reply.
    seen: AtomicU64,
}

impl<M: StateMachine> std::fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let id = self.id();
        let http = self.running.http;
        f.debug_struct("Server").field("id", &id).field("http", &http).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Server<M> {
    pub(super) fn new(running: Running, timeout: Duration) -> Self {
        Self { node: Typed::new(running.node.clone()), running, timeout, seen: AtomicU64::new(0) }
    }

    /// Returns the server's id.
    #[must_use]
    pub fn id(&self) -> ServerId {
        self.node.id()
    }

    /// Returns the address at which the server serves HTTP, if it does.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.running.http
    }

    /// Returns the address at which the server serves the etcd API, if it does.
    #[must_use]
    pub fn etcd(&self) -> Option<SocketAddr> {
        self.running.etcd
    }

    /// Returns the server's role and term, the leader, and the committed and applied indexes, as of
    /// a moment ago.
    #[must_use]
    pub fn state(&self) -> Status {
        self.node.status()
    }

    /// Returns the cluster as this server knows it now. Its members can be changed through it.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        self.running.cluster()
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
        let timeout = self.timeout;
        let node = Typed::<M>::new(self.node.own().await);
        let (answered, output) = node.operate(command, Caller::default(), timeout).await?;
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
        let node = self.running.node.clone();
        let hash = secret.map(secret::hash);
        async move { Ok(node.enable_tokens(hash).await?) }
    }

    /// Returns, once there is a leader, whether [`enable_tokens_with`](Self::enable_tokens_with)
    /// would return a new secret now.
    #[doc(hidden)]
    pub fn needs_new_token(
        &self,
        is_supplied: bool,
    ) -> impl Future<Output = Result<bool, Error>> + use<M> {
        let node = self.running.node.clone();
        async move { Ok(node.needs_new_token(is_supplied).await?) }
    }

    /// Returns whether the cluster needs tokens and has none, as after a move from etcd.
    #[must_use]
    pub fn lacks_first_token(&self) -> bool {
        self.node.table().0.is_unclaimed()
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
        self.query_from(query, consistency, self.seen.load(Ordering::Acquire)).await
    }

    /// Runs a sequential query on a state that includes everything through `index`, such as the
    /// index of another server's reply.
    ///
    /// # Errors
    /// Returns an error if there is no reply within the server's
    /// [timeout](super::Builder::timeout).
    pub async fn query_at(&self, query: M::Query, index: Index) -> Result<Reply<M::Answer>, Error> {
        self.query_from(query, Consistency::Sequential, index).await
    }

    async fn query_from(
        &self,
        query: M::Query,
        consistency: Consistency,
        index: Index,
    ) -> Result<Reply<M::Answer>, Error> {
        let read = Read { consistency, index, timeout: self.timeout };
        let (answered, output) =
            Typed::<M>::new(self.node.own().await).ask_for(query, read).await?;
        Ok(self.reply(&answered, output))
    }

    fn reply<T>(&self, answered: &Answered, output: T) -> Reply<T> {
        self.seen.fetch_max(answered.index, Ordering::AcqRel);
        Reply::new(output, answered.index, answered.consistency)
    }

    /// Returns a channel of the events that this server sees from now on, about itself and the
    /// cluster: elections, and members that join, leave or change. The channel is closed when the
    /// server has ended, and when 1,024 events are unread.
    #[must_use]
    pub fn events(&self) -> Receiver<EngineEvent> {
        self.running.events()
    }

    /// Calls `f` with the role and the term whenever this server's role changes.
    ///
    /// All listeners are called on one thread of their own, in the order of the events, from now on
    /// until the server has ended. A slow listener delays the others, but never the server. When
    /// 1,024 events are waiting, further events are lost until the listeners have caught up, and
    /// the server logs this. A listener that panics is not called again.
    pub fn on_state_change(&self, mut f: impl FnMut(Role, Term) + Send + 'static) {
        self.running.listeners.add(move |event| {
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
        self.running.listeners.add(move |event| match event {
            EngineEvent::Leader { leader, term } => f(*leader, *term),
            EngineEvent::Role { role: Role::Leader, term, .. } => f(id, *term),
            _ => {}
        });
    }

    /// Calls `f` with the member and its type whenever a member has joined.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_join(&self, mut f: impl FnMut(ServerId, MemberType) + Send + 'static) {
        self.running.listeners.member(move |member, change| {
            if let MemberChange::Joined(member_type) = change {
                f(member, member_type);
            }
        });
    }

    /// Calls `f` with the member whenever one has left or was removed.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_leave(&self, mut f: impl FnMut(ServerId) + Send + 'static) {
        self.running.listeners.member(move |member, change| {
            if let MemberChange::Left = change {
                f(member);
            }
        });
    }

    /// Calls `f` with the member and its new type whenever a member's type has changed.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_type_change(&self, mut f: impl FnMut(ServerId, MemberType) + Send + 'static) {
        self.running.listeners.member(move |member, change| {
            if let MemberChange::Type(member_type) = change {
                f(member, member_type);
            }
        });
    }

    /// Calls `f` with the member and its status whenever a member stops or resumes responding.
    /// [`on_state_change`](Self::on_state_change) describes how listeners are called.
    pub fn on_status_change(&self, mut f: impl FnMut(ServerId, MemberStatus) + Send + 'static) {
        self.running.listeners.member(move |member, change| {
            if let MemberChange::Status(status) = change {
                f(member, status);
            }
        });
    }

    /// Returns a handle that stops the server.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        self.running.stopper()
    }

    /// Returns a handle that tells how the server is, also to a thread that does not own it.
    #[must_use]
    pub fn probe(&self) -> Probe {
        self.running.probe()
    }

    /// Removes the server from its cluster for good. It then stops by itself, and
    /// [`wait`](Self::wait) waits for that. Its storage cannot be used again.
    ///
    /// # Errors
    /// Returns an error if the others would have no quorum without this server, or if there is no
    /// leader for a minute.
    pub async fn leave(&self) -> Result<(), Error> {
        self.running.leave().await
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
        self.running.wait()
    }
}
