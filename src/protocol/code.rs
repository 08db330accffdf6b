//! Error codes of the HTTP API and its clients. Each code has one HTTP status.

/// An error code that programs can match on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)] // see `meaning`
pub enum Code {
    BadRequest,
    BadConsistency,
    BadDuration,
    Unauthenticated,
    Forbidden,
    ForeignHost,
    ForeignOrigin,
    KeyNotFound,
    SessionNotFound,
    LockNotFound,
    MemberNotFound,
    RoleNotFound,
    TokenNotFound,
    IssuerNotFound,
    NoSuchEndpoint,
    MethodNotAllowed,
    BodyTimeout,
    LockHeld,
    WaiterRemoved,
    WouldDeadlock,
    ConfigurationConflict,
    AuthConflict,
    LevelTooLow,
    SequenceGap,
    SequenceAcknowledged,
    Superseded,
    EventsGap,
    KeyEphemeral,
    NotADocument,
    SessionExpired,
    FeedTrimmed,
    ChangesTrimmed,
    VersionMismatch,
    LockTokenStale,
    ValueTooLarge,
    BodyTooLarge,
    TooManyOperations,
    SequenceMismatch,
    IdempotencyMismatch,
    NotANumber,
    TypeMismatch,
    LimitMismatch,
    TooManyRequests,
    HeadersTooLarge,
    Internal,
    ValueLost,
    NoLeader,
    NotReady,
    IssuerUnavailable,
    Overloaded,
    Timeout,
    StorageFull,
}

