//! Reasons to refuse a request. A single enum covers everything from the engine's reply to the
//! error code in the HTTP API.

use crate::access::AccessError;
use crate::code::Code;
use crate::members::ConfigurationError;
use crate::sessions::SessionError;
use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};

/// The reason why a request was not carried out.
///
/// The first ten variants are exchanged between servers and native clients, and are encoded in
/// this order. The others are encoded as one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Decode, thiserror::Error)]
pub enum Refusal {
    /// No leader is known. Not applied.
    #[error("no leader can be reached: a majority of the servers must run and reach each other")]
    NoLeader,
    /// A limit is reached. Not applied.
    #[error("a limit is reached: see the servers' logs, or run `copycat doctor`")]
    Overloaded,
    /// The request is larger than a log entry may be. Not applied.
    #[error("larger than a log entry may be")]
    TooLarge,
    /// A quota is reached, or the disks of a majority are full, or the leader's is. Not applied.
    #[error(
        "a quota is reached, or the disks of a majority are full, or the leader's is: free up \
         space there, or delete keys"
    )]
    StorageFull,
    /// The bytes are not an operation that this state machine accepts. Not applied.
    #[error(
        "the leader does not accept this operation: it exceeds a limit, or is of another version"
    )]
    Malformed,
    /// The request timed out.
    #[error("the request timed out")]
    Timeout {
        /// True if the command may have had an effect, or may yet have one.
        maybe_applied: bool,
    },
    /// The session does not exist, or refused the request. Not applied.
    #[error("{0}")]
    Session(SessionError),
    /// The session has too many unacknowledged replies. Not applied.
    #[error(
        "the session has too many unacknowledged replies: acknowledge them with a keep-alive, or \
         raise `copycat cluster settings --session-answers` or `--session-answer-bytes`"
    )]
    SessionBusy,
    /// The configuration was not changed, or leadership was not transferred.
    #[error("{0}")]
    Configuration(ConfigurationError),
    /// The caller lacks a token or a right, or roles and tokens were not changed. Not applied.
    #[error("{0}")]
    Access(AccessError),
    /// The leader was lost before it replied. The command may or may not take effect.
    #[error("the leader was lost before it replied")]
    LeaderLost,
    /// The server is shutting down. Not applied.
    #[error("this server is shutting down: ask another")]
    ShuttingDown,
    /// A newer poll of the same session took over.
    #[error("a newer poll of the same session took over")]
    Superseded,
    /// The server currently has no state of its own, since it is a reserve member or is about to
    /// receive a snapshot. Not applied.
    #[error("this server currently has no state: ask an active or a passive member")]
    Stateless,
    /// The reply makes no sense, which is a bug. It is unknown whether a command took effect.
    #[error("the reply is invalid, which is a bug")]
    Internal,
}

/// The effect of a refused command. A command that is known to have taken effect gets a reply
/// instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The command had no effect, and will have none.
    NotApplied,
    /// The command may have had an effect, or may yet have one.
    Unknown,
}

impl CommandOutcome {
    /// Returns the name used in the HTTP API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NotApplied => "not_applied",
            Self::Unknown => "unknown",
        }
    }
}

impl Refusal {
    /// Returns the effect of the refused command.
    #[must_use]
    pub const fn outcome(&self) -> CommandOutcome {
        match self {
            Self::Timeout { maybe_applied: true } | Self::LeaderLost | Self::Internal => {
                CommandOutcome::Unknown
            }
            _ => CommandOutcome::NotApplied,
        }
    }

    /// Returns whether the refused command may have had an effect, or may yet have one.
    #[must_use]
    pub fn is_uncertain(&self) -> bool {
        self.outcome() == CommandOutcome::Unknown
    }

