//! The cause for which a restarted server refuses a sequential read.

use super::exchange::Exchange;
use crate::extract::params;
use crate::problem::{Failure, Problem};
use axum::http::header;
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::Refusal;

const CAUSE: &str = "no leader can be reached, and this server has not caught up since its start: \
                     use consistency=stale to read the older state on its disk";

/// Puts that cause into a response to which it applies.
pub(super) fn explain(exchange: &Exchange<'_>, response: &mut Response) {
    let node = &exchange.api.app.node;
    if response.extensions().get::<Failure>().is_some_and(|it| it.code == Code::NoLeader)
        && params::raw(&exchange.uri, "consistency") == Some("sequential")
        && !node.is_stopping()
        && node.accepting_stale().is_some()
    {
        response.headers_mut().remove(header::CONTENT_LENGTH);
        *response.body_mut() = Problem::of_query(Refusal::NoLeader).about(CAUSE).body().into();
    }
}
