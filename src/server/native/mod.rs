//! The port for native clients. A connection carries many requests at a time, whose replies arrive
//! in any order, and events as they are published.
//!
//! A connection uses bounded memory, whatever its client does. While [`OUTSTANDING`] of its
//! requests, or [`OUTSTANDING_BYTES`] of them and their replies, are in progress, nothing more is
//! read from it. If its replies are not read, it is closed. All connections together keep to
//! the budgets of the port: see [`unsent`].

mod audit;
mod in_flight;
mod push;
mod sampling;
mod throttle;
mod unsent;

use super::descriptors::Descriptors;
use super::node::Node;
use super::requests::{Refusal, Reply, ReplyTo, Request};
use crate::audit::Origin;
use crate::clock;
use crate::engine::machine::Ask;
use crate::engine::sessions::{KeepAlive, SessionError, Submit};
use crate::engine::{ServerId, SessionId};
use async_channel::{Receiver, Sender};
use async_lock::Mutex;
use async_std::io::{self, Read, Write, WriteExt};
use audit::AuditTrail;
use copycat_client::wire::{self, Cluster, ToClient, ToServer, Welcome};
use copycat_protocol::access::ClusterRight;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use copycat_runtime::budget::{Budget, Share};
use copycat_runtime::meter::Slots;
use copycat_runtime::requests::{Ending, Finished, Kind, Protocol};
use copycat_transport::framing;
use futures_lite::future::or;
use in_flight::{Asked, InFlight};
use std::sync::Arc;
use std::time::{Duration, Instant};
use throttle::Throttle;
use unsent::{Unsent, size, weight};

/// The maximum number of requests of one client in progress.
const OUTSTANDING: usize = 1024;
/// The maximum size of these requests and their replies in bytes, give or take one request. The
/// size of a reply that is not known yet is estimated.
const OUTSTANDING_BYTES: usize = 16 * 1024 * 1024;
/// The maximum number of unrequested frames (events, changes of the cluster) that wait to be
/// written. Their sender waits while it is reached.
const PUSHED: usize = 2;
/// The time after which a silent client is considered gone. Clients ping far more often.
const SILENCE: Duration = Duration::from_secs(30);
/// The time for which a client may leave written data unread.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a request. The client repeats it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of bytes in one write, give or take a frame.
const WRITE_BYTES: usize = 256 * 1024;
/// The range of session timeouts in milliseconds. Other values are clamped to it. A lock delay is
/// at most as long.
const TIMEOUTS_MS: std::ops::RangeInclusive<u64> = 1000..=24 * 3600 * 1000;
/// The maximum length of a session's name, and of a registration's key, in bytes.
const NAME: usize = 255;
/// The memory of a connection in bytes.
const CONNECTION_BYTES: usize = 32 * 1024;

type Answered = (u64, Result<Reply, Refusal>);

/// A service for native clients. Clones share its limit of clients.
#[derive(Clone)]
pub(crate) struct Clients {
    node: Arc<Node>,
    slots: Slots,
    descriptors: Descriptors,
    /// The address to which clients are redirected, if they are not served on this port.
    elsewhere: Option<Arc<str>>,
    /// Held by the connection that pauses; see [`throttle`].
    pausing: Arc<Mutex<()>>,
}

/// Returns the state of the cluster for clients.
fn cluster(node: &Node) -> Cluster {
    let view = node.view();
    if !node.may_know_members() {
        return Cluster { id: view.status.cluster, ..Cluster::default() };
    }
    let members =
        view.configuration.members.iter().map(|(&id, member)| (id, member.peer.clone())).collect();
    Cluster { id: view.status.cluster, leader: view.status.leader, members }
}

impl Clients {
    pub(crate) fn new(node: Arc<Node>, descriptors: Descriptors, memory: Option<u64>) -> Self {
        let meter = &node.monitor().meter;
        let budgets = &node.monitor().budgets;
        budgets.requests.metered(meter, Limit::NativeBytesIn);
        budgets.replies.metered(meter, Limit::NativeBytesOut);
        // These connections are never shed, so they get at most an eighth of the memory.
        let fitting = memory.and_then(|it| usize::try_from(it / 8).ok()).unwrap_or(usize::MAX);
        let limit = Limit::NativeConnections;
        let slots = meter.slots(limit, limit.row().default.min(fitting / CONNECTION_BYTES));
        Self { node, slots, descriptors, elsewhere: None, pausing: Arc::default() }
    }

