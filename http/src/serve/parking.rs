//! Long polls wait without hyper, whose buffers are two thirds of a connection's memory.
//!
//! hyper reads the request and is taken apart. When the response is there, a new one reads a
//! placeholder and sends the response as the answer to that.

use crate::head;
use axum::http::{Method, Version, header};
use axum::response::Response;
use http_body::Body;
use hyper::Request;
use hyper::body::Incoming;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A request that hyper answers as it would any that [`may_park`].
pub(super) const PLACEHOLDER: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

/// Returns whether a request may wait, and has nothing that hyper must remember for its response.
pub(super) fn may_park(request: &Request<Incoming>) -> bool {
    let options = || request.headers().get_all(header::CONNECTION).iter();
    head::waits(request.uri())
        && (request.method(), request.version()) == (&Method::GET, Version::HTTP_11)
        && request.body().is_end_stream()
        && options().all(|option| option.as_bytes().eq_ignore_ascii_case(b"keep-alive"))
}

/// The request that leaves hyper, or the response that returns to it.
#[derive(Default)]
pub(super) struct Parked {
    pub(super) request: Option<Request<Incoming>>,
    pub(super) response: Option<Response>,
}

/// The place where a connection and its service exchange these.
#[derive(Default)]
pub(super) struct Parking(Mutex<Parked>);

impl Parking {
    pub(super) fn lock(&self) -> MutexGuard<'_, Parked> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
