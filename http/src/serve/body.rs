//! A request body with a time limit, within the memory budget.

use crate::middleware::exchange::ClientConnection;
use bytes::Bytes;
use copycat_listener::config::TooSlow;
use copycat_listener::deadlines::Deadlines;
use copycat_protocol::limits::Limit;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

pub(super) struct TimedBody {
    pub(super) inner: Incoming,
    pub(super) deadlines: Arc<Deadlines>,
    pub(super) client: Arc<ClientConnection>,
    /// True once the end was read. A chunked body does not report that by itself.
    pub(super) ended: bool,
}

impl Body for TimedBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_pending() {
            self.deadlines.await_body();
            if self.deadlines.passed(&self.deadlines.body) {
                return Poll::Ready(Some(Err(Box::new(TooSlow))));
            }
        }
        let frame = ready!(polled);
        self.ended = frame.is_none();
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && !self.client.memory().body.add_request(data.len())
        {
            return Poll::Ready(Some(Err(Box::new(Limit::HttpBytesIn))));
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for TimedBody {
    fn drop(&mut self) {
        self.deadlines.body.clear();
        self.client.arrival.note();
        if !self.ended && !self.inner.is_end_stream() {
            self.deadlines.unread.store(true, Ordering::Relaxed);
        }
    }
}
