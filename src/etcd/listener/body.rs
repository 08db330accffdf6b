//! The bodies of responses, from the services to the socket.

use super::exchange::{ClientConnection, Exchange};
use super::lock;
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
use tonic::{Code, Status};

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A message, which keeps the slots of its call until it is sent.
struct Unsent {
    data: Bytes,
    id: u64,
    exchange: Arc<Exchange>,
}

impl Unsent {
    fn track(data: Bytes, exchange: &Arc<Exchange>) -> Bytes {
        let id = lock(&exchange.client.unsent).add(data.len(), exchange.is_long());
        Bytes::from_owner(Self { data, id, exchange: exchange.clone() })
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        lock(&self.exchange.client.unsent).accept(self.id, self.data.len());
    }
}

/// Waits until a client has held a message back for too long by HTTP/2's flow control, which the
/// socket's deadline does not see. It may pause a stream for as long as nobody waits for space.
pub(super) async fn stalled(client: &ClientConnection) {
    let replies = &client.port.replies;
    let timeout = client.port.config.write_timeout;
    loop {
        let is_contended = runtime::timeout(timeout / 2, replies.contention()).await.is_ok();
        if lock(&client.unsent).is_late(is_contended, timeout) {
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
    pub(super) exchange: Arc<Exchange>,
}

impl http_body::Body for Tracked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Some(frame) = ready!(Pin::new(&mut self.inner).poll_frame(cx)?) else {
            self.exchange.code.get_or_init(|| Code::Ok);
            return Poll::Ready(None);
        };
        if let Some(code) = frame.trailers_ref().and_then(|all| all.get(Status::GRPC_STATUS)) {
            self.exchange.code.get_or_init(|| Code::from_bytes(code.as_bytes()));
        }
        Poll::Ready(Some(Ok(frame.map_data(|data| Unsent::track(data, &self.exchange)))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// A stream of messages that ends with an error once `end` returns one, between two messages.
pub(super) struct Interruptible {
    pub(super) inner: Body,
    pub(super) end: Option<BoxFuture<'static, Status>>,
    pub(super) is_grpc: bool,
    /// The bytes of the current gRPC message that later chunks will have.
    pub(super) left: usize,
}

/// Returns [`Interruptible::left`] after a chunk. No chunk ends inside the prefix of a message.
fn left_after(mut next: usize, chunk: &[u8]) -> usize {
    while let Some(prefix @ [_, length @ ..]) = chunk.get(next..).and_then(<[u8]>::first_chunk::<5>)
    {
        next += prefix.len() + u32::from_be_bytes(*length) as usize;
    }
    next.saturating_sub(chunk.len())
}

impl http_body::Body for Interruptible {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let end = if self.left == 0 { self.end.as_mut() } else { None };
        let Some(Poll::Ready(status)) = end.map(|end| end.poll_unpin(cx)) else {
            let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx)?);
            if self.is_grpc
                && let Some(chunk) = frame.as_ref().and_then(Frame::data_ref)
            {
                self.left = left_after(self.left, chunk);
            }
            return Poll::Ready(frame.map(Ok));
        };
        self.inner = Body::empty();
        self.end = None;
        let last =
            if self.is_grpc { trailers(&status) } else { Frame::data(stream_error(&status)) };
        Poll::Ready(Some(Ok(last)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_followed_across_chunks() {
        assert_eq!(left_after(0, &[0, 0, 0, 0, 1, 9, 0, 0, 0, 0, 8, 9]), 7);
        assert_eq!(left_after(7, &[9; 6]), 1);
        assert_eq!(left_after(1, &[9, 0, 0, 0, 0, 0]), 0);
    }
}
