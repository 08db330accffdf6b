//! Routing: the handler of each request.

mod accept;
pub(crate) mod acknowledgements;
pub(crate) mod acquire;
mod auth;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod commands;
mod compress;
mod count;
mod dashboard;
mod document;
pub(crate) mod documents;
pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod health;
pub(crate) mod history;
mod holders;
pub(crate) mod import;
mod issuers;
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
mod settings;
pub(crate) mod snapshots;
pub(crate) mod sse;
mod stream;
mod submit;
pub(crate) mod top;
mod wait;
pub(crate) mod watches;
mod whole;

use crate::app::{Acting, App, Shared};
use crate::backend::Reply;
use crate::extract::key;
use crate::extract::name;
use crate::extract::params;
pub(crate) use crate::listener::guard::is_api;
use crate::problem::Problem;
use crate::status::ServerView;
use crate::values;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, delete, get, post, put};

pub(crate) const INDEX: HeaderName = HeaderName::from_static("copycat-index");
const TERM: HeaderName = HeaderName::from_static("copycat-term");
pub(crate) const SERVED_BY: HeaderName = HeaderName::from_static("copycat-served-by");
const EVENT_INDEX: HeaderName = HeaderName::from_static("copycat-event-index");
pub(crate) const CONSISTENCY: HeaderName = HeaderName::from_static("copycat-consistency");
pub(crate) const RESOURCE_POLICY: HeaderName =
    HeaderName::from_static("cross-origin-resource-policy");

/// The path of the measurements. Like the paths below `/v1`, it is not for pages of other sites.
pub(crate) const METRICS: &str = "/metrics";

/// Returns the router of all paths that this server has.
pub(crate) fn router(app: Shared) -> Router {
    let has_keys = app.backend.keys().is_some();
    let routes = routes().into_iter().filter(|(path, _)| has_keys || !is_of_keys(path));
    routes
        .fold(Router::new(), |router, (path, methods)| router.route(path, methods))
        .fallback(other)
        .method_not_allowed_fallback(async || Problem::method_not_allowed())
        .with_state(app)
}

