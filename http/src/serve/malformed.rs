//! Problem documents for requests that hyper cannot read. No handler sees these requests; hyper
//! replies with a bare status.
//!
//! hyper offers no hook, so its reply is replaced on the way to the socket. Bytes that are written
//! while no handler's reply is outstanding can only be hyper's own.

use crate::problem::Problem;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use copycat_listener::deadlines::Deadlines;
use copycat_protocol::Code;
use http_body::{Body as _, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Returns the error for a request that hyper would refuse with this status.
pub(super) fn unreadable(status: u16) -> Problem {
    match status {
        414 | 431 => Problem::new(
            Code::HeadersTooLarge,
            "the request line and the headers are too large, or too many",
        ),
        _ => Problem::new(
            Code::BadRequest,
            "this is not a valid HTTP/1.1 request: its first line, a header or its length cannot \
             be read; Content-Length may appear only once, and a space or a quote in a name \
             must be percent-encoded (%20, %22)",
        ),
    }
}

/// Tracks when a reply is complete. hyper takes a body of one chunk, whose length is known,
/// together with the head; any other body is complete when it is dropped.
pub(super) fn tracked(response: Response, deadlines: &Arc<Deadlines>) -> Response {
    if response.body().size_hint().exact().is_some() {
        deadlines.pending_reply.complete();
        return response;
    }
    response.map(|inner| Body::new(TrackedBody { inner, deadlines: deadlines.clone() }))
}

struct TrackedBody {
    inner: Body,
    deadlines: Arc<Deadlines>,
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        self.deadlines.pending_reply.complete();
    }
}
