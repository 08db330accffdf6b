//! The connection to one peer, which is dialed, greeted, written to, watched, and dialed again.
//!
//! One task owns the connection. The driver only adds frames to its bounded queue, and hears of it
//! through the inbox.

use super::PeerContext;
use super::frame::Frame;
use super::greeting::{Purpose, Refused, Rejection, Welcome, greet, level_of};
use super::queue::{QueueReceiver, QueueSender, queue};
use super::tls_identity::{ALL_READ, CHUNKS, OUTDATED, READING};
use super::writing::Writing;
use crate::clock;
use crate::engine::requests::Preload;
use crate::engine::{Identity, ServerId, Traffic};
use crate::inbox::{Event, Inbox};
use crate::requests::{ReplyTo, Request};
use async_std::io::{self, ReadExt, WriteExt};
use copycat_runtime as runtime;
use copycat_transport::{Connection, Transport};
use futures_lite::FutureExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{info, warn};

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
pub(super) const BACKOFF_LAST: Duration = Duration::from_secs(1);
/// The interval at which a pause between two attempts is checked for news of the peer.
const LOOK: Duration = Duration::from_millis(100);
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a peer must be unreachable before this is logged. Servers that start together
/// are not up at the same moment.
const LOG_AFTER: Duration = Duration::from_secs(1);
/// The number of connections in a row, each shorter than [`BRIEF`], after which they are reported
/// together instead of one by one.
const FLAPS: u32 = 10;
const BRIEF: Duration = Duration::from_secs(2);
const FLAPPING: &str = "it ends each connection at once: if a second server runs on a copy of this \
                        directory, stop the copy";

/// The sending side of a connection to a peer.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    frames: QueueSender,
    connected: Arc<AtomicBool>,
}

impl Peer {
    /// Starts to dial. `silence` is the time for which a peer may leave a ping unanswered before it
    /// is dialed again.
    pub(crate) fn connect(
        id: ServerId,
        context: &PeerContext,
        inbox: &Inbox,
        transport: &Arc<dyn Transport>,
        silence: Duration,
    ) -> Self {
        let (waiting, frames) = queue();
        let connected = Arc::new(AtomicBool::new(false));
        let context = context.clone();
        let inbox = inbox.clone();
        let transport = transport.clone();
        let link =
            Link { id, context, inbox, transport, silence, frames, connected: connected.clone() };
        runtime::spawn(link.run());
        Self { frames: waiting, connected }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }

    /// Returns whether there is a connection, and capacity for this request, or for a reply if
    /// there is none.
    pub(crate) fn takes(&self, request: Option<&Request>) -> bool {
        self.is_connected() && self.frames.has_capacity(request)
    }

    /// Returns whether the queues are empty.
    pub(crate) fn is_drained(&self) -> bool {
        self.frames.is_empty()
    }

    /// Queues a frame. Returns false, and drops it, if there is no connection or the queue is full.
    pub(crate) fn send(&self, frame: Frame) -> bool {
        self.is_connected() && self.frames.push(frame)
    }

    /// Queues a preload, like a frame.
    pub(crate) fn preload(&self, preload: Preload) -> bool {
        self.is_connected() && self.frames.preload(preload)
    }
}

struct Link {
    id: ServerId,
    context: PeerContext,
    inbox: Inbox,
    transport: Arc<dyn Transport>,
    silence: Duration,
    frames: QueueReceiver,
    connected: Arc<AtomicBool>,
}

/// The latest ping of a connection, and what else the peer has said on it.
#[derive(Debug, Default)]
struct Pings {
    at: Mutex<Option<Duration>>,
    /// True once an answer has said that the peer has other certificates by now.
    outdated: AtomicBool,
    /// True if the peer has said that it still reads the frames before the ping.
    is_reading: AtomicBool,
    /// True once the peer has asked for chunks.
    has_chunks: AtomicBool,
}

impl Pings {
    fn at(&self) -> MutexGuard<'_, Option<Duration>> {
        self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sent(&self, now: Duration) {
        *self.at() = Some(now);
        self.is_reading.store(false, Ordering::Relaxed);
    }

    /// Records that the peer has answered. Returns how long after the ping, unless it had answered
    /// before.
    fn answered(&self, now: Duration) -> Option<Duration> {
        self.at().take().map(|sent| now.saturating_sub(sent))
    }

    fn is_unanswered(&self) -> bool {
        self.at().is_some()
    }
}

/// The identity that a peer has proved, the version of the protocol that it speaks, and the
/// generation of the context against which it was validated.
struct Validated {
    generation: u64,
    cluster: u128,
    identity: Identity,
    version: u16,
    /// The version of this server's certificates when it dialed.
    certificates: u64,
}

