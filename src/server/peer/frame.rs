//! The protocol between two servers, in the frames of [`crate::wire`].
//!
//! A connection carries frames in one direction only, from the server that dialed it. The other
//! direction carries the welcome and then one byte for each ping, so that a dead connection is
//! noticed, and others while frames arrive slowly.

use crate::engine::{
    Configuration, ConfigurationError, Identity, Index, LEVEL, MemberType, Message, NamedSettings,
    RequestId, ServerId, Setting, Settings,
};
use crate::server::driver::settings::refused;
use crate::server::monitor::timeline::Stages;
use crate::server::pods::Standing;
use crate::transport::{Connection, Transport, secured};
use crate::wire;
use async_std::io::{self, WriteExt};
use bincode::{Decode, Encode};
use copycat_protocol::{Payload, Request};
use copycat_runtime::budget::{Budget, Share};

/// The version of this protocol. It rises with [`LEVEL`], and shows which features a server
/// supports.
///
/// A server greets others in this version. One with an older version refuses that and says its own,
/// and is greeted again in that version ([`greet`]). So the layouts of [`Hello`] and of
/// [`Rejection::Version`] never change. Frames only get new variants, and no server gets a variant
/// that is newer than its version.
pub(crate) const WIRE_VERSION: u16 = 10;
/// The oldest version that this release speaks: that of the release before it.
const OLDEST: u16 = WIRE_VERSION - 1;

/// Returns the feature level that servers with this version support.
pub(crate) const fn level_of(version: u16) -> u32 {
    version.saturating_sub(4) as u32
}

const _: () = assert!(level_of(WIRE_VERSION) == LEVEL, "they rise together");

/// Returns whether this release speaks a version, and servers with it support a feature level.
pub(crate) fn speaks(version: u16, level: u32) -> bool {
    (OLDEST..=WIRE_VERSION).contains(&version) && level_of(version) >= level
}

const MAGIC: u32 = u32::from_le_bytes(*b"CCAT");
/// The maximum length of a frame in bytes, well above one append of the largest entries.
pub(super) const FRAME_LIMIT: u32 = 32 * 1024 * 1024;
/// The maximum lengths of a greeting, and of the reply to one, which may carry a configuration.
const GREETING_LIMIT: u32 = 4096;
const WELCOME_LIMIT: u32 = 256 * 1024;

/// The first message on a connection, from the server that dialed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Hello {
    pub(crate) magic: u32,
    pub(crate) version: u16,
    /// The cluster's id, or 0 while unknown. In that case the digests of the initial lists are
    /// compared.
    pub(crate) cluster: u128,
    pub(crate) digest: u32,
    pub(crate) from: ServerId,
    pub(crate) identity: Identity,
    /// The purpose of the connection.
    pub(crate) purpose: Purpose,
    /// The address at which HTTP clients reach the dialer.
    pub(crate) http: String,
    /// The address at which peers reach the dialer.
    pub(crate) peer: String,
    /// The settings that the dialer uses.
    pub(crate) settings: Settings,
    /// The settings that the dialer's flags name.
    pub(crate) given: NamedSettings,
}

/// The reason why a server dials another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Purpose {
    /// To send it frames. The dialer names the server that it expects, so that a wrong address is
    /// noticed at once.
    Peer {
        /// The expected server.
        to: ServerId,
    },
    /// To learn whether the cluster has a leader.
    Look,
    /// To join the cluster, through any of its members.
    Join {
        /// The type that the dialer wants to have as a member.
        member_type: MemberType,
    },
    /// To learn the members, because a server has connected that is missing from the dialer's
    /// outdated configuration.
    Members,
    /// Like `Peer`, in place of a connection that has ended with [`Frame::Last`]. No frame was
    /// lost. Only servers with TLS, and thus of version 7, send this.
    Renewal {
        /// The expected server.
        to: ServerId,
    },
    /// To learn whether it belongs to a cluster. From here on, the purposes are of version 9.
    Survey,
    /// To remove the dialer's former self from the configuration with this index.
    Replace(Index),
}

impl Hello {
    /// Creates a greeting. `settings` are those in force, if known.
    pub(crate) fn new(
        me: &Me,
        cluster: u128,
        settings: Option<Settings>,
        purpose: Purpose,
    ) -> Self {
        Self {
            magic: MAGIC,
            version: WIRE_VERSION,
            cluster,
            digest: me.digest,
            from: me.id,
            identity: me.identity,
            purpose,
            http: me.http.clone(),
            peer: me.peer.clone(),
            settings: settings.unwrap_or_else(|| me.settings()),
            given: me.given.clone(),
        }
    }
}

