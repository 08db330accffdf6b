//! The start of a server: its storage, its addresses, its cluster and its threads.
//!
//! The addresses are bound before any file is created, so a start at a port in use leaves no trace.
//! This module creates the parts of a server and connects them, and has no role once the driver
//! runs.

pub(crate) mod data_directory;
pub(crate) mod founding;
pub(crate) mod front_ends;
mod migration;
pub(crate) mod parallel;
mod pods;
pub(crate) mod settings;

use crate::access_cache::AccessCache;
use crate::audit::Audit;
use crate::backup_schedule;
use crate::changes::{self, ChangeFeed};
use crate::clock;
use crate::descriptors::Descriptors;
use crate::disk::flusher::Flusher;
use crate::disk::open::{self as disks, CreatedDirectories, OpenedStorage, random, storage_name};
use crate::disk::worker::Worker;
use crate::driver::machine::MachineThread;
use crate::driver::settings::{Flags, differing};
use crate::driver::{self, Driver, Wiring};
use crate::durability;
use crate::engine::machine::MachineType;
use crate::engine::record_join;
use crate::engine::{
    Configuration, ConfigurationError, Engine, Fatal, Index, LARGEST_ENTRY, LEVEL, decode,
};
use crate::event_listeners::EventListeners;
use crate::inbox::{Event, Inbox};
use crate::memory::MemoryLimit;
use crate::monitor::feed::Feeds;
use crate::monitor::view::{View, Views};
use crate::monitor::watchdog::Watchdog;
use crate::native::Clients;
use crate::node::{Node, Parts, Typed, add_restored_token, maintain_tokens};
use crate::peer::greeting::Me;
use crate::peer::{InboundPeers, Links, PeerContext, join, listen};
use crate::running::{Running, stop_in_order};
use crate::store::Store;
use crate::waiters::Waiters;
use crate::{ServerError, ServerErrorKind};
use async_std::net::TcpListener;
use copycat_runtime as runtime;
use copycat_storage::Storage;
use copycat_tls::Tls;
use copycat_transport::{Listener, secured};
use front_ends::{EtcdSockets, FrontEnds};
use settings::Settings;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn no_thread(error: &io::Error) -> ServerError {
    ServerError::new(format!("cannot start a thread: {error}"))
}

/// The maximum size of an entry that the engine writes by itself, in bytes: keep-alives of many
/// sessions.
const OWN_ENTRY: u64 = 48 * 1024;

/// The listeners at the addresses of a server.
struct Ports {
    http: Option<(TcpListener, SocketAddr)>,
    etcd: Option<(TcpListener, SocketAddr)>,
    etcd_metrics: Option<TcpListener>,
    peer: Box<dyn Listener>,
    client: Option<Box<dyn Listener>>,
}

impl Ports {
    fn open(settings: &Settings, peer: &str) -> Result<Self, ServerError> {
        let tcp = |what, at: &String| {
            let bound = runtime::block_on(TcpListener::bind(at));
            listening(what, at, bound.and_then(|l| l.local_addr().map(|local| (l, local))))
        };
        let http = settings.http.as_ref().map(|at| tcp("the HTTP address", at)).transpose()?;
        let etcd = settings.etcd.as_ref().map(|at| tcp("the etcd address", at)).transpose()?;
        let metrics = settings.etcd_metrics.as_ref().map(|at| tcp("the etcd metrics address", at));
        let etcd_metrics = metrics.transpose()?.map(|(listener, _)| listener);
        let bind = |what, at| listening(what, at, runtime::block_on(settings.transport.listen(at)));
        let client = settings.client.as_ref().map(|at| bind("the client address", at)).transpose();
        Ok(Self {
            http,
            etcd,
            etcd_metrics,
            peer: bind("the peer address", peer)?,
            client: client?,
        })
    }