/// Returns a short reason why a peer could not be dialed.
fn cause(e: &io::Error) -> String {
    match e.kind() {
        io::ErrorKind::TimedOut => format!("no answer within {} s", DIAL_TIMEOUT.as_secs()),
        io::ErrorKind::UnexpectedEof => "the connection was closed before a greeting".into(),
        _ => e.to_string(),
    }
}

/// Returns whether a dial has failed as it does if no process listens. A proxy in between accepts
/// the connection first, and then ends it.
fn is_of_closed_port(e: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    matches!(e.kind(), ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof)
}

/// A lasting failure to dial a peer for the same reason. Each reason is logged once.
#[derive(Debug, Default)]
struct DialFailure {
    why: String,
    since: Duration,
    is_logged: bool,
}

impl DialFailure {
    /// Records a failure. Returns whether it is to be logged now.
    fn is_log_due(&mut self, why: &str, now: Duration) -> bool {
        if self.why != why {
            *self = Self { why: why.to_string(), since: now, is_logged: false };
        }
        let due = !self.is_logged && now >= self.since + LOG_AFTER;
        self.is_logged |= due;
        due
    }
}

/// An address at which the peer may be, and the attempts to reach it there.
#[derive(Debug)]
struct Route {
    address: Arc<str>,
    /// The refusal with which the last attempt ended.
    refused: Option<Refused>,
    /// The refusal that was logged last.
    logged: Option<Refused>,
    failure: DialFailure,
}

impl Route {
    fn new(address: Arc<str>) -> Self {
        Self { address, refused: None, logged: None, failure: DialFailure::default() }
    }
}

/// Returns the refusal that counts as the peer's. An address may lead to another server by now, so
/// it must be refused at all of them, unless it is told that it was removed.
fn verdict(routes: &[Route]) -> Option<Refused> {
    let removed = Refused::ByPeer(Rejection::Removed);
    if routes.iter().any(|route| route.refused == Some(removed)) {
        return Some(removed);
    }
    let refused: Option<Vec<Refused>> = routes.iter().map(|route| route.refused).collect();
    refused?.last().copied()
}

impl Link {
    /// Dials the peer and sends frames until the queue is closed.
    async fn run(self) {
        let mut backoff = BACKOFF_FIRST;
        let mut routes = Vec::new();
        let mut flaps = 0;
        while !self.frames.is_closed() {
            let claims = self.context.claims();
            self.look_up(&mut routes);
            if self.connect(&mut routes, &mut flaps).await {
                backoff = BACKOFF_FIRST;
                routes.iter_mut().for_each(|route| *route = Route::new(route.address.clone()));
            }
            // A server that has just connected may be this peer. It must not wait for its leader.
            let until = clock::monotonic() + backoff;
            runtime::sleep(BACKOFF_FIRST).await;
            while clock::monotonic() < until && self.context.claims() == claims {
                runtime::sleep(until.saturating_sub(clock::monotonic()).min(LOOK)).await;
            }
            backoff = (backoff * 2).min(BACKOFF_LAST);
        }
        self.context.unreached.forget(self.id);
    }

    /// Adopts changes of the peer's addresses. A member that has just been removed has none, and is
    /// dialed where it was.
    fn look_up(&self, routes: &mut Vec<Route>) {
        let addresses = self.context.addresses(self.id);
        if addresses.is_empty() || addresses.iter().eq(routes.iter().map(|route| &route.address)) {
            return;
        }
        let mut known = std::mem::take(routes);
        routes.extend(addresses.into_iter().map(|address| {
            match known.iter().position(|route| route.address == address) {
                Some(at) => known.swap_remove(at),
                None => Route::new(address),
            }
        }));
    }

    /// Tries each address once. Returns true after a connection has ended, and false if there was
    /// none. `flaps` counts the brief connections in a row.
    async fn connect(&self, routes: &mut [Route], flaps: &mut u32) -> bool {
        let mut is_closed = false;
        for route in &mut *routes {
            if let Err(e) = self.transport.resolve(&route.address).await {
                self.failed(route, &format!("its name cannot be resolved ({e})"));
                continue;
            }
            match runtime::io_timeout(
                DIAL_TIMEOUT,
                self.dial(&route.address, Purpose::Peer { to: self.id }),
            )
            .await
            {
                Ok(Ok((stream, peer, http))) => {
                    let me = self.context.me.id;
                    let id = self.id;
                    let at = &route.address;
                    if *flaps < FLAPS {
                        info!("server {me}: connected to server {id} at {at}");
                    }
                    let since = clock::monotonic();
                    let why = self.serve(stream, at, peer, http).await;
                    let is_brief = clock::monotonic() < since + BRIEF;
                    *flaps = if is_brief { flaps.saturating_add(1) } else { 0 };
                    match *flaps {
                        ..FLAPS => info!("server {me}: the connection to server {id} ended: {why}"),
                        FLAPS => {
                            warn!("server {me}: cannot stay connected to server {id}: {FLAPPING}");
                        }
                        _ => self.context.unreached.note(id, at, FLAPPING.into()),
                    }
                    return true;
                }
                Ok(Err(refused)) => self.refused(route, refused),
                Err(e) => {
                    is_closed |= is_of_closed_port(&e);
                    self.failed(route, &cause(&e));
                }
            }
        }
        if is_closed {
            self.inbox.offer(Event::ConnectionRefused(self.id));
        }
        if let Some(refused) = verdict(routes) {
            self.inbox.offer(Event::Refused { peer: self.id, refused });
        }
        false
    }

