//! Errors as `application/problem+json` (RFC 9457), with a stable code and the outcome.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use copycat_api::problem::Problem as Json;
use copycat_api::text;
use copycat_listener::Rejection;
use copycat_protocol::access::{AccessError, Right, Space};
use copycat_protocol::limits;
use copycat_protocol::sessions::SessionError;
use copycat_protocol::store::quotas::{Exceeded, Limit};
use copycat_protocol::{Code, CommandOutcome as Outcome, ConfigurationError, Refusal};

/// An error as the client sees it.
#[derive(Clone, Debug)]
pub(crate) struct Problem(Box<Parts>);

/// The error in a response, for those that count them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Debug)]
struct Parts {
    code: Code,
    detail: String,
    retryable: bool,
    outcome: Outcome,
    /// True if the detail is yet to say which disk is full.
    lacks_disk: bool,
    /// The right that is lacking, while the detail is yet to say to which name.
    denial: Option<(Space, Right)>,
    /// The optional fields of the JSON.
    fields: Json,
    headers: HeaderMap,
}

impl Problem {
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self(Box::new(Parts {
            code,
            detail: detail.into(),
            retryable: false,
            lacks_disk: false,
            denial: None,
            outcome: Outcome::NotApplied,
            fields: Json::default(),
            headers: HeaderMap::new(),
        }))
    }

    /// Creates a 400 error about one field of the request.
    pub(crate) fn bad_request(field: &str, detail: impl std::fmt::Display) -> Self {
        Self::new(Code::BadRequest, format!("{field}: {detail}")).with_field(field)
    }

    /// Sets optional fields of the JSON.
    pub(crate) fn with(mut self, set: impl FnOnce(&mut Json)) -> Self {
        set(&mut self.0.fields);
        self
    }

    /// Names the field of the request that is wrong.
    pub(crate) fn with_field(self, field: impl Into<String>) -> Self {
        self.with(|it| it.field = Some(field.into()))
    }

    /// Names the position of the mistake in the body.
    pub(crate) fn at(self, line: u64, column: u64) -> Self {
        self.with(|it| {
            it.line = Some(line);
            it.column = Some(column);
        })
    }

    /// Replaces the detail.
    pub(crate) fn about(mut self, detail: impl Into<String>) -> Self {
        self.0.detail = detail.into();
        self.0.denial = None;
        self
    }

    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.insert(name, value);
        self
    }

    /// Closes the connection after the response. Needed if the body was not read to its end,
    /// because the next request cannot be found then.
    pub(crate) fn closing(self) -> Self {
        self.with_header(header::CONNECTION, HeaderValue::from_static("close"))
    }

    /// Marks the request as retryable: it may be sent again without harm, and may then succeed.
    pub(crate) fn retryable(mut self) -> Self {
        self.0.retryable = true;
        self
    }

    /// Marks the error as final: the same request will get the same response again.
    pub(crate) fn final_for_a_repeat(mut self) -> Self {
        self.0.retryable = false;
        self.0.headers.remove(header::RETRY_AFTER);
        self
    }

    fn retry_after_a_second(self) -> Self {
        self.retryable().with_header(header::RETRY_AFTER, HeaderValue::from_static("1"))
    }

    fn unknown(mut self) -> Self {
        self.0.outcome = Outcome::Unknown;
        self.0.retryable = false;
        self.0.detail.push_str("; the command may have been, or may yet be, carried out");
        self
    }

    pub(crate) fn overloaded(detail: impl Into<String>) -> Self {
        Self::new(Code::Overloaded, detail).retry_after_a_second()
    }

    /// Creates the error for a limit that is reached: 429 if it is one of this client, else 503.
    pub(crate) fn of_limit(limit: limits::Limit) -> Self {
        use limits::Limit::{AddressConnections, SessionWatches, TokenConnections};
        let is_own = matches!(limit, AddressConnections | SessionWatches | TokenConnections);
        let code = if is_own { Code::TooManyRequests } else { Code::Overloaded };
        Self::new(code, limit.to_string())
            .with(|it| it.limit_name = Some(limit.row().name.into()))
            .retry_after_a_second()
    }

    pub(crate) fn internal() -> Self {
        Self::new(Code::Internal, "internal error; see this server's log")
    }

    pub(crate) fn no_such_endpoint() -> Self {
        let detail = "there is nothing at this path; the API is below /v1/";
        Self::new(Code::NoSuchEndpoint, detail)
    }

    pub(crate) fn method_not_allowed() -> Self {
        Self::new(Code::MethodNotAllowed, "this path does not take this method")
    }

    /// Creates the error of a command that failed. With `harmless`, the request may be sent again
    /// even if its outcome is unknown, because it is idempotent or its repeat is recognised.
    pub(crate) fn of_command(refusal: Refusal, harmless: bool) -> Self {
        let is_fault = matches!(refusal, Refusal::Internal | Refusal::ValueLost { .. });
        let outcome = refusal.outcome();
        let problem = Self::of_query(refusal);
        match outcome {
            Outcome::NotApplied => problem,
            Outcome::Unknown if harmless && !is_fault => problem.unknown().retryable(),
            Outcome::Unknown => problem.unknown(),
        }
    }

    /// Creates the error of a command whose repeats are recognised. The command may itself repeat
    /// one that was carried out, and of which nothing is kept any more.
    pub(crate) fn of_known_command(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Session(
                SessionError::Ended(_) | SessionError::SequenceAcknowledged { .. },
            ) => {
                let mut problem = Self::of_query(refusal);
                problem.0.outcome = Outcome::Unknown;
                problem
                    .0
                    .detail
                    .push_str("; if it was sent before, it may have been carried out then");
                problem
            }
            other => Self::of_command(other, true),
        }
    }

    /// Creates the error of a command that would exceed a quota.
    pub(crate) fn of_quota(exceeded: &Exceeded) -> Self {
        let (quota, prefix) = match &exceeded.limit {
            Limit::Bytes => ("bytes", None),
            Limit::Memory => ("memory", None),
            Limit::PrefixBytes(prefix) => ("prefix_bytes", Some(prefix)),
            Limit::PrefixKeys(prefix) => ("prefix_keys", Some(prefix)),
            Limit::Sessions => ("sessions", None),
            Limit::Disk => ("disk", None),
        };
        Self::new(Code::StorageFull, exceeded.to_string()).retryable().with(|problem| {
            problem.quota = Some(quota.into());
            problem.limit = Some(exceeded.most);
            problem.used = Some(exceeded.used);
            if let Some((prefix, encoding)) = prefix.map(|prefix| text::owned(prefix)) {
                problem.prefix = Some(prefix);
                problem.prefix_encoding = encoding;
            }
        })
    }

    /// Creates the error of a query that failed. Its outcome is never unknown.
    pub(crate) fn of_query(refusal: Refusal) -> Self {
        let mut problem = match refusal {
            Refusal::Overloaded(Some(limit)) => return Self::of_limit(limit),
            Refusal::Quota(exceeded) => return Self::of_quota(&exceeded),
            Refusal::SessionBusy(Some(limit)) => Self::new(refusal.code(), refusal.to_string())
                .with(|it| it.limit_name = Some(limit.row().name.into())),
            _ => Self::new(refusal.code(), refusal.to_string()),
        };
        problem.0.lacks_disk = refusal == Refusal::StorageFull;
        match refusal {
            Refusal::NoLeader
            | Refusal::ShuttingDown
            | Refusal::Overloaded(_)
            | Refusal::Stateless
            | Refusal::SessionBusy(_)
            | Refusal::Configuration(ConfigurationError::Busy) => problem.retry_after_a_second(),
            Refusal::StorageFull
            | Refusal::Quota(_)
            | Refusal::Timeout { .. }
            | Refusal::LeaderLost
            | Refusal::Configuration(
                ConfigurationError::Unreachable(_) | ConfigurationError::NotTransferred,
            ) => problem.retryable(),
            Refusal::Session(error) => match error {
                SessionError::Ended(reason) => {
                    problem.with(|it| it.reason = Some(reason.name().into()))
                }
                SessionError::SequenceGap { expected } => {
                    problem.with(|it| it.expected = Some(expected)).retryable()
                }
                SessionError::SequenceAcknowledged { acknowledged }
                | SessionError::EventsGap { acknowledged } => {
                    problem.with(|it| it.acknowledged = Some(acknowledged))
                }
                SessionError::NotFound
                | SessionError::SequenceMismatch
                | SessionError::IdempotencyMismatch => problem,
            },
            Refusal::Configuration(ConfigurationError::Stale { current }) => {
                problem.with(|it| it.configuration = Some(current))
            }
            Refusal::Configuration(ConfigurationError::OutOfRange(setting)) => {
                problem.with_field(setting.name())
            }
            Refusal::Access(error) => problem.of_access(error),
            Refusal::ValueLost { key, .. } => with_key(problem, &key),
            Refusal::Internal => Self::internal(),
            Refusal::TooLarge
            | Refusal::Malformed
            | Refusal::Superseded
            | Refusal::Configuration(_) => problem,
        }
    }

    fn of_access(mut self, error: AccessError) -> Self {
        let challenge = header::WWW_AUTHENTICATE;
        let text = HeaderValue::from_static;
        self.0.denial = match error {
            AccessError::Keys(right) => Some((Space::Keys, right)),
            AccessError::Locks(right) => Some((Space::Locks, right)),
            _ => None,
        };
        match error {
            AccessError::NoToken => self
                .about(format!("{error}: send the header Authorization: Bearer ct_..."))
                .with_header(challenge, text("Bearer")),
            AccessError::BadToken | AccessError::BadJwt(_) => {
                self.with_header(challenge, text("Bearer"))
            }
            AccessError::TooFast | AccessError::IssuerUnavailable => self.retry_after_a_second(),
            AccessError::TooManyConnections => self.retry_after_a_second().closing(),
            _ => self,
        }
    }

    pub(crate) fn code(&self) -> Code {
        self.0.code
    }

    pub(crate) fn denial(&self) -> Option<(Space, Right)> {
        self.0.denial
    }

    pub(crate) fn detail(&self) -> &str {
        &self.0.detail
    }

    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        &mut self.0.headers
    }

    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.0.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// Returns the JSON text, with a newline at its end.
    pub(crate) fn body(&self) -> String {
        let mut text = serde_json::to_string(&self.json()).unwrap_or_default();
        text.push('\n');
        text
    }

    pub(crate) fn json(&self) -> Json {
        let Parts { code, detail, retryable, outcome, fields, .. } = &*self.0;
        let status = self.status();
        Json {
            kind: format!("urn:copycat:problem:{}", code.name()),
            title: status.canonical_reason().unwrap_or("Error").into(),
            status: status.as_u16(),
            detail: detail.clone(),
            code: code.name().into(),
            retryable: *retryable,
            outcome: outcome.name().into(),
            ..fields.clone()
        }
    }
}

