//! A TLS connection that ends when the other side is no longer trusted.

use crate::certificate::Certificate;
use crate::error::explain;
use crate::loaded::Side;
use atomic_waker::AtomicWaker;
use futures_lite::{AsyncRead, AsyncWrite};
use futures_rustls::TlsStream;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

/// The certificate that the other side of a connection has shown.
#[derive(Debug)]
pub(crate) struct PeerCertificate {
    pub(crate) certificate: Certificate,
    pub(crate) side: Side,
    distrusted: AtomicBool,
    /// The tasks that read and write.
    wakers: [AtomicWaker; 2],
}

const READER: usize = 0;
const WRITER: usize = 1;

impl PeerCertificate {
    pub(crate) fn new(certificate: Certificate, side: Side) -> Self {
        Self { certificate, side, distrusted: AtomicBool::new(false), wakers: Default::default() }
    }

    /// Ends the connection.
    pub(crate) fn distrust(&self) {
        self.distrusted.store(true, Ordering::Release);
        self.wakers.iter().for_each(AtomicWaker::wake);
    }
}

/// A connection after its handshake. Written bytes need a flush.
///
/// The end of the underlying stream counts as a regular end, even without TLS's notice. All
/// protocols on top of it have lengths, and notice missing bytes.
#[derive(Debug)]
pub struct Stream<S> {
    pub(crate) inner: Box<TlsStream<S>>,
    pub(crate) shown: Option<Arc<PeerCertificate>>,
}

impl<S: Unpin> Stream<S> {
    /// Returns the verified certificate of the other side. A client may have none.
    #[must_use]
    pub fn certificate(&self) -> Option<&Certificate> {
        self.shown.as_ref().map(|shown| &shown.certificate)
    }

    fn trusted(&mut self, task: usize, cx: &Context<'_>) -> io::Result<Pin<&mut TlsStream<S>>> {
        if let Some(shown) = &self.shown {
            shown.wakers[task].register(cx.waker());
            if shown.distrusted.load(Ordering::Acquire) {
                let why = "its certificate has expired, or its CA is no longer trusted";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
        }
        Ok(Pin::new(&mut *self.inner))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(match ready!(self.trusted(READER, cx)?.poll_read(cx, buffer)) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read.map_err(explain),
        })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.trusted(WRITER, cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Both variants put the slices into one record.
        match Pin::into_inner(self.trusted(WRITER, cx)?) {
            TlsStream::Client(stream) => Pin::new(stream).poll_write_vectored(cx, bytes),
            TlsStream::Server(stream) => Pin::new(stream).poll_write_vectored(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted(WRITER, cx)?.poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted(WRITER, cx)?.poll_close(cx)
    }
}
