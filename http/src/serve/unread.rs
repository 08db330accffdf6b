//! Problem documents for requests that hyper cannot read. No handler sees these requests; hyper
//! replies with a bare status.
//!
//! hyper offers no hook, so its reply is replaced on the way to the socket. Bytes that are written
//! while no handler's reply is outstanding can only be hyper's own.

use crate::listener::watch::Watched;
use crate::middleware::visit::Visitor;
use crate::problem::Problem;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use copycat_protocol::Code;
use copycat_protocol::limits::Limit;
use http_body::{Body as _, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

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
             be read; Content-Length may appear only once",
        ),
    }
}

/// Tracks when a reply is complete. hyper takes a body of one piece, whose length is known,
/// together with the head; any other body is complete when it is dropped.
pub(super) fn tracked(
    response: Response,
    watched: &Arc<Watched>,
    visitor: &Arc<Visitor>,
) -> Response {
    if response.body().size_hint().exact().is_some() {
        watched.owed.whole();
        return response;
    }
    response.map(|inner| {
        Body::new(GoingOn { inner, watched: watched.clone(), visitor: visitor.clone() })
    })
}

/// A piece of a body. It stays in memory, and in the budget, until its last byte is accepted.
struct Piece {
    data: Bytes,
    visitor: Arc<Visitor>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.visitor.memory().answer.give_back(self.data.len());
    }
}

struct GoingOn {
    inner: Body,
    visitor: Arc<Visitor>,
    watched: Arc<Watched>,
}

impl http_body::Body for GoingOn {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        // hyper asks for more only once the client has accepted most of what there was.
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && !self.visitor.memory().answer.add_reply(data.len())
        {
            return Poll::Ready(Some(Err(axum::Error::new(Limit::HttpBytesOut))));
        }
        let counted = |data| Bytes::from_owner(Piece { data, visitor: self.visitor.clone() });
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(counted))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for GoingOn {
    fn drop(&mut self) {
        self.watched.owed.whole();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Budgets;
    use crate::config::HttpConfig;
    use crate::listener::watch::Connections;
    use futures_lite::{StreamExt, future, stream};

    #[test]
    fn piece_of_a_stream_counts_until_all_of_it_is_sent() {
        let budget = Budgets::new(&HttpConfig::default(), &Default::default());
        let visitor = Arc::new(Visitor::new([127, 0, 0, 1].into(), budget.shares()));
        let connections = Arc::new(Connections::new(&HttpConfig::default()));
        let place = connections.begin([127, 0, 0, 1].into());
        let body = Body::from_stream(stream::once(Ok::<_, Limit>(vec![7; 100])));
        let response = tracked(Response::new(body), &place.watched, &visitor);
        let mut pieces = response.into_body().into_data_stream();
        let piece = future::block_on(pieces.next());
        place.watched.wrote(99);
        assert_eq!(budget.answers.figures().0, 100);
        drop(piece);
        assert_eq!(budget.answers.figures().0, 0);
    }
}
