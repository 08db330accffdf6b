//! Requests at a server that has no capacity for more connections. It still keeps sessions alive.

use super::exchange::Exchange;
use crate::app::WaitDenied;
use crate::extract::params;
use crate::problem::Problem;
use crate::routes::sse;
use axum::extract::Request;
use copycat_protocol::limits::Limit;
use copycat_runtime::requests::Kind;
use std::task::Poll;

/// Returns the session that a request with this path keeps alive.
pub(crate) fn renewed_session(path: &str) -> Option<u64> {
    let (session, rest) = path.strip_prefix("/v1/sessions/")?.split_once('/')?;
    session.parse().ok().filter(|_| matches!(rest, "keep-alive" | "events"))
}

fn is_waiting_read(exchange: &Exchange<'_>) -> bool {
    exchange.kind == Some(Kind::Wait) && !exchange.is_command()
}

/// Refuses to let a read wait on a connection that may not wait. A session's poll does its other
/// work.
pub(super) fn check(exchange: &Exchange<'_>, request: &mut Request) -> Result<(), Problem> {
    let deadlines = &exchange.client.deadlines;
    let renews = renewed_session(exchange.uri.path()).is_some();
    if renews {
        deadlines.permit.note_session();
    }
    let is_stream = || sse::is_asked(request.headers());
    let waits = is_waiting_read(exchange) && (params::waits(&exchange.uri) || is_stream());
    let Some(Err(limit)) = waits.then(|| deadlines.permit.take()) else { return Ok(()) };
    if is_stream() || !renews {
        return Err(Problem::of_limit(exchange.api.app.meter.hit(limit)));
    }
    request.extensions_mut().insert(WaitDenied(limit));
    Ok(())
}

/// Ends a read that waits once its connection is shed. That wakes the connection's task.
pub(super) fn eviction(exchange: &Exchange<'_>) -> Poll<Problem> {
    match exchange.client.deadlines.permit.is_evicted() && is_waiting_read(exchange) {
        true => Poll::Ready(Problem::of_limit(Limit::ConnectionBytes)),
        false => Poll::Pending,
    }
}
