//! The builder of a server: its storage, its addresses and its limits.
//!
//! It collects settings, and opens nothing until `bootstrap`, `join` or another method that starts
//! the server is called.

mod etcd;
#[cfg(feature = "http")]
mod http;

use super::Server;
use copycat_client::wire;
use copycat_engine::machine::{MachineType, StateMachine};
use copycat_engine::{MemberType, NamedSettings, ServerId, Setting};
use copycat_server::{Durability, FrontEnds, Pods, Restorer, ServerError, Settings, Storage};
use copycat_store::{CHANGES_BYTES, Store};
use copycat_tls::Tls;
use copycat_transport::Transport;
use std::any::TypeId;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A builder that configures and starts a server. See [`Server::builder`].
///
/// A storage is required, and [`join`](Self::join) also requires a peer address. Everything else
/// has a default.
#[must_use = "it starts by `bootstrap` or `join`"]
pub struct Builder<M: StateMachine> {
    settings: Settings,
    machine: MachineType,
    is_default_store: bool,
    #[cfg(feature = "http")]
    http: http::Http,
    etcd_progress_interval: Option<Duration>,
    of: PhantomData<fn() -> M>,
}

impl<M: StateMachine + Default> Server<M> {
    /// Returns a builder for the server with this id in its cluster. Ids start at 1. An id must
    /// never be reused for another server.
    pub fn builder(id: ServerId) -> Builder<M> {
        let is_default_store = TypeId::of::<M>() == TypeId::of::<Store>();
        Builder { is_default_store, ..Self::builder_with(id, M::default) }
    }
}

impl<M: StateMachine> Server<M> {
    /// Returns a builder like [`Server::builder`], for a state machine that `make` creates in its
    /// initial state. This state must be the same on each server and in each call.
    pub fn builder_with(id: ServerId, make: impl Fn() -> M + Send + Sync + 'static) -> Builder<M> {
        Builder::new(id, MachineType::new(make))
    }
}

impl<M: StateMachine> std::fmt::Debug for Builder<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Builder").field(&self.settings).finish()
    }
}

impl<M: StateMachine> Builder<M> {
    pub(super) fn new(id: ServerId, machine: MachineType) -> Self {
        let has_store = TypeId::of::<M>() == TypeId::of::<Store>();
        let settings = Settings { has_store, ..Settings::new(id) };
        Self {
            settings,
            machine,
            is_default_store: false,
            #[cfg(feature = "http")]
            http: http::Http::new::<M>(),
            etcd_progress_interval: None,
            of: PhantomData,
        }
    }

    pub(super) fn with(mut self, set: impl FnOnce(&mut Settings)) -> Self {
        set(&mut self.settings);
        self
    }

    /// Sets the place where the server keeps its data.
    pub fn storage(self, storage: Storage) -> Self {
        self.with(|s| s.storage = Some(storage))
    }

    /// Sets the maximum size of the data of a server in [memory](Storage::Memory), in bytes. The
    /// default is 1 GiB. The limit covers the log files, of which there are always two, and the
    /// snapshots. When too little is left for these, client writes are refused as with a full disk.
    pub fn memory_limit(self, bytes: u64) -> Self {
        self.with(|s| s.memory = bytes)
    }

    /// Sets the point at which a write counts as durable. The default is when it is on the disks of
    /// a majority.
    pub fn durability(self, durability: Durability) -> Self {
        self.with(|s| s.durability = durability)
    }

    /// Sets the size of a log file in bytes, a multiple of 4,096. The default is 32 MiB. The files
    /// are made larger if the largest entry that the cluster allows would not fit.
    pub fn segment_size(self, bytes: u32) -> Self {
        self.with(|s| s.segment_size = bytes)
    }

    /// Sets the number of bytes of log entries after which a snapshot is taken. The default is half
    /// a segment. Large snapshots wait for more, and those of a log that grows fast for a second.
    pub fn snapshot_bytes(self, bytes: u64) -> Self {
        self.with(|s| s.snapshot_bytes = Some(bytes))
    }

