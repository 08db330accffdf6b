//! The start of a connection between two servers: who dials, why, and in which version.

use crate::driver::settings::refused;
use crate::engine::{
    Configuration, ConfigurationError, Identity, Index, LEVEL, MemberType, NamedSettings, ServerId,
    Setting, Settings,
};
use crate::pods::PodState;
use async_std::io::{self, WriteExt};
use bincode::{Decode, Encode};
use copycat_client::wire;
use copycat_runtime::budget::Budget;
use copycat_transport::framing;
use copycat_transport::{Connection, Transport, secured};

/// The version of this protocol. It rises with [`LEVEL`], and shows which features a server
/// supports.
///
/// A server greets others in this version. One with an older version refuses that and says its own,
/// and is greeted again in that version ([`greet`]). So the layouts of [`Hello`] and of
/// [`Rejection::Version`] never change. Frames only get new variants, and no server gets a variant
/// that is newer than its version.
pub(crate) const WIRE_VERSION: u16 = 13;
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
/// The maximum length of the reply to a greeting, which may carry a configuration.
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
    /// Like `Peer`, in place of a connection that has ended with `Frame::Last`. No frame was
    /// lost. Only servers with TLS send this.
    Renewal {
        /// The expected server.
        to: ServerId,
    },
    /// To learn whether it belongs to a cluster.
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
    PodState { peer: String, standing: PodState },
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
    /// Neither server has a cluster, and the refusing one has backups of an earlier one.
    Backups,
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
                 same state: give all servers the same list and --skip, and restore all or none. \
                 If each has its own backup directory, restore all from the newest",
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
                let flag = setting.flag();
                let given = setting.text(*given);
                let here = setting.text(*here);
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
            Self::Backups => f.write_str("it has backups of an earlier cluster"),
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

/// Writes a greeting, or the reply to one.
pub(crate) async fn write<T: Encode>(
    stream: &mut (impl io::Write + Unpin),
    frame: &T,
) -> io::Result<()> {
    let mut buffer = Vec::new();
    if !framing::put(&mut buffer, frame, WELCOME_LIMIT) {
        return Err(framing::invalid("a greeting that is too long"));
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
    let mut share = Budget::new(wire::HELLO_LIMIT as usize).share();
    let bytes = framing::read_bytes(stream, wire::HELLO_LIMIT, &mut share).await?;
    if wire::is_client(&bytes) {
        return framing::parse(&bytes).map(Greeting::Client);
    }
    let hello: Hello = framing::parse(&bytes)?;
    if hello.magic != MAGIC {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "neither a Copycat server nor a client of one",
        ));
    }
    Ok(Greeting::Peer(Box::new(hello)))
}

pub(crate) async fn read_welcome(stream: &mut (impl io::Read + Unpin)) -> io::Result<Welcome> {
    framing::read(&mut secured::no_alert(stream).await?, WELCOME_LIMIT).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_transport::LocalNetwork;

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
}
