//! The limits on concurrent requests, and on the memory of their responses.

use super::is_command;
use super::visit::Visit;
use crate::app::InFlight;
use crate::extract::params;
use crate::problem::Problem;
use crate::routes::changes::Again;
use crate::routes::is_api;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use copycat_protocol::limits::Limit;
use http_body::Body as _;
use http_body_util::BodyExt;
use std::time::Instant;

/// Gives a request a slot, and afterwards exchanges its memory for that of its response.
pub(super) async fn admit(mut request: Request, next: Next) -> Result<Response, Problem> {
    let (visit, is_command) = (Visit::of(&request), is_command(&request));
    let is_api = is_api(request.uri().path());
    // These have a bounded size, and are needed most while the buffers are full.
    let shows_limits = matches!(request.uri().path(), "/metrics" | "/v1/server/limits");
    // Probes and scrapes need no slot: their senders would take a busy server for a dead one.
    let _slot = request
        .uri()
        .path()
        .starts_with("/v1")
        .then(|| take_slot(&visit, &mut request))
        .transpose()?;
    if !is_api {
        return Ok(next.run(request).await);
    }
    if !is_command && !shows_limits {
        return read(&visit, request, next).await;
    }
    let response = next.run(request).await;
    let mut memory = visit.visitor.memory();
    memory.clear();
    // It is sent even if it does not fit: nobody would know the outcome of a command.
    memory.answer.add_reply(length(&response));
    Ok(response)
}

/// Returns the size of a response, or 0 for a stream, which counts its own pieces.
fn length(response: &Response) -> usize {
    usize::try_from(response.body().size_hint().exact().unwrap_or(0)).unwrap_or(usize::MAX)
}

/// Answers a read. If its response does not fit, it waits for room and then runs again.
async fn read(visit: &Visit, request: Request, next: Next) -> Result<Response, Problem> {
    let ((mut head, mut body), mut copy) = (request.into_parts(), None);
    if !body.is_end_stream() {
        let (sender, pieces) = async_channel::unbounded::<Bytes>();
        copy = Some(pieces);
        body = Body::new(body.inspect_frame(move |frame| {
            let _ = sender.try_send(frame.data_ref().cloned().unwrap_or_default());
        }));
    }
    let (mut share, mut sent, mut end) = (visit.api.app.budget.answers.share(), Vec::new(), None);
    loop {
        let response = next.clone().run(Request::from_parts(head.clone(), body)).await;
        let bytes = length(&response);
        if share.fit(bytes, false) {
            let mut memory = visit.visitor.memory();
            memory.clear();
            memory.answer = share;
            return Ok(response);
        }
        if let Some(Again(after)) = response.extensions().get() {
            head.uri = format!("{}&after={after}", head.uri).parse().unwrap_or(head.uri);
        }
        drop(response);
        let end = *end.get_or_insert_with(|| Instant::now() + params::timeout_of(&head.uri));
        let left = end.saturating_duration_since(Instant::now());
        let waited = copycat_runtime::timeout(left, share.wait_to_fit(bytes, false)).await;
        // Each request that waits behind this one would be answered in full, and then refused.
        waited.map_err(|_| Problem::of_limit(Limit::HttpBytesOut).closing())?;
        sent.extend(std::iter::from_fn(|| copy.as_ref()?.try_recv().ok()));
        body = sent.concat().into();
    }
}

fn take_slot(visit: &Visit, request: &mut Request) -> Result<InFlight, Problem> {
    let full = |limit| Problem::of_limit(limit).closing();
    let slot = InFlight::new(visit.api.slots.take().map_err(full)?);
    request.extensions_mut().insert(slot.clone());
    Ok(slot)
}
