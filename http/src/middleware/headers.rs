//! The headers that every response has.

use super::Api;
use super::exchange::REQUEST_ID;
use crate::problem::Problem;
use crate::routes::{RESOURCE_POLICY, SERVED_BY};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

impl Api {
    pub(super) fn sign(&self, response: &mut Response, id: HeaderValue, is_api: bool) {
        let status = response.status();
        let headers = response.headers_mut();
        if is_api {
            // A browser then gives the response to no page of another site, not even as an image.
            // The probes need to be reachable: dashboards of other members ask for them.
            headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
        }
        headers.insert(REQUEST_ID, id);
        headers
            .entry(SERVED_BY)
            .or_insert_with(|| crate::header_values::number(self.app.node.id()));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        // Caches may keep only the dashboard's files, whose ETags are hashes. A version does not
        // cover a lock's queue or a key's remaining time, and a rebuilt cluster uses it again.
        // Revalidation would also change what a long poll waits for.
        let kept = !is_api && headers.contains_key(header::ETAG) && status.as_u16() < 400;
        let caching = HeaderValue::from_static(if kept { "no-cache" } else { "no-store" });
        headers.insert(header::CACHE_CONTROL, caching);
        if status == StatusCode::NOT_MODIFIED {
            // The router adds a length of 0, which a cache could take for that of the value.
            headers.remove(header::CONTENT_LENGTH);
        }
    }

    /// Returns the bytes of a response with this error, for a connection that is closed without a
    /// request having been read.
    pub(crate) fn whole(&self, problem: Problem) -> Vec<u8> {
        self.app.meter.requests.record_error(problem.code());
        let status = problem.status();
        let body = problem.body();
        let mut response = problem.closing().into_response();
        self.sign(&mut response, self.ids.next_id(), true);
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n", body.len());
        let mut answer = head.into_bytes();
        for (name, value) in response.headers() {
            answer.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        answer.extend_from_slice(b"\r\n");
        answer.extend_from_slice(body.as_bytes());
        answer
    }
}