    /// Returns a service that redirects clients to another address.
    pub(crate) fn send_to(&self, address: &str) -> Self {
        Self { elsewhere: Some(address.into()), ..self.clone() }
    }

    /// Returns a port that acts with the client's token.
    async fn admit(
        &self,
        hello: &wire::Hello,
        trail: &mut AuditTrail<'_>,
    ) -> Result<Arc<Node>, Refusal> {
        let secret = hello.token.as_ref().map(|secret| secret.0.as_str());
        let (token, verdict) = self.node.admit(secret, ClusterRight::None).await;
        trail.token = token;
        let node = verdict.and_then(|()| match &trail.token {
            Some(token) => self.node.acting(token),
            None => Ok(self.node.clone()),
        });
        let origin =
            || Origin { token: trail.token.clone(), address: trail.address.into(), port: "native" };
        Ok(node.inspect_err(|refusal| trail.refuse(refusal))?.serving(origin))
    }

    /// Serves a client from its greeting to the end of its connection.
    pub(crate) async fn serve(
        &self,
        mut reader: impl Read + Unpin,
        mut writer: impl Write + Unpin,
        hello: &wire::Hello,
        address: &str,
        budget: &Budget,
    ) -> io::Result<()> {
        let meter = &self.node.meter();
        let admission = match self.descriptors.has_capacity() {
            true => self
                .slots
                .take()
                .map(|slot| (slot, meter.connection_memory.charge(CONNECTION_BYTES))),
            false => Err(meter.hit(Limit::Descriptors)),
        };
        let mut node = self.node.clone();
        let mut trail = AuditTrail::new(&self.node, address);
        let welcome = match &self.elsewhere {
            Some(address) => Welcome::Elsewhere(address.to_string()),
            _ if !hello.is_ours() => Welcome::Version(wire::VERSION),
            _ if admission.is_err() => Welcome::Full,
            _ => match self.admit(hello, &mut trail).await {
                Ok(acting) => {
                    node = acting;
                    Welcome::Accepted { server: node.id(), cluster: cluster(&node) }
                }
                Err(refusal) => Welcome::Refused(refusal),
            },
        };
        let mut bytes = Vec::new();
        if !framing::put(&mut bytes, &welcome, wire::ANSWER_LIMIT) {
            return Err(framing::invalid("a welcome that is too long"));
        }
        runtime::io_timeout(WRITE_TIMEOUT, writer.write_all(&bytes)).await?;
        let Welcome::Accepted { cluster, .. } = welcome else { return Ok(()) };
        // The gauge bounds both.
        let (answers, arrived) = async_channel::unbounded();
        let (admitted, answered) = async_channel::unbounded();
        let unsent = Unsent::new(&self.node.monitor().budgets);
        // Replies are counted as they arrive, also while the writer waits for the client.
        let admit = async {
            while let Ok((number, result)) = arrived.recv().await {
                // The client connects again with its new secret, and repeats the request.
                if let Err(Refusal::Access(error)) = result
                    && node.needs_new_proof(error)
                {
                    return Err(io::Error::other(error));
                }
                let result = self.node.refuse_declined(result);
                let _ = admitted.try_send((number, unsent.admit(number, result)));
            }
            Ok(())
        };
        let (pushes, pushed) = async_channel::bounded(PUSHED);
        let (follow, followed) = async_channel::bounded(PUSHED);
        let client = Client {
            node: &node,
            trail,
            budget,
            unsent: &unsent,
            in_flight: InFlight::default(),
            answers,
            pushes,
            follow,
        };
        let read = or(client.read(&mut reader, &self.pausing), admit);
        let write = client.write(&mut writer, answered, pushed);
        let news = push::news(&node, cluster, client.pushes.clone());
        let events = push::events(&node, followed, client.pushes.clone(), &unsent);
        let ended = or(or(read, write), or(news, events)).await;
        let lost = client.in_flight.unanswered().into_iter().map(|Asked { kind, at, .. }| {
            let ending = if let Kind::Read(_) = kind { Ending::Failed } else { Ending::Unknown };
            Finished::new(kind, ending, at.elapsed())
        });
        node.monitor().meter.requests.record(Protocol::Native, lost);
        drop(admission);
        ended
    }
}