    /// Returns an address that other machines can reach, among those for clients and this one.
    fn public(&self, native: Option<&dyn Listener>) -> Option<SocketAddr> {
        let native = self.client.as_deref().into_iter().chain(native);
        let web = self.http.iter().chain(&self.etcd).map(|&(_, at)| at);
        native.flat_map(|it| it.address().parse()).chain(web).find(|at| !at.ip().is_loopback())
    }

    /// Fails if other machines can reach one of the addresses that give access to data.
    fn require_loopback(&self) -> Result<(), ServerError> {
        let Some(open) = self.public(Some(&*self.peer)) else { return Ok(()) };
        let text = format!(
            "{open} is reachable from other machines: give the builder `tls`, use a loopback \
             address, or call `insecure`"
        );
        Err(ServerError::of_kind(ServerErrorKind::Parameters, text))
    }

    /// Returns true if only stored tokens could keep clients on other machines out.
    fn is_open_to_all(&self, settings: &Settings) -> bool {
        let shared = self.client.is_none().then_some(&*self.peer);
        let is_guarded = settings.tls.as_ref().is_some_and(Tls::requires_clients);
        !settings.insecure && !settings.await_tokens && !is_guarded && self.public(shared).is_some()
    }
}

/// Returns the error of a server that has TLS, but would let every client in.
pub fn exposed() -> ServerError {
    let text = "other machines can reach this server, and TLS alone lets every client in: require \
                tokens with --auth and --admin-token-file, or client certificates with \
                --tls-require-client, or pass --insecure";
    ServerError::of_kind(ServerErrorKind::Parameters, text)
}

/// Converts a failure to listen into a message that says what to do.
fn listening<T>(what: &str, address: &str, result: io::Result<T>) -> Result<T, ServerError> {
    result.map_err(|e| {
        let hint = match e.kind() {
            io::ErrorKind::AddrInUse => {
                "another process listens there: stop it, or choose another port"
            }
            io::ErrorKind::InvalidInput => "give HOST:PORT, such as 127.0.0.1:8700",
            _ => "choose an address of this machine",
        };
        ServerError::new(format!("cannot listen on {what} {address}: {e}; {hint}"))
    })
}

/// Returns the address at which peers reach this server: the one that is set, or the one in the
/// bootstrap list.
fn peer_address(settings: &Settings) -> Result<String, ServerError> {
    let id = settings.id;
    let listed =
        settings.bootstrap.iter().find(|(listed, _)| *listed == id).map(|(_, at)| at.clone());
    if settings.join.is_empty() && settings.pods.is_none() && listed.is_none() {
        return Err(ServerError::new(format!(
            "--bootstrap does not list server {id} itself: add it"
        )));
    }
    let address = settings.peer.clone().or(listed);
    address.ok_or_else(|| {
        ServerError::new(format!("server {id} has no peer address: a server that joins needs one"))
    })
}

/// Returns the peer address that other servers are given.
fn advertised_peer_address(settings: &Settings, peer: &str) -> Result<String, ServerError> {
    let listed = settings.bootstrap.iter().find(|(id, _)| *id == settings.id).map(|(_, at)| at);
    let peer_advertised = settings.advertise_peer.as_ref().or(listed).map_or(peer, String::as_str);
    if peer_advertised.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_unspecified()) {
        return Err(ServerError::new(format!(
            "other servers would be given the peer address {peer_advertised}, which is not \
             dialable: advertise another one"
        )));
    }
    Ok(peer_advertised.to_string())
}

