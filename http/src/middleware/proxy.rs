//! The path below which a proxy offers this server.

use super::visit::Visit;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;

/// Removes the public path from a request, and adds it to the addresses in the response.
pub(super) async fn rewrite(mut request: Request, next: Next) -> Response {
    let visit = Visit::of(&request);
    let Some(url) = &visit.api.app.config.public_url else { return next.run(request).await };
    let mut response = match url.strip(request.uri_mut()) {
        Some(redirect) => redirect,
        None => next.run(request).await,
    };
    url.prefix(response.headers_mut());
    response
}
