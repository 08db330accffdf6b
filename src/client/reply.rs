//! The result of a call of a [`Client`](crate::Client) or a `Server`: a reply, or
//! an error that tells whether the call had an effect.

use crate::engine::requests::Refusal;
use crate::engine::sessions::{EndReason, SessionError};
use crate::engine::{ConfigurationError, Consistency, Index, SessionId};
use copycat_protocol::access::AccessError;
use copycat_protocol::store::quotas::Exceeded;
use std::time::Duration;

/// The default timeout of a call, the same as a session's.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The reply to a command or a query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply<T> {
    /// The output of the state machine.
    pub output: T,
    /// The index of the command, or of the state that the query read.
    pub index: Index,
    /// The session of the request, or 0 if there is none, as with a `Server`.
    pub session: SessionId,
    /// The consistency with which a query was actually served; `None` for commands.
    pub consistency: Option<Consistency>,
}

impl<T> Reply<T> {
    /// Creates the reply to a call without a session.
    #[doc(hidden)]
    pub fn new(output: T, index: Index, consistency: Option<Consistency>) -> Self {
        Self { output, index, session: 0, consistency }
    }
}

/// The reason why a call failed. [`outcome`](Self::outcome) tells whether it had an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The client is closed, or the server is shutting down. Not applied.
    #[error("the client is closed, or the server shuts down")]
    Closed,
    /// No server was reached in time, or the connection strategy gave up. Not applied.
    #[error("the cluster was not reached: {0}")]
    Unreachable(String),
    /// There is no leader. Not applied.
    #[error("there is no leader: a majority of the servers must run and reach each other")]
    NoLeader,
    /// The server has reached a limit, which its log names. Not applied.
    #[error("a limit is reached: see the servers' logs, or run `copycat doctor`")]
    Overloaded,
    /// The session ended before the operation was sent. Not applied.
    #[error("the session is lost: {0}")]
    SessionLost(Lost),
    /// The session or the leader was lost before the reply arrived: the command may have been
    /// applied.
    #[error("the answer was lost: the command may have been applied, or not")]
    Unknown,
    /// The operation is larger than the servers accept. Not applied.
    #[error("the operation is larger than the servers take")]
    TooLarge,
    /// The disks of a majority are full, or the leader's is. Not applied.
    #[error("the disks of a majority are full, or the leader's is")]
    StorageFull,
    /// The call would exceed this quota. Not applied.
    #[error("{0}")]
    Quota(Exceeded),
    /// The operation exceeds a limit of the state machine, or belongs to another one. Not applied.
    #[error(
        "the servers do not accept this operation, because it exceeds a limit or they run another \
         state machine; or the reply cannot be decoded"
    )]
    Malformed,
    /// The call timed out. A command that was already sent may still be applied: its outcome is
    /// unknown.
    #[error("the request timed out")]
    Timeout(Outcome),
    /// The output is of the wrong kind for this call, or too large for a client (32 MiB). Applied.
    #[error("the output is of an unexpected kind, or too large")]
    Unexpected,
    /// A key or the name of a lock is empty or too long. Not applied.
    #[error("a key has 1 to 4096 bytes, a lock's name 1 to 255")]
    BadName,
    /// The key's version is not the one that the call requires. Not applied.
    #[error("the key is not as required: its version is {version:?}")]
    ConditionFailed {
        /// The key's current version, or `None` if it does not exist.
        version: Option<u64>,
    },
    /// The lock that guards the call is no longer held with its token. Not applied.
    #[error("the lock is not held with this token any more")]
    TokenStale,
    /// Another session holds the lock, or this place in its queue was taken away. Not applied.
    #[error("another session holds the lock")]
    LockHeld,
    /// The wait for a lock would have closed a circle of sessions.
    #[error("sessions would wait for each other for ever: release a lock, then ask again")]
    WouldDeadlock,
    /// The lock is in use with another limit, or without one; or this client has, or waits for,
    /// another number of its permits. Not applied.
    #[error("the lock is in use with another limit, or this client has another number of permits")]
    LimitMismatch,
    /// The session has reached its limit of watches. Not applied.
    #[error("the session has reached its limit of watches")]
    TooManyWatches,
    /// The command would read too much. Not applied.
    #[error("the command would read more than its bound")]
    ResultTooLarge,
    /// A value to add to, or the sum, is not a decimal integer of 64 bits. Not applied.
    #[error("a value to add to, or the sum, is not a decimal integer of 64 bits")]
    NotANumber,
    /// A put of a transaction names a session that is not open. Not applied.
    #[error("a put names a session that is not open")]
    SessionNotOpen,
    /// A change of the cluster's members, settings or leader was refused. Not applied.
    #[error("{0}")]
    Configuration(ConfigurationError),
    /// The client has no live token, or the token lacks a right. Not applied.
    #[error("{0}")]
    Access(AccessError),
    /// The call needs a value that was damaged on all members. Put or delete its key.
    #[error("the value of \"{}\" is lost: it was damaged on every member", key.escape_ascii())]
    ValueLost {
        /// The key of that value.
        key: Vec<u8>,
        /// The effect of the call.
        outcome: Outcome,
    },
    /// The state at the requested index has left the history.
    #[error("the state at this index is not kept: the oldest readable index is {oldest}")]
    Trimmed {
        /// The oldest readable index.
        oldest: Index,
    },
    /// The cluster has not reached the requested index.
    #[error("this index is in the future: the latest index is {latest}")]
    FutureIndex {
        /// The last applied index.
        latest: Index,
    },
}

