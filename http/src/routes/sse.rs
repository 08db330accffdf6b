//! Server-Sent Events (HTML Standard, section 9.2): a response that continues message by message.

use super::{App, accept, of_server};
use crate::budget;
use crate::extract::params::{self, Params};
use crate::problem::Problem;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::Response;
use copycat_protocol::{Code, Refusal};
use futures_lite::{StreamExt, future, stream};
use serde::Serialize;
use std::convert::Infallible;
use std::fmt::Display;
use std::io::Write;
use std::time::Duration;

pub(crate) const KIND: &str = "text/event-stream";

/// The header that stops nginx from buffering. A proxy that collects a response before it passes it
/// on would hold back a stream forever.
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The size in bytes above which a message is taken for that of a stream that is behind.
const BULK: usize = 256 * 1024;

/// The longest silence of a stream, by which its client can tell a dead server from a quiet one.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// A comment that shows that an idle connection is alive. No blank line follows it, because some
/// clients, such as httpx-sse, would dispatch an empty event.
pub(super) const COMMENT: &[u8] = b":\n";

/// Returns a message. JSON contains no line breaks here, so it fits on one line.
pub(super) fn message(id: u64, event: &str, data: &impl Serialize) -> Vec<u8> {
    let mut text = Vec::with_capacity(512);
    // Neither a vector nor the shapes of this crate can fail.
    let _ = write!(text, "id: {id}\nevent: {event}\ndata: ");
    let _ = serde_json::to_writer(&mut text, data);
    text.extend_from_slice(b"\n\n");
    text
}

/// Returns the message of an error. It repeats the client's position, because a client may take a
/// message without an id for a reset. The id is empty if the client has no position yet.
fn failure(position: Option<u64>, event: &str, problem: impl Display) -> Vec<u8> {
    let id = position.map(|it| it.to_string()).unwrap_or_default();
    format!("id: {id}\nevent: {event}\ndata: {problem}\n\n").into_bytes()
}

/// Returns the last message of a stream that fails after its status was sent.
fn ending(position: Option<u64>, problem: &Problem) -> Vec<u8> {
    let event = match problem.code() {
        code @ (Code::SessionExpired
        | Code::Superseded
        | Code::EventsGap
        | Code::FeedTrimmed
        | Code::ChangesTrimmed) => code.name(),
        _ => "error",
    };
    failure(position, event, problem.body().trim_end())
}

pub(crate) fn is_asked(headers: &HeaderMap) -> bool {
    accept::names(headers, KIND)
}

/// Returns true if a request that could also be a long poll asks for a stream.
pub(super) fn is_chosen(params: &Params, headers: &HeaderMap) -> Result<bool, Problem> {
    if is_asked(headers) && params.bytes("wait").is_some() {
        return Err(Problem::bad_request("wait", "an event stream does not end: leave wait out"));
    }
    Ok(is_asked(headers))
}

/// Returns the position from which a client asks for a stream.
pub(crate) fn position(uri: &Uri, headers: &HeaderMap) -> Option<u64> {
    begins(None, headers).ok()?.or_else(|| params::raw(uri, "after")?.parse().ok())
}

/// Returns true if a request for a stream may come from an `EventSource`. Other programs rely on
/// the status of an error, for example to try another server.
pub(crate) fn is_event_source(request: &Request) -> bool {
    let path = request.uri().path();
    let headers = request.headers();
    let has_stream = matches!(path, "/v1/changes" | "/v1/cluster/events" | "/v1/dashboard")
        || path.starts_with("/v1/sessions/") && path.ends_with("/events");
    has_stream
        && request.method() == Method::GET
        && accept::names(headers, KIND)
        && (headers.contains_key("last-event-id") || bypasses_caches(headers))
}

fn bypasses_caches(headers: &HeaderMap) -> bool {
    headers.get(header::CACHE_CONTROL).is_some_and(|it| it == "no-cache")
}

