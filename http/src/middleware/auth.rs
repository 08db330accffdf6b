//! The caller of a request: its token, and the right that the path needs.
//!
//! Only rights to the cluster are checked here. Rights to keys, locks and sessions are checked by
//! the backend, for which each connection has a handle that acts with its token.

use super::crowding::renewed_session;
use super::visit::Visit;
use crate::app::{Acting, App, Shared};
use crate::backend::Refusal;
use crate::extract::params;
use crate::problem::Problem;
use crate::routes::snapshots;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, header};
use axum::response::Response;
use copycat_protocol::access::{AccessError, Bearer, ClusterRight};
use copycat_protocol::limits::Limit;
use std::sync::Arc;

/// In a response, the id of the caller's token. In a request, the id that it must have: sessions
/// and idempotency keys belong to a token, so a client with a new secret must know that it is one
/// of the same token.
const TOKEN_ID: HeaderName = HeaderName::from_static("copycat-token-id");

/// Names the caller's token.
pub(super) fn name_token(visit: &Visit<'_>, response: &mut Response) {
    if let Some(token) = visit.token.get() {
        response.headers_mut().insert(TOKEN_ID, crate::values::number(token.id));
    }
}

/// Returns the right to the cluster that a request to the API needs. A path that is not listed here
/// is for administrators.
fn need(method: &Method, path: &str) -> ClusterRight {
    let path = path.strip_prefix("/v1/").unwrap_or(path);
    match (path.split('/').next().unwrap_or_default(), path) {
        (
            "kv" | "changes" | "transactions" | "commands" | "queries" | "sessions" | "locks"
            | "history" | "deleted" | "diff" | "undo" | "undoable" | "import" | "acknowledgements",
            _,
        )
        | (_, "auth/self" | "documents") => ClusterRight::None,
        ("cluster" | "quotas" | "top", _)
        | (_, "server" | "server/history" | "server/limits" | "dashboard" | "/metrics")
            if method.is_safe() =>
        {
            ClusterRight::Read
        }
        _ => ClusterRight::Admin,
    }
}

/// Returns the secret of a request. Other schemes than `Bearer` are meant for a proxy.
fn secret(headers: &HeaderMap) -> Option<&str> {
    let given = headers.get(header::AUTHORIZATION)?;
    let (scheme, secret) = given.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Checks the caller of a request to the API, and gives its handler the state for its token.
pub(super) async fn authorize(visit: &Visit<'_>, request: &mut Request) -> Result<(), Problem> {
    let (auth, secret) = (visit.api.app.backend.auth(), secret(request.headers()));
    let is_anonymous = secret.is_none() && !auth.is_audited() && auth.is_open();
    if visit.is_api() && !is_anonymous {
        let (token, verdict) = match visit.uri.path() {
            "/v1/snapshots" | snapshots::LATEST => auth.admit_to_backup(secret).await,
            path => auth.admit(secret, need(&visit.method, path)).await,
        };
        if let Some(token) = &token {
            visit.token.get_or_init(|| token.clone());
        }
        verdict.map_err(Problem::of_query)?;
        let expected = params::number_in(request.headers(), "Copycat-Token-Id")?;
        if expected.zip(token.as_ref()).is_some_and(|(id, token)| id != token.id) {
            let problem = Problem::of_query(Refusal::Access(AccessError::BadToken));
            return Err(problem.about("this is another token than Copycat-Token-Id names"));
        }
        let app = acting(visit, token).map_err(Problem::of_query)?;
        request.extensions_mut().insert(Acting(app));
    }
    Ok(())
}

fn acting(visit: &Visit<'_>, token: Option<Bearer>) -> Result<Shared, Refusal> {
    let (anonymous, mut last) = (&*visit.api.app, visit.visitor.app());
    if let Some(app) = last.as_ref().filter(|app| app.token == token) {
        return Ok(app.clone());
    }
    let auth = anonymous.backend.auth();
    let backend = match &token {
        Some(token) => auth.acting(token).or_else(|refusal| {
            renewed_session(visit.uri.path()).ok_or(refusal)?;
            visit.visitor.watched.seat.deny(Limit::TokenConnections);
            auth.acting_once(token)
        })?,
        None => anonymous.backend.clone(),
    };
    let subjects = auth.is_audited().then(Arc::default);
    let app = App { backend, token, subjects, ..anonymous.clone() };
    Ok(last.insert(Arc::new(app)).clone())
}
