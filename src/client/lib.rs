//! The native client: one session on a cluster of any state machine, over one connection to one of
//! its servers.
//!
//! Its `core` decides without I/O, a task drives that over the connection, and the handles only
//! pass operations to the task. The crate touches no server and no disk, apart from the files of
//! its token and certificates.
//!
//! ```no_run
//! use copycat::client::{Client, Consistency, Keys};
//! # async fn example() -> Result<(), copycat::client::Error> {
//! let keys = Keys::connect(["127.0.0.1:9700", "127.0.0.1:9701"]).await?;
//! keys.put("greeting", "hello").await?;
//! let found = keys.get("greeting", Consistency::Sequential).await?;
//! let guard = keys.lock("leader").await?;
//! println!("{found:?}, fenced by {}", guard.token());
//! guard.unlock().await?;
//! keys.client().close().await;
//! # Ok(())
//! # }
//! ```
//!
//! [`Client`] works with any [`StateMachine`]. [`Keys`] is the product's own API on top of it, and
//! [`blocking`] is for programs without an async runtime. All clones of a client share its session.
//!
//! # Guarantees
//! - Operations complete in the order of their submission, however many are in progress. A query
//!   sees every command that was submitted before it, and never an older state than an earlier
//!   answer did. It may also see commands submitted after it.
//! - Commands are numbered, and sent again under the same number when a server or a leader is lost,
//!   so each is applied once. Only the loss of a session leaves some with an unknown outcome
//!   ([`Error::Unknown`]).
//! - Events arrive once each and in order. At one index, the command's answer comes first, then its
//!   events, then queries.
//!
//! Dropping a future stops the wait, but does not take a submitted operation back.

pub mod blocking;
// The server shares these three with the client. Programs do not use them.
#[doc(hidden)]
pub mod core;
#[doc(hidden)]
pub mod reply;
#[doc(hidden)]
pub mod wire;
// The command line shares this one.
#[doc(hidden)]
pub mod jwt;

mod connection_errors;
mod credential;
mod events;
mod history;
mod keys;
mod link;
mod locks;
mod observer;
mod session_sharing;
mod shared;
mod state;
mod strategy;
mod task;
mod token_function;
mod updates;
mod watch;

use copycat_engine as engine;
use copycat_store as store;

pub use crate::engine::Consistency;
pub use crate::reply::{Error, Lost, Outcome, Reply};
pub use events::{Event, Events, Subscription};
pub use keys::{Delete, Keys, List, Page, Put, Transaction, Written};
pub use locks::{Lock, LockGuard};
pub use observer::Observer;
pub use state::State;
pub use strategy::{ConnectionStrategy, RecoveryStrategy, ServerSelection};
pub use updates::Add;
pub use watch::{Change, Watch};

use self::core::{Answered, Operation, Settings};
use crate::engine::machine::{Codec, StateMachine, decode_output, decode_query_output};
use crate::engine::{ServerId, SessionId};
use crate::reply::TIMEOUT;
use async_channel::Sender;
use connection_errors::ConnectionErrors;
use copycat_protocol::access::secret::Secret;
use copycat_runtime::timeout;
use copycat_tls::Tls;
use copycat_transport::{Tcp, Transport, secured};
use credential::Credential;
use link::Search;
use session_sharing::{Locks, Watches};
use shared::Shared;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use task::{Submission, Task};
use token_function::TokenFunction;

/// The number of submissions that may be queued for the client's task. Beyond that, callers wait.
const SUBMISSIONS: usize = 1024;
/// The longest name of a session, in bytes.
const NAME: usize = 255;

/// The settings of a client that [`connect`](Self::connect) creates.
#[derive(Clone, Debug)]
pub struct Builder<M> {
    servers: Vec<String>,
    name: String,
    token: Option<Credential>,
    session_timeout: Duration,
    lock_delay: Duration,
    connection: ConnectionStrategy,
    recovery: RecoveryStrategy,
    selection: ServerSelection,
    timeout: Duration,
    transport: Arc<dyn Transport>,
    tls: Option<Tls>,
    insecure: bool,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Builder<M> {
    /// Sets the name of the session, as shown in `/v1/sessions`: at most 255 bytes, empty by
    /// default.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the secret of the client's token, for a cluster whose tokens are on. The token needs
    /// the right to have sessions. If it is revoked or expires, the client is closed.
    #[must_use]
    pub fn token(mut self, secret: impl Into<String>) -> Self {
        self.token = Some(Credential::Given(Secret(secret.into())));
        self
    }

    /// Takes the [token](Self::token), or a JWT, from a file that is read for each connection. The
    /// session then outlasts rotations and renewals.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<std::path::PathBuf>) -> Self {
        self.token = Some(Credential::File(path.into()));
        self
    }