/// The identity of this server, for greetings.
#[derive(Clone, Debug)]
pub(crate) struct Me {
    pub(crate) id: ServerId,
    pub(crate) identity: Identity,
    pub(crate) digest: u32,
    pub(crate) http: String,
    pub(crate) peer: String,
    /// The cluster settings that its flags name.
    pub(crate) given: NamedSettings,
}

impl Me {
    /// Returns the settings that the server uses until it learns those in force.
    pub(crate) fn settings(&self) -> Settings {
        Settings::default().with(&self.given)
    }
}

/// The reply to a greeting.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Welcome {
    /// The connection is accepted.
    Accepted { cluster: u128, identity: Identity, http: String },
    /// The committed configuration and the index of its entry. A server that asked to join is a
    /// member now.
    Joined { index: Index, configuration: Box<Configuration> },
    /// Nobody can decide now. Try again.
    Later,
    /// The leader, if known.
    Leader { leader: Option<ServerId> },
    /// The connection is refused.
    Rejected(Rejection),
    /// The answer to a survey, from the server that advertises this peer address.
    Standing { peer: String, standing: Standing },
}

/// The reason why a server refuses another that dialed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Rejection {
    /// The refusing server speaks this other version.
    Version(u16),
    /// The servers belong to different clusters.
    Cluster,
    /// The servers were started with different initial lists.
    InitialList,
    /// The dialer expected another server than the one that it reached, which has this id.
    WrongServer(ServerId),
    /// The dialer is not a member, or has another identity than the member with its id.
    NotAdmitted,
    /// The dialer's directory was removed from the cluster.
    Removed,
    /// The dialer may not join.
    MayNotJoin(ConfigurationError),
    /// A flag of the dialer names another value of a setting than the one in force.
    Flag { setting: Setting, given: u64, in_force: u64 },
    /// The dialer uses another value of a setting than the refusing server, which knows no cluster
    /// yet.
    Setting { setting: Setting, given: u64, here: u64 },
    /// The dialer, which wants to join, does not answer at the address that it names.
    Unreachable,
    /// The dialer has shown no certificate of the server that it claims to be.
    Certificate,
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Version(theirs) => write!(
                f,
                "it speaks version {theirs} of the peer protocol, this server version \
                 {WIRE_VERSION}: upgrade the older one of them, one release at a time; a cluster \
                 whose feature level was raised takes no older release back"
            ),
            Self::Cluster => f.write_str(
                "it belongs to another cluster: start this server with the data directory and the \
                 addresses of one cluster",
            ),
            Self::InitialList => f.write_str(
                "it was started with another --bootstrap list, or is not restored from the \
                 same backup: give all servers the same list and --skip, and restore all of them \
                 or none",
            ),
            Self::WrongServer(theirs) => {
                write!(
                    f,
                    "at that address is server {theirs}: unless servers have just moved, correct \
                     the addresses in --bootstrap"
                )
            }
            Self::NotAdmitted => f.write_str(
                "it knows another data directory under this server's id: bring that directory \
                 back, or remove the member and join again",
            ),
            Self::Removed => f.write_str(
                "this server was removed from the cluster: start it with an empty directory and \
                 --join to take it back",
            ),
            Self::MayNotJoin(error) => write!(f, "{error}"),
            Self::Flag { setting, given, in_force } => {
                f.write_str(&refused(*setting, *given, *in_force))
            }
            Self::Setting { setting, given, here } => {
                let (flag, given, here) =
                    (setting.flag(), setting.text(*given), setting.text(*here));
                write!(
                    f,
                    "it was started with {flag} {here}, this server with {given}: give all \
                     servers the same"
                )
            }
            Self::Certificate => f.write_str(
                "it was shown no certificate that names this server by its id, or by the address \
                 at which it is known: make one with `copycat cert server --id`",
            ),
            Self::Unreachable => {
                f.write_str("it cannot reach this server at the peer address that others are given")
            }
        }
    }
}

/// The reason why there can be no connection to a peer although it replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The peer refuses this server.
    ByPeer(Rejection),
    /// The peer is not the member that this server's directory knows under its id.
    Stranger,
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::ByPeer(rejection) => write!(f, "it refuses this server: {rejection}"),
            Self::Stranger => f.write_str(
                "it belongs to another cluster than this server's data directory, or lost its own \
                 directory: start this server with a directory of that cluster (an empty one for a \
                 new cluster), or bring that directory back",
            ),
        }
    }
}

