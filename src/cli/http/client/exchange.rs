//! One request to one server: its time limits, and the validation of the reply.

use super::call::Call;
use super::connect::{self, Again, LateRenewal, Unconnected};
use crate::cli::http::answer::{Answer, SERVED_BY, stranger};
use crate::cli::output::items::shown;
use serde_json::Value;
use std::io::ErrorKind;
use std::time::Duration;
use ureq::http::{Request, Response};
use ureq::{Agent, AsSendBody, Body, Error};

/// The maximum size of an answer in bytes.
const ANSWER_LIMIT: u64 = 64 * 1024 * 1024;
/// The silence after which a stream counts as broken.
const STALL: Duration = Duration::from_secs(20);
/// The shortest time limit for a connection and its TLS handshake.
const CONNECT: Duration = Duration::from_secs(2);

/// The time limits of an attempt, beyond the time for which the server may hold the request.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) silence: Duration,
    /// The limit for the whole exchange. It does not apply to streams.
    pub(super) total: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The request is not valid HTTP.
    Invalid,
    /// The name lookup, the connection or the TLS handshake failed.
    Unreachable,
    Silent,
    /// The connection broke, or the reply is incomplete.
    Broken,
    /// The reply is a redirect, or comes from another kind of server.
    Foreign,
    /// The status is 429.
    Throttled,
    /// A server or a proxy cannot handle the request at present, or the JWT awaits its renewal.
    Unavailable,
}

/// A failed attempt.
pub(super) struct FailedAttempt {
    pub(super) cause: Cause,
    pub(super) text: String,
    /// True if the attempt may have had an effect.
    pub(super) is_in_doubt: bool,
    pub(super) retry_after: Duration,
    /// The refusal, if it comes from a Copycat server.
    pub(super) answer: Option<Box<Answer>>,
}

impl FailedAttempt {
    fn new(cause: Cause, text: String, is_in_doubt: bool) -> Self {
        Self { cause, text, is_in_doubt, retry_after: Duration::ZERO, answer: None }
    }

    pub(super) fn has_reply(&self) -> bool {
        matches!(self.cause, Cause::Foreign | Cause::Throttled | Cause::Unavailable)
    }
}

impl From<Error> for FailedAttempt {
    fn from(error: Error) -> Self {
        let unconnected = match &error {
            Error::Other(other) => other.downcast_ref::<Unconnected>(),
            _ => None,
        };
        let error = unconnected.map_or(&error, |it| &it.0);
        let cause = match error {
            Error::Timeout(_) => Cause::Silent,
            Error::Io(e) if e.kind() == ErrorKind::TimedOut => Cause::Silent,
            _ if unconnected.is_some() => Cause::Unreachable,
            // A server refuses a client's certificate only after the handshake.
            Error::Io(e) if e.kind() == ErrorKind::ConnectionRefused => Cause::Unreachable,
            Error::ConnectionFailed | Error::HostNotFound | Error::BadUri(_) => Cause::Unreachable,
            Error::Http(_) => Cause::Invalid,
            Error::Protocol(_) | Error::BodyExceedsLimit(_) => Cause::Foreign,
            _ => Cause::Broken,
        };
        let text = match error {
            Error::Timeout(_) => "it is silent: it may be starting, paused or overloaded".into(),
            Error::Io(e) => e.to_string(),
            e => e.to_string(),
        };
        let is_unsent =
            unconnected.is_some() || matches!(cause, Cause::Invalid | Cause::Unreachable);
        Self::new(cause, text, !is_unsent)
    }
}

/// Sends a request. Returns a success or a final refusal of a Copycat server.
pub(super) fn exchange(
    agent: &Agent,
    endpoint: &str,
    call: &Call<'_>,
    limits: Limits,
) -> Result<Answer, FailedAttempt> {
    let once = || match &call.body {
        Some(body) => send(agent, endpoint, call, body.as_slice(), limits),
        // The default would be an empty chunked body, which some proxies cannot forward.
        None if matches!(call.method, "POST" | "PUT") => send(agent, endpoint, call, "", limits),
        None => send(agent, endpoint, call, (), limits),
    };
    let response = once().map_err(FailedAttempt::from).and_then(|first| {
        let Some(Again { refused, .. }) = first.extensions().get() else { return Ok(first) };
        let second = once()?;
        // A wait can outlast one secret after another. The caller knows how long to go on.
        match second.extensions().get::<Again>().is_some_and(|again| again.next != *refused) {
            true => {
                Err(FailedAttempt::new(Cause::Unavailable, "the token was renewed".into(), false))
            }
            false => Ok(second),
        }
    });
    response.and_then(|it| validate(call, it)).map_err(|fault| FailedAttempt {
        text: format!("{endpoint}: {}", fault.text),
        is_in_doubt: fault.is_in_doubt && call.is_write(),
        ..fault
    })
}

