//! The handlers of the routes, which the `table` lists.
//!
//! A handler reads its request with `extract`, calls the server's node, and builds its response
//! with `json`. The middleware has recognised the caller by then. Commands go through `submit`, and
//! a handler never touches the engine or the disk itself.

mod accept;
pub(crate) mod acknowledgements;
pub(crate) mod acquire;
pub(crate) mod auth;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod cluster_events;
pub(crate) mod commands;
mod compress;
mod count;
pub(crate) mod custom_machine;
pub(crate) mod dashboard;
mod delete_range;
mod document;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod issuers;
mod key_response;
mod key_wait;
pub(crate) mod kv;
pub(crate) mod kv_post;
mod list;
mod list_pages;
mod list_stream;
mod lock_holders;
pub(crate) mod locks;
pub(crate) mod log;
pub(crate) mod monitoring;
mod paging;
pub(crate) mod parse_document;
mod precheck;
pub(crate) mod queries;
pub(crate) mod quotas;
pub(crate) mod recording;
mod saved_replies;
pub(crate) mod session_events;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod snapshots;
pub(crate) mod sse;
mod submit;
pub(crate) mod top;
mod unlimited_list;
pub(crate) mod watches;
pub(crate) mod web_ui;

use crate::app::{Acting, App, Shared};
use crate::extract::name;
use crate::extract::params;
use crate::header_values;
use crate::problem::Problem;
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
    if request.uri().path().starts_with(web_ui::PATH) {
        return web_ui::file(&app, request.method(), request.uri().path(), request.headers());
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
fn number_in_path(uri: &Uri, position: usize, field: &str) -> Result<u64, Problem> {
    params::number(field, uri.path().split('/').nth(position).unwrap_or_default())
}

/// Adds headers that say which server sent the reply, and at which index and term.
fn stamp<T>(headers: &mut HeaderMap, answer: &Reply<T>) {
    headers.insert(INDEX, header_values::number(answer.index));
    headers.insert(TERM, header_values::number(answer.term));
    headers.insert(SERVED_BY, header_values::number(answer.served_by));
    if let Some(index) = answer.event_index {
        headers.insert(EVENT_INDEX, header_values::number(index));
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