/// Returns every route. Handlers read keys and names from the raw URI, because axum decodes the
/// parameters of a path as text, and keys are any bytes.
fn routes() -> Vec<(&'static str, MethodRouter<Shared>)> {
    vec![
        ("/", get(health::home)),
        ("/livez", get(health::live)),
        ("/readyz", get(health::ready)),
        ("/openapi.json", get(health::openapi)),
        (METRICS, get(monitoring::metrics)),
        ("/v1/auth", post(auth::switch)),
        ("/v1/auth/self", get(auth::own)),
        ("/v1/auth/roles", get(auth::roles)),
        ("/v1/auth/roles/{role}", get(auth::role).put(auth::put_role).delete(auth::delete_role)),
        ("/v1/auth/tokens", get(auth::tokens).post(auth::create_token)),
        ("/v1/auth/tokens/{id}", get(auth::token).delete(auth::revoke)),
        ("/v1/auth/tokens/{id}/rotate", post(auth::rotate)),
        ("/v1/auth/issuers", get(issuers::list)),
        ("/v1/auth/issuers/{issuer}", get(issuers::one).put(issuers::put).delete(issuers::remove)),
        ("/v1/cluster", get(cluster::cluster)),
        ("/v1/cluster/events", get(feed::feed)),
        ("/v1/cluster/history", get(history::frames)),
        ("/v1/cluster/view", get(monitoring::view)),
        (
            "/v1/cluster/members/{member}",
            post(cluster::change).patch(cluster::prefer).delete(cluster::remove),
        ),
        ("/v1/cluster/level", get(cluster::level).put(cluster::set_level)),
        ("/v1/cluster/settings", get(settings::settings).put(settings::set)),
        ("/v1/cluster/leader", post(cluster::transfer)),
        ("/v1/server", get(cluster::server)),
        ("/v1/server/history", get(history::history)),
        ("/v1/server/limits", get(monitoring::limits)),
        ("/v1/server/slow", get(monitoring::slow)),
        ("/v1/top", get(top::traffic)),
        ("/v1/top/sizes", get(top::sizes)),
        ("/v1/dashboard", get(dashboard::dashboard)),
        ("/v1/log", get(log::log)),
        ("/v1/log/entries", get(log::entries)),
        ("/v1/log/compactions", post(snapshots::compact)),
        ("/v1/snapshots", post(snapshots::take)),
        (snapshots::LATEST, get(snapshots::latest)),
        (key::ALL, any(kv::handle)),
        // A wildcard matches no empty key, and the handler has the error for that.
        (key::PATH, any(kv::handle)),
        ("/v1/kv/{*key}", any(kv::handle)),
        (changes::PATH, get(changes::changes)),
        ("/v1/history", get(past::reads::history)),
        ("/v1/history/{*key}", get(past::reads::of_key)),
        ("/v1/deleted", get(past::reads::deleted)),
        ("/v1/diff", get(past::reads::diff)),
        ("/v1/undoable", get(past::reads::undoable)),
        ("/v1/undo", post(past::writes::undo)),
        ("/v1/compact", post(past::writes::compact)),
        ("/v1/transactions", post(commands::transactions)),
        (import::PATH, post(import::import)),
        (documents::PATH, post(documents::parse)),
        ("/v1/commands", post(commands::commands)),
        (acknowledgements::PATH, post(acknowledgements::acknowledge)),
        (queries::PATH, post(queries::queries)),
        (quotas::PATH, get(quotas::usage).put(quotas::set).delete(quotas::remove)),
        ("/v1/sessions", get(sessions::list).post(sessions::register)),
        ("/v1/sessions/{session}", get(sessions::one).delete(sessions::unregister)),
        ("/v1/sessions/{session}/keep-alive", post(sessions::keep_alive)),
        ("/v1/sessions/{session}/watches", post(watches::watch)),
        ("/v1/sessions/{session}/watches/{watch}", delete(watches::unwatch)),
        ("/v1/sessions/{session}/events", get(events::events)),
        ("/v1/locks", get(locks::list)),
        ("/v1/locks/{name}", get(locks::one).put(acquire::acquire).delete(locks::release)),
        ("/v1/locks/{name}/value", put(locks::set_value)),
        ("/v1/locks/{name}/downgrade", post(locks::downgrade)),
        ("/v1/locks/{name}/verify", get(locks::verify)),
        ("/v1/locks/{name}/holders/{session}", delete(locks::revoke)),
        ("/v1/locks/{name}/waiters/{session}", delete(locks::dismiss)),
    ]
}

/// Returns true if a path is about keys or locks. A server with another state machine has none of
/// these.
pub(crate) fn is_of_keys(path: &str) -> bool {
    const OF_KEYS: &[&str] = &[
        "/v1/kv",
        changes::PATH,
        "/v1/history",
        "/v1/deleted",
        "/v1/diff",
        "/v1/undo",
        import::PATH,
        documents::PATH,
        "/v1/top",
        "/v1/undoable",
        "/v1/compact",
        quotas::PATH,
        acknowledgements::PATH,
        "/v1/transactions",
        "/v1/locks",
        "/v1/sessions/{session}/watches",
    ];
    OF_KEYS.iter().any(|of| path.starts_with(of))
}

/// Handles requests that match no route.
async fn other(Acting(app): Acting, request: Request) -> Response {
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

#[cfg(test)]
mod tests {
    use super::routes;

    #[test]
    fn document_lists_exactly_the_served_paths() {
        let mut served: Vec<_> =
            routes().into_iter().map(|(path, _)| path.replace('*', "")).collect();
        served.retain(|path| path != crate::extract::key::PATH);
        served.sort();
        let mut told = crate::openapi::paths(true);
        told.sort();
        assert_eq!(told, served);
        served.retain(|path| !super::is_of_keys(path));
        let mut told = crate::openapi::paths(false);
        told.sort();
        assert_eq!(told, served, "of another state machine");
    }
}