    /// Returns the error code in the HTTP API.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoLeader | Self::ShuttingDown => Code::NoLeader,
            Self::Overloaded => Code::Overloaded,
            Self::TooLarge => Code::ValueTooLarge,
            Self::StorageFull => Code::StorageFull,
            Self::Malformed => Code::BadRequest,
            Self::Timeout { .. } | Self::LeaderLost => Code::Timeout,
            Self::Session(error) => match error {
                SessionError::NotFound => Code::SessionNotFound,
                SessionError::Ended(_) => Code::SessionExpired,
                SessionError::SequenceGap { .. } => Code::SequenceGap,
                SessionError::SequenceAcknowledged { .. } => Code::SequenceAcknowledged,
                SessionError::SequenceMismatch => Code::SequenceMismatch,
                SessionError::IdempotencyMismatch => Code::IdempotencyMismatch,
                SessionError::EventsGap { .. } => Code::EventsGap,
            },
            Self::SessionBusy => Code::TooManyRequests,
            Self::Configuration(ConfigurationError::NotMember(_)) => Code::MemberNotFound,
            Self::Configuration(ConfigurationError::OutOfRange(_)) => Code::BadRequest,
            Self::Configuration(ConfigurationError::LevelTooLow(_)) => Code::LevelTooLow,
            Self::Configuration(_) => Code::ConfigurationConflict,
            Self::Access(error) => error.code(),
            Self::Superseded => Code::Superseded,
            Self::Stateless => Code::NotReady,
            Self::Internal => Code::Internal,
        }
    }
}

impl Encode for Refusal {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::NoLeader | Self::ShuttingDown => 0_u32.encode(encoder),
            // The last two are never sent: neither polls nor operations on a server's own files are
            // forwarded.
            Self::Overloaded | Self::Superseded | Self::Stateless => 1_u32.encode(encoder),
            Self::TooLarge => 2_u32.encode(encoder),
            Self::StorageFull => 3_u32.encode(encoder),
            Self::Malformed => 4_u32.encode(encoder),
            Self::Timeout { maybe_applied } => (5_u32, maybe_applied).encode(encoder),
            Self::LeaderLost | Self::Internal => (5_u32, true).encode(encoder),
            Self::Session(error) => (6_u32, error).encode(encoder),
            Self::SessionBusy => 7_u32.encode(encoder),
            Self::Configuration(error) => (8_u32, error).encode(encoder),
            Self::Access(error) => (9_u32, error).encode(encoder),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode, encode};

    #[test]
    fn refusals_have_the_bytes_of_0_1_0() {
        use Refusal as R;
        let (unknown, not_applied) =
            (R::Timeout { maybe_applied: true }, R::Timeout { maybe_applied: false });
        let (session, configuration) =
            (SessionError::SequenceGap { expected: 300 }, ConfigurationError::LastVoter);
        for (refusal, bytes, told) in [
            (R::NoLeader, &[0][..], R::NoLeader),
            (R::ShuttingDown, &[0], R::NoLeader),
            (R::Overloaded, &[1], R::Overloaded),
            (R::Superseded, &[1], R::Overloaded),
            (R::Stateless, &[1], R::Overloaded),
            (R::TooLarge, &[2], R::TooLarge),
            (R::StorageFull, &[3], R::StorageFull),
            (R::Malformed, &[4], R::Malformed),
            (not_applied, &[5, 0], not_applied),
            (unknown, &[5, 1], unknown),
            (R::LeaderLost, &[5, 1], unknown),
            (R::Internal, &[5, 1], unknown),
            (R::Session(session), &[6, 2, 251, 44, 1], R::Session(session)),
            (R::SessionBusy, &[7], R::SessionBusy),
            (R::Configuration(configuration), &[8, 4], R::Configuration(configuration)),
        ] {
            assert_eq!(encode(&refusal), bytes, "{refusal:?}");
            assert_eq!(decode(bytes), Ok(told), "{refusal:?}");
            assert_eq!(refusal.outcome(), told.outcome(), "{refusal:?}");
        }
    }
}