    fn refused(&self, route: &mut Route, refused: Refused) {
        if route.logged != Some(refused) {
            let me = self.context.me.id;
            let id = self.id;
            let at = &route.address;
            warn!("server {me}: cannot connect to server {id} at {at}: {refused}");
        }
        route.logged = Some(refused);
        route.refused = Some(refused);
        self.context.unreached.note(self.id, &route.address, refused.to_string());
    }

    fn failed(&self, route: &mut Route, why: &str) {
        route.refused = None;
        if self.context.has_left(self.id) {
            return self.context.unreached.forget(self.id);
        }
        if route.failure.is_log_due(why, clock::monotonic()) {
            let me = self.context.me.id;
            let id = self.id;
            let at = &route.address;
            warn!(
                "server {me}: cannot reach server {id} at {at}: {why}; it tries again: start that \
                 server, or check the network"
            );
        }
        self.context.unreached.note(self.id, &route.address, why.to_string());
    }

    /// Sends frames to a peer that was reached, until the connection ends. Returns why it has.
    async fn serve(
        &self,
        stream: Connection,
        address: &str,
        peer: Validated,
        http: String,
    ) -> String {
        let id = self.id;
        self.context.unreached.forget(id);
        self.frames.clear();
        self.connected.store(true, Ordering::Release);
        let identity = peer.identity;
        let cluster = peer.cluster;
        let level = level_of(peer.version);
        self.inbox.send_waiting(Event::Met { id, identity, cluster, http, level }).await;
        let end = self.transmit_and_renew(stream, address, peer).await;
        self.connected.store(false, Ordering::Release);
        self.frames.clear();
        self.inbox.send_waiting(Event::Disconnected { id }).await;
        self.context.monitor.disconnected(id);
        end.map_or_else(|e| e.to_string(), |()| "closed".into())
    }

    /// Connects to an address, and proves that the peer is there. Returns the peer's HTTP address,
    /// too.
    async fn dial(
        &self,
        address: &str,
        purpose: Purpose,
    ) -> io::Result<Result<(Connection, Validated, String), Refused>> {
        let hello = self.context.hello(purpose);
        let certificates = self.context.certificates();
        let greeted = greet(&*self.transport, address, hello, self.context.level()).await?;
        let (stream, welcome, version) = greeted;
        match welcome {
            Welcome::Accepted { cluster, identity, http } => {
                let generation = self.context.generation();
                let validated = Validated { generation, cluster, identity, version, certificates };
                if !self.context.knows(self.id, cluster, identity) {
                    return Ok(Err(Refused::Stranger));
                }
                Ok(Ok((stream, validated, http)))
            }
            Welcome::Rejected(rejection) => Ok(Err(Refused::ByPeer(rejection))),
            Welcome::Joined { .. }
            | Welcome::Later
            | Welcome::Leader { .. }
            | Welcome::PodState { .. } => {
                Err(io::Error::new(io::ErrorKind::InvalidData, "an unexpected kind of reply"))
            }
        }
    }

    /// Returns whether the peer is still the expected member after a change of the configuration,
    /// and supports the feature level.
    fn still_knows(&self, peer: &mut Validated) -> bool {
        let generation = self.context.generation();
        if generation == peer.generation {
            return true;
        }
        peer.generation = generation;
        if peer.cluster == 0 {
            peer.cluster = self.context.cluster_of(self.id, peer.identity);
        }
        self.context.knows(self.id, peer.cluster, peer.identity)
            && level_of(peer.version) >= self.context.level()
    }

    /// Writes frames to this connection, and to those that renew it (see [`super::tls_identity`]).
    async fn transmit_and_renew(
        &self,
        mut stream: Connection,
        address: &str,
        mut peer: Validated,
    ) -> io::Result<()> {
        let me = self.context.me.id;
        let to = self.id;
        let identity = peer.identity;
        while self.transmit(stream, address, peer).await? {
            let dialed =
                runtime::io_timeout(DIAL_TIMEOUT, self.dial(address, Purpose::Renewal { to }));
            (stream, peer, _) = dialed.await?.map_err(|e| io::Error::other(e.to_string()))?;
            if peer.identity != identity {
                return Err(io::Error::other("it has another directory now"));
            }
            info!("server {me}: renewed the connection to server {to} for new certificates");
        }
        Ok(())
    }

