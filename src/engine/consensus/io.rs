//! The inputs and outputs of an engine.

use super::events::Event;
use super::snapshot::work::Worked;
use super::{Change, Traffic};
use crate::machine::{ApplyError, Ask};
use crate::message::Message;
use crate::sessions::Submit;
use copycat_protocol::codec::DecodeError;
use copycat_protocol::{Consistency, Identity, Index, Refusal, Reply, RequestId, ServerId};
use copycat_storage::{AppendError, Corrupt, OpenError, Persisted};
use std::time::Duration;
use thiserror::Error;

/// An event for the engine to process.
#[derive(Debug)]
pub enum Input {
    /// A server sent a message. `identity` and `cluster` come from its handshake.
    Message {
        /// The sender.
        from: ServerId,
        /// The identity of the sender's data directory.
        identity: Identity,
        /// The sender's cluster; 0 if the sender did not know it yet.
        cluster: u128,
        /// The message.
        message: Message,
    },
    /// A flush job succeeded.
    Persisted(Persisted),
    /// A client submits something that only a leader can log. Answered by [`Output::Reply`].
    Submit {
        /// Identifies the reply.
        id: RequestId,
        /// The submission to log.
        submit: Submit,
    },
    /// All input that had arrived by now was processed before this. Without this input, no session
    /// is ever considered overdue.
    Drained,
    /// A client sends a query. Answered by [`Output::Reply`].
    Query {
        /// Identifies the reply.
        id: RequestId,
        /// The query.
        query: Query,
    },
    /// The caller no longer waits for this query.
    Cancel(RequestId),
    /// A handshake has provided the data of a member, or of this server itself.
    Peer {
        /// The member.
        id: ServerId,
        /// The identity of the member's data directory.
        identity: Identity,
        /// The member's cluster; 0 if the member does not know it yet.
        cluster: u128,
        /// The member's address for HTTP clients.
        http: String,
        /// The highest feature level that the member supports, as far as this server can tell. This
        /// server supports [`LEVEL`](copycat_protocol::LEVEL).
        level: u32,
    },
    /// The connection to a member broke: a hint that the member may be down.
    Disconnected(ServerId),
    /// Bytes flow slowly between this server and a member: a hint that messages are late, not lost.
    Traffic(ServerId, Traffic),
    /// Leadership is to be transferred.
    Transfer {
        /// The new leader; `None` for the member with the most complete log.
        target: Option<ServerId>,
        /// The request to answer by [`Output::Reply`] when another member leads, if any.
        reply: Option<RequestId>,
    },
    /// A [`Work`](super::Work) job has ended.
    Worked(Worked),
    /// The configuration is to be changed. Answered by [`Output::Reply`], with the encoded
    /// configuration, when the change is committed.
    Change {
        /// Identifies the reply.
        id: RequestId,
        /// The requested change.
        change: Change,
    },
}

/// A query of the applied state.
#[derive(Clone, Debug)]
pub struct Query {
    /// The required freshness of the answer.
    pub consistency: Consistency,
    /// The lowest index at which a sequential query is answered.
    pub index: Index,
    /// The question.
    pub ask: Ask,
}

/// An action for the driver.
#[derive(Debug)]
pub enum Output {
    /// Send a message. Losing it is not an error.
    Send {
        /// The receiver.
        to: ServerId,
        /// The message.
        message: Message,
    },
    /// Answer a request.
    Reply {
        /// The request.
        id: RequestId,
        /// The reply, or the reason why there is none.
        result: Result<Reply, Unserved>,
        /// Deadline of a lease read, on the monotonic clock: the reply is valid only if it leaves
        /// before this time.
        valid_until: Option<Duration>,
    },
    /// A message was refused. Its sender uses a member's id with another data directory, or is not
    /// a member at all.
    Refused {
        /// The server id that the sender uses.
        peer: ServerId,
        /// The identity that the sender proved.
        identity: Identity,
        /// True if this data directory was removed from the cluster. The sender should then be
        /// notified.
        removed: bool,
    },
    /// An event worth reporting to an operator.
    Event(Event),
}

/// The reason why the engine does not answer a request. The request had no effect, except with
/// [`Lost`](Self::Lost).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Only a leader can answer, and this server is not the leader, or no longer.
    NotLeader {
        /// The leader, if this server knows it.
        leader: Option<ServerId>,
    },
    /// This server is too far behind to answer a sequential query, or knows no leader that could
    /// supply the entries that the query waits for.
    Behind,
    /// The request was logged, but this server no longer has that part of the log. It cannot tell
    /// whether the request has an effect.
    Lost,
    /// The request is refused for this reason.
    Refused(Refusal),
}

impl From<Refusal> for Unserved {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// An error after which this server must stop, because its local state is unusable.
#[derive(Debug, Error)]
pub enum Fatal {
    /// The log cannot be read.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// Damaged files could not be set aside.
    #[error(transparent)]
    SetAside(#[from] OpenError),
    /// An entry cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The log cannot be written.
    #[error(transparent)]
    Log(#[from] AppendError),
    /// A configuration cannot be decoded. The index is that of its entry, or 0 for the file.
    #[error("the configuration cannot be read (log index {0}): {1}")]
    Malformed(Index, DecodeError),
    /// The state of this server differs from that of a majority.
    #[error(
        "the state at entry {index} differs from that of a majority ({own:08x}, not {agreed:08x}): \
         this server must not answer from it; keep its directory for investigation, and \
         start it with an empty one"
    )]
    Diverged {
        /// The index at which the states were compared.
        index: Index,
        /// This server's digest.
        own: u32,
        /// The majority's digest.
        agreed: u32,
    },
    /// The snapshot cannot be read.
    #[error("the state at index {0} cannot be loaded: {1}")]
    Snapshot(Index, String),
    /// An entry that the log must contain is missing.
    #[error("entry {0} is not in the log")]
    Missing(Index),
    /// The leader has another entry in place of a committed one.
    #[error(
        "entry {0} was committed, and the leader has another one in its place: most servers run on \
         older copies of their directories, and this one may have the last copy of what they lack; \
         stop them, and bring back their directories"
    )]
    Forgotten(Index),
}