fn send(
    agent: &Agent,
    endpoint: &str,
    call: &Call<'_>,
    body: impl AsSendBody,
    Limits { silence, total }: Limits,
) -> Result<Response<Body>, Error> {
    connect::prepare(endpoint)?;
    let mut request = Request::builder().method(call.method).uri(call.url(endpoint));
    for (name, value) in &call.headers {
        request = request.header(*name, value);
    }
    let head = silence + call.held();
    let request = agent
        .configure_request(request.body(body)?)
        .timeout_connect(Some(CONNECT.max(silence / 3)))
        .timeout_per_write(Some(head))
        .timeout_recv_response(Some(head))
        .timeout_per_read(Some(if call.is_streamed() { head.max(STALL) } else { head }))
        .timeout_global((!call.is_streamed()).then(|| total + call.held()));
    agent.run(request.build())
}

/// Sends a POST within a time limit, and does not wait for its response.
pub(super) fn post_and_leave(agent: &Agent, url: &str, body: &Value, limit: Duration) {
    let config = agent.post(url).config().timeout_global(Some(limit));
    let request = config.timeout_recv_response(Some(Duration::from_millis(1))).build();
    drop(request.send(body.to_string()));
}

fn validate(call: &Call<'_>, response: Response<Body>) -> Result<Answer, FailedAttempt> {
    let (parts, mut body) = response.into_parts();
    let is_renewal_late = parts.extensions.get::<LateRenewal>().is_some();
    let mut answer = Answer { is_of_write: call.is_write(), ..Answer::new(parts, Vec::new()) };
    let status = answer.status;
    if (300..400).contains(&status) {
        let to = shown(answer.header("location").unwrap_or("an unnamed place"));
        let text = format!("it redirects to {to} (HTTP {status}): name a server in --endpoint");
        return Err(FailedAttempt::new(Cause::Foreign, text, false));
    }
    if status < 300 && answer.header(SERVED_BY).is_none() {
        // A proxy may have forwarded the request, and replaced the reply.
        return Err(FailedAttempt::new(Cause::Foreign, stranger(status).text, true));
    }
    if status == 200 && call.is_streamed() {
        return Ok(Answer { stream: Some(body), ..answer });
    }
    answer.body = body.with_config().limit(ANSWER_LIMIT).read_to_vec()?;
    if is_renewal_late {
        let fault = FailedAttempt::new(Cause::Unavailable, answer.failure().text, false);
        return Err(FailedAttempt { answer: Some(Box::new(answer)), ..fault });
    }
    if status >= 400 {
        return refusal(answer);
    }
    if call.is_write() && !answer.json().is_ok_and(|it: Value| it.is_object() || it.is_array()) {
        return Err(FailedAttempt::new(Cause::Broken, "the answer is not valid JSON".into(), true));
    }
    Ok(answer)
}

fn refusal(answer: Answer) -> Result<Answer, FailedAttempt> {
    let problem = answer.problem();
    let retry_after = answer.retry_after();
    let cause = match answer.status {
        429 => Cause::Throttled,
        408 | 500 | 502.. => Cause::Unavailable,
        _ => Cause::Foreign,
    };
    let is_served = answer.header(SERVED_BY).is_some();
    let Some(problem) = problem.filter(|it| is_served || !it.outcome.is_empty()) else {
        let fault = FailedAttempt::new(cause, stranger(answer.status).text, answer.status >= 500);
        return Err(FailedAttempt { retry_after, ..fault });
    };
    if cause == Cause::Foreign || !problem.retryable {
        return Ok(answer);
    }
    let fault = FailedAttempt::new(cause, answer.failure().text, problem.outcome != "not_applied");
    Err(FailedAttempt { retry_after, answer: Some(Box::new(answer)), ..fault })
}
