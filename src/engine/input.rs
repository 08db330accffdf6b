//! The inputs of an engine.

use crate::machine::Ask;
use crate::message::Message;
#[cfg(doc)]
use crate::output::Output;
use crate::raft::Traffic;
use crate::sessions::Submit;
use crate::snapshots::Worked;
use copycat_protocol::{Change, Consistency, Identity, Index, RequestId, ServerId};
use copycat_storage::Persisted;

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
    /// A [`Work`](crate::Work) job has ended.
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
