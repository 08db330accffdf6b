//! The groups of error codes that routes may answer with.

use copycat_protocol::Code;

/// Errors of every request.
pub(super) const PLAIN: &[Code] = &[
    Code::BadRequest,
    Code::ForeignHost,
    Code::TooManyRequests,
    Code::HeadersTooLarge,
    Code::Internal,
    Code::Overloaded,
];
/// Errors of every request below `/v1`, and for the metrics.
pub(super) const API: &[Code] = &[
    Code::Unauthenticated,
    Code::Forbidden,
    Code::ForeignOrigin,
    Code::NoLeader,
    Code::IssuerUnavailable,
];
/// Errors of changes of roles and tokens.
pub(super) const AUTH: &[Code] = &[Code::AuthConflict];
pub(super) const NO_ROLE: &[Code] = &[Code::RoleNotFound];
pub(super) const NO_TOKEN: &[Code] = &[Code::TokenNotFound];
pub(super) const NO_ISSUER: &[Code] = &[Code::IssuerNotFound];
/// Errors of the node.
pub(super) const NODE: &[Code] = &[
    Code::BadRequest,
    Code::ValueTooLarge,
    Code::Internal,
    Code::ValueLost,
    Code::NoLeader,
    Code::Overloaded,
    Code::Timeout,
    Code::StorageFull,
];
/// Errors of requests about a session.
pub(super) const SESSION: &[Code] = &[Code::SessionNotFound, Code::SessionExpired];
/// Errors of commands that may have a session, a sequence number or an idempotency key.
pub(super) const NUMBERED: &[Code] = &[
    Code::SessionNotFound,
    Code::SessionExpired,
    Code::SequenceGap,
    Code::SequenceAcknowledged,
    Code::SequenceMismatch,
    Code::IdempotencyMismatch,
    Code::TooManyRequests,
    Code::LevelTooLow,
];
/// Errors of the registration of a session.
pub(super) const KEYED: &[Code] = &[Code::IdempotencyMismatch, Code::SequenceAcknowledged];
/// Errors of polls for events.
pub(super) const POLLED: &[Code] =
    &[Code::SessionNotFound, Code::SessionExpired, Code::Superseded, Code::EventsGap];
pub(super) const FENCED: &[Code] = &[Code::LockTokenStale];
pub(super) const HELD: &[Code] =
    &[Code::LockHeld, Code::WaiterRemoved, Code::WouldDeadlock, Code::LimitMismatch];
