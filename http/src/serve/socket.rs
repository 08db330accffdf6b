//! The socket of a connection, with or without TLS.

use super::watch::Watched;
use async_io::Async;
use copycat_tls::{Stream, Tls};
use futures_lite::io::{AsyncRead, AsyncWrite};
use std::io::{self, Read};
use std::net::{Shutdown, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

/// The first byte of a TLS handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// Waits for the first byte, and returns whether it begins a TLS handshake.
pub(super) async fn speaks_tls(stream: &async_std::net::TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE]),
    }
}

/// A TCP stream that avoids needless reads.
///
/// Invariant: while `drained` is set, no further bytes have been reported, and the kernel is not
/// asked for any. This matters because a connection that waits for its reply is polled at every
/// step. The kernel is asked once more for a request that may change something, or wait: the
/// request may have been there for long while the process was suspended, and its client may be gone
/// by now. That is noticed before anything is done for the request.
pub(super) struct Socket {
    inner: Async<TcpStream>,
    watched: Arc<Watched>,
    drained: bool,
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let doubted = self.watched.doubted.load(Ordering::Relaxed);
            if self.drained && !doubted {
                ready!(self.inner.poll_readable(cx))?;
            }
            self.drained = false;
            match self.inner.get_ref().read(buffer) {
                Ok(n) => {
                    // Less than there was room for is everything that there was. The end of the
                    // stream, in contrast, is reported by every read.
                    self.drained = n > 0 && n < buffer.len() && !doubted;
                    return Poll::Ready(Ok(n));
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.watched.doubted.store(false, Ordering::Relaxed);
                    self.drained = true;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Poll::Ready(Err(e)),
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.inner.get_ref().shutdown(Shutdown::Write))
    }
}

/// A stream in both directions.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl Duplex for Socket {}
impl Duplex for Stream<Socket> {}

/// Returns the stream that carries HTTP, after a handshake if there are certificates.
pub(super) async fn open(
    stream: async_std::net::TcpStream,
    watched: Arc<Watched>,
    tls: Option<&Tls>,
) -> io::Result<Box<dyn Duplex>> {
    let inner = Async::new(TcpStream::try_from(stream)?)?;
    let socket = Socket { inner, watched, drained: false };
    Ok(match tls {
        Some(tls) => Box::new(tls.accept(socket).await?),
        None => Box::new(socket),
    })
}
