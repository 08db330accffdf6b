//! The limits on concurrent requests, and on the memory of their responses.

use super::is_command;
use super::visit::Visit;
use crate::app::InFlight;
use crate::problem::Problem;
use crate::routes::is_api;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use copycat_protocol::limits::Limit;
use http_body::Body;

/// Gives a request a slot, and afterwards exchanges its memory for that of its response. A response
/// that does not fit becomes an error, except that to a command: nobody would know the outcome.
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
    let response = next.run(request).await;
    if !is_api {
        return Ok(response);
    }
    let mut memory = visit.visitor.memory();
    memory.clear();
    let length = response.body().size_hint().exact().unwrap_or(0);
    if memory.answer.add_reply(usize::try_from(length).unwrap_or(usize::MAX))
        || is_command
        || shows_limits
    {
        return Ok(response);
    }
    memory.clear();
    // Each request that waits behind this one would be answered in full, and then refused.
    Err(Problem::of_limit(Limit::HttpBytesOut).closing())
}

fn take_slot(visit: &Visit, request: &mut Request) -> Result<InFlight, Problem> {
    let full = |limit| Problem::of_limit(limit).closing();
    let slot = InFlight::new(visit.api.slots.take().map_err(full)?);
    request.extensions_mut().insert(slot.clone());
    Ok(slot)
}