/// Turns a transient error into a stream of one `error` event. An `EventSource` reconnects after
/// the end of a stream, but never after a status other than 200.
pub(crate) async fn survivable(app: &App, position: Option<u64>, response: Response) -> Response {
    if !matches!(response.status().as_u16(), 429 | 503 | 504) {
        return response;
    }
    let (head, problem) = response.into_parts();
    // A problem is one line, which is in memory.
    let problem = axum::body::to_bytes(problem, usize::MAX).await.unwrap_or_default();
    let message = failure(position, "error", String::from_utf8_lossy(problem.trim_ascii_end()));
    let mut response = Response::from_parts(head, message.into());
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().remove(header::CONTENT_LENGTH);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(KIND));
    of_server(response, &app.node.server())
}

/// Returns true if the headers are those of an `EventSource` that reconnects. It cannot read the
/// body of an error.
pub(super) fn is_reconnecting_browser(headers: &HeaderMap) -> bool {
    headers.contains_key("last-event-id") && bypasses_caches(headers)
}

/// Returns the position after which a stream starts. A client that reconnects sends
/// `Last-Event-ID`, but still requests the URL that it started with.
pub(super) fn begins(after: Option<u64>, headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    Ok(after.max(params::number_in(headers, "Last-Event-ID")?))
}

/// Works like [`begins`] for indexes, either of which may be the id of a session.
pub(super) fn begins_at_index(
    app: &App,
    after: Option<u64>,
    headers: &HeaderMap,
) -> Result<Option<u64>, Problem> {
    Ok(after.into_iter().chain(begins(None, headers)?).map(|it| app.node.index_of(it)).max())
}

/// The output of one step of a stream, and the state for the next step.
pub(super) type Step<S> = (Vec<u8>, S);

/// Streams the output of the first step, which began with the state `start`, and of those that
/// follow, until one fails. A step runs when the connection asks for more of the body, which it
/// does once the client has accepted what was there. One whose output has to wait for memory runs
/// again, unless it is a first one without a `start`. `position` returns the id that leads to a
/// state.
pub(super) fn response<S, F>(
    app: &App,
    start: Option<S>,
    first: Step<S>,
    position: fn(&S) -> Option<u64>,
    next: impl Fn(S) -> F + Send + 'static,
) -> Response
where
    S: Clone + Send + 'static,
    F: Future<Output = Result<Step<S>, Problem>> + Send + 'static,
{
    let node = app.node.clone();
    let next = move |state| (!node.is_stopping()).then(|| next(state));
    let all = (start, Some(first), next, app.budget.answers.clone());
    let steps = stream::unfold(all, move |(state, mut pending, next, budget)| async move {
        let mut share = budget.share();
        loop {
            let (text, then) = if let Some((text, then)) = pending.take() {
                (text, Some(then))
            } else {
                let state = state.clone()?;
                let id = position(&state);
                // This sends the last message, and lets the other streams that the same change has
                // woken send theirs, before any of them begins to wait again.
                future::yield_now().await;
                let step = match next(state) {
                    Some(step) => step.await,
                    None => Err(Problem::of_query(Refusal::ShuttingDown)),
                };
                step.map_or_else(
                    |problem| (ending(id, &problem), None),
                    |(text, then)| (text, Some(then)),
                )
            };
            let bytes = text.len();
            if share.fit(bytes, bytes > BULK) || state.is_none() {
                let chunk = Ok::<_, Infallible>(budget::chunk(text, share));
                return Some((chunk, (then, None, next, budget)));
            }
            drop(text);
            share.wait_to_fit(bytes, bytes > BULK).await;
        }
    });
    let beating = stream::unfold(Box::pin(steps), |mut steps| async {
        let next = copycat_runtime::timeout(HEARTBEAT, steps.next()).await;
        Some((next.unwrap_or(Some(Ok(COMMENT.into())))?, steps))
    });
    let mut response = Response::new(Body::from_stream(beating));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(KIND));
    headers.insert(BUFFERING, HeaderValue::from_static("no"));
    response
}