/// The reason why a session was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lost {
    /// The cluster ended the session.
    Ended(EndReason),
    /// The cluster does not know the session, because it was wiped or restored from a backup.
    NotFound,
    /// The client gave up the session.
    GivenUp,
    /// The client and the cluster disagree about the session.
    Broken,
    /// The client's token has ended, or may no longer have sessions. The client is closed.
    Access(AccessError),
}

impl std::fmt::Display for Lost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Ended(EndReason::Closed) => "it was closed",
            Self::Ended(EndReason::TimedOut) => "it timed out",
            Self::Ended(EndReason::QueueFull) => "too many of its events were not taken",
            Self::Ended(EndReason::Forgotten) => "it ended long ago",
            Self::Ended(EndReason::Revoked) => "its lock was revoked",
            Self::NotFound => "the cluster does not know it",
            Self::GivenUp => "the client gave it up",
            Self::Broken => "client and cluster do not agree about it",
            Self::Access(error) => return error.fmt(f),
        })
    }
}

impl From<SessionError> for Lost {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Ended(reason) => Self::Ended(reason),
            SessionError::NotFound => Self::NotFound,
            _ => Self::Broken,
        }
    }
}

/// The effect of a call that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It had no effect and will have none.
    NotApplied,
    /// It was applied.
    Applied,
    /// It may have been applied, or may still be.
    Unknown,
}

impl Error {
    /// Returns whether the operation had an effect.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Unknown => Outcome::Unknown,
            Self::Timeout(outcome) | Self::ValueLost { outcome, .. } => *outcome,
            Self::Unexpected => Outcome::Applied,
            _ => Outcome::NotApplied,
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NoLeader => Self::NoLeader,
            Refusal::Overloaded(_) | Refusal::SessionBusy(_) | Refusal::Superseded => {
                Self::Overloaded
            }
            Refusal::TooLarge => Self::TooLarge,
            Refusal::StorageFull => Self::StorageFull,
            Refusal::Quota(exceeded) => Self::Quota(*exceeded),
            Refusal::Malformed => Self::Malformed,
            Refusal::Timeout { maybe_applied: false } => Self::Timeout(Outcome::NotApplied),
            Refusal::Timeout { maybe_applied: true } => Self::Timeout(Outcome::Unknown),
            Refusal::LeaderLost | Refusal::Internal => Self::Unknown,
            Refusal::ValueLost { key, maybe_applied } => {
                let outcome = if maybe_applied { Outcome::Unknown } else { Outcome::NotApplied };
                Self::ValueLost { key: key.into(), outcome }
            }
            Refusal::ShuttingDown => Self::Closed,
            Refusal::Stateless => Self::Unreachable(refusal.to_string()),
            Refusal::Session(error) => Self::SessionLost(error.into()),
            Refusal::Access(error) => Self::Access(error),
            Refusal::Configuration(error) => Self::Configuration(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_keep_their_outcome() {
        let timeouts = [false, true].map(|maybe_applied| Refusal::Timeout { maybe_applied });
        for refusal in [
            Refusal::NoLeader,
            Refusal::LeaderLost,
            Refusal::Internal,
            Refusal::ShuttingDown,
            timeouts[0].clone(),
            timeouts[1].clone(),
        ] {
            let expected =
                if refusal.is_uncertain() { Outcome::Unknown } else { Outcome::NotApplied };
            assert_eq!(Error::from(refusal.clone()).outcome(), expected, "{refusal:?}");
        }
    }
}
