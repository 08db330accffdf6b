//! The TCP sockets of async-std, set up for a server.

use crate::fairness::transfer;
use async_std::net::{TcpListener, TcpStream};
use atomic_waker::AtomicWaker;
use futures_lite::future::poll_once;
use futures_lite::{AsyncRead, AsyncWrite};
use socket2::SockRef;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll};
use std::task::{Wake, Waker};

/// The number of connections that wait to be accepted, unless the system allows fewer. The kernel
/// ignores further ones, whose clients try again after a second. The standard library asks for 128.
const BACKLOG: i32 = 4096;
/// The unsent bytes that the kernel takes for a client. It would take megabytes, and report free
/// space only when a third of them is gone, so that a steady reader would seem to have stalled.
const UNSENT: u32 = 64 * 1024;

/// A listening socket. Dropping it frees its address, even if copies of its descriptor are open.
#[derive(Debug)]
pub struct Listener(TcpListener);

impl Listener {
    /// Takes over a bound socket.
    ///
    /// # Errors
    /// Returns the errors of `listen(2)`.
    pub fn new(listener: TcpListener) -> io::Result<Self> {
        SockRef::from(&listener).listen(BACKLOG)?;
        // A sandbox may lack this option.
        let _ = crate::platform::limit_unsent(&listener, UNSENT);
        Ok(Self(listener))
    }

    /// Waits for a connection.
    ///
    /// # Errors
    /// Returns the errors of `accept(2)`.
    pub async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        let (stream, address) = self.0.accept().await?;
        Ok((Socket::new(stream), address))
    }

    /// Stops listening. Returns the connections that the kernel has accepted, and would now reset.
    pub async fn close(self) -> Vec<(Socket, SocketAddr)> {
        let mut waiting = Vec::new();
        for _ in 0..BACKLOG {
            let Some(accepted) = poll_once(self.accept()).await else { break };
            waiting.extend(accepted);
        }
        waiting
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // A child process that another thread is just starting has such a copy until its `exec`.
        let _ = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

/// A connection. Its clones share it: one task at a time may read, and one may write.
#[derive(Clone, Debug)]
pub struct Socket(TcpStream, Option<Arc<ReadWaker>>);

/// The waker of a read, which remembers that it was woken.
#[derive(Debug, Default)]
struct ReadWaker {
    is_awaited: AtomicBool,
    task: AtomicWaker,
}

impl Wake for ReadWaker {
    fn wake(self: Arc<Self>) {
        self.is_awaited.store(false, SeqCst);
        self.task.wake();
    }
}

impl ReadWaker {
    /// Reads, unless an earlier attempt still waits.
    fn poll<T>(
        self: &Arc<Self>,
        cx: &Context<'_>,
        read: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.task.register(cx.waker());
        if self.is_awaited.swap(true, SeqCst) {
            return Poll::Pending;
        }
        let polled = read(&mut Context::from_waker(&Waker::from(self.clone())));
        if polled.is_ready() {
            self.is_awaited.store(false, SeqCst);
        }
        polled
    }
}

impl Socket {
    /// Takes over a connection. Small writes are not delayed.
    #[must_use]
    pub fn new(stream: TcpStream) -> Self {
        // If this fails, the other side is gone, which the first use of the connection reports.
        let _ = stream.set_nodelay(true);
        Self(stream, None)
    }

    /// Repeats a read only when bytes have arrived. hyper tries one at each poll of its connection,
    /// and async-std would make a system call each time.
    #[must_use]
    pub fn read_when_ready(self) -> Self {
        Self(self.0, Some(Arc::default()))
    }

    /// Waits for the next byte, and leaves it to be read.
    ///
    /// # Errors
    /// Returns an error if the connection ends first.
    pub async fn peek(&self) -> io::Result<u8> {
        let mut byte = [0];
        match self.0.peek(&mut byte).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(byte[0]),
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let Self(stream, read_waker) = &mut *self;
        let read = |cx: &mut Context<'_>| Pin::new(stream).poll_read(cx, buffer);
        transfer(cx, |cx| match read_waker {
            Some(read_waker) => read_waker.poll(cx, read),
            None => read(cx),
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        transfer(cx, |cx| Pin::new(&mut self.0).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        transfer(cx, |cx| Pin::new(&mut self.0).poll_write_vectored(cx, slices))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Ends the stream for the other side. The method of async-std would only flush it.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.shutdown(Shutdown::Write))
    }
}
