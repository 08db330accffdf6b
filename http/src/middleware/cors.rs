//! Access for pages of the sites that the operator names, and of other members (CORS).
//!
//! Credentials that browsers add by themselves are never allowed. A page sends its own token.

use super::guard::is_sibling;
use super::visit::Visit;
use crate::listener::guard::is_listed;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use std::time::Duration;
use tower::{Layer, ServiceExt};
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

/// The time for which a browser may remember a preflight.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Sends the requests of allowed origins through [`CorsLayer`]. It answers every `OPTIONS` by
/// itself, so it must not see the requests that the guard or the router has to refuse.
pub(super) async fn allow(request: Request, next: Next) -> Response {
    let visit = Visit::of(&request);
    let (app, headers) = (&visit.api.app, request.headers());
    let is_options = request.method() == Method::OPTIONS;
    let is_allowed = (is_listed(&app.config.allow_origins, headers) || is_sibling(app, headers))
        && (!is_options || headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD));
    let mut response = match is_allowed {
        true => Box::pin(grant(request, next)).await,
        false => next.run(request).await,
    };
    if is_allowed && is_options {
        *response.status_mut() = StatusCode::NO_CONTENT;
    }
    if is_allowed || !app.config.allow_origins.is_empty() {
        response.headers_mut().append(header::VARY, HeaderValue::from_static("Origin"));
    }
    response
}

async fn grant(request: Request, next: Next) -> Response {
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_methods(AllowMethods::mirror_request())
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(MAX_AGE)
        .vary([]);
    let Ok(response) = cors.layer(next).oneshot(request).await;
    response
}
