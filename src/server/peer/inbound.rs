//! Incoming connections of peers and native clients.

use super::PeerContext;
use super::chunks::Joiner;
use super::compression::Compressor;
use super::frame::Frame;
use super::greeting::{self, Greeting, Hello, Purpose, Rejection, WIRE_VERSION, Welcome};
use super::join::{JOIN_TIMEOUT, answers};
use super::reading::{Reader, Reading, TrafficSink};
use super::refusals::Refusals;
use super::slots::{Slot, Slots};
use super::tls_identity::{ALL_READ, CHUNKS, READING};
use crate::clock;
use crate::descriptors::{Accepting, Descriptors};
use crate::engine::machine::Outcome;
use crate::engine::{Change, ServerId, Traffic, decode};
use crate::inbox::{Event, Inbox};
use crate::monitor::Open;
use crate::native::Clients;
use crate::requests::{Refusal, Reply, ReplyTo, Request};
use async_channel::Receiver;
use async_std::io::{BufReader, WriteExt};
use copycat_protocol::limits::Limit;
use copycat_protocol::report;
use copycat_runtime as runtime;
use copycat_transport::secured::{self, Proof};
use copycat_transport::{Connection, Listener, Transport};
use futures_lite::{AsyncWrite, FutureExt};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, info, warn};

/// The time that a new connection has for its handshake and greeting, and to read the reply.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum duration of a connection from a server that is not a member. The server dials again
/// if it has more to send.
const STRANGER: Duration = Duration::from_secs(10);
/// The maximum number of bytes that are read from a socket at once.
const READ_BUFFER: usize = 64 * 1024;
/// The pause after a failure to accept a connection.
const RETRY: Duration = Duration::from_millis(100);

/// The handler of all connections at one address.
pub(crate) struct InboundPeers {
    context: PeerContext,
    inbox: Inbox,
    clients: Clients,
    /// The way to the servers that want to join.
    transport: Arc<dyn Transport>,
    /// True if peers are accepted here, and not only clients.
    peers: bool,
    /// The maximum interval between two pings of a peer.
    silence: Duration,
    slots: Slots,
    refusals: Refusals,
}

type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// Accepts connections until the channel `ended` is closed. The connections then end, too.
pub(crate) async fn listen(
    listener: Box<dyn Listener>,
    inbound: InboundPeers,
    ended: Receiver<()>,
) {
    let inbound = Arc::new(inbound);
    let mut accepting = Accepting::default();
    let descriptors = Descriptors::of_process();
    loop {
        let accepted = async { Some(listener.accept().await) };
        let over = async {
            let _ = ended.recv().await;
            None
        };
        let stream = match accepted.or(over).await {
            None => return,
            Some(Ok(stream)) => stream,
            Some(Err(e)) => {
                accepting.failed(listener.address(), &e);
                runtime::sleep(RETRY).await;
                continue;
            }
        };
        accepting.went_well(listener.address());
        let slot = inbound.slots.greet(!descriptors.has_capacity());
        let inbound = inbound.clone();
        let ended = ended.clone();
        runtime::spawn(async move {
            let over = async {
                let _ = ended.recv().await;
                Ok(())
            };
            if let Err(e) = inbound.receive(stream, slot).or(over).await {
                debug!("a connection ended: {e}");
            }
        });
        // A connection that lost its slot ends before the next one is accepted.
        runtime::yield_now().await;
    }
}

/// Tells this server's driver and the peer that the peer's bytes are arriving.
struct TrafficReporter<'a> {
    inbox: &'a Inbox,
    peer: ServerId,
    writer: &'a mut Writer,
}

impl TrafficSink for TrafficReporter<'_> {
    async fn report(&mut self) -> io::Result<()> {
        self.inbox.offer(Event::Traffic(self.peer, Traffic::Incoming));
        runtime::io_timeout(GREETING_TIMEOUT, self.writer.write_all(&[READING])).await
    }
}

/// Sends the reply to a greeting.
async fn answer(writer: &mut Writer, welcome: Welcome) -> io::Result<()> {
    runtime::io_timeout(GREETING_TIMEOUT, greeting::write(writer, &welcome)).await
}