pub(super) const NO_LOCK: &[Code] = &[Code::LockNotFound];
pub(super) const FEED: &[Code] = &[Code::FeedTrimmed];
pub(super) const TIMED: &[Code] = &[Code::BadDuration];
pub(super) const READ: &[Code] = &[Code::BadConsistency];
/// Errors of paths that end in any bytes: a client that normalises `..` requests a different path
/// than intended.
pub(super) const BY_PATH: &[Code] = &[Code::NoSuchEndpoint];
pub(super) const MISSING: &[Code] = &[Code::KeyNotFound];
pub(super) const CONDITIONAL: &[Code] = &[Code::VersionMismatch];
/// Errors of commands whose result may be too large.
pub(super) const RETURNS: &[Code] = &[Code::BodyTooLarge];
pub(super) const TYPED: &[Code] = &[Code::TypeMismatch];
pub(super) const NUMBERS: &[Code] = &[Code::NotANumber];
pub(super) const RAW_BODY: &[Code] = &[Code::BodyTimeout, Code::ValueTooLarge];
/// Errors of requests that must not have a body.
pub(super) const NO_BODY: &[Code] = &[Code::BodyTimeout];
pub(super) const JSON_BODY: &[Code] = &[Code::BodyTimeout, Code::BodyTooLarge];
pub(super) const OPERATIONS: &[Code] = &[Code::TooManyOperations, Code::ValueTooLarge];
/// Errors of membership changes.
pub(super) const MEMBERS: &[Code] = &[Code::MemberNotFound, Code::ConfigurationConflict];
/// Errors of changes that an older server may not know.
pub(super) const LEVELLED: &[Code] = &[Code::LevelTooLow];
/// Errors of requests that name a past state.
pub(super) const PAST: &[Code] = &[Code::ChangesTrimmed];
pub(super) const IMPORTS: &[Code] = &[Code::KeyEphemeral, Code::ChangesTrimmed];
pub(super) const DOCUMENTS: &[Code] = &[Code::NotADocument, Code::BodyTooLarge];
pub(super) const SETTINGS: &[Code] = &[Code::ConfigurationConflict];
pub(super) const READY: &[Code] = &[Code::NotReady];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Problem;
    use copycat_protocol::access::AccessError;
    use copycat_protocol::sessions::{EndReason, SessionError};
    use copycat_protocol::{ConfigurationError, Refusal, Setting};

    /// Returns the refusal after this one in a hand-written sequence of all refusals.
    fn next(refusal: Option<Refusal>) -> Option<Refusal> {
        use {ConfigurationError as C, SessionError as S};
        let Some(refusal) = refusal else { return Some(Refusal::NoLeader) };
        Some(match refusal {
            Refusal::NoLeader => Refusal::Overloaded(None),
            Refusal::Overloaded(_) => Refusal::TooLarge,
            Refusal::TooLarge => Refusal::StorageFull,
            Refusal::StorageFull => Refusal::Timeout { maybe_applied: true },
            Refusal::Timeout { maybe_applied: true } => Refusal::Timeout { maybe_applied: false },
            Refusal::Timeout { maybe_applied: false } => Refusal::LeaderLost,
            Refusal::LeaderLost => Refusal::ShuttingDown,
            Refusal::ShuttingDown => Refusal::Session(S::NotFound),
            Refusal::Session(error) => match error {
                S::NotFound => Refusal::Session(S::Ended(EndReason::Closed)),
                S::Ended(_) => Refusal::Session(S::SequenceGap { expected: 1 }),
                S::SequenceGap { .. } => {
                    Refusal::Session(S::SequenceAcknowledged { acknowledged: 1 })
                }
                S::SequenceAcknowledged { .. } => Refusal::Session(S::SequenceMismatch),
                S::SequenceMismatch => Refusal::Session(S::IdempotencyMismatch),
                S::IdempotencyMismatch => Refusal::Session(S::EventsGap { acknowledged: 1 }),
                S::EventsGap { .. } => Refusal::SessionBusy(None),
            },
            Refusal::SessionBusy(_) => Refusal::Superseded,
            Refusal::Superseded => Refusal::Configuration(C::NotMember(1)),
            Refusal::Configuration(error) => match error {
                C::NotMember(_) => Refusal::Configuration(C::Stale { current: 1 }),
                C::Stale { .. } => Refusal::Configuration(C::Busy),
                C::Busy => Refusal::Configuration(C::LosesQuorum { voters: 2, available: 1 }),
                C::LosesQuorum { .. } => Refusal::Configuration(C::LastVoter),
                C::LastVoter => Refusal::Configuration(C::NumberTaken),
                C::NumberTaken => Refusal::Configuration(C::AddressTaken(1)),
                C::AddressTaken(_) => Refusal::Configuration(C::Removed),
                C::Removed => Refusal::Configuration(C::Full),
                C::Full => Refusal::Configuration(C::NotVoter(1)),
                C::NotVoter(_) => Refusal::Configuration(C::Unreachable(1)),
                C::Unreachable(_) => Refusal::Configuration(C::NotTransferred),
                C::NotTransferred => {
                    Refusal::Configuration(C::OutOfRange(Setting::ElectionTimeout))
                }
                C::OutOfRange(_) => Refusal::Configuration(C::LevelTooLow(2)),
                C::LevelTooLow(_) => Refusal::Configuration(C::LevelUnsupported(1)),
                C::LevelUnsupported(_) => Refusal::Configuration(C::LevelInUse(2)),
                C::LevelInUse(_) => Refusal::ValueLost { key: [1].into(), maybe_applied: true },
            },
            Refusal::ValueLost { .. } => Refusal::Stateless,
            Refusal::Stateless => Refusal::Access(AccessError::NoSuchRole),
            Refusal::Access(AccessError::NoSuchRole) => Refusal::Access(AccessError::NoSuchToken),
            Refusal::Access(AccessError::NoSuchToken) => Refusal::Access(AccessError::LastAdmin),
            Refusal::Access(_) => Refusal::Malformed,
            Refusal::Malformed => Refusal::Internal,
            // Only the routes that a quota limits document its code.
            Refusal::Internal | Refusal::Quota(_) => return None,
        })
    }

    #[test]
    fn every_refusal_of_the_node_is_documented() {
        let (mut failure, mut codes) = (next(None), Vec::new());
        let known =
            [NODE, SESSION, NUMBERED, KEYED, POLLED, MEMBERS, READY, AUTH, NO_ROLE, NO_TOKEN]
                .concat();
        while let Some(one) = failure {
            for problem in [Problem::of_command(one.clone(), false), Problem::of_query(one.clone())]
            {
                assert!(known.contains(&problem.code()), "{one:?}");
                codes.push(problem.code());
            }
            failure = next(Some(one));
        }
        assert!(known.iter().all(|code| codes.contains(code)), "and nothing else");
    }
}