/// Returns the HTTP address for clients. A wildcard is replaced by the host at which peers reach
/// this server.
fn advertised_http_address(bound: SocketAddr, peer: &str) -> String {
    match peer.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

/// Makes the server dial with TLS if it has certificates. `peer_advertised` is its peer address for
/// others.
fn secure(settings: &mut Settings, peer_advertised: &str) -> Result<(), ServerError> {
    if let Some(tls) = &settings.tls {
        let named = tls.require_member(settings.id, peer_advertised);
        named.map_err(|e| ServerError::of_kind(ServerErrorKind::Parameters, e))?;
    }
    settings.transport = secured::dialing(settings.transport.clone(), settings.tls.clone());
    Ok(())
}

/// Logs the server, its version, its cluster, its data and its addresses. The end of the log shows
/// an older copy of a whole directory, which nothing in it can tell from the original.
fn log_start(settings: &Settings, me: &Me, http: Option<SocketAddr>, storage: &Storage) {
    let cluster = storage.meta().cluster;
    let last = storage.last_index();
    let cluster = if cluster == 0 {
        "of no cluster yet".to_string()
    } else {
        format!("of cluster {cluster:032x}")
    };
    let others = |here: &str, peer_advertised: &str| {
        if here == peer_advertised {
            String::new()
        } else {
            format!(" (for others {peer_advertised})")
        }
    };
    let peer = settings.peer.as_deref().unwrap_or_default();
    let http = http.map(|at| at.to_string());
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    let http = http.map_or_else(String::new, |at| {
        format!(", HTTP at {scheme}://{at}{}", others(&at, &me.http))
    });
    let client = settings.client.as_deref().unwrap_or(peer);
    tracing::info!(
        "copycat {} (commit {}), server {}, {cluster}: data in {} through entry {last}{http}, \
         peers at {peer}{}, native clients at {client}, durability {}",
        env!("CARGO_PKG_VERSION"),
        crate::COMMIT.unwrap_or("unknown"),
        settings.id,
        storage_name(settings),
        others(peer, &me.peer),
        settings.durability
    );
    disks::check_permissions(settings, storage);
}

/// Joins a cluster, if the server is to and its storage knows none. What the storage knows takes
/// precedence over the start parameters. Returns the configuration that has just admitted the
/// server, and the index of its entry.
fn enter(
    settings: &Settings,
    me: &Me,
    listener: &dyn Listener,
    storage: &mut Storage,
    created: &mut CreatedDirectories,
) -> Result<Option<(Index, Configuration)>, ServerError> {
    if !storage.configuration().is_empty() {
        let known = decode::<(Index, Configuration)>(storage.configuration());
        let (_, known) = known.map_err(|e| {
            ServerError::new(format!("{}: configuration: {e}", storage_name(settings)))
        })?;
        if known.has_removed(me.identity) {
            let text = format!(
                "{} was removed from its cluster: start with an empty directory and --join to take \
                 the server back",
                storage_name(settings)
            );
            return Err(ServerError::of_kind(ServerErrorKind::Removed, text));
        }
        return Ok(None);
    }
    if settings.pods.is_some() {
        return Ok(None);
    }
    if !settings.bootstrap.is_empty() {
        founding::check(settings, me, listener, storage, created)?;
    }
    if settings.join.is_empty() || storage.last_index() > 0 {
        return Ok(None);
    }
    join(
        me,
        &*settings.transport,
        listener,
        settings.tls.as_ref(),
        &settings.join,
        settings.member_type,
    )
    .map(Some)
    .map_err(ServerError::new)
}

/// Lets flags replace the settings of a backup until the restored cluster has begun.
fn override_restored_settings(settings: &Settings, storage: &mut Storage) {
    if let Ok((index, mut known)) = decode::<(Index, Configuration)>(storage.configuration())
        && known.cluster == 0
        && let Some(old) = known.settings.filter(|old| settings.given.differs_from(old).is_some())
    {
        known.settings = Some(old.with(&settings.given));
        storage.set_configuration(crate::engine::encode(&(index, known)));
    }
}

/// Makes the log's files large enough for the largest entry. Its size comes from the cluster
/// settings that the storage knows, or from this server's own.
fn fit_segments(settings: &Settings, own: &crate::engine::Settings, storage: &mut Storage) {
    let known = decode::<(Index, Configuration)>(storage.configuration())
        .ok()
        .and_then(|(_, known)| known.settings);
    let largest = known
        .map_or(own.largest_entry, |known| known.largest_entry)
        .clamp(OWN_ENTRY, LARGEST_ENTRY);
    let asked = storage.options().segment_size;
    if storage.fit(usize::try_from(largest).unwrap_or(usize::MAX))
        && storage.options().segment_size > asked
    {
        tracing::warn!(
            "server {}: new log files have {} bytes, not the {asked} of --segment-size: an entry \
             may have {largest} bytes; raise --segment-size",
            settings.id,
            storage.options().segment_size
        );
    }
}

/// Handles and logs the possible loss of acknowledged writes. The engine knows by now whether this
/// server is alone.
fn lose_unflushed(settings: &Settings, engine: &mut Engine) -> Result<(), ServerError> {
    let is_alone = |c: &Configuration| c.voters().eq([settings.id]);
    let alone = is_alone(engine.configuration()) && is_alone(engine.committed_configuration());
    let mut meta = engine.storage().meta().clone();
    let warning = durability::after_power_loss(&mut meta, alone, engine.storage().last_index());
    engine.storage_mut().set_meta(meta);
    tracing::warn!("server {}: {}: {warning}", settings.id, storage_name(settings));
    if alone && let Err(e) = durability::skip_lost_indexes(engine, clock::now()) {
        let text =
            format!("{}: cannot skip the indexes of the lost writes: {e}", storage_name(settings));
        if engine.storage().has_failed() {
            return Err(ServerError::new(text));
        }
        tracing::warn!(
            "server {}: {text}; if you use fencing tokens, stop it and run copycat recover",
            settings.id
        );
    }
    Ok(())
}

/// The interval at which voters get entries that no commit waits for. A stall of another member's
/// disk or process delays requests by up to this time.
const APPEND_PACE: Duration = Duration::from_millis(4);
/// The interval at which passive members get entries that no request waits for. Sequential reads
/// there may be that much older.
const FEED_PACE: Duration = Duration::from_millis(20);

/// Creates the engine on this storage, and the cache of the tokens in it.
fn engine(
    settings: &Settings,
    initial: &Configuration,
    opened: OpenedStorage,
    machine: &MachineType,
    memory: Option<u64>,
) -> Result<(Engine, AccessCache), ServerError> {
    copycat_protocol::layout::check_zone(&settings.zone)
        .map_err(|why| ServerError::of_kind(ServerErrorKind::Parameters, why.to_string()))?;
    let mut own = crate::engine::Settings::default();
    own.sessions = memory.map_or(own.sessions, copycat_protocol::settings::sessions_for);
    own.auto_sessions = memory.is_some();
    let own = own.with(&settings.given);
    let mut options = crate::engine::Options::with_settings(own);
    options.append_pace = APPEND_PACE;
    options.feed_pace = FEED_PACE;
    options.auto_replace = settings.auto_replace;
    options.hold_level = settings.hold_level;
    options.install_threads = parallel::on_each;
    options.lent_effort = crate::engine::machine::GREAT_EFFORT;
    options.machine_thread = settings.machine_thread;
    options.snapshot_bytes =
        settings.snapshot_bytes.unwrap_or(u64::from(settings.segment_size) / 2);
    let seed = random()?;
    let disk = opened.storage.disk().clone();
    let start = |mut storage: Storage| {
        override_restored_settings(settings, &mut storage);
        fit_segments(settings, &own, &mut storage);
        let options = options.clone();
        let now = clock::now();
        let machine = machine.clone();
        let mut engine =
            Engine::new(settings.id, options, seed, now, storage, machine, initial.clone())?;
        engine.offset_sessions();
        engine.set_zone(settings.zone.clone(), !settings.auto_promote);
        Ok((engine.logged_access()?, engine))
    };
    let OpenedStorage { storage, mut unflushed, .. } = opened;
    let engine = match start(storage) {
        // Found only now, when the start reads the entries that it needs.
        Err(Fatal::Corrupt(damage)) => {
            let again = disks::reopen(settings, disk, &damage)?;
            unflushed = again.unflushed;
            start(again.storage)
        }
        started => started,
    };
    let (access, mut engine) =
        engine.map_err(|e| ServerError::new(format!("{}: {e}", storage_name(settings))))?;
    let committed = engine.committed_configuration();
    let current = engine.configuration();
    if let Some(line) = differing(&settings.given, committed, current) {
        let text = format!("server {}: {line}", settings.id);
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    let largest = engine.settings().largest_entry;
    if let Some(bytes) = settings.etcd_request_bytes.filter(|&bytes| bytes as u64 > largest) {
        let text = format!(
            "--etcd-request-bytes {bytes} is above the cluster's largest entry of {largest} bytes: \
             lower it, or raise --largest-entry"
        );
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if unflushed {
        lose_unflushed(settings, &mut engine)?;
    }
    engine.read_elsewhere();
    let most = match &settings.storage {
        // This disk is memory, and the large values must not take more of that than small ones may.
        Some(crate::Storage::Memory) => memory.map(|bytes| bytes / 2),
        _ => crate::descriptors::most_log_bytes(engine.storage().options().segment_size),
    };
    most.into_iter().for_each(|bytes| engine.limit_capacity(bytes));
    if !initial.members.is_empty() && !engine.configuration().same_members(initial) {
        tracing::warn!(
            "server {}: {} knows other members or addresses than --bootstrap lists: the members \
             that it knows are in force, and it looks for them at both addresses; correct the list \
             if the change is intended",
            settings.id,
            storage_name(settings)
        );
    }
    Ok((engine, AccessCache::new(access, settings.await_tokens, settings.token_connections)))
}

/// Opens the audit log, if there is one.
fn audit(settings: &Settings) -> Result<Option<Audit>, ServerError> {
    let Some(path) = &settings.audit else { return Ok(None) };
    let failed = |e| ServerError::new(format!("cannot open the audit log {}: {e}", path.display()));
    Audit::start(settings.id, path.clone(), &settings.audit_reads).map(Some).map_err(failed)
}

/// Starts a server: opens its storage, binds its addresses, joins its cluster.
///
/// # Errors
/// Returns one line that says what to do.
pub fn start(
    mut settings: Settings,
    machine: MachineType,
    front_ends: FrontEnds,
) -> Result<Running, ServerError> {
    if settings.etcd.is_some() && front_ends.etcd.is_none() {
        let text = "this build has no etcd API: enable the Cargo feature `etcd`";
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if settings.etcd_metrics.is_some() && settings.etcd.is_none() {
        let text = "`etcd_metrics_address` needs an etcd port: also call `etcd_address`";
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if !settings.audit_reads.is_empty() && settings.audit.is_none() {
        let text = "`audit_reads` needs an audit log: also call `audit`";
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if !settings.audit_reads.is_empty() && !settings.has_store {
        let text = "`audit_reads` needs the keys of the store, which this state machine lacks";
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if let Some(setting) = settings.given.out_of_range() {
        return Err(ServerError::new(ConfigurationError::OutOfRange(setting)));
    }
    // A vote for server 0 is recorded as none, so it could be given twice.
    if settings.id == 0 || settings.bootstrap.iter().any(|(id, _)| *id == 0) {
        return Err(ServerError::new("0 is not a valid server id: the first is 1"));
    }
    data_directory::check(&settings)?;
    let peer = peer_address(&settings)?;
    let peer_advertised = advertised_peer_address(&settings, &peer)?;
    settings.peer = Some(peer.clone());
    secure(&mut settings, &peer_advertised)?;
    let initial = |of: &Settings| Configuration::bootstrap(of.bootstrap.iter().cloned());
    // Before anything is created, so that a start at a port in use leaves no trace.
    let ports = Ports::open(&settings, &peer)?;
    if settings.tls.is_none() && !settings.insecure {
        ports.require_loopback()?;
    }
    migration::check(&settings, &peer_advertised)?;
    let audit = audit(&settings)?;
    pods::clear_unfinished_restore(&settings)?;
    let mut created = CreatedDirectories::of(&settings);
    if created.is_wiped && !settings.bootstrap.is_empty() {
        let evidence = "it holds nothing but LOCK, so the files of an earlier start are gone";
        return Err(founding::refusal(&settings, evidence));
    }
    let mut opened = disks::open(&settings, &mut created)?;
    if created.is_wiped && settings.pods.is_some() {
        founding::bar(&mut opened.storage, &mut created)?;
    }
    let is_exposed = ports.is_open_to_all(&settings);
    let is_joining = !settings.join.is_empty() && settings.pods.is_none();
    if is_exposed && !is_joining && opened.storage.opened().fresh {
        return Err(exposed());
    }
    let http = ports.http.as_ref().map(|&(_, at)| at);
    let reachable = http.map(|at| advertised_http_address(at, &peer_advertised));
    let advertised = settings.advertise_http.clone().or(reachable).unwrap_or_default();
    let id = settings.id;
    let identity = opened.storage.meta().identity;
    let given = settings.given.clone();
    // Restored servers must not form a cluster with others, or with servers restored from another
    // backup.
    let digest = initial(&settings).digest() ^ opened.storage.meta().origin;
    let mut me =
        Me { id, identity, digest, http: advertised.clone(), peer: peer_advertised, given };
    log_start(&settings, &me, http, &opened.storage);
    let joined = enter(&settings, &me, &*ports.peer, &mut opened.storage, &mut created)?;
    let (mut opened, admitted) =
        pods::enter(&mut settings, &mut me, &*ports.peer, opened, &mut created)?;
    let identity = me.identity;
    // From here on, other servers may know this directory.
    created.keep();
    if let Some((index, configuration)) = joined.or(admitted) {
        record_join(&mut opened.storage, index, &configuration).map_err(|e| {
            ServerError::new(format!(
                "{}: cannot store the configuration: {e}",
                storage_name(&settings)
            ))
        })?;
    }
    founding::require_unbarred(&settings, &opened.storage)?;
    // A server without a log learns the tokens from its leader.
    settings.await_tokens |= is_exposed && opened.storage.last_index() == 0 && is_joining;
    let cluster = opened.storage.meta().cluster;
    let stamp = opened.stamp.take();
    let memory = MemoryLimit::new(settings.available_memory);
    let mut machine = machine;
    machine.limit_memory(memory.hard());
    let (engine, access_cache) =
        engine(&settings, &initial(&settings), opened, &machine, memory.bytes())?;
    if ports.is_open_to_all(&settings) && !access_cache.table().0.is_enabled() {
        return Err(exposed());
    }
    let mut context = PeerContext::new(me, cluster, engine.configuration().clone());
    context.tls.clone_from(&settings.tls);
    context.monitor.budgets.limit_clients(settings.client_bytes_in, settings.client_bytes_out);
    context
        .monitor
        .directory_warnings
        .set_own(stamp.as_ref().is_some_and(|stamp| stamp.is_of_copy));
    let has_siblings = settings.pods.as_ref().is_some_and(|pods| !pods.others.is_empty());
    context.monitor.has_siblings.store(has_siblings, Ordering::Relaxed);
    context.list(settings.bootstrap.iter().cloned());
    let (inbox, events) = Inbox::new();
    inbox.offer(Event::Met { id, identity, cluster, http: advertised, level: LEVEL });
    let silence = (engine.election_timeout() * 2).max(Duration::from_secs(1));
    let known = engine.committed_configuration().settings;
    let flags = Flags::new(settings.given.clone(), known, cluster != 0);
    let views = Views::new(View::of(&engine), context.unreached.clone());
    let name = format!("copycat-{id}");
    let waiters = Waiters::default();
    let memory_bytes = memory.bytes();
    let feeds = Feeds::new();
    let changes = ChangeFeed::new(memory_bytes);
    let watchdog = Watchdog::start(&name, id).map_err(|e| no_thread(&e))?;
    let wiring = Wiring {
        inbox: inbox.clone(),
        flusher: Flusher::start(&name, inbox.clone(), context.monitor.clone())
            .map_err(|e| no_thread(&e))?,
        worker: Worker::start_thread(&name, inbox.clone()).map_err(|e| no_thread(&e))?,
        machine: MachineThread::start(&name, inbox.clone()).map_err(|e| no_thread(&e))?,
        links: Links::new(context.clone(), inbox.clone(), settings.transport.clone(), silence),
        context: context.clone(),
        views: views.clone(),
        waiters: waiters.clone(),
        feeds: feeds.clone(),
        changes: changes.clone(),
        flags,
        stamp,
        memory,
        access_cache: access_cache.clone(),
    };
    let at_start = engine.storage().last_index();
    let driver =
        Arc::new(Mutex::new(Some(Driver::new(engine, wiring, settings.durability, random()?))));
    let parts = Parts {
        inbox: inbox.clone(),
        driver: driver.clone(),
        views,
        waiters,
        feeds: feeds.clone(),
        changes,
        monitor: context.monitor.clone(),
        access_cache,
        audit,
    };
    let node = Arc::new(Node::new(id, machine, settings.has_store, parts));
    // Open as long as the driver runs. The tasks that serve sockets end when it is closed.
    let (running, ended) = async_channel::bounded::<()>(1);
    let descriptors = Descriptors::of_process();
    let clients = Clients::new(node.clone(), descriptors, memory_bytes);
    let inbound = |clients, peers| {
        let context = context.clone();
        let inbox = inbox.clone();
        let transport = settings.transport.clone();
        InboundPeers::new(context, inbox, transport, clients, peers, silence)
    };
    // Clients have their own address, or share that of the peers.
    let at_peers =
        ports.client.as_ref().map_or_else(|| clients.clone(), |own| clients.send_to(own.address()));
    let mut tasks = vec![
        runtime::spawn(changes::relay(node.clone())),
        runtime::spawn(node.clone().ask_for_tokens(ended.clone())),
        runtime::spawn(maintain_tokens(node.clone(), ended.clone())),
        runtime::spawn(listen(ports.peer, inbound(at_peers, true), ended.clone())),
    ];
    tasks.extend(
        ports.client.map(|own| runtime::spawn(listen(own, inbound(clients, false), ended.clone()))),
    );
    let data = match &settings.storage {
        Some(crate::Storage::Mapped(data)) => Some(data.clone()),
        _ => None,
    };
    let new_admin = data.as_ref().map(|data| data.join(copycat_storage::NEW_ADMIN));
    tasks.extend(
        new_admin.map(|file| runtime::spawn(add_restored_token(node.clone(), file, ended.clone()))),
    );
    tasks.push(runtime::spawn(backup_schedule::run(
        node.clone(),
        inbox.clone(),
        settings.backups.take(),
        data,
        at_start,
        ended.clone(),
    )));
    let stop = inbox.stop.clone();
    let mut listeners = Vec::new();
    if let Some(((socket, _), serve)) = ports.http.zip(front_ends.http) {
        listeners.push(serve(socket, node.clone()));
        if settings.has_store {
            runtime::spawn(Typed::<Store>::new(node.clone()).end_orphans());
        }
    }
    let etcd = ports.etcd.zip(front_ends.etcd).map(|((api, at), serve)| {
        let advertised = settings.advertise_etcd.take();
        let advertised =
            advertised.unwrap_or_else(|| advertised_http_address(at, &context.me.peer));
        let sockets = EtcdSockets { api, monitoring: ports.etcd_metrics, advertised };
        listeners.push(serve(sockets, node.clone()));
        at
    });
    let own = node.clone();
    let last_piece = async move { own.monitor().backups.save_last_changes().await };
    tasks.push(runtime::spawn(stop_in_order(inbox.clone(), listeners, last_piece)));
    let drive = async move {
        let _running = running;
        let result = driver::run(driver, events, watchdog).await;
        stop.begin();
        result
    };
    let driving = runtime::spawn(drive);
    let listeners = EventListeners::new(id, feeds.clone());
    Ok(Running { node, inbox, http, etcd, feeds, listeners, driving, tasks })
}
