//! The protocol between native clients and servers, and the framing of all connections: a length
//! (u32, little-endian), followed by that many bytes of one bincode 2 structure. Readers allocate
//! memory as bytes arrive. They trust only members with the announced length.
//!
//! The client sends a greeting and the server replies once, with a [`Welcome`]. Then both send
//! frames at any time. The client numbers its requests, uniquely on its connection. The replies
//! carry these numbers and arrive in any order.

use crate::engine::sessions::{Batch, SessionError};
use crate::engine::{Consistency, DecodeError, Index, ServerId, SessionId, decode, encode};
use crate::secret::Secret;
use async_std::io::{self, ReadExt};
use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::{Decode, Encode, error};
use copycat_protocol::{Outcome, Refusal, Reply};
use copycat_runtime::budget::{Budget, Share};

/// The version of the protocol between clients and servers. A server replies to a client of an
/// unknown version with its own version.
pub(crate) const VERSION: u16 = 2;
/// The magic number at the start of a client's greeting.
pub(crate) const MAGIC: u32 = u32::from_le_bytes(*b"CCLI");
/// The maximum length of a greeting in bytes. The longest JWT fits.
pub(crate) const HELLO_LIMIT: u32 = 9 * 1024;
/// The maximum length of a frame from a client to a server, which carries one request, in bytes.
pub(crate) const REQUEST_LIMIT: u32 = 8 * 1024 * 1024;
/// The maximum length of a frame from a server to a client in bytes.
pub(crate) const ANSWER_LIMIT: u32 = 32 * 1024 * 1024;
/// The maximum length of an operation that a client sends, in bytes. It leaves room in
/// [`REQUEST_LIMIT`] for the rest of the frame.
pub(crate) const OPERATION_LIMIT: usize = 4 * 1024 * 1024;

/// The size of a frame's length in bytes.
pub(crate) const LENGTH: usize = 4;

/// A client's greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) magic: u32,
    pub(crate) version: u16,
    /// The client's token. Without one, the greeting ends before it.
    pub(crate) token: Option<Secret>,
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

impl Hello {
    pub(crate) fn new() -> Self {
        Self { magic: MAGIC, version: VERSION, token: None }
    }

    /// Returns whether the greeting is from a client of this version.
    pub(crate) fn is_ours(&self) -> bool {
        self.magic == MAGIC && self.version == VERSION
    }
}

/// The reply to a greeting.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Welcome {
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
    /// The server has no room for another client.
    Full,
    /// The client's token is not accepted, or cannot be checked now.
    Refused(Refusal),
}

/// A cluster, as a server knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Cluster {
    /// The cluster's id, or 0 if it has none yet.
    pub(crate) id: u128,
    /// The leader, if known.
    pub(crate) leader: Option<ServerId>,
    /// The members, and the addresses at which clients reach them.
    pub(crate) members: Vec<(ServerId, String)>,
}

/// A frame from a client to a server.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum ToServer {
    /// A request. The reply carries the same `id`.
    Request { id: u64, request: Request },
    /// Asks the server to push the session's events after the index `after` on this connection.
    Follow { session: SessionId, after: Index },
    /// Asks for a [`ToClient::Pong`].
    Ping,
}

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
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
pub(crate) enum ToClient {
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

/// Appends a frame to the write buffer and returns `true`. A frame longer than `limit` bytes is not
/// sent, and the result is `false`.
#[must_use]
pub(crate) fn put<T: Encode>(buffer: &mut Vec<u8>, frame: &T, limit: u32) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; LENGTH]);
    let length = bincode::encode_into_std_write(frame, buffer, copycat_protocol::codec::config());
    let Some(length) = length.ok().and_then(|n| u32::try_from(n).ok()).filter(|&n| n <= limit)
    else {
        buffer.truncate(start);
        buffer.shrink_to_fit();
        return false;
    };
    buffer[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
    true
}

/// An output that neither bincode nor JSON decodes as a long value.
const NO_OUTPUT: [u8; 1] = [0xff];

/// Appends the reply to a request as a frame of at most `limit` bytes. A longer reply to a query is
/// replaced with [`Refusal::TooLarge`]. One to a command only loses its output: the command has had
/// its effect, and after a refusal, its client would repeat it for ever.
pub(crate) fn put_answer<T: Encode>(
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
pub(crate) type Answer = Result<Reply, Refusal>;

pub(crate) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The number of bytes that are allocated for a frame before any have arrived, and without asking
/// the budget.
const FIRST: usize = 4096;

/// Reads the bytes of the next frame. Returns an error at once if it announces more than `limit`
/// bytes. Memory is taken from the share as bytes arrive, at most twice as much as has arrived.
pub(crate) async fn read_bytes(
    stream: &mut (impl io::Read + Unpin),
    limit: u32,
    share: &mut Share,
) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH];
    stream.read_exact(&mut length).await?;
    let length = u32::from_le_bytes(length);
    if length > limit {
        return Err(invalid(format!("a frame of {length} bytes")));
    }
    let length = length as usize;
    let mut bytes = Vec::with_capacity(length.min(share.trusted().max(FIRST)));
    while bytes.len() < length {
        let arrived = bytes.len();
        let next = (arrived * 2).max(FIRST).min(length);
        if next > FIRST {
            share.grow(next).await?;
        }
        bytes.reserve_exact(next - arrived);
        bytes.resize(next, 0);
        stream.read_exact(&mut bytes[arrived..]).await?;
    }
    Ok(bytes)
}

/// Returns the bytes of the frame at the start of a buffer, if all of them are there. The size of
/// the buffer is the only limit.
pub(crate) fn first_frame(buffer: &[u8]) -> Option<&[u8]> {
    let (length, rest) = buffer.split_first_chunk::<LENGTH>()?;
    rest.get(..u32::from_le_bytes(*length) as usize)
}

/// Works like [`first_frame`], and takes the memory for the frame's structure from the share.
pub(crate) async fn arrived<'a>(
    buffer: &'a [u8],
    share: &mut Share,
) -> io::Result<Option<&'a [u8]>> {
    let bytes = first_frame(buffer);
    if let Some(bytes) = bytes.filter(|bytes| bytes.len() > FIRST) {
        share.grow(bytes.len()).await?;
    }
    Ok(bytes)
}

/// Decodes the structure in a frame.
pub(crate) fn parse<T: Decode<()>>(bytes: &[u8]) -> io::Result<T> {
    decode(bytes).map_err(|e: DecodeError| invalid(e))
}

/// Reads the next frame of a connection that has a memory budget of its own.
pub(crate) async fn read<T: Decode<()>>(
    stream: &mut (impl io::Read + Unpin),
    limit: u32,
) -> io::Result<T> {
    parse(&read_bytes(stream, limit, &mut Budget::new(limit as usize).share()).await?)
}

/// Returns whether a greeting is from a native client.
pub(crate) fn is_client(greeting: &[u8]) -> bool {
    let magic = encode(&MAGIC);
    greeting.starts_with(&magic)
}