/// A frame on an accepted connection.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Frame {
    /// A message for the engine.
    Consensus(Message),
    /// A request that is to be answered within `timeout_ms` milliseconds.
    Request { id: RequestId, request: Request, timeout_ms: u64 },
    /// The reply to a request.
    Reply { id: RequestId, result: wire::Answer },
    /// A ping, which is answered with a byte.
    Ping,
    /// A question about the server that gets it. From here on, the frames are of version 7.
    Question { id: RequestId, question: Question },
    /// The answer to a question: text or an encoded value, or nothing if there is no answer.
    Answer { id: RequestId, answer: Vec<u8> },
    /// The stages of a command, after the reply to it, unless that is long.
    Stages { index: Index, stages: Stages },
    /// The last frame of a connection that is renewed with other certificates.
    Last,
    /// The next bytes of a payload of `total` bytes. From here on, the frames are only for servers
    /// that have asked for [chunks](super::chunks).
    Chunk { number: u64, total: usize, bytes: Payload },
    /// An encoded frame whose payloads lack the bytes that came in chunks.
    Spliced { splices: Vec<Splice>, frame: Payload },
    /// The chunks of a payload are not needed.
    Forget { number: u64 },
    /// The sender's memory limit in bytes. From here on, the frames are of version 9.
    Memory(u64),
    /// The URL of the sender's etcd port, if it has one.
    EtcdUrl(Option<String>),
    /// The sender's encoded note about automatic backups.
    BackupNote(Vec<u8>),
    /// The name of a limit for which the next reply is a refusal.
    Reached(String),
}

/// The place in a frame of the chunks with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Splice {
    pub(crate) number: u64,
    /// The size of the chunks in bytes.
    pub(crate) length: usize,
    /// The position of the entry in its append; 0 in a request or a reply.
    pub(crate) position: usize,
    /// The number of the payload's bytes before the chunks.
    pub(crate) offset: usize,
}

/// A question about one server, which answers it from what it knows. Unlike a request, it goes to
/// that server only, and needs no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Question {
    /// Requests the server's state and its view of the cluster, as JSON. A server passes that on as
    /// it is, so it also shows fields of other releases.
    Report,
    /// Requests the times of an entry at each follower.
    Followers(Index),
    /// Requests a line in the log for a request that the server has served at this index: at the
    /// level INFO if its client has asked for that, else at DEBUG. There is no answer.
    Traced { trace: u128, index: Index, is_asked: bool },
}

impl Frame {
    /// Returns whether servers with this version can read the frame. Requests depend on more than
    /// the version.
    pub(crate) fn is_known_to(&self, version: u16) -> bool {
        match self {
            Self::Consensus(_) | Self::Request { .. } | Self::Reply { .. } | Self::Ping => true,
            Self::Question { .. } | Self::Answer { .. } | Self::Stages { .. } => version >= 7,
            Self::Last => version >= 7,
            Self::Memory(_) | Self::EtcdUrl(_) | Self::BackupNote(_) => version >= 9,
            Self::Reached(_) => version >= 10,
            Self::Chunk { .. } | Self::Spliced { .. } | Self::Forget { .. } => false,
        }
    }
}

/// Appends a frame to the write buffer. Returns whether it did. A frame that is too long is lost,
/// as on a broken connection. A reply that is too long is replaced with an error.
pub(crate) fn put(buffer: &mut Vec<u8>, frame: Frame) -> bool {
    match frame {
        Frame::Reply { id, result } => {
            wire::put_answer(buffer, result, FRAME_LIMIT, |result| Frame::Reply { id, result });
            true
        }
        frame => wire::put(buffer, &frame, FRAME_LIMIT),
    }
}

/// Writes a greeting, or the reply to one.
pub(crate) async fn write<T: Encode>(
    stream: &mut (impl io::Write + Unpin),
    frame: &T,
) -> io::Result<()> {
    let mut buffer = Vec::new();
    if !wire::put(&mut buffer, frame, WELCOME_LIMIT) {
        return Err(wire::invalid("a greeting that is too long"));
    }
    stream.write_all(&buffer).await?;
    stream.flush().await
}