    /// Takes the [token](Self::token), or a JWT, from a function. It is called again shortly before
    /// a JWT ends and after a refusal, at most once a second, and has 30 s to return. Its errors
    /// are logged, so they should not contain a secret.
    ///
    /// ```no_run
    /// # use copycat::{Client, store::Store};
    /// # async fn fetch_jwt() -> std::io::Result<String> { Ok(String::new()) }
    /// let builder = Client::<Store>::builder(["127.0.0.1:9700"]).token_function(fetch_jwt);
    /// ```
    #[must_use]
    pub fn token_function<F, E>(mut self, function: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: std::fmt::Display,
    {
        self.token = Some(Credential::Function(Arc::new(TokenFunction::new(function))));
        self
    }

    /// Lets the [token](Self::token) go to other machines without [`tls`](Self::tls), where the
    /// network can read it.
    #[must_use]
    pub fn insecure(mut self) -> Self {
        self.insecure = true;
        self
    }

    /// Sets how long the session lives without a keep-alive: 30 s by default. Servers limit this to
    /// a value between 1 s and 24 h.
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }

    /// Sets for how long the session's locks are given to nobody if it expires: 0 by default, at
    /// most 24 h. This protects what they guard from a client that does not know yet that it has
    /// lost them. Locks that are released, or whose client is closed, are free at once.
    #[must_use]
    pub fn lock_delay(mut self, delay: Duration) -> Self {
        self.lock_delay = delay;
        self
    }

    /// Sets how the client retries when it reaches no server.
    #[must_use]
    pub fn connection_strategy(mut self, strategy: ConnectionStrategy) -> Self {
        self.connection = strategy;
        self
    }

    /// Sets the reaction to the loss of the session.
    #[must_use]
    pub fn recovery_strategy(mut self, strategy: RecoveryStrategy) -> Self {
        self.recovery = strategy;
        self
    }

    /// Sets which servers the client prefers.
    #[must_use]
    pub fn server_selection(mut self, selection: ServerSelection) -> Self {
        self.selection = selection;
        self
    }