/// A peer that was accepted.
struct AcceptedPeer {
    hello: Hello,
    slot: Slot,
    proof: Proof,
    /// True if the peer is a member of the configuration, and not only of the cluster.
    member: bool,
}

/// The regular ends of a peer's connection.
enum End {
    /// The peer is no longer accepted.
    Shut,
    /// All frames were read, and the peer continues on a new connection.
    Renewed,
}

impl InboundPeers {
    /// Creates a handler. `silence` is the maximum interval between two pings of a peer.
    pub(crate) fn new(
        context: PeerContext,
        inbox: Inbox,
        transport: Arc<dyn Transport>,
        clients: Clients,
        peers: bool,
        silence: Duration,
    ) -> Self {
        Self {
            context,
            inbox,
            clients,
            transport,
            peers,
            silence,
            slots: Slots::default(),
            refusals: Refusals::default(),
        }
    }

    async fn receive(&self, stream: Connection, slot: Slot) -> io::Result<()> {
        let remote = stream.remote.map(|address| address.to_string()).unwrap_or_default();
        let greeted = runtime::io_timeout(GREETING_TIMEOUT, async {
            let (mut stream, proof) = secured::accept(self.context.tls.as_ref(), stream).await?;
            Ok((greeting::read_greeting(&mut stream.reader).await?, stream, proof))
        });
        let (greeting, Connection { reader, writer, .. }, proof) = slot.keep(greeted).await?;
        let reader = BufReader::with_capacity(READ_BUFFER, reader);
        match greeting {
            Greeting::Client(hello) => {
                // Clients have slots of their own.
                drop(slot);
                let _open = Open::count(&self.context.monitor.clients);
                let budget = &self.context.monitor.budgets.requests;
                runtime::in_line(self.clients.serve(reader, writer, &hello, &remote, budget)).await
            }
            Greeting::Peer(_) if !self.peers => {
                Err(io::Error::other("a peer connected to the client port"))
            }
            Greeting::Peer(hello) => self.greeted(reader, writer, *hello, proof, slot).await,
        }
    }

    async fn greeted(
        &self,
        reader: Reader,
        mut writer: Writer,
        mut hello: Hello,
        proof: Proof,
        slot: Slot,
    ) -> io::Result<()> {
        let context = &self.context;
        let is_renewal = matches!(hello.purpose, Purpose::Renewal { .. });
        if let Purpose::Renewal { to } = hello.purpose {
            hello.purpose = Purpose::Peer { to };
        }
        // The proof comes first, because other rejections tell something about the cluster.
        if let Err(rejection) =
            context.check_proof(&hello, &proof).and_then(|()| context.validate(&hello))
        {
            // A newer server greets again, in this version.
            if hello.version <= WIRE_VERSION
                && self.refusals.is_new((hello.from, hello.identity), rejection, clock::monotonic())
            {
                warn!(
                    "server {}: server {}, whose directory has identity {:016x}, is refused and \
                     told: {rejection}",
                    context.me.id, hello.from, hello.identity
                );
            }
            if rejection == Rejection::Cluster
                && hello.purpose == (Purpose::Peer { to: context.me.id })
            {
                self.inbox.offer(Event::Claimed { peer: hello.from, cluster: hello.cluster });
            }
            return slot.keep(answer(&mut writer, Welcome::Rejected(rejection))).await;
        }
        match hello.purpose {
            Purpose::Peer { .. } | Purpose::Renewal { .. } => {}
            Purpose::Join { member_type } => {
                let Hello { from: id, identity, http, peer, .. } = hello.clone();
                let change = Change::Join { id, identity, peer, http, member_type };
                return self.change_for(&hello, change, writer, slot).await;
            }
            Purpose::Replace(configuration) => {
                let change = Change::Remove { id: hello.from, configuration, force: false };
                return self.change_for(&hello, change, writer, slot).await;
            }
            Purpose::Survey => return slot.keep(answer(&mut writer, context.standing())).await,
            Purpose::Look => {
                // A cluster without an id has only begun. It may be another one than that of the
                // server that asks.
                let leader = context.leader().filter(|_| context.has_cluster());
                return slot.keep(answer(&mut writer, Welcome::Leader { leader })).await;
            }
            Purpose::Members => return slot.keep(answer(&mut writer, context.members())).await,
        }
        let member = context.admits(hello.from, hello.identity);
        let slot = if member { slot.of_member(hello.from) } else { slot.of_stranger() };
        if slot.is_contested() && context.monitor.directory_warnings.add_twin(hello.from) {
            warn!(
                "server {}: two servers run as server {}, and each ends the other's connections: \
                 stop the one that was started on a copy of its directory",
                context.me.id, hello.from
            );
        }
        self.host(reader, writer, AcceptedPeer { hello, slot, proof, member }, is_renewal).await
    }