/// Checks the name and the key of a registration. Returns the session's timeout in its range.
fn checked(timeout_ms: u64, name: &str, key: &str) -> Result<u64, Refusal> {
    if name.len() > NAME || key.is_empty() || key.len() > NAME {
        return Err(Refusal::Malformed);
    }
    Ok(timeout_ms.clamp(*TIMEOUTS_MS.start(), *TIMEOUTS_MS.end()))
}

/// Converts a client's request into one of this server.
///
/// # Errors
/// Returns the reason why the request is invalid.
pub(crate) fn convert_request(
    server: ServerId,
    request: wire::Request,
) -> Result<Request, Refusal> {
    use wire::Request as R;
    let session = match &request {
        R::KeepAlive { session, .. } | R::Unregister { session } | R::Command { session, .. } => {
            Some(*session)
        }
        R::Register { .. } | R::Query { .. } => None,
    };
    // Only a query may have no session.
    if session == Some(0) {
        return Err(Refusal::Malformed);
    }
    Ok(match request {
        R::Register { timeout_ms, name, key, lock_delay_ms } => {
            let timeout_ms = checked(timeout_ms, &name, &key)?;
            let lock_delay_ms = lock_delay_ms.min(*TIMEOUTS_MS.end());
            let key = Some(key);
            Request::Submit(Submit::Register { timeout_ms, name, key, lock_delay_ms })
        }
        R::KeepAlive { session, sequence, event_index } => {
            let item =
                KeepAlive { session, sequence, event_index, alive: true, server, poll: false };
            Request::Submit(Submit::KeepAlive(item))
        }
        R::Unregister { session } => Request::Submit(Submit::Unregister { session }),
        R::Command { session, sequence, mode, operation } => {
            if sequence == 0 {
                return Err(Refusal::Malformed);
            }
            if operation.len() > wire::OPERATION_LIMIT {
                return Err(Refusal::TooLarge);
            }
            Request::Submit(Submit::Command {
                operation: operation.into(),
                mode,
                session,
                sequence,
                key: None,
            })
        }
        R::Query { session, consistency, index, operation } => {
            Request::Query { consistency, index, ask: Ask::OfSession { session, operation } }
        }
    })
}

/// Appends a frame to the write buffer.
///
/// # Errors
/// Returns an error if a frame is too long and the client cannot be told that it misses it.
fn put(buffer: &mut Vec<u8>, frame: ToClient) -> io::Result<()> {
    let put = match frame {
        ToClient::Reply { id, result } => {
            wire::put_answer(buffer, result, wire::ANSWER_LIMIT, |result| ToClient::Reply {
                id,
                result,
            });
            true
        }
        // The client would ask for these events for ever. After a gap, it gives up its session.
        ToClient::Events { session, ref batches } => {
            let acknowledged = batches.last().map_or(0, |batch| batch.index);
            let gap = ToClient::Ended { session, error: SessionError::EventsGap { acknowledged } };
            [frame, gap].iter().any(|frame| framing::put(buffer, frame, wire::ANSWER_LIMIT))
        }
        frame => framing::put(buffer, &frame, wire::ANSWER_LIMIT),
    };
    if put { Ok(()) } else { Err(framing::invalid("a frame that is too long")) }
}

/// A connection of a client.
struct Client<'a> {
    node: &'a Arc<Node>,
    trail: AuditTrail<'a>,
    /// The memory for long requests, until they are answered.
    budget: &'a Budget,
    unsent: &'a Unsent<'a>,
    in_flight: InFlight,
    answers: Sender<Answered>,
    pushes: Sender<ToClient>,
    follow: Sender<(SessionId, u64)>,
}

/// The next step for a request.
enum Dispatch {
    /// The driver handles the request.
    Driver(Request),
    /// The request is already answered or refused.
    Back(Result<Reply, Refusal>),
}

