//! The connection to one server: finding the server, the greeting, sending, receiving and
//! monitoring.

use super::connection_errors::ConnectionErrors;
use super::credential::Credential;
use super::strategy::{ConnectionStrategy, ServerSelection};
use super::token_function::TokenFunction;
use crate::engine::{Refusal, ServerId};
use crate::reply::{Error, Lost};
use crate::wire::{self, Cluster, Hello, ToClient, ToServer, Welcome};
use async_channel::{Receiver, Sender};
use async_std::io::{self, BufReader};
use async_std::net;
use async_std::task::{self, JoinHandle};
use copycat_protocol::access::{AccessError, JwtFault};
use copycat_runtime::{io_timeout, timeout};
use copycat_transport::framing;
use copycat_transport::{Connection, Transport, secured};
use futures_lite::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The timeout for connecting to a server, including its greeting.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between pings to the server.
const PING: Duration = Duration::from_secs(1);
/// The time without data from the server after which the connection is given up.
const SILENCE: Duration = Duration::from_secs(4);
/// The timeout for one frame from the server, and for one chunk of a frame to it.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of such a chunk in bytes.
const CHUNK: usize = 256 * 1024;
/// The number of long frames, or buffers of short ones, that may be read ahead. Beyond that,
/// reading pauses.
const INCOMING: usize = 16;
const READ_BUFFER: usize = 64 * 1024;
/// The most redirections in a row that a client follows.
const REDIRECTIONS: usize = 3;

/// An established connection.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) server: ServerId,
    /// Frames from the server, as they arrived together. Closed when the connection has ended.
    incoming: Receiver<Vec<ToClient>>,
    /// The frames that have left `incoming`, and were not asked for yet.
    arrived: std::vec::IntoIter<ToClient>,
    /// Complete frames. The channel needs no bound of its own, because the operations that may be
    /// outstanding are bounded.
    outgoing: Sender<Vec<u8>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.outgoing.close();
        for running in self.tasks.drain(..) {
            task::spawn(running.cancel());
        }
    }
}

/// The parameters of a search for a server.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) token: Option<Credential>,
    /// True if the token must not leave this machine, since it would travel in clear text.
    pub(super) keeps_token_local: bool,
    pub(super) seeds: Vec<String>,
    pub(super) cluster: Cluster,
    pub(super) strategy: ConnectionStrategy,
    pub(super) selection: ServerSelection,
    /// The server of the last connection, which is tried last.
    pub(super) left: Option<ServerId>,
    pub(super) session_timeout: Duration,
    /// Records why no server is found.
    pub(super) errors: ConnectionErrors,
}

/// Returns the address of a redirection. If it has an unspecified IP address, the host that was
/// dialed replaces that.
fn redirect_address(dialed: &str, advertised: &str) -> String {
    match (advertised.parse::<net::SocketAddr>(), dialed.rsplit_once(':')) {
        (Ok(at), Some((host, _))) if at.ip().is_unspecified() => format!("{host}:{}", at.port()),
        _ => advertised.to_string(),
    }
}

