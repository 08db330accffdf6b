//! Access for pages of the sites that the operator names, and of other members (CORS).
//!
//! Credentials that browsers add by themselves are never allowed. A page sends its own token.

use super::guard::is_sibling;
use crate::app::App;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use copycat_listener::guard::is_listed;
use std::convert::Infallible;
use std::pin::Pin;
use std::time::Duration;
use tower::Service;
use tower::{Layer, ServiceExt};
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

/// The time for which a browser may remember a preflight.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Returns whether a request goes through [`CorsLayer`]. That answers every `OPTIONS` by itself,
/// so it must not see the requests that the guard or the router has to refuse.
pub(super) fn is_allowed(app: &App, request: &Request) -> bool {
    let headers = request.headers();
    (is_listed(&app.config.allow_origins, headers) || is_sibling(app, headers))
        && (request.method() != Method::OPTIONS
            || headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD))
}

pub(super) fn varied(mut response: Response) -> Response {
    response.headers_mut().append(header::VARY, HeaderValue::from_static("Origin"));
    response
}

pub(super) fn grant<'a>(
    request: Box<Request>,
    next: impl Service<Request, Response = Response, Error = Infallible, Future: Send> + Send + 'a,
) -> Pin<Box<dyn Future<Output = Response> + Send + 'a>> {
    let is_preflight = request.method() == Method::OPTIONS;
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_methods(AllowMethods::mirror_request())
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(MAX_AGE)
        .vary([]);
    Box::pin(async move {
        let Ok(mut response) = cors.layer(next).oneshot(*request).await;
        if is_preflight {
            *response.status_mut() = StatusCode::NO_CONTENT;
        }
        varied(response)
    })
}
