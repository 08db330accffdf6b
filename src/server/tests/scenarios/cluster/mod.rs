//! The simulated cluster, with native clients and an operator.

mod calls;
mod clients;
mod operator;

use super::caller::Caller;
use crate::engine::machine::{MachineType, StateMachine};
use crate::engine::{self, MemberType, Options, Refusal, Reply, Role, ServerId};
use clients::Asker;
use copycat_client::wire::{ToClient, ToServer};
use copycat_sim::{News, Node};
use copycat_storage::{Disk, FileDisk, RamDisk};
use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// In microseconds, like all times here.
const MS: u64 = 1000;
/// The delay between a client and its server.
const NETWORK: u64 = 300;
/// The time limit of a request.
const TIMEOUT: u64 = 10_000 * MS;
/// The time after which an awaited condition is considered to fail.
const TIME_LIMIT: u64 = 120_000 * MS;

/// The storage of the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Mapped,
    Memory,
}

/// An event of a client.
pub(super) enum Event {
    Dial { client: usize, link: u64 },
    Frame { client: usize, link: u64, frame: ToServer },
    Received { client: usize, link: u64, frame: ToClient },
    Turn { client: usize },
}

type Servers = copycat_sim::Cluster<Arc<dyn Disk>, Asker, Event>;

pub(super) struct Cluster<M: StateMachine> {
    servers: Servers,
    level: Level,
    directory: PathBuf,
    pub(super) clients: Vec<Caller<M>>,
    /// Clients that are cut off from all servers.
    pub(super) cut: BTreeSet<usize>,
    /// The answer to the operator's last change.
    changed: Option<Result<Reply, Refusal>>,
}

impl<M: StateMachine> Deref for Cluster<M> {
    type Target = Servers;

    fn deref(&self) -> &Servers {
        &self.servers
    }
}

impl<M: StateMachine> DerefMut for Cluster<M> {
    fn deref_mut(&mut self) -> &mut Servers {
        &mut self.servers
    }
}

impl<M: StateMachine + Default> Cluster<M> {
    /// Creates and starts servers with the numbers from 1.
    pub(super) fn new(level: Level, servers: u64) -> Self {
        Self::with(level, servers, u64::MAX)
    }

    /// Works like [`new`](Self::new), with servers that take a snapshot after this many bytes.
    pub(super) fn with(level: Level, servers: u64, snapshot_bytes: u64) -> Self {
        static STAGES: AtomicU64 = AtomicU64::new(0);
        let number = STAGES.fetch_add(1, Ordering::Relaxed);
        let directory =
            std::env::temp_dir().join(format!("copycat-scenario-{}-{number}", std::process::id()));
        let _ = std::fs::remove_dir_all(&directory);
        let options = Options { snapshot_bytes, ..Options::default() };
        let empty = |id| Self::empty(level, &directory, (id, id * 11), options.clone());
        let servers = Servers::new(1, (1..=servers).map(empty).collect());
        Self { servers, level, directory, clients: Vec::new(), cut: BTreeSet::new(), changed: None }
    }

    /// Returns a server with an empty disk.
    fn empty(
        level: Level,
        directory: &Path,
        (id, identity): (ServerId, u64),
        options: Options,
    ) -> Node<Arc<dyn Disk>, Asker> {
        let path = directory.join(identity.to_string());
        let disk: Arc<dyn Disk> = match level {
            Level::Memory => Arc::new(RamDisk::new(64 << 20)),
            Level::Mapped => Arc::new(FileDisk::open(&path).expect("a directory")),
        };
        let node = Node::new(id, disk, options, MachineType::new(M::default));
        Node { identity, segment_size: copycat_storage::MIN_SEGMENT, ..node }
    }

    /// Ends a server at once. Data that it has not flushed is still there, because its files are
    /// mapped.
    pub(super) fn kill(&mut self, id: ServerId) {
        self.servers.kill(id);
        self.drop_clients(id);
    }

    /// Ends a server in an orderly way, and waits for that.
    pub(super) fn stop(&mut self, id: ServerId) {
        self.servers.stop(id);
        self.until("it has stopped", |s| !s.node(id).is_up());
    }

    fn drop_clients(&mut self, id: ServerId) {
        for client in 0..self.clients.len() {
            if self.clients[client].connection == Some(id) {
                self.clients[client].disconnect();
                self.dial(client, NETWORK);
            }
        }
    }

    /// Waits for a leader that can serve, and returns it.
    pub(super) fn leader(&mut self) -> ServerId {
        let leads = |s: &Self| {
            s.running().find(|&id| {
                let status = s.engine(id).status();
                status.role == Role::Leader && status.ready && status.applied == status.last_index
            })
        };
        self.until("somebody leads", |s| leads(s).is_some());
        leads(self).expect("as was seen")
    }

    /// Returns a follower.
    pub(super) fn follower(&mut self) -> ServerId {
        let leader = self.leader();
        self.running().find(|&id| id != leader).expect("several servers")
    }

    /// Advances time by `ms` milliseconds.
    pub(super) fn wait(&mut self, ms: u64) {
        let end = self.time + ms * MS;
        while self.step(end) {}
    }

    /// Advances time until the condition holds.
    ///
    /// # Panics
    /// Panics if that takes too long.
    pub(super) fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = self.time + TIME_LIMIT;
        while !holds(self) {
            assert!(self.step(end), "timed out: {what}; {:#?}", self.states());
        }
    }

    fn states(&self) -> Vec<engine::Status> {
        self.running().map(|id| self.engine(id).status()).collect()
    }

    /// Waits until all servers that keep the state have the same one.
    pub(super) fn agree(&mut self) {
        let same = |s: &Self| {
            let keeps = |status: &engine::Status| status.member_type != Some(MemberType::Reserve);
            let mut states =
                s.states().into_iter().filter(keeps).map(|status| (status.applied, status.digest));
            let first = states.next();
            states.all(|state| Some(state) == first)
        };
        self.until("all have the same state", same);
    }

    /// Handles the next news. Returns false if there is none until `end`.
    fn step(&mut self, end: u64) -> bool {
        match self.servers.next(end) {
            None => return false,
            Some(News::Due(event)) => self.handle(event),
            Some(News::Answer(Asker::Operator, result)) => self.changed = Some(result),
            Some(News::Answer(Asker::Client { client, link, id }, result)) => {
                let frame = ToClient::Reply { id, result };
                self.schedule(NETWORK, Event::Received { client, link, frame });
            }
            Some(News::Turned(at)) => self.push(at),
            Some(News::Stopped(id)) => self.drop_clients(id),
            Some(News::Failed(id, fatal)) => panic!("server {id}: {fatal}"),
        }
        true
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Dial { client, link } if self.clients[client].link == link => {
                self.connect(client);
            }
            Event::Frame { client, link, frame } if self.clients[client].link == link => {
                if !self.cut.contains(&client) {
                    self.arrive(client, frame);
                }
            }
            Event::Received { client, link, frame } if self.clients[client].link == link => {
                if !self.cut.contains(&client) {
                    let now = self.now().monotonic;
                    self.clients[client].core.receive(now, frame);
                    self.turn(client);
                }
            }
            Event::Turn { client } => self.turn(client),
            Event::Dial { .. } | Event::Frame { .. } | Event::Received { .. } => {}
        }
    }
}

impl<M: StateMachine> Drop for Cluster<M> {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
