//! The byte stream of a connection, with its deadlines.

use super::deadlines::Deadlines;
use super::socket::{Duplex, READ_BUFFER};
use futures_lite::io::{AsyncRead, AsyncWrite};
use hyper::rt::ReadBufCursor;
use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

/// Number of bytes of an unwanted request that are discarded before the connection is closed
/// anyway.
const LINGER_BYTES: usize = 8 << 20;
const CHUNK: usize = 16 * 1024;

/// A function that may change bytes before hyper reads them.
pub(crate) type Rewrite = Box<dyn FnMut(&mut [u8]) + Send>;

/// The part of an API that follows its replies to the socket.
pub trait Replies: Send + Sync {
    /// Returns the bytes that replace hyper's own reply to an unreadable request.
    fn instead_of(&self, status: u16) -> Vec<u8>;
    /// Records that the client has accepted a whole reply.
    fn sent(&self);
}

/// A stream that keeps to the deadlines of its connection.
pub struct TimedStream {
    inner: Box<dyn Duplex>,
    deadlines: Arc<Deadlines>,
    /// Set once our side is closed: the number of bytes that may still be discarded.
    closing: Option<usize>,
    /// Without it, hyper's own replies are sent as they are.
    api: Option<Arc<dyn Replies>>,
    /// A problem document that is being sent instead of hyper's reply to an unreadable request.
    instead: Option<Vec<u8>>,
    /// True while the end of the client's stream is hidden from hyper.
    hides_end: bool,
    /// True if hyper waits for bytes, and so notices the end of the stream by itself.
    is_awaited: bool,
    /// Bytes that hyper has not asked for yet, up to about `READ_BUFFER`.
    pub ahead: Vec<u8>,
    pub(crate) rewrite: Option<Rewrite>,
}

impl TimedStream {
    /// Wraps the stream of a connection.
    pub fn new(
        inner: Box<dyn Duplex>,
        deadlines: Arc<Deadlines>,
        api: Option<Arc<dyn Replies>>,
    ) -> Self {
        Self {
            inner,
            deadlines,
            closing: None,
            api,
            instead: None,
            hides_end: false,
            is_awaited: false,
            ahead: Vec::new(),
            rewrite: None,
        }
    }

    /// Fails if the client of a wait has left. hyper stops reading once it has bytes of a further
    /// request, so it would not notice.
    fn read_ahead(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut chunk = [0; 1024];
        while self.ahead.len() < READ_BUFFER
            && let Poll::Ready(bytes) = Pin::new(&mut self.inner).poll_read(cx, &mut chunk)?
        {
            if bytes == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.deadlines.permit.receive(bytes)?;
            self.ahead.extend_from_slice(&chunk[..bytes]);
        }
        Ok(())
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let polled = if self.ahead.is_empty() {
            Pin::new(&mut self.inner).poll_read(cx, buffer)
        } else {
            let bytes = self.ahead.len().min(buffer.len());
            buffer[..bytes].copy_from_slice(&self.ahead[..bytes]);
            self.ahead = self.ahead.split_off(bytes);
            Poll::Ready(Ok(bytes))
        };
        self.is_awaited = polled.is_pending();
        // hyper drops the request of a client that has closed its side. But tools such as `nc` do
        // that and still expect the response, so a plain read gets a moment to finish.
        let has_ended = match &polled {
            Poll::Ready(Ok(bytes)) => *bytes == 0,
            // TLS reports a client that has just exited in this way.
            Poll::Ready(Err(e)) => e.kind() == io::ErrorKind::UnexpectedEof,
            Poll::Pending => false,
        };
        if has_ended && self.deadlines.reading.load(Ordering::Relaxed) {
            self.deadlines.await_end();
            self.hides_end = !self.deadlines.passed(&self.deadlines.linger);
            if self.hides_end {
                return Poll::Pending;
            }
        }
        if polled.is_ready() {
            self.deadlines.received();
        }
        polled
    }
}

