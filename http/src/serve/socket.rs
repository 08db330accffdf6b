//! The socket of a connection, with or without TLS.

use super::watch::Watched;
use copycat_runtime::Socket;
use copycat_tls::{Stream, Tls};
use futures_lite::io::{AsyncRead, AsyncWrite};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

/// The first byte of a TLS handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// Waits for the first byte, and returns whether it begins a TLS handshake.
pub(super) async fn speaks_tls(socket: &Socket) -> io::Result<bool> {
    Ok(socket.peek().await? == HANDSHAKE)
}

/// The socket of a client.
///
/// A request may have been there for long while the process was suspended, and its client may be
/// gone by now. If it may change something, or wait, that is noticed before it is carried out.
struct Doubting {
    inner: Socket,
    watched: Arc<Watched>,
}

impl AsyncRead for Doubting {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let is_there = self.watched.doubted.load(Ordering::Relaxed) && !self.inner.look_for_end();
        let polled = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if is_there && polled.is_pending() {
            self.watched.doubted.store(false, Ordering::Relaxed);
        }
        polled
    }
}

impl AsyncWrite for Doubting {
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

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

/// A stream in both directions.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl Duplex for Doubting {}
impl Duplex for Stream<Doubting> {}

/// Returns the stream that carries HTTP, after a handshake if there are certificates.
pub(super) async fn open(
    inner: Socket,
    watched: Arc<Watched>,
    tls: Option<&Tls>,
) -> io::Result<Box<dyn Duplex>> {
    let socket = Doubting { inner, watched };
    Ok(match tls {
        Some(tls) => Box::new(tls.accept(socket).await?),
        None => Box::new(socket),
    })
}
