//! Outcomes of commands and queries, and descriptions of sessions. They are the same on every
//! server.

use crate::access::AccessError;
use crate::ids::{Index, ServerId, SessionId, Term};
use bincode::{Decode, Encode};

/// The outcome of a command or query.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Outcome {
    /// The encoded output of the state machine.
    Output(Vec<u8>),
    /// The bytes are not an operation of this state machine. It changed nothing, on any server.
    Malformed,
    /// A session was registered.
    Registered {
        /// The session's id.
        session: SessionId,
        /// The session's timeout in milliseconds.
        timeout_ms: u64,
    },
    /// A session was kept alive.
    KeptAlive {
        /// The session's timeout in milliseconds.
        timeout_ms: u64,
        /// The index of the session's last event; 0 if it had none.
        event_index: Index,
    },
    /// A session was closed by its client.
    Closed,
    /// Nothing was done, for this reason.
    Refused(SessionError),
    /// Events of a session.
    Events(EventPage),
    /// Descriptions of sessions.
    Sessions(Vec<SessionInfo>),
    /// Nothing was done, since the answers that are kept for repeats leave no space for another.
    Overloaded,
    /// Nothing was done, since the caller lacks a token or a right.
    Denied(AccessError),
    /// The command had its effect, but its output would have had a value that nobody can read.
    ValueLost {
        /// The key of that value.
        key: Vec<u8>,
        /// The size of the output, which counts in its place.
        bytes: u64,
        /// The CRC32C of the output, which counts in the digest.
        checksum: u32,
    },
}

impl Outcome {
    /// Returns the approximate memory that the outcome takes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Output(bytes) => bytes.len() as u64,
            Self::ValueLost { bytes, .. } => *bytes,
            Self::Events(page) => page.batches.iter().map(Batch::bytes).sum(),
            _ => 0,
        }
    }
}

/// The reason why a request for a session was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum SessionError {
    /// No session with this id was registered up to the index of this reply.
    #[error("there is no such session, and never was")]
    NotFound,
    /// The session has ended.
    #[error("the session has ended: {0}")]
    Ended(EndReason),
    /// The command's sequence number is too high: earlier commands are missing.
    #[error("the session's next command must have number {expected}, which has not arrived")]
    SequenceGap {
        /// The expected sequence number.
        expected: u64,
    },
    /// The reply to this sequence number was acknowledged and is no longer kept.
    #[error("replies up to number {acknowledged} were acknowledged and are no longer kept")]
    SequenceAcknowledged {
        /// The highest acknowledged sequence number.
        acknowledged: u64,
    },
    /// Another command has used this sequence number.
    #[error("the session has given this number to another command")]
    SequenceMismatch,
    /// Another request has used this idempotency key.
    #[error("this idempotency key was given to another request")]
    IdempotencyMismatch,
    /// The requested events were acknowledged and are no longer kept.
    #[error("events up to index {acknowledged} were acknowledged and are no longer kept")]
    EventsGap {
        /// The highest acknowledged index.
        acknowledged: Index,
    },
}

/// The reason why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum EndReason {
    /// A request closed it. Anybody with the right may have sent that.
    Closed,
    /// It was not kept alive.
    TimedOut,
    /// It had too many unacknowledged events.
    QueueFull,
    /// A restore ended it, or it ended so long ago that the reason is forgotten.
    Forgotten,
    /// It was opened for one lock, which an operator took from it or removed it from.
    Revoked,
}

impl EndReason {
    /// Returns the name used in the HTTP API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::TimedOut => "timeout",
            Self::QueueFull => "queue_full",
            Self::Forgotten => "unknown",
            Self::Revoked => "revoked",
        }
    }
}

impl std::fmt::Display for EndReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Closed => "it was closed on request, by its owner or an operator",
            Self::TimedOut => "it was not kept alive",
            Self::QueueFull => {
                "it left too many events unacknowledged (--session-events, --session-event-bytes)"
            }
            Self::Forgotten => "long ago, or when the cluster was restored",
            Self::Revoked => "an operator revoked its lock",
        })
    }
}

/// The answer to a command, kept for its repeats.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Answer {
    /// The index of the command's entry.
    pub index: Index,
    /// The term of the command's entry.
    pub term: Term,
    /// For a command of a session, the index of the session's last event before it.
    pub event_index: Option<Index>,
    /// The outcome of the command.
    pub outcome: Outcome,
}

/// The saved answers and queued events that have some data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// The time until the last such answer to an idempotency key expires, if there is one.
    pub expire_in_ms: Option<u64>,
    /// The sessions that have not acknowledged such an answer or event.
    pub sessions: Vec<SessionId>,
}

/// All events of a session at one index.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Batch<E = Vec<u8>> {
    /// The index.
    pub index: Index,
    /// The index of the session's previous batch; 0 if there was none. A client that follows this
    /// chain has missed nothing. It skips batches that the state machine has replaced by a summary,
    /// so it may be lower than the last index that the client has, but never higher.
    pub previous: Index,
    /// The events in order. They are stored and sent as bytes.
    pub events: Vec<E>,
}

impl Batch {
    /// Returns the total size of the events in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.events.iter().map(|event| event.len() as u64).sum()
    }
}

/// A page of a session's events.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct EventPage {
    /// The event batches, in order.
    pub batches: Vec<Batch>,
    /// The index of the session's last event; 0 if it had none.
    pub event_index: Index,
    /// The session's timeout in milliseconds.
    pub timeout_ms: u64,
    /// The index of the entry of the session's latest poll.
    pub poll: Index,
}

/// The state of a session.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SessionInfo {
    /// The session's id.
    pub session: SessionId,
    /// The name given by the client.
    pub name: String,
    /// The session's timeout in milliseconds.
    pub timeout_ms: u64,
    /// The log time of the last keep-alive.
    pub kept_at: u64,
    /// The index of the entry of the last keep-alive.
    pub kept_by: Index,
    /// The sequence number of the last command.
    pub sequence: u64,
    /// The client has acknowledged the replies up to this sequence number.
    pub acknowledged: u64,
    /// The index of the last event.
    pub event_index: Index,
    /// The client has acknowledged the events up to this index.
    pub event_acknowledged: Index,
    /// The number of unacknowledged events.
    pub queued: u64,
    /// The server that the client was last connected to; 0 if unknown.
    pub server: ServerId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_count_towards_the_size_of_an_outcome() {
        let batch = Batch { index: 6, previous: 2, events: vec![vec![0; 300], vec![0; 20]] };
        let batches = vec![batch.clone(), batch];
        let page = EventPage { batches, event_index: 6, timeout_ms: 300, poll: 7 };
        assert_eq!(Outcome::Events(page).bytes(), 640);
    }
}