/// Dials a server and greets it, in the latest version that both speak. Returns the connection, the
/// reply, and that version. A server that does not support the feature level is not greeted again.
pub(crate) async fn greet(
    transport: &dyn Transport,
    address: &str,
    mut hello: Hello,
    level: u32,
) -> io::Result<(Connection, Welcome, u16)> {
    let expected = match hello.purpose {
        Purpose::Peer { to } | Purpose::Renewal { to } => Some(to),
        Purpose::Look | Purpose::Join { .. } | Purpose::Members => None,
        Purpose::Survey | Purpose::Replace(_) => None,
    };
    loop {
        let mut stream = transport.dial_member(expected, address).await?;
        write(&mut stream.writer, &hello).await?;
        match read_welcome(&mut stream.reader).await? {
            Welcome::Rejected(Rejection::Version(theirs))
                if theirs < hello.version && speaks(theirs, level) =>
            {
                hello.version = theirs;
            }
            welcome => return Ok((stream, welcome, hello.version)),
        }
    }
}

/// Reads the next frame, as [`wire::read_bytes`] does. A large payload stays where it arrived.
pub(crate) async fn read(
    stream: &mut (impl io::Read + Unpin),
    share: &mut Share,
) -> io::Result<Frame> {
    let bytes = wire::read_bytes(stream, FRAME_LIMIT, share).await?;
    Payload::from(bytes).decoded().map_err(wire::invalid)
}

/// The first frame on a connection.
#[derive(Debug)]
pub(crate) enum Greeting {
    /// A greeting of another server.
    Peer(Box<Hello>),
    /// A greeting of a native client.
    Client(wire::Hello),
}

/// Reads a greeting. Anything else on the port is refused by its first bytes.
pub(crate) async fn read_greeting(stream: &mut (impl io::Read + Unpin)) -> io::Result<Greeting> {
    let bytes = wire::read_bytes(stream, GREETING_LIMIT, &mut Budget::new(0).share()).await?;
    if wire::is_client(&bytes) {
        return wire::parse(&bytes).map(Greeting::Client);
    }
    let hello: Hello = wire::parse(&bytes)?;
    if hello.magic != MAGIC {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "neither a Copycat server nor a client of one",
        ));
    }
    Ok(Greeting::Peer(Box::new(hello)))
}