impl Code {
    /// Returns the code's name, which never changes.
    #[must_use]
    pub fn name(self) -> &'static str {
        let (_, name, _) = self.parts();
        name
    }

    /// Returns the HTTP status sent with this code.
    #[must_use]
    pub fn status(self) -> u16 {
        let (status, _, _) = self.parts();
        status
    }

    /// Returns a human-readable explanation.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        let (_, _, meaning) = self.parts();
        meaning
    }

    /// Returns the status, the name and the explanation.
    fn parts(self) -> (u16, &'static str, &'static str) {
        match self {
            Self::BadRequest => (400, "bad_request", "A field, which it names, is wrong."),
            Self::BadConsistency => (
                400,
                "bad_consistency",
                "`consistency` is none of linearizable, lease, sequential, stale.",
            ),
            Self::BadDuration => (400, "bad_duration", "No duration, or not in its range."),
            Self::Unauthenticated => {
                (401, "unauthenticated", "Tokens are on, and the request has no live one.")
            }
            Self::Forbidden => (403, "forbidden", "The token lacks a right, which it names."),
            Self::ForeignHost => (403, "foreign_host", "`Host` is no name of this server."),
            Self::ForeignOrigin => {
                (403, "foreign_origin", "A browser sent it from a page of another site.")
            }
            Self::KeyNotFound => (404, "key_not_found", "The key does not exist."),
            Self::SessionNotFound => {
                (404, "session_not_found", "There is no such session, and never was.")
            }
            Self::LockNotFound => (
                404,
                "lock_not_found",
                "Nobody, or not this session, has the lock or waits for it.",
            ),
            Self::MemberNotFound => {
                (404, "member_not_found", "The cluster has no member with this number.")
            }
            Self::RoleNotFound => (404, "role_not_found", "There is no role with this name."),
            Self::TokenNotFound => (404, "token_not_found", "There is no token with this id."),
            Self::IssuerNotFound => (404, "issuer_not_found", "There is no issuer with this name."),
            Self::NoSuchEndpoint => (404, "no_such_endpoint", "There is nothing at this path."),
            Self::MethodNotAllowed => {
                (405, "method_not_allowed", "The path does not take the method.")
            }
            Self::BodyTimeout => (408, "body_timeout", "The body did not arrive in time."),
            Self::LockHeld => (409, "lock_held", "Others have the lock; it was not granted."),
            Self::WaiterRemoved => {
                (409, "waiter_removed", "An operator has removed the session from the queue.")
            }
            Self::WouldDeadlock => {
                (409, "would_deadlock", "Sessions would wait for each other for ever.")
            }
            Self::ConfigurationConflict => (
                409,
                "configuration_conflict",
                "The configuration has changed meanwhile, or the change would cost the quorum.",
            ),
            Self::AuthConflict => {
                (409, "auth_conflict", "The change does not fit the roles and tokens that exist.")
            }
            Self::LevelTooLow => (
                409,
                "level_too_low",
                "Not all members support this, or the feature level is held.",
            ),
            Self::SequenceGap => {
                (409, "sequence_gap", "Commands with lower numbers have not come.")
            }
            Self::SequenceAcknowledged => (
                409,
                "sequence_acknowledged",
                "The answer to this number was acknowledged, and is forgotten.",
            ),
            Self::Superseded => (409, "superseded", "A newer poll of the same session took over."),
            Self::EventsGap => (
                409,
                "events_gap",
                "The requested events were acknowledged and are no longer kept.",
            ),
            Self::KeyEphemeral => {
                (409, "key_ephemeral", "An import names a key that belongs to a session.")
            }
            Self::NotADocument => {
                (409, "not_a_document", "The format cannot have one of the keys, which it names.")
            }
            Self::SessionExpired => (410, "session_expired", "The session has ended."),
            Self::FeedTrimmed => (
                410,
                "feed_trimmed",
                "The requested part of the feed is no longer kept, or never existed on this \
                 server.",
            ),
            Self::ChangesTrimmed => {
                (410, "changes_trimmed", "The requested changes are no longer kept.")
            }
            Self::VersionMismatch => {
                (412, "version_mismatch", "The key's version is not the one that was named.")
            }
            Self::LockTokenStale => (412, "lock_token_stale", "The token does not hold the lock."),
            Self::ValueTooLarge => (413, "value_too_large", "A value is too long."),
            Self::BodyTooLarge => (
                413,
                "body_too_large",
                "The request's body, or the data of its reply, is too large.",
            ),
            Self::TooManyOperations => {
                (413, "too_many_operations", "A transaction or a batch has too many parts.")
            }
            Self::SequenceMismatch => {
                (422, "sequence_mismatch", "Another command has this number.")
            }
            Self::IdempotencyMismatch => {
                (422, "idempotency_mismatch", "Another request has this idempotency key.")
            }
            Self::NotANumber => (
                422,
                "not_a_number",
                "A value to add to, or the sum, is not a decimal integer of 64 bits.",
            ),
            Self::TypeMismatch => (
                422,
                "type_mismatch",
                "The key is a boolean or a number, the value is not, and no type was named.",
            ),
            Self::LimitMismatch => (
                422,
                "limit_mismatch",
                "The lock has another limit, or the session has another number of permits.",
            ),
            Self::TooManyRequests => (
                429,
                "too_many_requests",
                "An address, a token or a session has reached one of its limits.",
            ),
            Self::HeadersTooLarge => (431, "headers_too_large", "The header block is too long."),
            Self::Internal => (500, "internal", "A fault of the server."),
            Self::ValueLost => {
                (500, "value_lost", "A value was damaged on every member. Put or delete its key.")
            }
            Self::NoLeader => (503, "no_leader", "No leader can be reached."),
            Self::NotReady => {
                (503, "not_ready", "The server is not ready, or keeps no state to do this with.")
            }
            Self::IssuerUnavailable => {
                (503, "issuer_unavailable", "The server cannot get the keys to verify the JWT.")
            }
            Self::Overloaded => (503, "overloaded", "The server has reached a limit."),
            Self::Timeout => (504, "timeout", "No answer in time."),
            Self::StorageFull => {
                (507, "storage_full", "A quota is reached, or too few disks have free space.")
            }
        }
    }
}