impl hyper::rt::Read for TimedStream {
    /// Reads by way of a buffer of the thread. hyper's own would have to be filled with zeros at
    /// every poll, which costs more than copying the few bytes of a request.
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut cursor: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        thread_local!(static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BUFFER]));
        BUFFER.with_borrow_mut(|buffer| {
            let window = &mut buffer[..cursor.remaining().min(READ_BUFFER)];
            let bytes = ready!(AsyncRead::poll_read(self.as_mut(), cx, window))?;
            match &mut self.rewrite {
                Some(rewrite) => rewrite(&mut window[..bytes]),
                None => self.deadlines.permit.receive(bytes)?,
            }
            cursor.put_slice(&window[..bytes]);
            Poll::Ready(Ok(()))
        })
    }
}

impl TimedStream {
    fn noted(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(result) = polled {
            return Poll::Ready(result.inspect(|written| self.deadlines.wrote(*written)));
        }
        self.stalled()
    }

    /// Waits for a client that accepts no bytes, until its deadline.
    fn stalled<T>(&self) -> Poll<io::Result<T>> {
        self.deadlines.await_write()?;
        if self.deadlines.passed(&self.deadlines.write) {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client takes the answer too slowly",
            )));
        }
        Poll::Pending
    }

    /// Sends a problem document instead of these bytes, if they are hyper's own reply. The bytes
    /// count as written once the document is sent.
    fn write_instead(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
        len: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        if self.instead.is_none() {
            let status = self.deadlines.pending_reply.status(bytes)?;
            self.instead = Some(self.api.as_ref()?.instead_of(status));
            // More bytes of that request may still arrive.
            self.deadlines.unread.store(true, Ordering::Relaxed);
        }
        let instead = self.instead.as_mut()?;
        while !instead.is_empty() {
            match Pin::new(&mut self.inner).poll_write(cx, instead) {
                Poll::Ready(Ok(sent @ 1..)) => drop(instead.drain(..sent)),
                Poll::Ready(Ok(0)) => {
                    return Some(Poll::Ready(Err(io::ErrorKind::WriteZero.into())));
                }
                other => return Some(self.noted(other)),
            }
        }
        Some(self.noted(Poll::Ready(Ok(len))))
    }
}

impl hyper::rt::Write for TimedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(polled) = self.write_instead(cx, bytes, bytes.len()) {
            return polled;
        }
        let polled = Pin::new(&mut self.inner).poll_write(cx, bytes);
        self.noted(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = bytes.iter().map(|chunk| chunk.len()).sum();
        if let Some(polled) = self.write_instead(cx, bytes.first().map_or(&[], |first| first), len)
        {
            return polled;
        }
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, bytes);
        self.noted(polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_flush(cx);
        if polled.is_pending() {
            return self.stalled();
        }
        self.deadlines.end_write();
        if self.deadlines.pending_reply.flushed()
            && let Some(api) = &self.api
        {
            api.sent();
        }
        if !self.is_awaited && self.deadlines.waiting.load(Ordering::Relaxed) {
            self.read_ahead(cx)?;
        }
        if self.hides_end && !self.deadlines.reading.load(Ordering::Relaxed) {
            self.hides_end = false;
            cx.waker().wake_by_ref();
        }
        polled
    }

    /// Closes our side. If the client may still be sending, reads on for a while.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_none() {
            // If the client is already gone, the error does not matter.
            if Pin::new(&mut self.inner).poll_close(cx).is_pending() {
                return self.stalled();
            }
            self.closing =
                Some(if self.deadlines.unread.load(Ordering::Relaxed) { LINGER_BYTES } else { 0 });
        }
        let mut chunk = [0; CHUNK];
        while let Some(left @ 1..) = self.closing {
            self.deadlines.await_end();
            let bytes = match Pin::new(&mut self.inner).poll_read(cx, &mut chunk) {
                Poll::Ready(Ok(bytes @ 1..)) => bytes,
                Poll::Pending if !self.deadlines.passed(&self.deadlines.linger) => {
                    return Poll::Pending;
                }
                _ => break,
            };
            self.closing = Some(left.saturating_sub(bytes));
            self.deadlines.discarded(LINGER_BYTES - left, bytes);
        }
        Poll::Ready(Ok(()))
    }
}