    /// Changes the members for a server that wants to join, and sends it the result.
    async fn change_for(
        &self,
        hello: &Hello,
        change: Change,
        mut writer: Writer,
        slot: Slot,
    ) -> io::Result<()> {
        let slot = slot.of_stranger();
        let welcome = async {
            if !self.context.has_cluster() {
                return Ok(Welcome::Later);
            }
            // Otherwise, all members would dial it in vain, and it would be told that it has
            // joined.
            if !answers(&*self.transport, hello, &self.context.hello(Purpose::Look)).await {
                return Ok(Welcome::Rejected(Rejection::Unreachable));
            }
            Ok(propose(change, &self.inbox).await)
        };
        let welcome = slot.keep(welcome).await?;
        slot.keep(answer(&mut writer, welcome)).await
    }

    /// Serves an accepted peer for as long as it has its slot.
    async fn host(
        &self,
        reader: Reader,
        mut writer: Writer,
        accepted: AcceptedPeer,
        is_renewal: bool,
    ) -> io::Result<()> {
        let context = &self.context;
        let _open = Open::count(&context.monitor.peers);
        let serve = async {
            answer(&mut writer, context.welcome()).await?;
            self.serve(reader, writer, &accepted).await
        };
        if !accepted.member {
            return accepted.slot.keep(runtime::io_timeout(STRANGER, serve)).await.map(drop);
        }
        // Both ends notice independently that a connection broke. Until the sender does, replies
        // are still lost. Requests that are repeated when the connection ends are therefore
        // repeated again when there is a new one.
        let id = accepted.hello.from;
        context.claim(id, accepted.hello.peer.clone());
        if !is_renewal {
            self.inbox.send_waiting(Event::RepliesLost { id }).await;
        }
        let ended = accepted.slot.keep(serve).await;
        if !matches!(ended, Ok(End::Renewed)) {
            self.inbox.send_waiting(Event::RepliesLost { id }).await;
        }
        ended.map(drop)
    }

