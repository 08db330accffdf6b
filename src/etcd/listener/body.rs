//! The bodies of responses, from the services to the socket.

use super::lock;
use super::visit::{Visit, Visitor};
use crate::services::{stream_error, trailers};
use axum::body::Body;
use bytes::Bytes;
use copycat_runtime as runtime;
use copycat_runtime::budget::STALL;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// The number of bytes of a message that extend its deadline by a second.
const SLOWEST: usize = 64 * 1024;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A message, which keeps the slots of its call until it is sent.
struct Unsent {
    data: Bytes,
    id: u64,
    visit: Arc<Visit>,
}

impl Unsent {
    fn track(data: Bytes, visit: &Arc<Visit>) -> Bytes {
        let extension = Duration::from_secs((data.len() / SLOWEST) as u64);
        let deadline = Instant::now() + extension;
        let mut unsent = lock(&visit.visitor.unsent);
        let id = unsent.last_key_value().map_or(0, |(last, _)| last + 1);
        unsent.insert(id, (deadline, visit.is_long()));
        Bytes::from_owner(Self { data, id, visit: visit.clone() })
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        lock(&self.visit.visitor.unsent).remove(&self.id);
    }
}

/// Waits until a client has held a message back for too long by HTTP/2's flow control, which the
/// socket's deadline does not see. It may pause a stream for as long as nobody waits for room.
pub(super) async fn stalled(visitor: &Visitor) {
    let (replies, timeout) = (&visitor.port.replies, visitor.port.config.write_timeout);
    loop {
        let is_contended = runtime::timeout(timeout / 2, replies.contention()).await.is_ok();
        let is_late = |&(due, is_long): &(Instant, bool)| {
            is_contended && due.elapsed() > STALL || !is_long && due.elapsed() > timeout
        };
        if lock(&visitor.unsent).values().any(is_late) {
            return tracing::debug!("an etcd client accepts its responses too slowly");
        }
        if is_contended {
            runtime::sleep(STALL / 4).await;
        }
    }
}

/// A body that tracks its messages, and records the code with which its call ends.
pub(super) struct Tracked {
    pub(super) inner: Body,
    pub(super) visit: Arc<Visit>,
}

impl http_body::Body for Tracked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Some(frame) = ready!(Pin::new(&mut self.inner).poll_frame(cx)?) else {
            self.visit.code.get_or_init(|| Code::Ok);
            return Poll::Ready(None);
        };
        if let Some(code) = frame.trailers_ref().and_then(|all| all.get(Status::GRPC_STATUS)) {
            self.visit.code.get_or_init(|| Code::from_bytes(code.as_bytes()));
        }
        Poll::Ready(Some(Ok(frame.map_data(|data| Unsent::track(data, &self.visit)))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// A stream of messages that ends with an error as soon as `end` returns one.
pub(super) struct Interruptible {
    pub(super) inner: Body,
    pub(super) end: Option<BoxFuture<'static, Status>>,
    pub(super) is_grpc: bool,
}

impl http_body::Body for Interruptible {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Some(Poll::Ready(status)) = self.end.as_mut().map(|end| end.poll_unpin(cx)) else {
            return Pin::new(&mut self.inner).poll_frame(cx);
        };
        (self.inner, self.end) = (Body::empty(), None);
        let last =
            if self.is_grpc { trailers(&status) } else { Frame::data(stream_error(&status)) };
        Poll::Ready(Some(Ok(last)))
    }
}