/// The problem of a response about a full disk, until it says what takes the space.
#[derive(Clone)]
pub(crate) struct FullDisk(pub(crate) Problem);

/// The problem of a response about a lacking right, until it says to which name.
#[derive(Clone)]
pub(crate) struct Denied(pub(crate) Problem, pub(crate) Space);

impl From<Rejection> for Problem {
    fn from(Rejection { code, header, detail }: Rejection) -> Self {
        let problem = Self::new(code, detail);
        match header {
            Some(header) => problem.with_field(header),
            None if code == Code::HeadersTooLarge => problem.closing(),
            None => problem,
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.body()));
        *response.status_mut() = self.status();
        response.extensions_mut().insert(Failure { code: self.0.code, outcome: self.0.outcome });
        if self.0.lacks_disk {
            response.extensions_mut().insert(FullDisk(self.clone()));
        }
        if let Some((space, _)) = self.0.denial {
            response.extensions_mut().insert(Denied(self.clone(), space));
        }
        *response.headers_mut() = self.0.headers;
        let kind = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        response
    }
}

/// Adds a key to an error.
pub(crate) fn with_key(problem: Problem, key: &[u8]) -> Problem {
    let (key, encoding) = text::owned(key);
    problem.with(|it| {
        it.key = Some(key);
        it.key_encoding = encoding;
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::sessions::EndReason;

    fn summary(problem: &Problem) -> (u16, &'static str, bool, Outcome, bool) {
        let p = &problem.0;
        (
            p.code.status(),
            p.code.name(),
            p.retryable,
            p.outcome,
            p.headers.contains_key(header::RETRY_AFTER),
        )
    }

    #[test]
    fn possibly_applied_commands_are_not_retryable() {
        use Outcome::{NotApplied, Unknown};
        let maybe = Refusal::Timeout { maybe_applied: true };
        let never = Refusal::Timeout { maybe_applied: false };
        for (failure, command, query) in [
            (
                maybe,
                (504, "timeout", false, Unknown, false),
                (504, "timeout", true, NotApplied, false),
            ),
            (
                never,
                (504, "timeout", true, NotApplied, false),
                (504, "timeout", true, NotApplied, false),
            ),
            (
                Refusal::LeaderLost,
                (504, "timeout", false, Unknown, false),
                (504, "timeout", true, NotApplied, false),
            ),
            (
                Refusal::Internal,
                (500, "internal", false, Unknown, false),
                (500, "internal", false, NotApplied, false),
            ),
        ] {
            assert_eq!(
                summary(&Problem::of_command(failure.clone(), false)),
                command,
                "{failure:?}"
            );
            assert_eq!(summary(&Problem::of_query(failure.clone())), query, "{failure:?}");
        }
        for (failure, both) in [
            (Refusal::NoLeader, (503, "no_leader", true, NotApplied, true)),
            (Refusal::ShuttingDown, (503, "no_leader", true, NotApplied, true)),
            (Refusal::Overloaded(None), (503, "overloaded", true, NotApplied, true)),
            (Refusal::TooLarge, (413, "value_too_large", false, NotApplied, false)),
            (Refusal::StorageFull, (507, "storage_full", true, NotApplied, false)),
            (Refusal::Stateless, (503, "not_ready", true, NotApplied, true)),
            (Refusal::Malformed, (400, "bad_request", false, NotApplied, false)),
            (Refusal::SessionBusy(None), (429, "too_many_requests", true, NotApplied, true)),
            (
                Refusal::Session(SessionError::SequenceGap { expected: 3 }),
                (409, "sequence_gap", true, NotApplied, false),
            ),
            (
                Refusal::Session(SessionError::SequenceMismatch),
                (422, "sequence_mismatch", false, NotApplied, false),
            ),
        ] {
            assert_eq!(summary(&Problem::of_command(failure.clone(), false)), both, "{failure:?}");
            assert_eq!(summary(&Problem::of_command(failure.clone(), true)), both, "{failure:?}");
            assert_eq!(summary(&Problem::of_query(failure.clone())), both, "{failure:?}");
        }
    }

    #[test]
    fn forgotten_commands_have_unknown_outcome() {
        for (failure, status, code) in [
            (Refusal::Session(SessionError::Ended(EndReason::TimedOut)), 410, "session_expired"),
            (
                Refusal::Session(SessionError::SequenceAcknowledged { acknowledged: 3 }),
                409,
                "sequence_acknowledged",
            ),
        ] {
            let known = (status, code, false, Outcome::Unknown, false);
            assert_eq!(summary(&Problem::of_known_command(failure.clone())), known, "{failure:?}");
            let unnamed = (status, code, false, Outcome::NotApplied, false);
            assert_eq!(
                summary(&Problem::of_command(failure.clone(), false)),
                unnamed,
                "{failure:?}"
            );
        }
        let overloaded = (503, "overloaded", true, Outcome::NotApplied, true);
        assert_eq!(summary(&Problem::of_known_command(Refusal::Overloaded(None))), overloaded);
    }

    #[test]
    fn idempotent_commands_are_retryable() {
        for (failure, retryable) in [
            (Refusal::Timeout { maybe_applied: true }, true),
            (Refusal::LeaderLost, true),
            (Refusal::Internal, false),
        ] {
            let problem = Problem::of_command(failure.clone(), true);
            assert_eq!(
                (problem.0.retryable, problem.0.outcome),
                (retryable, Outcome::Unknown),
                "{failure:?}"
            );
        }
    }
}
