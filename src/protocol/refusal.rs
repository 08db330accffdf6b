//! Reasons to refuse a request. A single enum covers everything from the engine's reply to the
//! error code in the HTTP API.

use crate::access::AccessError;
use crate::code::Code;
use crate::limits::Limit;
use crate::members::ConfigurationError;
use crate::sessions::SessionError;
use crate::store::quotas::Exceeded;
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::serde::Compat;
use bincode::{Decode, Encode};

/// The reason why a request was not carried out.
///
/// Servers and native clients exchange fewer variants, with the same outcomes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No leader is known. Not applied.
    #[error("no leader can be reached: a majority of the servers must run and reach each other")]
    NoLeader,
    /// A limit is reached, which it names if it is known. Not applied.
    #[error("a limit is reached: see the servers' logs, or run `copycat doctor`")]
    Overloaded(Option<Limit>),
    /// The request is larger than a log entry may be. Not applied.
    #[error("larger than a log entry may be")]
    TooLarge,
    /// The disks of a majority are full, or the leader's is. Not applied.
    #[error(
        "the disks of a majority are full, or the leader's is: free up space there, or delete keys"
    )]
    StorageFull,
    /// The request would exceed a quota. Not applied.
    #[error("{0}")]
    Quota(Box<Exceeded>),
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
    SessionBusy(Option<Limit>),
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
    /// The request needs a value that was damaged on all members.
    #[error(
        "the value of \"{}\" is lost, because it was damaged on every member: put or delete \
         that key",
        key.escape_ascii()
    )]
    ValueLost {
        /// The key of that value.
        key: Box<[u8]>,
        /// True if the command was logged before that was known, and so may have had its effect.
        maybe_applied: bool,
    },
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
            Self::Timeout { maybe_applied: true }
            | Self::ValueLost { maybe_applied: true, .. }
            | Self::LeaderLost
            | Self::Internal => CommandOutcome::Unknown,
            _ => CommandOutcome::NotApplied,
        }
    }

    /// Returns whether the refused command may have had an effect, or may yet have one.
    #[must_use]
    pub fn is_uncertain(&self) -> bool {
        self.outcome() == CommandOutcome::Unknown
    }

    /// Returns the limit or the quota that the request has met, if that is known.
    #[must_use]
    pub fn limit(&self) -> Option<Limit> {
        match self {
            Self::Overloaded(limit) | Self::SessionBusy(limit) => *limit,
            Self::Quota(exceeded) => Some(exceeded.limit.in_table()),
            _ => None,
        }
    }

    /// Returns the error code in the HTTP API.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoLeader | Self::ShuttingDown => Code::NoLeader,
            Self::Overloaded(_) => Code::Overloaded,
            Self::TooLarge => Code::ValueTooLarge,
            Self::StorageFull | Self::Quota(_) => Code::StorageFull,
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
            Self::SessionBusy(_) => Code::TooManyRequests,
            Self::Configuration(ConfigurationError::NotMember(_)) => Code::MemberNotFound,
            Self::Configuration(ConfigurationError::OutOfRange(_)) => Code::BadRequest,
            Self::Configuration(ConfigurationError::LevelTooLow(_)) => Code::LevelTooLow,
            Self::Configuration(_) => Code::ConfigurationConflict,
            Self::Access(error) => error.code(),
            Self::Superseded => Code::Superseded,
            Self::Stateless => Code::NotReady,
            Self::ValueLost { .. } => Code::ValueLost,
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
            Self::Overloaded(_) | Self::Superseded | Self::Stateless => 1_u32.encode(encoder),
            Self::TooLarge => 2_u32.encode(encoder),
            Self::StorageFull => 3_u32.encode(encoder),
            Self::Malformed => 4_u32.encode(encoder),
            Self::Timeout { maybe_applied } => (5_u32, maybe_applied).encode(encoder),
            Self::LeaderLost | Self::Internal => (5_u32, true).encode(encoder),
            Self::Session(error) => (6_u32, error).encode(encoder),
            Self::SessionBusy(_) => 7_u32.encode(encoder),
            Self::Configuration(error) => (8_u32, error).encode(encoder),
            Self::Access(error) => (9_u32, error).encode(encoder),
            Self::Quota(exceeded) => (10_u32, Compat(exceeded)).encode(encoder),
            Self::ValueLost { key, maybe_applied } => (11_u32, key, maybe_applied).encode(encoder),
        }
    }
}

impl<C> Decode<C> for Refusal {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        Ok(match u32::decode(from)? {
            0 => Self::NoLeader,
            1 => Self::Overloaded(None),
            2 => Self::TooLarge,
            3 => Self::StorageFull,
            4 => Self::Malformed,
            5 => Self::Timeout { maybe_applied: Decode::decode(from)? },
            6 => Self::Session(Decode::decode(from)?),
            7 => Self::SessionBusy(None),
            8 => Self::Configuration(Decode::decode(from)?),
            9 => Self::Access(Decode::decode(from)?),
            10 => Self::Quota(Compat::decode(from)?.0),
            11 => {
                Self::ValueLost { key: Decode::decode(from)?, maybe_applied: Decode::decode(from)? }
            }
            _ => return Err(DecodeError::Other("a refusal of a later release")),
        })
    }
}

bincode::impl_borrow_decode!(Refusal);

impl From<Limit> for Refusal {
    fn from(limit: Limit) -> Self {
        Self::Overloaded(Some(limit))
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
        for (refusal, bytes, decoded) in [
            (R::NoLeader, &[0][..], R::NoLeader),
            (R::ShuttingDown, &[0], R::NoLeader),
            (Limit::Inbox.into(), &[1], R::Overloaded(None)),
            (R::Superseded, &[1], R::Overloaded(None)),
            (R::Stateless, &[1], R::Overloaded(None)),
            (R::TooLarge, &[2], R::TooLarge),
            (R::StorageFull, &[3], R::StorageFull),
            (R::Malformed, &[4], R::Malformed),
            (not_applied.clone(), &[5, 0], not_applied),
            (unknown.clone(), &[5, 1], unknown.clone()),
            (R::LeaderLost, &[5, 1], unknown.clone()),
            (R::Internal, &[5, 1], unknown),
            (R::Session(session), &[6, 2, 251, 44, 1], R::Session(session)),
            (R::SessionBusy(None), &[7], R::SessionBusy(None)),
            (R::Configuration(configuration), &[8, 4], R::Configuration(configuration)),
        ] {
            assert_eq!(encode(&refusal), bytes, "{refusal:?}");
            assert_eq!(decode(bytes), Ok(decoded.clone()), "{refusal:?}");
            assert_eq!(refusal.outcome(), decoded.outcome(), "{refusal:?}");
        }
    }
}