    /// Sets the timeout of [`connect`](Self::connect) and of each operation: 30 s by default. See
    /// [`Client::with_timeout`].
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the transport for connections: TCP by default.
    #[must_use]
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Arc::new(transport);
        self
    }

    /// Uses TLS on top of the transport. The certificate of a server must name the host at which it
    /// is dialed.
    ///
    /// ```no_run
    /// # use copycat::{Client, Tls, TlsFiles, store::Store};
    /// let tls = Tls::client(TlsFiles::ca("certs/ca.crt"))?;
    /// let builder = Client::<Store>::builder(["10.0.0.1:9700"]).tls(tls);
    /// # Ok::<(), copycat::TlsError>(())
    /// ```
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Connects, and registers a session. Each cause of a failed attempt is logged as a WARN.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] with the last cause if this takes longer than the timeout, or
    /// if no server is reachable and the connection strategy allows no further attempt. Returns the
    /// same error at once if the session's name is too long.
    pub async fn connect(self) -> Result<Client<M>, Error> {
        Ok(self.connect_with_events().await?.0)
    }

    /// Connects, and returns all events of the session, too. A later call of [`Client::events`] may
    /// miss the first ones, such as those of [`StateMachine::register`].
    ///
    /// # Errors
    /// See [`connect`](Self::connect).
    pub async fn connect_with_events(self) -> Result<(Client<M>, Events<M>), Error> {
        let length = self.name.len();
        if length > NAME {
            let why = format!("the session's name has {length} bytes: give at most {NAME}");
            return Err(Error::Unreachable(why));
        }
        if let Some(token) = &self.token {
            token.current().await.map_err(|e| match token {
                Credential::Given(_) => {
                    Error::Access(copycat_protocol::access::AccessError::BadToken)
                }
                Credential::File(_) | Credential::Function(_) => Error::Unreachable(e.to_string()),
            })?;
        }
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce)
            .map_err(|e| Error::Unreachable(format!("no random numbers: {e}")))?;
        let settings = Settings {
            timeout: self.session_timeout,
            name: self.name,
            lock_delay: self.lock_delay,
            recover: self.recovery == RecoveryStrategy::Recover,
            nonce: u128::from_le_bytes(nonce),
        };
        let errors = ConnectionErrors::default();
        let search = Search {
            keeps_token_local: self.token.is_some() && self.tls.is_none() && !self.insecure,
            transport: secured::dialing(self.transport, self.tls),
            token: self.token,
            seeds: self.servers,
            cluster: wire::Cluster::default(),
            strategy: self.connection,
            selection: self.selection,
            left: None,
            session_timeout: self.session_timeout,
            errors: errors.clone(),
        };
        let (submissions, submitted) = async_channel::bounded(SUBMISSIONS);
        let (nudge, nudges) = async_channel::bounded(1);
        let shared = Arc::new(Shared::new(nudge));
        let task = Task::new(settings, search, shared.clone(), submitted, nudges);
        let client = Client {
            inner: Arc::new(Inner {
                submissions,
                shared,
                locks: Locks::default(),
                releases: Locks::default(),
                watches: Watches::default(),
            }),
            timeout: self.timeout,
            machine: PhantomData,
        };
        let (_, states) = client.states();
        let events = client.events();
        let running = async_std::task::spawn(task.run());
        let connected = async {
            while let Ok(state) = states.recv().await {
                if state == State::Connected {
                    return true;
                }
            }
            false
        };
        match timeout(self.timeout, connected).await {
            Ok(true) => Ok((client, events)),
            Ok(false) => Err(running.await),
            // The task ends with its last handle.
            Err(_) => Err(Error::Unreachable(
                errors.last().unwrap_or_else(|| "no server answered in time".into()),
            )),
        }
    }
}

#[derive(Debug)]
struct Inner {
    submissions: Sender<Submission>,
    shared: Arc<Shared>,
    locks: Locks,
    /// Each is held while a lock of its name is released in the background.
    releases: Locks,
    watches: Watches,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // A task with no capacity for operations does not read the channel, and would miss its end.
        self.submissions.close();
        self.shared.wake_task();
    }
}

/// A session on a cluster that runs the state machine `M`.
///
/// Dropping the last clone leaves the session to time out. [`close`](Self::close) ends it at once.
#[derive(Debug)]
pub struct Client<M: StateMachine> {
    inner: Arc<Inner>,
    timeout: Duration,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Clone for Client<M> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), timeout: self.timeout, machine: PhantomData }
    }
}

impl<M: StateMachine> Client<M> {
    /// Returns a builder for a client of the cluster that these servers belong to. Each address is
    /// the one that the server's peers dial, or the one given with `--client`. Some servers are
    /// enough: the client learns the others.
    pub fn builder(servers: impl IntoIterator<Item = impl Into<String>>) -> Builder<M> {
        Builder {
            servers: servers.into_iter().map(Into::into).collect(),
            name: String::new(),
            token: None,
            session_timeout: Duration::from_secs(30),
            lock_delay: Duration::ZERO,
            connection: ConnectionStrategy::default(),
            recovery: RecoveryStrategy::default(),
            selection: ServerSelection::default(),
            timeout: TIMEOUT,
            transport: Arc::new(Tcp),
            tls: None,
            insecure: false,
            machine: PhantomData,
        }
    }

