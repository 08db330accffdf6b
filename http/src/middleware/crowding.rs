//! Requests at a server that has no room for more connections. It still keeps sessions alive.

use super::visit::Visit;
use crate::app::Crowded;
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

fn is_waiting_read(visit: &Visit<'_>) -> bool {
    visit.kind == Some(Kind::Wait) && !visit.is_command()
}

/// Refuses to let a read wait on a connection without a seat. A session's poll does its other work.
pub(super) fn check(visit: &Visit<'_>, request: &mut Request) -> Result<(), Problem> {
    let (watched, renews) = (&visit.visitor.watched, renewed_session(visit.uri.path()).is_some());
    if renews {
        watched.seat.note_session();
    }
    let is_stream = || sse::is_asked(request.headers());
    let waits = is_waiting_read(visit) && (params::waits(&visit.uri) || is_stream());
    let Some(Err(limit)) = waits.then(|| watched.seat.take()) else { return Ok(()) };
    if is_stream() || !renews {
        return Err(Problem::of_limit(visit.api.app.meter.hit(limit)));
    }
    request.extensions_mut().insert(Crowded(limit));
    Ok(())
}

/// Ends a read that waits once its connection is shed. That wakes the connection's task.
pub(super) fn eviction(visit: &Visit<'_>) -> Poll<Problem> {
    match visit.visitor.watched.seat.is_evicted() && is_waiting_read(visit) {
        true => Poll::Ready(Problem::of_limit(Limit::ConnectionBytes)),
        false => Poll::Pending,
    }
}
