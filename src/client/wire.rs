//! The protocol between native clients and servers. Each message is one
//! [frame](copycat_transport::framing).
//!
//! The client sends a greeting and the server replies once, with a [`Welcome`]. Then both send
//! frames at any time. The client numbers its requests, uniquely on its connection. The replies
//! carry these numbers and arrive in any order.

// The fields of a message are described with it.
#![allow(missing_docs)]

use crate::engine::sessions::{Batch, SessionError};
use crate::engine::{Consistency, Index, ServerId, SessionId, encode};
use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::{Decode, Encode, error};
use copycat_protocol::access::secret::Secret;
use copycat_protocol::{Outcome, Refusal, Reply};
use copycat_transport::framing::put;

/// The version of the protocol between clients and servers. A server replies to a client of an
/// unknown version with its own version.
pub const VERSION: u16 = 2;
/// The magic number at the start of a client's greeting.
pub const MAGIC: u32 = u32::from_le_bytes(*b"CCLI");
/// The maximum length of a greeting in bytes. The longest JWT fits.
pub const HELLO_LIMIT: u32 = 16 * 1024;
/// The maximum length of a frame from a client to a server, which carries one request, in bytes.
pub const REQUEST_LIMIT: u32 = 8 * 1024 * 1024;
/// The maximum length of a frame from a server to a client in bytes.
pub const ANSWER_LIMIT: u32 = 32 * 1024 * 1024;
/// The maximum length of an operation that a client sends, in bytes. It leaves capacity in
/// [`REQUEST_LIMIT`] for the rest of the frame.
pub const OPERATION_LIMIT: usize = 4 * 1024 * 1024;

/// A client's greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Always [`MAGIC`].
    pub magic: u32,
    /// The client's [`VERSION`].
    pub version: u16,
    /// The client's token. Without one, the greeting ends before it.
    pub token: Option<Secret>,
}

impl Encode for Hello {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        (self.magic, self.version).encode(encoder)?;
        self.token.iter().try_for_each(|token| token.encode(encoder))
    }
}

impl<C> Decode<C> for Hello {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, error::DecodeError> {
        let (magic, version) = Decode::decode(decoder)?;
        let has_token = decoder.reader().peek_read(1).is_some();
        Ok(Self { magic, version, token: has_token.then(|| Secret::decode(decoder)).transpose()? })
    }
}

impl Default for Hello {
    fn default() -> Self {
        Self::new()
    }
}

impl Hello {
    /// Creates the greeting of this version, without a token.
    pub fn new() -> Self {
        Self { magic: MAGIC, version: VERSION, token: None }
    }

    /// Returns whether the greeting is from a client of this version.
    pub fn is_ours(&self) -> bool {
        self.magic == MAGIC && self.version == VERSION
    }
}

/// The reply to a greeting.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Welcome {
    /// The client is accepted.
    Accepted {
        /// The id of the server that replies.
        server: ServerId,
        /// The cluster as this server knows it.
        cluster: Cluster,
    },
    /// Native clients are served at this other address. An unspecified host stands for the one that
    /// the client dialed.
    Elsewhere(String),
    /// The server speaks this other version.
    Version(u16),
    /// The server has no capacity for another client.
    Full,
    /// The client's token is not accepted, or cannot be checked now.
    Refused(Refusal),
}

/// A cluster, as a server knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Cluster {
    /// The cluster's id, or 0 if it has none yet.
    pub id: u128,
    /// The leader, if known.
    pub leader: Option<ServerId>,
    /// The members, and the addresses at which clients reach them.
    pub members: Vec<(ServerId, String)>,
}

/// A frame from a client to a server.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ToServer {
    /// A request. The reply carries the same `id`.
    Request { id: u64, request: Request },
    /// Asks the server to push the session's events after the index `after` on this connection.
    Follow { session: SessionId, after: Index },
    /// Asks for a [`ToClient::Pong`].
    Ping,
}

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Registers a session. A repeated request is recognised by its `key`.
    Register { timeout_ms: u64, name: String, key: String, lock_delay_ms: u64 },
    /// A keep-alive. It acknowledges all replies through `sequence` and all events through
    /// `event_index`.
    KeepAlive { session: SessionId, sequence: u64, event_index: Index },
    /// Ends a session.
    Unregister { session: SessionId },
    /// A numbered command of a session.
    Command { session: SessionId, sequence: u64, mode: u8, operation: Vec<u8> },
    /// A query, answered from a state at or above `index`.
    Query { session: SessionId, consistency: Consistency, index: Index, operation: Vec<u8> },
}

