//! The caller of a request: its token, and the right that the path needs.
//!
//! Only rights to the cluster are checked here. Rights to keys, locks and sessions are checked by
//! the node, for which each connection has a handle that acts with its token.

use super::Api;
use super::connection_limit::renewed_session;
use super::exchange::Exchange;
use crate::app::{Acting, Shared};
use crate::extract::params;
use crate::problem::Problem;
use crate::table::Needs;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::Response;
use copycat_protocol::Refusal;
use copycat_protocol::access::{AccessError, Bearer, ClusterRight, JwtFault};
use copycat_protocol::limits::Limit;
use copycat_server::audit::Origin;
use std::sync::Arc;

/// In a response, the owner of the caller's sessions and idempotency keys: its token, or the
/// subject of its JWT. In a request, the owner that it must have, since a client that retries with
/// a new secret or JWT must know that its earlier attempts are recognised.
const TOKEN_ID: HeaderName = HeaderName::from_static("copycat-token-id");

/// Names the owner of the caller's sessions and idempotency keys.
pub(super) fn name_token(exchange: &Exchange<'_>, response: &mut Response) {
    if let Some(token) = exchange.token.get() {
        let id = exchange.api.app.node.owner_id(token);
        response.headers_mut().insert(TOKEN_ID, crate::header_values::number(id));
    }
}

/// Returns the secret of a request. Other schemes than `Bearer` are meant for a proxy.
fn secret(headers: &HeaderMap) -> Option<&str> {
    let given = headers.get(header::AUTHORIZATION)?;
    let (scheme, secret) = given.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Checks the caller of a request to the API, and gives its handler the state for its token.
pub(super) async fn authorize(
    exchange: &Exchange<'_>,
    request: &mut Request,
) -> Result<(), Problem> {
    let node = &exchange.api.app.node;
    let secret = secret(request.headers());
    let is_anonymous = secret.is_none() && node.audit().is_none() && node.is_open();
    let is_public = exchange.route.is_some_and(|route| route.needs == Needs::Nothing);
    if exchange.is_api() && !is_public && !is_anonymous {
        let (token, verdict) = Box::pin(admit(exchange, secret)).await;
        if let Some(token) = &token {
            exchange.token.get_or_init(|| token.clone());
        }
        verdict.map_err(|refusal| refused(refusal, secret))?;
        let expected = params::number_in(request.headers(), "Copycat-Token-Id")?;
        // The id of a token is from before feature level 9, and what it owned goes on with it.
        let is_same = |id: u64, token: &Bearer| id == token.id || id == node.owner_id(token);
        if expected.zip(token.as_ref()).is_some_and(|(id, token)| !is_same(id, token)) {
            let problem = Problem::of_query(Refusal::Access(AccessError::BadToken));
            return Err(
                problem.about("this is another token or subject than Copycat-Token-Id names")
            );
        }
        let app = acting(exchange, token).map_err(Problem::of_query)?;
        request.extensions_mut().insert(Acting(app));
    }
    Ok(())
}

/// Describes a refusal of a caller. A JWT that matches no token is genuine, and its `sub` is what
/// an administrator needs to bind one.
fn refused(refusal: Refusal, secret: Option<&str>) -> Problem {
    const UNBOUND: AccessError = AccessError::BadJwt(JwtFault::Unbound);
    let is_unbound = refusal == Refusal::Access(UNBOUND);
    let problem = Problem::of_query(refusal);
    match secret.filter(|_| is_unbound).and_then(copycat_server::node::subject_of) {
        Some(subject) => problem.about(format!("{UNBOUND}; its sub is {subject:?}")),
        None => problem,
    }
}

fn acting(exchange: &Exchange<'_>, token: Option<Bearer>) -> Result<Shared, Refusal> {
    let anonymous = &*exchange.api.app;
    let mut last = exchange.client.app();
    if let Some(app) = last.as_ref().filter(|app| app.token == token) {
        return Ok(app.clone());
    }
    let node = match &token {
        Some(token) => anonymous.node.acting(token).or_else(|refusal| {
            renewed_session(exchange.uri.path()).ok_or(refusal)?;
            exchange.client.deadlines.permit.deny(Limit::TokenConnections);
            Ok::<_, Refusal>(anonymous.node.acting_once(token).into())
        })?,
        None => anonymous.node.clone(),
    };
    let subjects = node.audit().map(|_| Arc::default());
    let address = &exchange.client.address;
    let origin = || Origin { token: token.clone(), address: address.to_string(), port: "http" };
    let mut app = anonymous.on(node.serving(origin));
    app.token = token;
    app.subjects = subjects;
    Ok(last.insert(Arc::new(app)).clone())
}

/// Recognises a caller, and checks its right to the route.
async fn admit(
    exchange: &Exchange<'_>,
    secret: Option<&str>,
) -> (Option<Bearer>, Result<(), Refusal>) {
    let Api { app, table, .. } = exchange.api;
    let without_route = || table.needs_without_route(&exchange.method, exchange.uri.path());
    let right = match exchange.route.map_or_else(without_route, |route| route.needs) {
        Needs::Nothing | Needs::Token => ClusterRight::None,
        Needs::ClusterRead => ClusterRight::Read,
        Needs::Backup => return app.node.admit_to_backup(secret).await,
        Needs::Admin => ClusterRight::Admin,
    };
    app.node.admit(secret, right).await
}
