//! TCP sockets that are registered once, edge-triggered.

use crate::event_loop::{Direction, IS_HELD, Loop, Readiness, SHARE_LEFT, is_on_loop, lock};
use futures_lite::{AsyncRead, AsyncWrite};
use mio::unix::SourceFd;
use mio::{Interest, Token};
use std::future::poll_fn;
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);
/// The part of a task's share that a system call takes besides its bytes.
const CALL: usize = 4096;
/// The size in bytes up to which pieces are joined before they are written.
const SHORT: usize = 1024;
/// The number of connections that wait to be accepted, unless the system allows fewer. The kernel
/// ignores further ones, whose clients try again after a second. The standard library asks for 128.
const BACKLOG: i32 = 4096;

#[derive(Debug)]
struct Registered<T: AsRawFd> {
    io: T,
    on: &'static Loop,
    token: Token,
    readiness: Arc<Readiness>,
}

impl<T: AsRawFd> Registered<T> {
    fn new(io: T) -> io::Result<Self> {
        let (on, readiness) = (Loop::nearest()?, Arc::<Readiness>::default());
        let token = Token(lock(&on.sockets).insert(readiness.clone()));
        let this = Self { io, on, token, readiness };
        on.registry.register(&mut SourceFd(&this.io.as_raw_fd()), token, BOTH)?;
        Ok(this)
    }
}

impl<T: AsRawFd> Drop for Registered<T> {
    fn drop(&mut self) {
        // This fails only if it was never registered.
        let _ = self.on.registry.deregister(&mut SourceFd(&self.io.as_raw_fd()));
        lock(&self.on.sockets).remove(self.token.0);
    }
}

/// Takes bytes from the share of the running task, and returns their number.
fn spend(bytes: usize) -> usize {
    SHARE_LEFT.set(SHARE_LEFT.get().saturating_sub(bytes));
    bytes
}

impl Direction {
    /// Makes a system call once it may succeed. Returns its result, and the edges before it.
    fn poll<T>(
        &self,
        cx: &Context<'_>,
        mut call: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<(T, u64)>> {
        loop {
            let edges = self.edges.load(Ordering::Acquire);
            if edges == self.seen.load(Ordering::Relaxed) {
                self.waker.register(cx.waker());
                if edges == self.edges.load(Ordering::Acquire) {
                    return Poll::Pending;
                }
                continue;
            }
            if IS_HELD.get() {
                return Poll::Pending;
            }
            if SHARE_LEFT.get() == 0 && is_on_loop() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            spend(CALL);
            match call() {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.seen.store(edges, Ordering::Relaxed);
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                result => return Poll::Ready(result.map(|output| (output, edges))),
            }
        }
    }
}

/// A listening socket. One task at a time may wait for it. Dropping it frees its address, even if
/// copies of its descriptor are open.
#[derive(Debug)]
pub struct Listener(Registered<TcpListener>);

impl Listener {
    /// Registers a listener with the loop of the calling thread, or with the first loop.
    ///
    /// # Errors
    /// Returns an error if the system cannot watch another socket.
    pub fn new(listener: TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        socket2::SockRef::from(&listener).listen(BACKLOG)?;
        Registered::new(listener).map(Self)
    }

    /// Waits for a connection. The task that serves it makes it a [`Socket`].
    ///
    /// # Errors
    /// Returns the errors of `accept(2)`.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        Ok(poll_fn(|cx| self.0.readiness.read.poll(cx, || self.0.io.accept())).await?.0)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // A child process that another thread is just starting has such a copy until its `exec`.
        let _ = socket2::SockRef::from(&self.0.io).shutdown(Shutdown::Both);
    }
}

/// A connection. Its clones share it: one task at a time may read, and one may write.
#[derive(Clone, Debug)]
pub struct Socket(Arc<Registered<TcpStream>>);

impl Socket {
    /// Registers a connection with the loop of the calling thread, or with the first loop. Small
    /// writes are not delayed.
    ///
    /// # Errors
    /// Returns an error if the system cannot watch another socket.
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        // If this fails, the other side is gone, which the first use of the connection reports.
        let _ = stream.set_nodelay(true);
        Ok(Self(Arc::new(Registered::new(stream)?)))
    }

    /// Waits for the next byte, and leaves it to be read.
    ///
    /// # Errors
    /// Returns an error if the connection ends first.
    pub async fn peek(&self) -> io::Result<u8> {
        let mut byte = [0];
        match poll_fn(|cx| self.0.readiness.read.poll(cx, || self.0.io.peek(&mut byte))).await? {
            (0, _) => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(byte[0]),
        }
    }

    /// Lets the next read find an end of the stream that came with the last bytes. Otherwise that
    /// is found in the next turn of the loop. Returns whether there is one.
    pub fn look_for_end(&self) -> bool {
        let has_ended = self.0.readiness.has_ended.load(Ordering::Acquire);
        if has_ended {
            self.0.readiness.read.edges.fetch_add(1, Ordering::AcqRel);
        }
        has_ended
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let Registered { io, on, token, readiness } = &*self.0;
        let (bytes, edges) = ready!(readiness.read.poll(cx, || (&*io).read(buffer)))?;
        // Fewer bytes than there was room for are all that there were (epoll(7), question 9).
        // Urgent data is the exception. No protocol here has any, and its sender times out.
        if (1..buffer.len()).contains(&bytes) {
            readiness.read.seen.store(edges, Ordering::Relaxed);
            if readiness.has_ended.load(Ordering::Acquire) {
                // The end had no edge of its own. This makes one.
                on.registry.reregister(&mut SourceFd(&io.as_raw_fd()), *token, BOTH)?;
            }
        }
        Poll::Ready(Ok(spend(bytes)))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.readiness.write.poll(cx, || (&self.0.io).write(bytes)).map_ok(|(n, _)| spend(n))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // `send` skips the file layer of the kernel, which `writev` goes through.
        if let [only] = pieces {
            return self.poll_write(cx, only);
        }
        if let [head, body] = pieces
            && head.len() + body.len() <= SHORT
        {
            let joined = &mut [0; SHORT][..head.len() + body.len()];
            joined[..head.len()].copy_from_slice(head);
            joined[head.len()..].copy_from_slice(body);
            return self.poll_write(cx, joined);
        }
        let write = || (&self.0.io).write_vectored(pieces);
        self.0.readiness.write.poll(cx, write).map_ok(|(n, _)| spend(n))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.io.shutdown(Shutdown::Write))
    }
}
