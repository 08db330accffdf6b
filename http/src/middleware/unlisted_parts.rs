//! The parts of a request that its route does not list, and that its handler would never see.

use super::exchange::Exchange;
use crate::extract::conditions;
use crate::extract::params::{self, Params};
use crate::extract::value::read_no_arguments;
use crate::problem::Problem;
use crate::routes::web_ui;
use crate::table::Route;
use axum::extract::Request;
use axum::http::{HeaderName, header};
use copycat_runtime::requests::Kind;
use http_body::Body as _;

/// The headers that change what a request does. Any other that begins with `Copycat-` is a slip.
const OURS: [&str; 7] = [
    "Copycat-Session",
    "Copycat-Sequence",
    "Copycat-Index",
    "Copycat-Client",
    "Copycat-Token-Id",
    "Idempotency-Key",
    "Last-Event-ID",
];

/// The paths of probes and scrapers, which add the parameters of other servers, such as `verbose`.
const PROBED: [&str; 3] = ["/livez", "/metrics", "/openapi.json"];

/// Refuses the parts of a request that would be ignored. The router refuses unknown operations.
pub(super) async fn check(exchange: &Exchange<'_>, request: &mut Request) -> Result<(), Problem> {
    let (Some(route), path) = (exchange.route, exchange.uri.path()) else { return Ok(()) };
    // The query of the dashboard's address is the browser's own.
    let is_page = path == "/" && web_ui::wants_page(request.headers());
    if route.query.is_empty() && !is_page && !PROBED.contains(&path) {
        Params::parse(exchange.uri.query(), &[])?;
    }
    request.headers().keys().try_for_each(|name| check_header(route, exchange, name))?;
    if route.body.is_none() && !request.body().is_end_stream() {
        let body = std::mem::take(request.body_mut());
        Box::pin(read_no_arguments(request.headers(), body)).await?;
    }
    Ok(())
}

fn check_header(route: &Route, exchange: &Exchange<'_>, name: &HeaderName) -> Result<(), Problem> {
    let is_it = |other: &&str| other.eq_ignore_ascii_case(name.as_str());
    if route.headers.iter().any(is_it) {
        return Ok(());
    }
    let waits = || exchange.kind == Some(Kind::Wait) || params::waits(&exchange.uri);
    let refused = |field, detail| Err(Problem::bad_request(field, detail));
    match OURS.into_iter().find(is_it) {
        None if name == header::IF_NONE_MATCH && waits() => {
            refused("If-None-Match", conditions::NO_POSITION)
        }
        None if name.as_str().starts_with("copycat-") => {
            refused(name.as_str(), "no such header of a request")
        }
        None | Some("Copycat-Client" | "Copycat-Token-Id") => Ok(()),
        // A command follows all that its caller has seen, and a read changes nothing.
        Some("Copycat-Index") if exchange.is_command() => Ok(()),
        Some("Idempotency-Key" | "Copycat-Session") if !exchange.is_command() => Ok(()),
        Some(field) => refused(field, "it has no effect on this request: leave it out"),
    }
}
