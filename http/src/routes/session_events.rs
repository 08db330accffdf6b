//! `GET /v1/sessions/{session}/events`: the events of a session, as a long poll or as a stream.

use super::sse::{self, Step};
use super::{Acting, App, Shared, key_wait, sessions, stamped};
use crate::app::WaitDenied;
use crate::extract::caller::Claims;
use crate::extract::params::Params;
use crate::json;
use crate::machine::Decoded;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::sessions::Batch;
use copycat_protocol::sessions::SessionError;
use copycat_protocol::store::Event;
use copycat_protocol::{Poll, Refusal, Reply};
use copycat_server::node::Polled;
use std::time::Duration;

pub(crate) const PARAMS: &[&str] = &["after", "wait", "timeout"];

pub(crate) async fn events(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let headers = request.headers();
    let params = Params::parse(request.uri().query(), PARAMS)?;
    let session = sessions::in_path(request.uri())?;
    Claims::parse(&params, headers)?.in_path(session)?;
    let after = params.number("after")?;
    let wait = params.wait()?.unwrap_or_default();
    let timeout = params.timeout()?;
    let after = sse::begins_at_index(&app, after, headers)?;
    let mut response = if sse::is_chosen(&params, headers)? {
        Box::pin(stream(app, session, after, timeout)).await?
    } else {
        let wait_denied = request.extensions().get().copied().filter(|_| !wait.is_zero());
        poll(&app, session, after, wait, wait_denied, timeout).await?
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    Ok(response)
}

/// Creates the error of a poll from this position.
fn refused(refusal: Refusal, after: Option<u64>) -> Problem {
    match (&refusal, after) {
        (&Refusal::Session(SessionError::EventsGap { acknowledged }), Some(after))
            if after > acknowledged =>
        {
            let detail = format!(
                "this cluster has not reached index {after}: open a new session, and read again"
            );
            Problem::new(Code::EventsGap, detail).with(|it| it.acknowledged = Some(acknowledged))
        }
        _ => Problem::of_query(refusal),
    }
}

async fn poll(
    app: &App,
    session: u64,
    after: Option<u64>,
    asked: Duration,
    wait_denied: Option<WaitDenied>,
    timeout: Duration,
) -> Result<Response, Problem> {
    let wait = if wait_denied.is_some() { Duration::ZERO } else { asked.min(app.config.wait) };
    let poll = Poll { session, acknowledge: after, after, wait, keep_alive: true, stream: None };
    let answer = events_of(app, poll, timeout).await.map_err(|it| refused(it, after))?;
    let EventPage { batches, event_index, wait } = &answer.output;
    // The session has been kept alive. After an empty page, its client would ask again at once.
    if let (Some(WaitDenied(limit)), []) = (wait_denied, &batches[..]) {
        return Err(Problem::of_limit(limit));
    }
    // A client acknowledges with any index of the response, so none may lie beyond its batches.
    let cut = batches.last().map(|last| last.index).filter(|last| last < event_index);
    let cursor = |index: u64| cut.unwrap_or(index).max(after.unwrap_or(0));
    let batches = batches.iter().map(json::batch).collect();
    let body =
        json::Events { batches, event_index: cursor(*event_index), more: cut.is_some(), session };
    let mut response = json::response(StatusCode::OK, &body);
    key_wait::set_wait_header(&mut response, asked, *wait);
    let index = cursor(answer.index);
    let event_index = answer.event_index.map(cursor);
    Ok(stamped(response, &Reply { index, event_index, ..answer }))
}

/// Streams events. Only the events that the client has when it connects are acknowledged, and none
/// that the stream sends: bytes that the connection accepted may not have arrived.
async fn stream(
    app: Shared,
    session: u64,
    after: Option<u64>,
    timeout: Duration,
) -> Result<Response, Problem> {
    let stream = Some(app.streams.next());
    let step = move |acknowledge, after, wait| Poll {
        session,
        acknowledge,
        after,
        wait,
        keep_alive: false,
        stream,
    };
    let answer = events_of(&app, step(after, after, Duration::ZERO), timeout).await;
    let answer = answer.map_err(|it| refused(it, after))?;
    let first = messages(&answer.output, after);
    let next = app.clone();
    let response = sse::response(
        &app,
        Some(after),
        first,
        |after| *after,
        move |after| {
            let app = next.clone();
            async move {
                let answer = events_of(&app, step(None, after, app.config.comment), timeout).await;
                Ok(messages(&answer.map_err(Problem::of_query)?.output, after))
            }
        },
    );
    Ok(stamped(response, &answer))
}

/// Returns one message per batch, and the index after which the next step continues.
fn messages(page: &EventPage, after: Option<u64>) -> Step<Option<u64>> {
    let Some(last) = page.batches.last() else { return (sse::COMMENT.into(), after) };
    let message =
        |batch: &Batch<Decoded<Event>>| sse::message(batch.index, "events", &json::batch(batch));
    (Vec::from_iter(page.batches.iter().map(message)).concat(), Some(last.index))
}

/// A page of a session's events.
pub(crate) struct EventPage {
    /// One batch per index. Limited in bytes, but with at least one batch if there is any.
    batches: Vec<Batch<Decoded<Event>>>,
    /// The index of the session's last event; 0 before the first.
    event_index: u64,
    /// The maximum wait that was actually used.
    wait: Duration,
}

/// Returns a session's events, as soon as there are any. `timeout` applies to each step.
async fn events_of(app: &App, poll: Poll, timeout: Duration) -> Result<Reply<EventPage>, Refusal> {
    let Polled { reply, page, wait } = Box::pin(app.node.poll(poll, timeout)).await?;
    let decoded = |Batch { index, previous, events }: Batch| {
        let events = events.iter().map(|event| app.machine.event(event)).collect::<Option<_>>()?;
        Some(Batch { index, previous, events })
    };
    let batches = page.batches.into_iter().map(decoded).collect::<Option<_>>();
    let batches = batches.ok_or(Refusal::Internal)?;
    Ok(reply.with(EventPage { batches, event_index: page.event_index, wait }))
}