impl Client<'_> {
    async fn read(&self, reader: &mut (impl Read + Unpin), pausing: &Mutex<()>) -> io::Result<()> {
        let mut answered = 0;
        let mut throttle = Throttle::default();
        loop {
            // Requests that have arrived together may all be answered without a pause. The driver
            // and other connections need this thread in between.
            if answered >= WRITE_BYTES {
                answered = 0;
                runtime::yield_now().await;
            }
            self.in_flight.until_capacity(OUTSTANDING, OUTSTANDING_BYTES).await;
            self.unsent.until_capacity().await;
            let mut share = self.budget.share();
            let bytes = runtime::io_timeout(
                SILENCE,
                framing::read_bytes(reader, wire::REQUEST_LIMIT, &mut share),
            )
            .await?;
            let sent = || io::Error::from(io::ErrorKind::BrokenPipe);
            match framing::parse(&bytes)? {
                ToServer::Request { id, request } => {
                    let kind = match request {
                        wire::Request::Command { .. } => Kind::Command,
                        wire::Request::Query { consistency, .. } => Kind::Read(consistency),
                        _ => Kind::Session,
                    };
                    let asked = Asked { id, kind, at: Instant::now() };
                    let is_command = kind == Kind::Command;
                    let begun =
                        (is_command && bytes.len() >= throttle::TIMED).then(clock::monotonic);
                    let AuditTrail { token, address, .. } = &self.trail;
                    sampling::count(self.node, token.as_ref(), address, &request);
                    let described = self.trail.describe(id, &request);
                    let dispatch = self.dispatch(request);
                    let took = begun.map(|begun| clock::monotonic().saturating_sub(begun));
                    answered += self.request(asked, described, dispatch, bytes.len(), share)?;
                    drop(bytes);
                    if let Some(took) = took {
                        throttle.took(took, pausing).await;
                    }
                }
                ToServer::Follow { session: 0, .. } => {
                    let none = ToClient::Ended { session: 0, error: SessionError::NotFound };
                    self.pushes.send(none).await.map_err(|_| sent())?;
                }
                ToServer::Follow { session, after } => {
                    self.follow.send((session, after)).await.map_err(|_| sent())?;
                }
                ToServer::Ping => self.pushes.send(ToClient::Pong).await.map_err(|_| sent())?,
            }
        }
    }

    /// Passes on a request. Numbered commands stay in the order of their arrival. Returns the size
    /// of the reply if there is one already.
    fn request(
        &self,
        asked: Asked,
        described: Option<audit::Begun>,
        dispatch: Dispatch,
        bytes: usize,
        share: Share,
    ) -> io::Result<usize> {
        let (answered, expected) = match &dispatch {
            Dispatch::Back(result) => (size(result), 0),
            Dispatch::Driver(Request::Query { .. }) => (0, self.in_flight.expected()),
            // Its output is small, or one of the answers of a session, which are bounded.
            Dispatch::Driver(_) => (0, 0),
        };
        let number = self.in_flight.enter(asked, bytes + answered + expected, share);
        self.trail.begin(number, described);
        self.unsent.expect(number, expected);
        let reply = ReplyTo::Numbered(number, self.answers.clone());
        match dispatch {
            Dispatch::Back(result) => reply.answer(result),
            Dispatch::Driver(request) => {
                match self.node.enqueue_for(request, REQUEST_TIMEOUT, reply) {
                    Ok(()) => {}
                    // Closes the connection, so that the client finds another server.
                    Err(Refusal::ShuttingDown) => {
                        return Err(io::Error::other("the server has ended"));
                    }
                    Err(refusal) => {
                        ReplyTo::Numbered(number, self.answers.clone()).answer(Err(refusal));
                    }
                }
            }
        }
        Ok(answered)
    }

    fn dispatch(&self, request: wire::Request) -> Dispatch {
        // A client that is slowed down must not lose its session for that.
        if let Some(token) = &self.trail.token
            && !matches!(request, wire::Request::KeepAlive { .. })
            && let Err(error) = self.node.count(token)
        {
            return Dispatch::Back(Err(Refusal::Access(error)));
        }
        match convert_request(self.node.id(), request) {
            // Checked before the request costs other servers anything. The server that logs or
            // answers it checks it again.
            Ok(Request::Submit(Submit::Command { operation, .. }))
                if self.node.machine().traits(&operation).is_none() =>
            {
                Dispatch::Back(Err(Refusal::Malformed))
            }
            Ok(Request::Query { ask: Ask::OfSession { operation, .. }, .. })
                if !self.node.machine().is_query(&operation) =>
            {
                Dispatch::Back(Err(Refusal::Malformed))
            }
            Ok(Request::Query { consistency, index, ask }) => {
                match self.node.query_at_once(consistency, index, &ask) {
                    Some(reply) => Dispatch::Back(Ok(reply)),
                    None => Dispatch::Driver(Request::Query { consistency, index, ask }),
                }
            }
            Ok(request) => Dispatch::Driver(request),
            Err(refusal) => Dispatch::Back(Err(refusal)),
        }
    }

    async fn write(
        &self,
        writer: &mut (impl Write + Unpin),
        answered: Receiver<Answered>,
        pushed: Receiver<ToClient>,
    ) -> io::Result<()> {
        let mut buffer = Vec::new();
        loop {
            let mut ended = Vec::new();
            let answer = async { answered.recv().await.ok().map(|it| self.reply(it, &mut ended)) };
            let push = async { pushed.recv().await.ok() };
            // Both channels live as long as this connection.
            let Some(first) = or(answer, push).await else { return Ok(()) };
            let mut counted = weight(&first);
            put(&mut buffer, first)?;
            while buffer.len() < WRITE_BYTES {
                let next = match answered.try_recv() {
                    Ok(answer) => self.reply(answer, &mut ended),
                    Err(_) => match pushed.try_recv() {
                        Ok(push) => push,
                        Err(_) => break,
                    },
                };
                counted += weight(&next);
                put(&mut buffer, next)?;
            }
            let now = Instant::now();
            let finished =
                ended.into_iter().map(|(it, end)| Finished::new(it.kind, end, now - it.at));
            self.node.meter().requests.record(Protocol::Native, finished);
            // A client that reads 64 KiB a second takes each chunk before it counts as stalled.
            for chunk in buffer.chunks(WRITE_BYTES / 4) {
                let written = or(writer.write_all(chunk), self.unsent.stalled());
                runtime::io_timeout(WRITE_TIMEOUT, written).await?;
            }
            self.unsent.sent(counted);
            buffer.clear();
            // Otherwise, a connection would keep the memory of its largest reply.
            if buffer.capacity() > WRITE_BYTES / 8 {
                buffer = Vec::new();
            }
        }
    }

    /// Returns the frame of a reply, and adds its request to those that are recorded together.
    fn reply(&self, (number, result): Answered, ended: &mut Vec<(Asked, Ending)>) -> ToClient {
        self.trail.end(self.node, number, &result);
        // A refusal for lack of space does not mean that replies have become shorter.
        let is_refused = matches!(result, Err(Refusal::Overloaded(_)));
        let bytes = if is_refused { self.in_flight.expected() } else { size(&result) };
        let asked = self.in_flight.leave(number, bytes);
        ended.extend(asked.map(|it| match &result {
            Ok(reply) => {
                (Asked { kind: reply.consistency.map_or(it.kind, Kind::Read), ..it }, Ending::Ok)
            }
            Err(refusal) => (it, Ending::of(refusal)),
        }));
        ToClient::Reply { id: asked.map_or(0, |it| it.id), result }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Consistency;

    #[test]
    fn a_request_of_session_0_is_refused_where_a_session_is_needed() {
        let operation = Vec::new();
        let requests = |session| {
            [
                wire::Request::KeepAlive { session, sequence: 0, event_index: 0 },
                wire::Request::Unregister { session },
                wire::Request::Command {
                    session,
                    sequence: 1,
                    mode: 0,
                    operation: operation.clone(),
                },
            ]
        };
        for request in requests(0) {
            assert!(matches!(convert_request(1, request), Err(Refusal::Malformed)));
        }
        for request in requests(1) {
            assert!(convert_request(1, request).is_ok());
        }
        let consistency = Consistency::Linearizable;
        let query = wire::Request::Query { session: 0, consistency, index: 0, operation };
        assert!(convert_request(1, query).is_ok(), "a query may be of none");
    }

    #[test]
    fn events_that_fit_into_no_frame_break_the_session() {
        let events = vec![vec![0; wire::ANSWER_LIMIT as usize]];
        let batches = vec![crate::engine::sessions::Batch { index: 9, previous: 0, events }];
        let mut bytes = Vec::new();
        put(&mut bytes, ToClient::Events { session: 3, batches }).expect("the connection stays");
        let frame = framing::parse(&bytes[framing::LENGTH..]).expect("one frame");
        let ToClient::Ended { session: 3, error } = frame else { panic!("{frame:?}") };
        assert_eq!(copycat_client::reply::Lost::from(error), copycat_client::reply::Lost::Broken);
    }
}
