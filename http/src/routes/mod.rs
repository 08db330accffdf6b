//! The handlers of the routes, which the `table` lists.

mod accept;
pub(crate) mod acknowledgements;
pub(crate) mod acquire;
pub(crate) mod auth;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod commands;
mod compress;
mod count;
pub(crate) mod dashboard;
mod document;
pub(crate) mod documents;
pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod health;
pub(crate) mod history;
mod holders;
pub(crate) mod import;
pub(crate) mod issuers;
mod item;
pub(crate) mod kv;
mod list;
mod listing;
pub(crate) mod locks;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod monitoring;
pub(crate) mod page;
mod paging;
pub(crate) mod past;
pub(crate) mod post;
mod precheck;
pub(crate) mod queries;
pub(crate) mod quotas;
mod remove;
mod saved;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod snapshots;
pub(crate) mod sse;
mod stream;
mod submit;
pub(crate) mod top;
mod wait;
pub(crate) mod watches;
mod whole;

use crate::app::{Acting, App, Shared};
use crate::extract::name;
use crate::extract::params;
use crate::problem::Problem;
use crate::values;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use copycat_api::server::ServerView;
pub(crate) use copycat_listener::guard::is_api;
use copycat_protocol::Reply;

pub(crate) const INDEX: HeaderName = HeaderName::from_static("copycat-index");
const TERM: HeaderName = HeaderName::from_static("copycat-term");
pub(crate) const SERVED_BY: HeaderName = HeaderName::from_static("copycat-served-by");
const EVENT_INDEX: HeaderName = HeaderName::from_static("copycat-event-index");
pub(crate) const CONSISTENCY: HeaderName = HeaderName::from_static("copycat-consistency");
pub(crate) const RESOURCE_POLICY: HeaderName =
    HeaderName::from_static("cross-origin-resource-policy");

/// Handles requests that match no route.
pub(crate) async fn other(Acting(app): Acting, request: Request) -> Response {
    if request.uri().path().starts_with("/v1/")
        && let Err(problem) = app.keys()
    {
        return problem.into_response();
    }
    if request.uri().path().starts_with(page::PATH) {
        return page::file(&app, request.method(), request.uri().path(), request.headers());
    }
    // The path of a lock without a name matches no route.
    if request.uri().path().starts_with(name::PATH)
        && let Err(problem) = name::from_path(request.uri().path())
    {
        return problem.into_response();
    }
    let has_name =
        [name::PATH, "/v1/auth/roles/"].iter().any(|it| request.uri().path().starts_with(it));
    let detail = "there is nothing at this path; write a / in the name of a lock or a role as %2F";
    let problem = Problem::no_such_endpoint();
    if has_name { problem.about(detail) } else { problem }.into_response()
}

/// Returns the number in this segment of a path.
fn number_in_path(uri: &Uri, place: usize, field: &str) -> Result<u64, Problem> {
    params::number(field, uri.path().split('/').nth(place).unwrap_or_default())
}

/// Adds headers that say which server sent the reply, and at which index and term.
fn stamp<T>(headers: &mut HeaderMap, answer: &Reply<T>) {
    headers.insert(INDEX, values::number(answer.index));
    headers.insert(TERM, values::number(answer.term));
    headers.insert(SERVED_BY, values::number(answer.served_by));
    if let Some(index) = answer.event_index {
        headers.insert(EVENT_INDEX, values::number(index));
    }
    if let Some(consistency) = answer.consistency {
        headers.insert(CONSISTENCY, HeaderValue::from_static(consistency.name()));
    }
}

fn stamped<T>(mut response: Response, answer: &Reply<T>) -> Response {
    stamp(response.headers_mut(), answer);
    response
}

/// Adds the headers of a reply that this server gives from what it knows.
fn of_server(mut response: Response, server: &ServerView) -> Response {
    response.headers_mut().insert(INDEX, server.applied_index.into());
    response.headers_mut().insert(TERM, server.term.into());
    response
}

/// Sets the `Location` header.
fn locate(response: &mut Response, path: &str) {
    if let Ok(location) = HeaderValue::try_from(path) {
        response.headers_mut().insert(header::LOCATION, location);
    }
}

fn empty(status: axum::http::StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response.headers_mut().reserve(crate::json::HEADERS);
    response
}