    /// Writes frames until the connection fails or the other end falls silent. Returns true if it
    /// is to be renewed, and false if the queue is closed.
    async fn transmit(
        &self,
        stream: Connection,
        address: &str,
        peer: Validated,
    ) -> io::Result<bool> {
        let pings = Pings::default();
        let Connection { mut reader, mut writer, .. } = stream;
        let watch = async {
            let mut pongs = [0; 64];
            loop {
                let count = reader.read(&mut pongs).await?;
                if count == 0 {
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the peer"));
                }
                if pongs[..count].contains(&ALL_READ) {
                    return Ok(true);
                }
                pings.outdated.fetch_or(pongs[..count].contains(&OUTDATED), Ordering::Relaxed);
                pings.has_chunks.fetch_or(pongs[..count].contains(&CHUNKS), Ordering::Relaxed);
                if pongs[..count].contains(&READING) {
                    pings.is_reading.store(true, Ordering::Relaxed);
                    self.inbox.offer(Event::Traffic(self.id, Traffic::Outgoing));
                }
                if pongs[..count].iter().any(|&byte| byte != READING && byte != CHUNKS)
                    && let Some(after) = pings.answered(clock::monotonic())
                {
                    self.context.monitor.answered(self.id, after);
                }
            }
        };
        let write = async { self.write(&mut writer, &pings, address, peer).await.map(|()| false) };
        write.or(watch).await
    }

    async fn write(
        &self,
        stream: &mut (impl io::Write + Unpin),
        pings: &Pings,
        address: &str,
        mut peer: Validated,
    ) -> io::Result<()> {
        let mut writing = Writing::new(self.context.me.id, self.id, &self.inbox);
        let mut check_at = clock::monotonic() + self.silence;
        loop {
            let time = check_at.saturating_sub(clock::monotonic());
            let next = if writing.is_busy() {
                // The frames that are to pass the next chunk come from other tasks.
                runtime::yield_now().await;
                None
            } else {
                match runtime::timeout(time, self.frames.next()).await {
                    Ok(None) => return Ok(()),
                    next => next.ok().flatten(),
                }
            };
            let now = clock::monotonic();
            if pings.has_chunks.load(Ordering::Relaxed) {
                writing.allow_chunks(now);
            }
            writing.fill(&self.frames, next);
            if !self.still_knows(&mut peer) {
                return Err(io::Error::other("it belongs to another cluster, or is too old"));
            }
            if now >= check_at
                && pings.is_unanswered()
                && pings.is_reading.swap(false, Ordering::Relaxed)
            {
                check_at = now + self.silence;
            }
            // A ping that is nearly due goes with other frames, which saves both ends a wake-up.
            let due =
                now >= check_at || now + self.silence / 8 >= check_at && !pings.is_unanswered();
            if due {
                if pings.is_unanswered() {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is silent"));
                }
                self.report_move(address, peer.identity);
                writing.ping(&self.frames);
            }
            let is_last = pings.outdated.load(Ordering::Relaxed)
                || peer.certificates != self.context.certificates();
            if is_last {
                writing.finish();
            }
            // The ping is in the last chunk. Its answer may arrive before that write returns.
            let mut last_begun = now;
            for chunk in writing.buffer.chunks() {
                last_begun = clock::monotonic();
                self.write_chunk(stream, chunk).await?;
            }
            writing.written(now, clock::monotonic());
            if is_last {
                // The peer's answer ends this wait.
                pings.is_reading.store(true, Ordering::Relaxed);
                while pings.is_reading.swap(false, Ordering::Relaxed) {
                    runtime::sleep(self.silence * 2).await;
                }
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is silent"));
            }
            if due {
                pings.sent(last_begun);
                check_at = clock::monotonic() + self.silence;
            }
        }
    }

    /// Writes bytes, in as much time as the link needs while it takes any.
    async fn write_chunk(
        &self,
        to: &mut (impl io::Write + Unpin),
        mut rest: &[u8],
    ) -> io::Result<()> {
        while !rest.is_empty() {
            match runtime::io_timeout(self.silence * 2, to.write(rest)).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => rest = &rest[written..],
            }
        }
        Ok(())
    }

    /// Asks the leader to record the peer's address if the peer has moved. This is repeated until
    /// the configuration has the address.
    fn report_move(&self, address: &str, identity: Identity) {
        if let Some(change) = self.context.moved(self.id, identity, address) {
            let request = Request::Change(change);
            let timeout = self.silence;
            self.inbox.offer(Event::Request { request, timeout, reply: ReplyTo::Nobody });
        }
    }
}

#[cfg(test)]
mod tests;