    async fn serve(
        &self,
        reader: Reader,
        mut writer: Writer,
        accepted: &AcceptedPeer,
    ) -> io::Result<End> {
        let context = &self.context;
        let inbox = &self.inbox;
        let hello = &mut accepted.hello.clone();
        let mut validated = context.generation();
        let mut shut = false;
        let from = hello.from;
        let identity = hello.identity;
        if accepted.member {
            runtime::io_timeout(GREETING_TIMEOUT, writer.write_all(&[CHUNKS])).await?;
        } else {
            inbox.offer(Event::Stranger { id: from, peer: hello.peer.clone() });
        }
        let budgets = &context.monitor.budgets;
        let budget = if accepted.member { &budgets.members } else { &budgets.strangers };
        let mut reading = Reading::new(reader, self.silence);
        let mut joiner = Joiner::default();
        let mut compressor = Compressor::default();
        let mut reached = None;
        loop {
            let mut share = budget.share();
            let frame = reading
                .next(&mut share, TrafficReporter { inbox, peer: from, writer: &mut writer })
                .await?;
            let generation = context.generation();
            if generation != validated {
                if hello.cluster == 0 {
                    hello.cluster = context.cluster_of(from, identity);
                }
                validated = generation;
                if context.check_proof(hello, &accepted.proof).is_err() {
                    return Ok(End::Shut);
                }
                if let Err(rejection) = context.validate(hello) {
                    info!(
                        "server {}: server {from} is no longer admitted, and is told when it \
                         reconnects: {rejection}",
                        context.me.id
                    );
                    shut = true;
                }
            }
            let has_chunks = accepted.member && !shut;
            let frame = if has_chunks { joiner.take(frame, &mut share)? } else { Some(frame) };
            let Some(frame) = frame else { continue };
            match frame {
                // A leader that was removed still has to reply to the request for its removal,
                // which may have come through this server.
                Frame::Reply { id, result } => {
                    let result = match (result, reached.take()) {
                        (Err(Refusal::Overloaded(_)), limit) => Err(Refusal::Overloaded(limit)),
                        (Err(Refusal::SessionBusy(_)), limit) => Err(Refusal::SessionBusy(limit)),
                        (result, _) => result,
                    };
                    inbox.send_waiting(Event::ForwardReply { from, id, result }).await;
                }
                _ if shut => return Ok(End::Shut),
                Frame::Consensus(message) => {
                    // If the inbox is full, the message is lost. The engine repeats what matters.
                    inbox.offer(Event::Message {
                        from,
                        identity,
                        cluster: hello.cluster,
                        message,
                        share,
                    });
                }
                // Only members may forward requests.
                Frame::Request { .. } if !accepted.member => {
                    return Err(io::Error::other("a request from a non-member"));
                }
                Frame::Request { id, request, timeout_ms } => {
                    let timeout = Duration::from_millis(timeout_ms);
                    inbox
                        .send_waiting(Event::Forwarded { from, id, request, timeout, share })
                        .await;
                }
                Frame::Ping => {
                    runtime::io_timeout(
                        GREETING_TIMEOUT,
                        writer.write_all(&[context.pong(&accepted.proof)]),
                    )
                    .await?;
                }
                Frame::Last => {
                    runtime::io_timeout(GREETING_TIMEOUT, writer.write_all(&[ALL_READ])).await?;
                    return Ok(End::Renewed);
                }
                // It may be a leader that this server does not know yet.
                Frame::Question { .. } if !accepted.member => {}
                Frame::Question { id, question } => {
                    inbox.offer(Event::Question { from, id, question });
                }
                Frame::Answer { id, answer } => {
                    inbox.offer(Event::Answered { from, id, answer: Some(answer) });
                }
                Frame::PackedAnswer { id, length, bytes } => {
                    let answer = Some(compressor.unpack(length, &bytes)?);
                    inbox.offer(Event::Answered { from, id, answer });
                }
                Frame::Memory(_) | Frame::EtcdUrl(_) | Frame::BackupNote(_) | Frame::Report(_)
                    if !accepted.member => {}
                Frame::Report(list) => {
                    let list = list.into_iter().map(|(number, it)| (number, it.into())).collect();
                    inbox.offer(Event::Report { from, report: report::Report::read(&list) });
                }
                Frame::Reached(name) => reached = Limit::named(&name),
                Frame::BackupNote(note) => context.monitor.backups.deliver(from, note),
                Frame::EtcdUrl(url) => context.monitor.etcd.set_url(from, url),
                Frame::Memory(bytes) => {
                    inbox.offer(Event::Memory { from, bytes });
                }
                Frame::Stages { index, stages } => context.monitor.timeline.learn(index, stages),
                Frame::Chunk { .. } | Frame::Spliced { .. } | Frame::Forget { .. } => {
                    return Err(io::Error::other("a chunk that was not asked for"));
                }
            }
        }
    }
}

/// Asks the leader for a change of the members.
async fn propose(change: Change, inbox: &Inbox) -> Welcome {
    let request = Request::Change(change);
    let (reply, answer) = async_channel::bounded(1);
    let reply = ReplyTo::One(reply);
    if inbox.try_offer(Event::Request { request, timeout: JOIN_TIMEOUT, reply }).is_err() {
        return Welcome::Later;
    }
    match crate::requests::Awaited(answer).recv().await {
        Ok(Ok(Reply { index, output: Outcome::Output(bytes), .. })) => match decode(&bytes) {
            Ok(configuration) => Welcome::Joined { index, configuration: Box::new(configuration) },
            Err(_) => Welcome::Later,
        },
        Ok(Err(Refusal::Configuration(error))) => Welcome::Rejected(Rejection::MayNotJoin(error)),
        _ => Welcome::Later,
    }
}