// A registration has two tags, one without its lock delay.
impl Encode for Request {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), error::EncodeError> {
        match self {
            Self::Register { timeout_ms, name, key, lock_delay_ms: 0 } => {
                (0u8, timeout_ms, name, key).encode(to)
            }
            Self::KeepAlive { session, sequence, event_index } => {
                (1u8, session, sequence, event_index).encode(to)
            }
            Self::Unregister { session } => (2u8, session).encode(to),
            Self::Command { session, sequence, mode, operation } => {
                (3u8, session, sequence, mode, operation).encode(to)
            }
            Self::Query { session, consistency, index, operation } => {
                (4u8, session, consistency, index, operation).encode(to)
            }
            Self::Register { timeout_ms, name, key, lock_delay_ms } => {
                (5u8, timeout_ms, name, key, lock_delay_ms).encode(to)
            }
        }
    }
}

impl<C> Decode<C> for Request {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, error::DecodeError> {
        Ok(match u8::decode(from)? {
            tag @ (0 | 5) => {
                let (timeout_ms, name, key) = Decode::decode(from)?;
                let lock_delay_ms = if tag == 5 { u64::decode(from)? } else { 0 };
                Self::Register { timeout_ms, name, key, lock_delay_ms }
            }
            1 => {
                let (session, sequence, event_index) = Decode::decode(from)?;
                Self::KeepAlive { session, sequence, event_index }
            }
            2 => Self::Unregister { session: Decode::decode(from)? },
            3 => {
                let (session, sequence, mode, operation) = Decode::decode(from)?;
                Self::Command { session, sequence, mode, operation }
            }
            4 => {
                let (session, consistency, index, operation) = Decode::decode(from)?;
                Self::Query { session, consistency, index, operation }
            }
            _ => return Err(error::DecodeError::Other("an unknown kind of request")),
        })
    }
}

bincode::impl_borrow_decode!(Request);

/// A frame from a server to a client.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ToClient {
    /// The reply to the request with this `id`.
    Reply { id: u64, result: Answer },
    /// Events of a session, in order.
    Events { session: SessionId, batches: Vec<Batch> },
    /// The session's events cannot be followed, for the reason in `error`.
    Ended { session: SessionId, error: SessionError },
    /// The cluster after a change.
    Cluster(Cluster),
    /// The reply to a [`ToServer::Ping`].
    Pong,
}

/// An output that neither bincode nor JSON decodes as a long value.
const NO_OUTPUT: [u8; 1] = [0xff];

/// Appends the reply to a request as a frame of at most `limit` bytes. A longer reply to a query is
/// replaced with [`Refusal::TooLarge`]. One to a command only loses its output: the command has had
/// its effect, and after a refusal, its client would repeat it for ever.
pub fn put_answer<T: Encode>(
    buffer: &mut Vec<u8>,
    answer: Answer,
    limit: u32,
    frame: impl Fn(Answer) -> T,
) {
    let applied = match &answer {
        Ok(reply @ Reply { consistency: None, .. }) => {
            Some(Reply { output: Outcome::Output(Vec::new()), ..*reply })
        }
        _ => None,
    };
    if !put(buffer, &frame(answer), limit) {
        let short = applied.map(|it| Reply { output: Outcome::Output(NO_OUTPUT.into()), ..it });
        let put = put(buffer, &frame(short.ok_or(Refusal::TooLarge)), limit);
        debug_assert!(put, "it is short");
    }
}

/// The result of a request.
pub type Answer = Result<Reply, Refusal>;

/// Returns whether a greeting is from a native client.
pub fn is_client(greeting: &[u8]) -> bool {
    let magic = encode(&MAGIC);
    greeting.starts_with(&magic)
}
