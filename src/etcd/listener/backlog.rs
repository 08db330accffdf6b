//! The bytes of HTTP/2 requests that their services have not read yet.
//!
//! Left to h2, each connection could fill its windows, and no budget would know. So every stream is
//! drained at once into a buffer that counts towards the budget. A client may thus have wide
//! windows. A stream on which it sends while there is no space ends with an error.

use super::{Port, lock};
use crate::services::{overloaded, truncated};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use copycat_runtime::budget::{FREE, Share};
use copycat_runtime::yield_now;
use http_body::{Body as _, Frame};
use hyper::body::Incoming;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use tonic::Status;

/// The unread bytes of a stream that are not worth counting.
const LITTLE: usize = 1024;

struct Backlog {
    bytes: BytesMut,
    share: Share,
    end: Option<Result<(), Status>>,
    reader: Option<Waker>,
    drainer: Option<Waker>,
}

/// The body that a service reads.
struct Reader(Arc<Mutex<Backlog>>);

impl http_body::Body for Reader {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let backlog = &mut *lock(&self.0);
        let chunk = match backlog.bytes.len() {
            0 if backlog.end.is_some() => {
                return Poll::Ready(backlog.end.replace(Ok(())).and_then(Result::err).map(Err));
            }
            0 => {
                backlog.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            length if length > FREE / 2 => backlog.bytes.split_to(FREE / 2),
            // Only the last chunk frees the memory.
            _ => {
                backlog.share.give_back(usize::MAX);
                std::mem::take(&mut backlog.bytes)
            }
        };
        Poll::Ready(Some(Ok(Frame::data(chunk.freeze()))))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.0).discard(Ok(()));
    }
}

impl Backlog {
    /// Ends the body without its unread bytes.
    fn discard(&mut self, end: Result<(), Status>) {
        self.bytes = BytesMut::new();
        self.end = Some(end);
        self.share.give_back(usize::MAX);
        self.drainer.take().into_iter().chain(self.reader.take()).for_each(Waker::wake);
    }

    /// Waits for news of the body, and takes all of it. Returns whether more may follow.
    fn poll_fill(&mut self, body: &mut Incoming, cx: &mut Context<'_>) -> Poll<bool> {
        let before = self.bytes.len();
        while self.end.is_none() {
            match Pin::new(&mut *body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => {
                    self.bytes.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                }
                Poll::Ready(end) => self.end = Some(end.map_or(Ok(()), |_| Err(truncated()))),
                Poll::Pending if self.bytes.len() > before => break,
                Poll::Pending => {
                    self.drainer = Some(cx.waker().clone());
                    return Poll::Pending;
                }
            }
        }
        self.reader.take().into_iter().for_each(Waker::wake);
        Poll::Ready(self.end.is_none())
    }

    /// Counts the unread bytes, and returns whether they fit. From half of the budget on, stalled
    /// clients are shed, and the last quarter is left to requests that are being read.
    fn charge(&mut self, port: &Port) -> bool {
        let (held, limit, _) = port.requests.figures();
        self.share.add(self.bytes.len().saturating_sub(self.share.bytes()));
        if self.bytes.len() <= LITTLE || held <= limit / 2 {
            return true;
        }
        port.replies.contend();
        port.requests.admits(if self.bytes.len() > FREE { limit / 4 } else { 0 })
    }
}

/// Returns the body for a service, and the future that fills it. Most requests are short and have
/// arrived whole, and need none.
pub(super) fn drain(
    mut body: Incoming,
    port: &Arc<Port>,
) -> (Body, Option<impl Future<Output = ()> + use<>>) {
    let share = port.requests.share();
    let mut backlog = Backlog {
        bytes: Default::default(),
        share,
        end: None,
        reader: Default::default(),
        drainer: Default::default(),
    };
    let _ = backlog.poll_fill(&mut body, &mut Context::from_waker(Waker::noop()));
    if matches!(backlog.end, Some(Ok(()))) && backlog.bytes.len() <= LITTLE {
        return (backlog.bytes.freeze().into(), None);
    }
    let backlog = Arc::new(Mutex::new(backlog));
    let port = port.clone();
    let reader = Body::new(Reader(backlog.clone()));
    let drainer = async move {
        let mut is_open = true;
        loop {
            if lock(&backlog).bytes.len() > LITTLE {
                // A service that waits for these bytes takes them meanwhile.
                yield_now().await;
                let mut backlog = lock(&backlog);
                if !backlog.charge(&port) {
                    return backlog.discard(Err(overloaded()));
                }
            }
            if !is_open {
                return;
            }
            is_open = poll_fn(|cx| lock(&backlog).poll_fill(&mut body, cx)).await;
        }
    };
    (reader, Some(drainer))
}
