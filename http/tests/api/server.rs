//! Real servers for single tests, with their disks and their network in memory, and HTTP on
//! loopback.

use crate::calls::Calls;
use crate::client::until;
use async_std::task::block_on;
use copycat_engine::machine::{MachineType, StateMachine};
use copycat_http::Machine;
use copycat_listener::HttpConfig;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Kind, Setting};
use copycat_server::{FrontEnds, Node, Running, Settings, Storage};
use copycat_store::Store;
use copycat_transport::LocalNetwork;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

/// The budget of the history. The default follows the data, by entries that no test has asked for.
/// It differs from that of a new store, so the leader logs it once.
pub(crate) const HISTORY_BYTES: u64 = 50 << 20;

/// Returns the name of a server's host in its network, which is also its peer address.
pub(crate) fn host(id: u64) -> String {
    format!("s{id}")
}

/// Returns the settings of a member. Server 1 founds the cluster, and any other joins it.
pub(crate) fn member(id: u64, network: &LocalNetwork) -> Settings {
    let mut settings = Settings {
        has_store: true,
        storage: Some(Storage::Memory),
        // The memory of a file is allocated at once, which takes longer than most tests.
        segment_size: 2 << 20,
        snapshot_bytes: Some(1 << 30),
        available_memory: Some(4 << 30),
        transport: Arc::new(network.host(&host(id))),
        peer: Some(host(id)),
        http: Some("127.0.0.1:0".into()),
        ..Settings::new(id)
    };
    settings.given.set(Setting::LargestEntry, 3 << 19);
    settings.given.set(Setting::ElectionTimeout, 200);
    match id {
        1 => settings.bootstrap.push((1, host(1))),
        _ => settings.join.push(host(1)),
    }
    settings
}

/// Returns the settings of a cluster of one server.
pub(crate) fn alone() -> Settings {
    member(1, &LocalNetwork::new())
}

/// Returns the settings of one of two founders. Neither has a leader until both run.
pub(crate) fn founder(id: u64, network: &LocalNetwork) -> Settings {
    let bootstrap = vec![(1, host(1)), (2, host(2))];
    Settings { bootstrap, join: Vec::new(), ..member(id, network) }
}

/// A running server. Dropping it stops the server.
pub(crate) struct Server {
    pub(crate) node: Arc<Node>,
    pub(crate) address: SocketAddr,
    pub(crate) has_keys: bool,
    pub(crate) calls: OnceLock<Arc<Mutex<Calls>>>,
    running: Mutex<Option<Running>>,
    /// The last index of the log when the test got the server.
    start_index: u64,
}

impl Server {
    /// Starts a cluster of one server.
    pub(crate) fn start(config: HttpConfig) -> Self {
        Self::with(alone(), config)
    }

    /// Starts a server with keys and locks, and waits until it has logged the entries of its start.
    /// Each further entry then comes from the test.
    pub(crate) fn with(settings: Settings, config: HttpConfig) -> Self {
        let server = Self::unready(settings, config);
        // The last of them sets the budget of the history.
        until("the server is set up", || server.kinds().contains(&Kind::Command));
        server.ready()
    }

    /// Starts a server with keys and locks, and waits for nothing.
    pub(crate) fn unready(settings: Settings, config: HttpConfig) -> Self {
        let store = MachineType::new(|| Store::with_changes(HISTORY_BYTES));
        Self::launch(settings, store, Machine::Keys, config)
    }

    /// Starts a cluster of one server with another state machine.
    pub(crate) fn of_machine<M: StateMachine + Default>() -> Self {
        let settings = Settings { has_store: false, ..alone() };
        let machine = MachineType::new(M::default);
        Self::launch(settings, machine, Machine::as_json::<M>(), HttpConfig::default()).ready()
    }

    fn launch(settings: Settings, state: MachineType, api: Machine, config: HttpConfig) -> Self {
        let has_keys = settings.has_store;
        let http = Box::new(move |socket, node| copycat_http::start(socket, node, api, config));
        let front_ends = FrontEnds { http: Some(http), etcd: None };
        let running = copycat_server::start(settings, state, front_ends).expect("it starts");
        Self {
            node: running.node.clone(),
            address: running.http.expect("it serves HTTP"),
            has_keys,
            calls: OnceLock::new(),
            running: Mutex::new(Some(running)),
            start_index: 0,
        }
    }

    fn ready(mut self) -> Self {
        until("the server is ready", || {
            let status = self.node.status();
            self.node.is_ready() && self.node.is_open() && status.applied == status.last_index
        });
        self.start_index = self.node.status().last_index;
        self
    }

    /// Returns the kinds of the log's entries since the start.
    fn kinds(&self) -> Vec<Kind> {
        let entries = block_on(self.node.entries(self.start_index + 1, u64::MAX, u64::MAX));
        entries.expect("the log").iter().filter_map(|entry| Kind::from_byte(entry.kind)).collect()
    }

    /// Returns the number of entries that requests have added to the log.
    pub(crate) fn logged(&self) -> usize {
        self.kinds().into_iter().filter(|&kind| kind != Kind::Tick).count()
    }

    /// Returns the current term, as a header has it.
    pub(crate) fn term(&self) -> String {
        self.node.status().term.to_string()
    }

    /// Returns how much of a limit is in use.
    pub(crate) fn used(&self, limit: Limit) -> u64 {
        let of_node = || block_on(self.node.limits()).into_iter().find(|used| used.limit == limit);
        self.node.meter().usage(limit).or_else(of_node).expect("it is in force").used
    }

    /// Returns the number of requests that wait for a key, a lock or events.
    pub(crate) fn waiting(&self) -> u64 {
        self.used(Limit::Waiters)
    }

    /// Tells the server to stop.
    pub(crate) fn stop(&self) {
        if let Some(running) = &*self.running.lock().expect("no panic") {
            running.stopper().stop();
        }
    }

    /// Waits until the server has stopped.
    pub(crate) fn wait(&self) {
        let running = self.running.lock().expect("no panic").take();
        running.expect("it runs").wait().expect("no error");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

pub(crate) fn server() -> Server {
    Server::start(HttpConfig::default())
}

/// Starts a cluster of two voters. The first one leads. `change` adjusts the settings of each.
pub(crate) fn pair(network: &LocalNetwork, change: impl Fn(&mut Settings)) -> [Server; 2] {
    let pair = [1, 2].map(|id| {
        let mut settings = member(id, network);
        // A busy machine must not cause an election.
        settings.given.set(Setting::ElectionTimeout, 2000);
        change(&mut settings);
        Server::with(settings, HttpConfig::default())
    });
    for server in &pair {
        until("both vote, and know each other", || {
            let members = server.node.cluster().members;
            members.len() == 2
                && members.iter().all(|one| one.member_type == "active" && one.http.is_some())
        });
    }
    pair
}