    /// Sets the transport for connections between servers and from native clients. The default is
    /// TCP.
    pub fn transport(self, transport: impl Transport) -> Self {
        self.with(|s| s.transport = Arc::new(transport))
    }

    /// Uses TLS on all ports, on top of the transport. Other servers must then show certificates
    /// that name them. Without TLS, anybody who reaches the peer address can act as a member.
    ///
    /// ```no_run
    /// # use copycat::{Server, Tls, TlsFiles, store::Store};
    /// let builder = Server::<Store>::builder(1).tls(Tls::server(TlsFiles::server("certs"))?);
    /// # Ok::<(), copycat::TlsError>(())
    /// ```
    pub fn tls(self, tls: Tls) -> Self {
        self.with(|s| s.tls = Some(tls))
    }

    /// Allows addresses that other machines can reach without protection. Otherwise, the server
    /// starts at them only with [`tls`](Self::tls), and with [tokens](Self::await_tokens) or client
    /// certificates. Use this only if the network or the transport keeps strangers out.
    pub fn insecure(self) -> Self {
        self.with(|s| s.insecure = true)
    }

    /// Sets the address at which peers reach the server. The default is its address in the list of
    /// [`bootstrap`](Self::bootstrap).
    pub fn peer_address(self, address: impl Into<String>) -> Self {
        self.with(|s| s.peer = Some(address.into()))
    }

    /// Sets the peer address that other servers are given. The default is the server's address in
    /// the list of [`bootstrap`](Self::bootstrap), or [`peer_address`](Self::peer_address) if it
    /// joins. The two differ behind a name, a proxy or a port mapping.
    pub fn advertise_peer(self, address: impl Into<String>) -> Self {
        self.with(|s| s.advertise_peer = Some(address.into()))
    }

    /// Sets the address for native clients. By default they use the peer address. If this address
    /// is set, clients at the peer address are redirected to it. With an unspecified host
    /// (`0.0.0.0:9700`), they keep the host under which they know the peer address.
    pub fn client_address(self, address: impl Into<String>) -> Self {
        self.with(|s| s.client = Some(address.into()))
    }

    /// Sets the memory for the long requests of all native clients together, in bytes: at least 8
    /// MiB. The default is 64 MiB. Beyond it, requests wait.
    pub fn client_bytes_in(self, bytes: usize) -> Self {
        self.with(|s| s.client_bytes_in = bytes.max(wire::REQUEST_LIMIT as usize))
    }

    /// Sets the memory for the replies and events that native clients have not accepted yet, in
    /// bytes. The default is 64 MiB. Beyond it, long events wait, and queries with long replies are
    /// refused. Clients repeat them.
    pub fn client_bytes_out(self, bytes: usize) -> Self {
        self.with(|s| s.client_bytes_out = bytes)
    }

    /// Sets the election timeout, 50 ms to 1 minute in whole milliseconds. The default is 500 ms. A
    /// follower that does not hear from its leader waits between one and two times this long before
    /// it asks for votes.
    ///
    /// This is a cluster setting, as are [`largest_entry`](Self::largest_entry),
    /// [`session_answers`](Self::session_answers) and [`session_events`](Self::session_events). The
    /// value given here applies to the first start of a cluster and must be the same on all of its
    /// servers. Later, the setting is changed by a request (`PUT /v1/cluster/settings`). A server
    /// that is started with a value other than the one in force refuses to start. A server that is
    /// started without a value uses the one in force.
    pub fn election_timeout(self, timeout: Duration) -> Self {
        self.with(|s| s.given.set_time(Setting::ElectionTimeout, timeout))
    }

    /// Sets the maximum size of a log entry in bytes, and thus roughly of a command: 16 KiB to 28
    /// MiB. The default is 8 MiB. This is a cluster setting: see
    /// [`election_timeout`](Self::election_timeout).
    pub fn largest_entry(self, bytes: u64) -> Self {
        self.with(|s| s.given.set(Setting::LargestEntry, bytes))
    }

    /// Sets whether the state machine gets its own thread. Enable this if applying an entry may
    /// take longer than a small part of the election timeout. Heartbeats and votes then do not wait
    /// for the state machine, only requests that need its state do. Otherwise entries are applied
    /// where they are committed, which is faster.
    pub fn machine_thread(self, own: bool) -> Self {
        self.with(|s| s.machine_thread = own)
    }

