//! The answer to an HTTP call, and the failure that it means for a command.

use super::received::Received;
use crate::cli::Failure;
use crate::cli::output::items::shown;
use copycat_api::problem::Problem;
use copycat_protocol::access::AccessError;
use copycat_protocol::sessions::{EndReason, SessionError};
use copycat_protocol::{Code, Refusal};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::{Duration, SystemTime};

/// A header that every answer of a server's API has.
pub(in crate::cli) const SERVED_BY: &str = "copycat-served-by";
/// The media type of a streamed list.
pub(super) const LINES: &str = "application/x-ndjson";
/// The exit code of a command that may or may not have been carried out.
pub(in crate::cli) const UNKNOWN: u8 = 5;
/// The longest `Retry-After` that is taken literally.
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

/// Marks the response to a request that had no token.
#[derive(Clone)]
pub(super) struct Anonymous;

pub(in crate::cli) struct Answer {
    pub(in crate::cli) status: u16,
    pub(in crate::cli) headers: ureq::http::HeaderMap,
    pub(in crate::cli) body: Vec<u8>,
    /// The unread body of a successful answer to a call with an `Accept` header.
    pub(super) stream: Option<ureq::Body>,
    /// True if an earlier attempt at the same call may have had an effect.
    pub(super) is_in_doubt: bool,
    /// True if the call may change something.
    pub(super) is_of_write: bool,
    /// True if the request had no token.
    pub(super) is_anonymous: bool,
}

impl Answer {
    pub(super) fn new(parts: ureq::http::response::Parts, body: Vec<u8>) -> Self {
        Self {
            status: parts.status.as_u16(),
            headers: parts.headers,
            body,
            stream: None,
            is_in_doubt: false,
            is_of_write: false,
            is_anonymous: parts.extensions.get::<Anonymous>().is_some(),
        }
    }

    /// Returns this answer if it has one of the expected statuses.
    pub(in crate::cli) fn expect(self, statuses: &[u16]) -> Result<Self, Failure> {
        if statuses.contains(&self.status) { Ok(self) } else { Err(self.failure()) }
    }

    /// Reads the body as a response of this type.
    pub(in crate::cli) fn parse<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.body).map_err(|e| {
            let fault = if e.is_data() { "has an unknown form" } else { "is not valid JSON" };
            // The code 1 promises that nothing was done.
            let code = if self.is_of_write { UNKNOWN } else { 1 };
            Failure::with_code(format!("the server's answer {fault}: {e}"), code)
        })
    }

    /// Works like [`parse`](Self::parse), for a response that may be printed as JSON.
    pub(in crate::cli) fn received<T: DeserializeOwned>(&self) -> Result<Received<T>, Failure> {
        self.parse()
    }

    /// Returns a response that is only printed.
    pub(in crate::cli) fn json(&self) -> Result<Value, Failure> {
        self.parse()
    }

    /// Takes the unread body of a successful answer to a call with an `Accept` header.
    pub(in crate::cli) fn stream(&mut self) -> Option<impl std::io::Read + use<>> {
        self.stream.take().map(ureq::Body::into_reader)
    }

    pub(in crate::cli) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|v| v.to_str().ok())
    }

    /// Returns the index of the state that was read.
    pub(super) fn index(&self) -> Option<u64> {
        self.header("copycat-index")?.parse().ok()
    }

    /// Returns this answer if it is a successful read, of the state at `at` if that is given.
    pub(in crate::cli) fn expect_at(self, at: Option<u64>) -> Result<Self, Failure> {
        let answer = self.expect(&[200])?;
        if at.is_some() && answer.index() != at {
            return Err(Failure::new("the server cannot read past states: upgrade it"));
        }
        Ok(answer)
    }

    /// Returns the problem in this answer, if there is one with a code.
    pub(in crate::cli) fn problem(&self) -> Option<Problem> {
        let problem: Problem = (self.status >= 400).then(|| self.parse().ok())??;
        (!problem.code.is_empty()).then_some(problem)
    }

    /// Returns the problem's code, or an empty text if there is none.
    pub(in crate::cli) fn code(&self) -> String {
        self.problem().map(|problem| problem.code).unwrap_or_default()
    }

    /// Returns whether this says that the session was closed before.
    pub(in crate::cli) fn is_closed_session(&self) -> bool {
        self.problem().as_ref().and_then(session_error)
            == Some(SessionError::Ended(EndReason::Closed))
    }

    /// Returns the pause that `Retry-After` asks for, in seconds or as a date.
    pub(super) fn retry_after(&self) -> Duration {
        let date = |name| httpdate::parse_http_date(self.header(name)?).ok();
        let now = date("date").unwrap_or_else(SystemTime::now);
        let seconds = self.header("retry-after").and_then(|text| text.parse().ok());
        let until_date = || date("retry-after")?.duration_since(now).ok();
        seconds.map(Duration::from_secs).or_else(until_date).unwrap_or_default().min(LONGEST_PAUSE)
    }

    /// Converts the problem in this answer into a failure, with the exit code that the help
    /// documents.
    pub(in crate::cli) fn failure(&self) -> Failure {
        let is_unknown = self.problem().is_some_and(|problem| problem.outcome == "unknown");
        match self.refusal() {
            Failure { text, code } if self.is_in_doubt && (code == 1 || is_unknown) => {
                let doubt = "whether an earlier attempt was carried out is unknown";
                Failure::with_code(format!("{text}; {doubt}"), UNKNOWN)
            }
            failure => failure,
        }
    }

    /// Returns the failure of this attempt alone.
    fn refusal(&self) -> Failure {
        let Some(problem) = self.problem() else { return stranger(self.status) };
        let code = match (problem.code.as_str(), problem.outcome.as_str()) {
            (
                "key_not_found" | "session_not_found" | "session_expired" | "member_not_found"
                | "lock_not_found",
                _,
            ) => 3,
            ("version_mismatch" | "lock_token_stale", _) => 4,
            (_, "unknown") => UNKNOWN,
            _ => 1,
        };
        // It may name a key that another client has written.
        let detail = shown(&self.detail(&problem).replace('\n', " "));
        Failure::with_code(format!("{} {}: {detail}", self.status, problem.code), code)
    }

    /// Describes a problem in the server's words, unless this client knows better.
    fn detail(&self, problem: &Problem) -> String {
        if self.is_anonymous && problem.code == Code::Unauthenticated.name() {
            return format!("{}: set COPYCAT_TOKEN, or give --token", AccessError::NoToken);
        }
        match session_error(problem) {
            // Unlike the server, this client knows whether it has sent the request before.
            Some(error) if problem.outcome == "unknown" => Refusal::Session(error).to_string(),
            _ if problem.detail.is_empty() => problem.title.clone(),
            _ => problem.detail.clone(),
        }
    }
}

