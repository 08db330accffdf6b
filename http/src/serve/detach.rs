//! Requests that do not keep their connection's read buffer.

use axum::http::{HeaderValue, Request, Uri};

/// Copies the target and the headers of a request that waits. They refer to hyper's read buffer, so
/// hyper would allocate another 8 KiB for as long as the request lasts.
pub(super) fn detached<B>(mut request: Request<B>, waits: bool) -> Request<B> {
    if !waits {
        return request;
    }
    if let Ok(uri) = Uri::try_from(request.uri().to_string()) {
        *request.uri_mut() = uri;
    }
    for value in request.headers_mut().values_mut() {
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
    request
}