pub(crate) async fn read_welcome(stream: &mut (impl io::Read + Unpin)) -> io::Result<Welcome> {
    wire::read(&mut secured::no_alert(stream).await?, WELCOME_LIMIT).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::LocalNetwork;
    use copycat_protocol::{Consistency, Outcome, Refusal, Reply, Submit};
    use std::pin::Pin;
    use std::task::{Context, Poll};

    /// Greets a server of the release before, while this feature level is in force. Returns the
    /// reply, the version settled on, and the versions of all greetings.
    fn greet_older(level: u32) -> (Welcome, u16, Vec<u16>) {
        let network = LocalNetwork::new();
        let me = Me {
            id: 1,
            identity: 10,
            digest: 0,
            http: String::new(),
            peer: "a:1".into(),
            given: NamedSettings::default(),
        };
        async_std::task::block_on(async {
            let listener = network.host("b").listen("b:1").await.expect("it is free");
            let older = async_std::task::spawn(async move {
                let mut versions = Vec::new();
                while versions.last() != Some(&OLDEST) && (level == 1 || versions.is_empty()) {
                    let mut stream = listener.accept().await.expect("a connection");
                    let greeting = read_greeting(&mut stream.reader).await.expect("a greeting");
                    let Greeting::Peer(hello) = greeting else { panic!("{greeting:?}") };
                    versions.push(hello.version);
                    let other = Welcome::Rejected(Rejection::Version(OLDEST));
                    let answer = if hello.version == OLDEST { Welcome::Later } else { other };
                    write(&mut stream.writer, &answer).await.expect("it is read");
                }
                versions
            });
            let hello = Hello::new(&me, 7, None, Purpose::Peer { to: 2 });
            let greeted = greet(&network.host("a"), "b:1", hello, level).await;
            let (_, welcome, version) = greeted.expect("a reply");
            (welcome, version, older.await)
        })
    }

    #[test]
    fn older_server_is_greeted_again_in_its_version() {
        assert_eq!(greet_older(1), (Welcome::Later, OLDEST, vec![WIRE_VERSION, OLDEST]));
        let refused = Welcome::Rejected(Rejection::Version(OLDEST));
        assert_eq!(greet_older(LEVEL), (refused, WIRE_VERSION, vec![WIRE_VERSION]));
    }

    #[test]
    fn frames_survive_the_wire() {
        let frames = [
            Frame::Consensus(Message::TimeoutNow { term: 7 }),
            Frame::Request {
                id: 9,
                request: Request::Submit(Submit::Unregister { session: 7 }),
                timeout_ms: 4,
            },
            Frame::Reply { id: 9, result: Err(Refusal::Timeout { maybe_applied: true }) },
            Frame::Ping,
            Frame::Question { id: 9, question: Question::Followers(7) },
            Frame::Answer { id: 9, answer: b"{}".to_vec() },
            Frame::Stages {
                index: 7,
                stages: Stages { since: 5, append: 1, flush: None, replicate: 3, apply: 1 },
            },
        ];
        let mut bytes = Vec::new();
        for frame in &frames {
            assert!(put(&mut bytes, frame.clone()));
        }
        async_std::task::block_on(async {
            let (mut stream, mut share) = (bytes.as_slice(), Budget::new(0).share());
            for frame in &frames {
                assert_eq!(&read(&mut stream, &mut share).await.expect("a frame"), frame);
            }
            let end = read(&mut stream, &mut share).await.expect_err("the end");
            assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
        });
    }

    /// Notes the address that it was last read to.
    struct Noting<'a>(&'a [u8], usize);

    impl io::Read for Noting<'_> {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            to: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            self.1 = to.as_ptr().addr();
            Pin::new(&mut self.0).poll_read(cx, to)
        }
    }

    #[test]
    fn large_payload_stays_where_it_arrived() {
        let request = Request::Submit(Submit::command(vec![7; 100_000], Default::default()));
        let mut bytes = Vec::new();
        assert!(put(&mut bytes, Frame::Request { id: 1, request, timeout_ms: 1 }));
        let (mut stream, mut share) = (Noting(&bytes, 0), Budget::new(64 << 20).share());
        let frame = async_std::task::block_on(read(&mut stream, &mut share));
        let Ok(Frame::Request { request: Request::Submit(submit), .. }) = frame else {
            panic!("another frame")
        };
        let Submit::Command { operation, .. } = submit else { panic!("no command") };
        assert!(stream.1.wrapping_sub(operation.as_ptr().addr()) < operation.len());
    }

    #[test]
    fn oversized_request_is_dropped_and_oversized_reply_loses_its_output() {
        let (mut bytes, long) = (Vec::new(), vec![0; FRAME_LIMIT as usize]);
        let submit = Submit::Command {
            operation: long.clone().into(),
            mode: 0,
            session: 0,
            sequence: 0,
            key: None,
        };
        let request = Frame::Request { id: 1, request: Request::Submit(submit), timeout_ms: 1 };
        assert!(!put(&mut bytes, request) && bytes.is_empty());
        for consistency in [Some(Consistency::Linearizable), None] {
            let reply = |bytes| {
                let output = Outcome::Output(bytes);
                Ok(Reply {
                    index: 1,
                    term: 1,
                    event_index: None,
                    output,
                    consistency,
                    served_by: 0,
                })
            };
            assert!(put(&mut bytes, Frame::Reply { id: 7, result: reply(long.clone()) }));
            let result = consistency.map_or(reply(vec![0xff]), |_| Err(Refusal::TooLarge));
            let sent = wire::parse::<Frame>(&bytes[wire::LENGTH..]);
            assert_eq!(sent.expect("a frame"), Frame::Reply { id: 7, result });
            bytes.clear();
        }
    }

    #[test]
    fn wrong_frame_length_is_refused_without_allocation() {
        async_std::task::block_on(async {
            let mut share = Budget::new(0).share();
            let mut stream: &[u8] = b"\xff\xff\xff\xff rest";
            assert_eq!(
                read(&mut stream, &mut share).await.expect_err("too long").kind(),
                io::ErrorKind::InvalidData
            );
            let mut stream: &[u8] = b"\0\0\0\x01 and four thousand bytes less than it says";
            assert_eq!(
                read(&mut stream, &mut share).await.expect_err("cut").kind(),
                io::ErrorKind::UnexpectedEof
            );
            let mut stream: &[u8] = b"GET / HTTP/1.1\r\n\r\n";
            assert_eq!(
                read_greeting(&mut stream).await.expect_err("not ours").kind(),
                io::ErrorKind::InvalidData
            );
        });
    }
}