fn random() -> u64 {
    let mut bytes = [0; 8];
    // Without randomness, all clients begin with the first server, which is harmless.
    let _ = getrandom::fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl Search {
    /// Searches until a server is found.
    ///
    /// # Errors
    /// Returns the causes of the last round if the strategy allows no further one, the refusal
    /// of the token, or the loss of the session if another cluster has taken the addresses.
    pub(super) async fn run(mut self) -> Result<(Link, Cluster), Error> {
        let mut pauses = self.strategy.pauses();
        let begun = Instant::now();
        let mut was_refused = false;
        loop {
            let causes = match self.round(begun.elapsed()).await {
                Ok(Ok((mut link, cluster))) => {
                    if let Some(function) = self.token_function().cloned() {
                        link.tasks.push(task::spawn(async move { function.renew_ahead().await }));
                    }
                    return Ok((link, cluster));
                }
                Ok(Err(causes)) => causes,
                Err(Error::Access(error @ (AccessError::BadToken | AccessError::BadJwt(_)))) => {
                    if let Some(function) = self.token_function() {
                        function.forget().await;
                        if !std::mem::replace(&mut was_refused, true) {
                            continue;
                        }
                    }
                    if !self.is_renewal_late(error) {
                        return Err(Error::Access(error));
                    }
                    vec![error.to_string()]
                }
                Err(error) => return Err(error),
            };
            causes.iter().for_each(|why| self.errors.note(why));
            let Some(pause) = pauses.next() else {
                return Err(Error::Unreachable(causes.join("; ")));
            };
            // All clients of a lost server search at the same time. Random pauses spread them.
            task::sleep(pause.mul_f64(0.5 + 0.5 * (random() % 1024) as f64 / 1024.0)).await;
            self.left = None;
        }
    }

    fn token_function(&self) -> Option<&Arc<TokenFunction>> {
        match &self.token {
            Some(Credential::Function(function)) => Some(function),
            _ => None,
        }
    }

    /// Returns whether a client that was connected before only waits for its next JWT.
    fn is_renewal_late(&self, error: AccessError) -> bool {
        let is_renewable =
            matches!(self.token, Some(Credential::File(_) | Credential::Function(_)));
        let was_connected = !self.cluster.members.is_empty();
        is_renewable && was_connected && error == AccessError::BadJwt(JwtFault::Expired)
    }

    /// Tries each address once, after a search of this duration.
    ///
    /// # Errors
    /// The inner error has the cause for each address. The outer one ends the search.
    async fn round(
        &self,
        searched: Duration,
    ) -> Result<Result<(Link, Cluster), Vec<String>>, Error> {
        let mut addresses = self.selection.order(&self.seeds, &self.cluster, random());
        let members = &self.cluster.members;
        let left = self
            .left
            .and_then(|left| members.iter().find(|(id, _)| *id == left).map(|(_, at)| at.clone()));
        addresses.sort_by_key(|address| Some(address) == left.as_ref());
        if addresses.is_empty() {
            return Ok(Err(vec!["no address of a server is given".into()]));
        }
        // A call may take longer than a greeting is allowed to.
        if let Some(function) = self.token_function()
            && let Err(e) = function.current().await
        {
            return Ok(Err(vec![e.to_string()]));
        }
        let mut causes = Vec::new();
        let mut replaced = BTreeSet::new();
        let mut size = members.len();
        for address in addresses {
            match self.reach(&address).await {
                Ok((link, cluster)) if !self.is_own(&cluster) => {
                    causes.push(format!("{address}: it is not a member of this client's cluster"));
                    replaced.extend((cluster.id != 0).then_some(link.server));
                    // A smaller cluster counts once there is no session left to wait for.
                    if searched > self.session_timeout
                        && cluster.id != 0
                        && !cluster.members.is_empty()
                    {
                        size = size.min(cluster.members.len());
                    }
                }
                Ok((link, cluster)) => return Ok(Ok(self.improve(&address, link, cluster).await)),
                Err(e) => match e.get_ref().and_then(|cause| cause.downcast_ref()) {
                    Some(&Refusal::Access(error)) if !error.is_passing() => {
                        return Err(Error::Access(error));
                    }
                    _ => causes.push(format!("{address}: {e}")),
                },
            }
        }
        // A single address may have passed to a stranger while the cluster is out of reach.
        if replaced.len() > size / 2 {
            tracing::error!("the client ends: its cluster was restored or rebuilt; make a new one");
            return Err(Error::SessionLost(Lost::NotFound));
        }
        Ok(Err(causes))
    }

    /// Returns whether this is the cluster that the client first saw. In another one, its session
    /// may have other locks or belong to somebody else, and its indexes mean nothing.
    fn is_own(&self, cluster: &Cluster) -> bool {
        self.cluster.id == 0 || self.cluster.id == cluster.id
    }

    /// Moves to a better server if the cluster information from this one names one.
    async fn improve(&self, address: &str, link: Link, cluster: Cluster) -> (Link, Cluster) {
        match self.selection.better(link.server, &cluster) {
            Some(better) if better != address => {
                let found = self.reach(&better).await.ok();
                found.filter(|(_, other)| self.is_own(other)).unwrap_or((link, cluster))
            }
            _ => (link, cluster),
        }
    }

    async fn reach(&self, address: &str) -> io::Result<(Link, Cluster)> {
        let mut address = address.to_string();
        for _ in 0..=REDIRECTIONS {
            self.transport.resolve(&address).await?;
            match io_timeout(DIAL_TIMEOUT, self.greet(&address)).await? {
                (Welcome::Accepted { server, cluster }, reader, writer) => {
                    return Ok((Link::start(server, reader, writer), cluster));
                }
                (Welcome::Elsewhere(there), ..) => address = redirect_address(&address, &there),
                (Welcome::Version(version), ..) => {
                    let text = format!(
                        "it speaks version {version} of the client protocol, this client version \
                         {}",
                        wire::VERSION
                    );
                    return Err(io::Error::other(text));
                }
                (Welcome::Refused(refusal), ..) => return Err(io::Error::other(refusal)),
                (Welcome::Full, ..) => {
                    return Err(io::Error::other(
                        "it has reached its maximum number of clients: see its log",
                    ));
                }
            }
        }
        Err(io::Error::other("too many redirections"))
    }

    async fn greet(&self, address: &str) -> io::Result<(Welcome, Reader, Writer)> {
        let Connection { reader, mut writer, remote } = self.transport.dial(address).await?;
        if self.keeps_token_local && remote.is_some_and(|it| !it.to_canonical().is_loopback()) {
            let why = "a token is not sent to another machine in clear text: give the builder \
                       `tls`, or call `insecure`";
            return Err(io::Error::other(why));
        }
        let token = match &self.token {
            Some(token) => Some(token.current().await?),
            None => None,
        };
        let mut bytes = Vec::new();
        put(&mut bytes, &Hello { token, ..Hello::new() }, wire::HELLO_LIMIT);
        writer.write_all(&bytes).await?;
        let mut reader = BufReader::with_capacity(READ_BUFFER, reader);
        let welcome =
            framing::read(&mut secured::no_alert(&mut reader).await?, wire::ANSWER_LIMIT).await?;
        Ok((welcome, reader, writer))
    }
}

type Reader = BufReader<Box<dyn AsyncRead + Send + Unpin>>;
type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// Appends a frame to the buffer. It always fits, since operations are limited to far less when
/// they are submitted.
fn put<T: bincode::Encode>(buffer: &mut Vec<u8>, frame: &T, limit: u32) {
    let put = framing::put(buffer, frame, limit);
    debug_assert!(put, "a frame that is too long");
}

impl Link {
    fn start(server: ServerId, reader: Reader, writer: Writer) -> Self {
        let (sender, incoming) = async_channel::bounded(INCOMING);
        // Bounded by the operations that may be outstanding: each is sent once per connection.
        let (outgoing, frames) = async_channel::unbounded();
        let ended = sender.clone();
        let uploading = Arc::new(AtomicBool::new(false));
        let uploads = uploading.clone();
        let tasks = vec![
            task::spawn(async move {
                if let Err(why) = read(reader, &sender, &uploads, SILENCE).await {
                    tracing::debug!("the connection to server {server} ended: {why}");
                }
                sender.close();
            }),
            task::spawn(async move {
                if let Err(why) = write(writer, &frames, &uploading).await {
                    tracing::debug!("the connection to server {server} ended: {why}");
                }
                ended.close();
            }),
        ];
        Self { server, incoming, arrived: Default::default(), outgoing, tasks }
    }

    /// Waits for the next frame. Returns `None` once the connection has ended.
    pub(super) async fn receive(&mut self) -> Option<ToClient> {
        while self.arrived.len() == 0 {
            self.arrived = self.incoming.recv().await.ok()?.into_iter();
        }
        self.arrived.next()
    }

    /// Returns the next frame, if there is one already.
    pub(super) fn try_receive(&mut self) -> Option<ToClient> {
        while self.arrived.len() == 0 {
            self.arrived = self.incoming.try_recv().ok()?.into_iter();
        }
        self.arrived.next()
    }

    /// Sends these frames, in order.
    pub(super) fn send(&self, frames: &[ToServer]) {
        if frames.is_empty() {
            return;
        }
        let mut bytes = Vec::new();
        for frame in frames {
            put(&mut bytes, frame, wire::REQUEST_LIMIT);
        }
        // The reader notices the end of the connection.
        let _ = self.outgoing.try_send(bytes);
    }
}

/// Reads frames until the connection ends or nothing arrives for the duration `silence`.
/// `uploading` tells that a part of a long frame was sent since it was last reset. On a slow link,
/// the server gets the ping behind that frame late, and is given more time.
async fn read(
    mut reader: Reader,
    to: &Sender<Vec<ToClient>>,
    uploading: &AtomicBool,
    silence: Duration,
) -> io::Result<()> {
    loop {
        let buffer = match io_timeout(silence, reader.fill_buf()).await {
            Err(e) if e.kind() == io::ErrorKind::TimedOut && uploading.swap(false, Relaxed) => {
                continue;
            }
            buffer => buffer?,
        };
        if buffer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut frames = Vec::new();
        let mut used = 0;
        while let Some(bytes) = framing::first_frame(&buffer[used..]) {
            match framing::parse(bytes) {
                Ok(frame) => frames.push(frame),
                Err(e) if frames.is_empty() => return Err(e),
                // The frames before it are delivered first.
                Err(_) => break,
            }
            used += framing::LENGTH + bytes.len();
        }
        reader.consume(used);
        if frames.is_empty() {
            let frame = framing::read(&mut reader, wire::ANSWER_LIMIT);
            frames.push(io_timeout(FRAME_TIMEOUT, frame).await?);
        }
        if to.send(frames).await.is_err() {
            return Ok(());
        }
    }
}

async fn write(
    mut writer: Writer,
    frames: &Receiver<Vec<u8>>,
    uploading: &AtomicBool,
) -> io::Result<()> {
    let mut pinged = Instant::now();
    let mut ping = Vec::new();
    put(&mut ping, &ToServer::Ping, wire::REQUEST_LIMIT);
    loop {
        if pinged.elapsed() >= PING {
            pinged = Instant::now();
            io_timeout(FRAME_TIMEOUT, writer.write_all(&ping)).await?;
        }
        match timeout(PING.saturating_sub(pinged.elapsed()), frames.recv()).await {
            Ok(Ok(bytes)) => {
                for chunk in bytes.chunks(CHUNK) {
                    io_timeout(FRAME_TIMEOUT, writer.write_all(chunk)).await?;
                    uploading.fetch_or(bytes.len() > CHUNK, Relaxed);
                }
            }
            Ok(Err(_)) => return Ok(()),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_transport::LocalNetwork;

    #[test]
    fn redirection_to_wildcard_address_uses_dialed_host() {
        assert_eq!(redirect_address("db1:9700", "0.0.0.0:9800"), "db1:9800");
        assert_eq!(redirect_address("[::1]:9700", "[::]:9800"), "[::1]:9800");
        assert_eq!(redirect_address("db1:9700", "10.0.0.1:9800"), "10.0.0.1:9800");
        assert_eq!(redirect_address("db1:9700", "db2:9800"), "db2:9800");
    }

    #[test]
    fn frames_arrive_in_order_wherever_a_read_ends() {
        let frame = |length: usize| {
            let members = vec![(1, "a".repeat(length))];
            ToClient::Cluster(Cluster { id: 1, leader: None, members })
        };
        let (frames, mut bytes) = ([0, 1, 50, 2, 3, 300, 4].map(frame), Vec::new());
        frames.iter().for_each(|frame| put(&mut bytes, frame, wire::ANSWER_LIMIT));
        // A malformed frame ends the connection.
        bytes.extend([1, 0, 0, 0, 200]);
        put(&mut bytes, &frame(5), wire::ANSWER_LIMIT);
        for capacity in (1..80).chain([READ_BUFFER]) {
            let source = Box::new(io::Cursor::new(bytes.clone())) as _;
            let reader = BufReader::with_capacity(capacity, source);
            let mut link = Link::start(1, reader, Box::new(io::sink()));
            let mut next = || link.try_receive().or_else(|| task::block_on(link.receive()));
            assert_eq!(std::iter::from_fn(&mut next).collect::<Vec<_>>(), frames, "{capacity}");
        }
    }

    #[test]
    fn server_has_more_time_to_answer_during_a_long_upload() {
        let uploading = AtomicBool::new(false);
        let send = |bytes| {
            let (sender, frames) = async_channel::bounded(1);
            sender.try_send(vec![0; bytes]).expect("there is room");
            drop(sender);
            let written = write(Box::new(Vec::new()), &frames, &uploading);
            task::block_on(written).expect("everything is taken");
            uploading.load(Relaxed)
        };
        assert!(!send(CHUNK) && send(CHUNK + 1));
        task::block_on(async {
            let network = LocalNetwork::new();
            let _listener = network.host("b").listen("b").await.expect("it is free");
            let silent = network.host("a").dial("b").await.expect("it listens");
            let (sender, _incoming) = async_channel::bounded(1);
            let reader = BufReader::new(silent.reader);
            let ended = read(reader, &sender, &uploading, Duration::from_millis(20)).await;
            assert_eq!(ended.expect_err("silence").kind(), io::ErrorKind::TimedOut);
        });
        assert!(!uploading.load(Relaxed), "it waited once more");
    }
}