/// Returns the error of a session that has ended, or that no longer has the reply to a request.
fn session_error(problem: &Problem) -> Option<SessionError> {
    use EndReason::{Closed, Forgotten, QueueFull, Revoked, TimedOut};
    if problem.code == Code::SequenceAcknowledged.name() {
        return Some(SessionError::SequenceAcknowledged { acknowledged: problem.acknowledged? });
    }
    let name = problem.reason.as_deref().filter(|_| problem.code == Code::SessionExpired.name())?;
    let reasons = [Closed, TimedOut, QueueFull, Forgotten, Revoked];
    reasons.into_iter().find(|reason| reason.name() == name).map(SessionError::Ended)
}

/// Returns the failure for an answer that does not come from a Copycat server.
pub(in crate::cli) fn stranger(status: u16) -> Failure {
    if status == 429 {
        return Failure::new("a proxy answers HTTP 429: too many requests");
    }
    if (502..=504).contains(&status) {
        return Failure::new(format!(
            "a proxy answers HTTP {status}: do the servers behind it run?"
        ));
    }
    Failure::new(format!(
        "the answer (HTTP {status}) does not come from a Copycat server: is --endpoint right?"
    ))
}

#[cfg(test)]
mod tests {
    use crate::cli::Endpoints;
    use crate::cli::http::client::{Call, Client, tests::serving};
    use std::time::{Duration, Instant};

    #[test]
    fn refusals_are_worded_from_their_codes() {
        let text = |status, problem, token: Option<&str>| {
            let endpoints = vec![serving(1, status, problem)];
            let cluster =
                Endpoints { endpoints, token: token.map(Into::into), ..Endpoints::default() };
            let answer = Client::new(&cluster).call(&Call::new("GET", "/v1/kv"));
            answer.expect("a refusal").failure().text
        };
        let denied = r#"{"code":"unauthenticated","detail":"no"}"#;
        assert!(text("401 -", denied, None).ends_with("set COPYCAT_TOKEN, or give --token"));
        assert_eq!(text("401 -", denied, Some("ct_a")), "401 unauthenticated: no");
        let ended = r#"{"code":"session_expired","outcome":"unknown","reason":"timeout"}"#;
        assert!(text("410 -", ended, None).ends_with("has ended: it was not kept alive"));
    }

    #[test]
    fn refused_retry_keeps_the_doubt_about_an_earlier_attempt() {
        let problem = |outcome| format!(r#"{{"code":"a","retryable":true,"outcome":"{outcome}"}}"#);
        for (outcome, code) in [("not_applied", 1), ("unknown", 5)] {
            let endpoints = vec![
                serving(1, "504 Gateway Timeout", &problem(outcome)),
                serving(1, "401 Unauthorized", &problem("not_applied")),
            ];
            let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
            let call = Call::new("DELETE", "/v1/sessions/1");
            let answer = client.send_until(&call, Duration::from_secs(30), Instant::now());
            assert_eq!(answer.expect("a refusal").failure().code, code);
        }
    }
}