    /// Sets the timeout of [`Server::submit`] and [`Server::query`]. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with(|s| s.timeout = timeout)
    }

    /// Sets whether this server, while it is the leader, replaces members that it cannot reach with
    /// members that are kept ready for this.
    pub fn auto_replace(self, replace: bool) -> Self {
        self.with(|s| s.auto_replace = replace)
    }

    /// Sets whether automatic replacement may promote this server. It may by default.
    pub fn auto_promote(self, allowed: bool) -> Self {
        self.with(|s| s.auto_promote = allowed)
    }

    /// Names the zone of this server: the servers that may fail together with it. A name has up to
    /// 63 letters, digits, dots, dashes and underscores.
    pub fn zone(self, name: impl Into<String>) -> Self {
        self.with(|s| s.zone = name.into())
    }

    /// Keeps the cluster at a feature level after an upgrade, so that it can go back to the release
    /// before. This server does not raise the level while it leads, and no leader finalizes a
    /// higher one while it runs. A level below 7 counts as 7.
    pub fn hold_level(self, level: u32) -> Self {
        self.with(|s| s.hold_level = level)
    }

    /// Sets whether this server votes at once although its directory is a copy. By default, it
    /// first catches up with a leader, unless every voter takes part in the election. Trusting a
    /// copy whose original has run since can lose acknowledged writes.
    pub fn trust_copy(self, trust: bool) -> Self {
        self.with(|s| s.trust_copy = trust)
    }

    /// Sets the memory that the server may use, in bytes. By default, this is the lowest of the
    /// process's cgroup limit, its resource limits and the machine's RAM. The store refuses to grow
    /// beyond a quarter of the smallest voter's memory.
    pub fn available_memory(mut self, bytes: u64) -> Self {
        self.settings.available_memory = Some(bytes);
        self
    }

    /// Sets the maximum number of replies that a session may leave unacknowledged. At the limit,
    /// its new commands are refused. The default is 1,024. This is a cluster setting: see
    /// [`election_timeout`](Self::election_timeout).
    pub fn session_answers(self, most: usize) -> Self {
        self.with(|s| s.given.set(Setting::SessionAnswers, most as u64))
    }

    /// Sets the maximum number of events that a session may leave unacknowledged. A session that
    /// exceeds it is ended, unless the state machine condenses its events. The default is 16,384.
    /// This is a cluster setting: see [`election_timeout`](Self::election_timeout).
    pub fn session_events(self, most: u64) -> Self {
        self.with(|s| s.given.set(Setting::SessionEvents, most))
    }

    /// Sets the maximum size of the [events](Self::session_events) that a session may leave
    /// unacknowledged, in bytes. The default is 8 MiB. This is a cluster setting, too.
    pub fn session_event_bytes(self, bytes: u64) -> Self {
        self.with(|s| s.given.set(Setting::SessionEventBytes, bytes))
    }

    /// Sets the time for which the reply to a request with an idempotency key is kept. A repeat of
    /// the request is recognised during this time. After that the key counts as new. The default is
    /// 10 minutes. This is a cluster setting: see [`election_timeout`](Self::election_timeout).
    pub fn idempotency_window(self, window: Duration) -> Self {
        self.with(|s| s.given.set_time(Setting::IdempotencyWindow, window))
    }

    /// Replaces all cluster settings that were given so far.
    pub fn cluster_settings(self, given: NamedSettings) -> Self {
        self.with(|s| s.given = given)
    }

    /// Sets whether the server refuses all clients until tokens are on. Together with
    /// [`Server::enable_tokens`], this leaves no moment in which a new cluster is open.
    pub fn await_tokens(self, closed: bool) -> Self {
        self.with(|s| s.await_tokens = closed)
    }

    /// Sets the maximum number of connections that one token may have to this server. The default
    /// is 4,096.
    pub fn connections_per_token(self, most: usize) -> Self {
        self.with(|s| s.token_connections = most)
    }

    /// Appends one line of JSON to this file for each mutation and refusal of this server's
    /// clients.
    pub fn audit(self, file: impl Into<PathBuf>) -> Self {
        self.with(|s| s.audit = Some(file.into()))
    }

    /// Also logs which client is given the value of which key under this prefix. Each call adds a
    /// prefix. It needs [`audit`](Self::audit) and the store.
    pub fn audit_reads(self, prefix: impl Into<String>) -> Self {
        self.with(|s| s.audit_reads.push(prefix.into()))
    }

    /// Sets the member type that the server gets when it joins. The default is active. The server
    /// enters as passive or reserve. If it is to vote, it becomes a voter once it has caught up.
    pub fn member_type(self, member_type: MemberType) -> Self {
        self.with(|s| s.member_type = member_type)
    }

    /// Starts the server as one of the first members of a cluster. `members` lists all of them with
    /// their peer addresses and must be the same on each. If the storage already belongs to a
    /// cluster, the server continues in that cluster, whatever the list says, so this call also
    /// restarts a server. The list then helps it to find members that have moved.
    ///
    /// Blocks until the server runs. It serves requests as soon as a leader is known. An empty
    /// server refuses to start, or stops, at the signs of an earlier cluster, unless you have
    /// called [`allow_new_cluster`](crate::server::allow_new_cluster).
    ///
    /// # Errors
    /// Returns an error if an address or the storage cannot be used, or if the list is wrong. It is
    /// one line that says what to do.
    pub fn bootstrap(
        self,
        members: impl IntoIterator<Item = (ServerId, impl Into<String>)>,
    ) -> Result<Server<M>, ServerError> {
        let members = members.into_iter().map(|(id, at)| (id, at.into())).collect();
        self.with(|s| s.bootstrap = members).start()
    }

    /// Starts the server as a new member of a running cluster. It asks the given peer addresses
    /// until one of them admits it. If the storage already belongs to a cluster, the server
    /// continues in that cluster without asking, so this call also restarts a server.
    ///
    /// Blocks until the server runs, which requires that it was admitted.
    ///
    /// # Errors
    /// Returns an error if the server is refused, if it finds no member that can admit it for a
    /// minute, or if an address or the storage cannot be used.
    pub fn join(
        self,
        addresses: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Server<M>, ServerError> {
        let addresses: Vec<String> = addresses.into_iter().map(Into::into).collect();
        if addresses.is_empty() {
            return Err(ServerError::new("no address of a member to join is given"));
        }
        self.with(|s| s.join = addresses).start()
    }

    /// Starts the server as one of several pods that are started alike. Server 1 founds a cluster
    /// if all `others` are empty, after calling `restore`. Any other empty server joins, in place
    /// of its former self if it has one.
    ///
    /// # Errors
    /// Returns an error if neither is possible for 20 minutes, or if an address or the storage
    /// cannot be used.
    pub fn among_pods(
        mut self,
        others: BTreeMap<ServerId, String>,
        restore: Option<impl Fn() -> Result<(), String> + Send + Sync + 'static>,
    ) -> Result<Server<M>, ServerError> {
        // A repair asks these addresses.
        self.settings.join = others.values().cloned().collect();
        let restore = restore.map(|restore| Arc::new(restore) as Restorer);
        self.with(|s| s.pods = Some(Pods { others, restore })).start()
    }

    fn start(mut self) -> Result<Server<M>, ServerError> {
        // A history that follows the machine's memory could fill such a storage by itself.
        if self.is_default_store && matches!(self.settings.storage, Some(Storage::Memory)) {
            self.machine = MachineType::new(|| Store::with_changes(CHANGES_BYTES));
        }
        let front_ends = FrontEnds {
            #[cfg(feature = "etcd")]
            etcd: Some(self.etcd_front_end()),
            #[cfg(not(feature = "etcd"))]
            etcd: None,
            #[cfg(feature = "http")]
            http: Some(self.http.front_end(&self.settings)),
            #[cfg(not(feature = "http"))]
            http: None,
        };
        let timeout = self.settings.timeout;
        let running = copycat_server::start(self.settings, self.machine, front_ends)?;
        Ok(Server::new(running, timeout))
    }
}