    /// Returns the same client with another timeout for the operations through this handle.
    ///
    /// A command that takes longer fails with [`Error::Timeout`], but may still be applied.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Logs and applies a command, once, and returns its output.
    ///
    /// Commands are submitted in the order in which these futures are first polled, as long as no
    /// more than 1,024 operations (or 16 MiB of them) are outstanding. Beyond that, the future
    /// waits for capacity.
    ///
    /// # Errors
    /// Fails if the command gets no answer. [`Error::outcome`] tells whether it may have been
    /// applied. If no server is reachable, the call waits until its timeout.
    pub async fn submit(&self, command: M::Command) -> Result<Reply<M::Output>, Error> {
        let operation = Self::operation(&command);
        drop(command);
        let Answered { session, index, output, consistency, .. } = self.operate(operation).await?;
        // The command was applied, even if its output cannot be decoded.
        let output = decode_output::<M>(&output).ok_or(Error::Unexpected)?;
        Ok(Reply { output, index, session, consistency })
    }

    /// Runs a query on a state that includes everything this client has seen.
    ///
    /// # Errors
    /// Fails if the query gets no answer. If no server is reachable, the call waits until its
    /// timeout.
    pub async fn query(
        &self,
        query: M::Query,
        consistency: Consistency,
    ) -> Result<Reply<M::Answer>, Error> {
        let operation = Operation::Query { consistency, bytes: M::Codec::encode(&query) };
        drop(query);
        let Answered { session, index, output, consistency, .. } = self.operate(operation).await?;
        let output = decode_query_output::<M>(&output).ok_or(Error::Malformed)?;
        Ok(Reply { output, index, session, consistency })
    }

    fn operation(command: &M::Command) -> Operation {
        Operation::Command { mode: M::mode(command) as u8, bytes: M::Codec::encode(command) }
    }

    async fn operate(&self, operation: Operation) -> Result<Answered, Error> {
        let (Operation::Command { bytes, .. } | Operation::Query { bytes, .. }) = &operation;
        if bytes.len() > wire::OPERATION_LIMIT {
            return Err(Error::TooLarge);
        }
        let changes = matches!(operation, Operation::Command { .. });
        let (reply, answer) = async_channel::bounded(1);
        let mut outcome = Outcome::NotApplied;
        let call = async {
            self.inner
                .submissions
                .send(Submission::Operate(operation, reply))
                .await
                .map_err(|_| self.inner.shared.closed())?;
            if changes {
                outcome = Outcome::Unknown;
            }
            answer.recv().await.unwrap_or_else(|_| Err(self.inner.shared.closed()))
        };
        timeout(self.timeout, call).await.unwrap_or(Err(Error::Timeout(outcome)))
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> State {
        self.inner.shared.state()
    }

    /// Returns the session, if one is open.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        Some(self.inner.shared.session()).filter(|&session| session != 0)
    }

    /// Returns the members as last reported by the connected server: each server's id and its
    /// address for clients.
    #[must_use]
    pub fn members(&self) -> Vec<(ServerId, String)> {
        self.inner.shared.cluster().members
    }

    /// Returns the leader as last reported by the connected server.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        self.inner.shared.cluster().leader
    }

    /// Gives up the session, if one is open, and registers a new one. Commands that were sent in
    /// the old session and not answered fail with an unknown outcome. Commands that were not sent
    /// yet move to the new session. This also works after the session was lost under
    /// [`RecoveryStrategy::Close`].
    ///
    /// # Errors
    /// Fails if the client is closed, or after the timeout. The client goes on trying then.
    pub async fn recover(&self) -> Result<SessionId, Error> {
        let old = self.inner.shared.session();
        let mut receiver = self.events();
        self.inner.shared.ask_to_recover();
        let opened = async {
            loop {
                match receiver.receive().await {
                    Some(events::Notification::Open(session)) if session != old => {
                        return Ok(session);
                    }
                    Some(_) => {}
                    None => return Err(Error::Closed),
                }
            }
        };
        timeout(self.timeout, opened).await.unwrap_or(Err(Error::Timeout(Outcome::Unknown)))
    }

    /// Ends the session once all submitted operations are complete, and then the client. The
    /// session's locks are released and its ephemeral keys deleted. This takes at most 5 s: if the
    /// cluster is not reached until then, the session is left to time out.
    pub async fn close(&self) {
        let (_, states) = self.states();
        // The time runs from now on. The submission waits for its turn behind submitted operations.
        self.inner.shared.ask_to_close();
        // An error means that the client has ended or is about to.
        let _ = self.inner.submissions.send(Submission::Close).await;
        while states.recv().await.is_ok() {}
    }
}
