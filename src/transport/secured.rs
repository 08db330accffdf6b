//! TLS on top of another transport.

use super::{Connection, Listener, Transport};
use async_trait::async_trait;
use copycat_tls::{Certificate, Stream, Tls};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A transport that dials with TLS. Its listeners make no handshakes, since a slow one would delay
/// all others: the task of each connection calls [`accept`].
#[derive(Debug)]
struct Secured {
    inner: Arc<dyn Transport>,
    tls: Tls,
}

/// Returns a transport that dials with TLS, if there are certificates.
pub fn dialing(inner: Arc<dyn Transport>, tls: Option<Tls>) -> Arc<dyn Transport> {
    match tls {
        Some(tls) => Arc::new(Secured { inner, tls }),
        None => inner,
    }
}

#[async_trait]
impl Transport for Secured {
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.inner.listen(address).await
    }

    async fn resolve(&self, address: &str) -> io::Result<()> {
        self.inner.resolve(address).await
    }

    async fn dial(&self, address: &str) -> io::Result<Connection> {
        let plain = Joined(self.inner.dial(address).await?);
        Ok(split(self.tls.connect(address, plain).await?))
    }

    async fn dial_member(&self, id: Option<u64>, address: &str) -> io::Result<Connection> {
        let plain = Joined(self.inner.dial_member(id, address).await?);
        Ok(split(self.tls.connect_to_member(id, address, plain).await?))
    }
}

/// The evidence of the dialer's identity on an accepted connection.
#[derive(Debug)]
pub enum Proof {
    /// There is no TLS, and every claim is believed.
    Unneeded,
    /// There is TLS.
    Shown {
        /// The certificate that was shown, if any.
        certificate: Option<Certificate>,
        /// The version of this server's own files then.
        version: u64,
    },
}

impl Proof {
    /// Returns whether the dialer counts as this member at this address.
    pub fn is_of_member(&self, id: u64, address: &str) -> bool {
        let Self::Shown { certificate, .. } = self else { return true };
        certificate.as_ref().is_some_and(|shown| shown.is_of_member(Some(id), address))
    }
}

/// Makes the handshake of an accepted connection, if there are certificates.
pub async fn accept(tls: Option<&Tls>, plain: Connection) -> io::Result<(Connection, Proof)> {
    let Some(tls) = tls else { return Ok((plain, Proof::Unneeded)) };
    let version = tls.version();
    let stream = tls.accept(Joined(plain)).await?;
    let certificate = stream.certificate().cloned();
    Ok((split(stream), Proof::Shown { certificate, version }))
}

/// Returns a reader of the reply to a greeting, or an error if the reply is an alert of TLS.
pub async fn no_alert<R: AsyncRead + Unpin>(mut reader: R) -> io::Result<impl AsyncRead + Unpin> {
    let mut first = [0; 4];
    reader.read_exact(&mut first).await?;
    if first == [21, 3, 3, 0] {
        return Err(io::Error::other("it requires TLS: configure certificates here, too"));
    }
    Ok(futures_lite::io::Cursor::new(first).chain(reader))
}

fn split(stream: Stream<Joined>) -> Connection {
    let (reader, inner) = futures_lite::io::split(stream);
    Connection {
        reader: Box::new(reader),
        writer: Box::new(Flushing { inner, taken: None }),
        remote: None,
    }
}

/// Both directions of a connection as one stream.
struct Joined(Connection);

impl AsyncRead for Joined {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.reader).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Joined {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.writer).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.writer).poll_write_vectored(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.writer).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.writer).poll_close(cx)
    }
}

/// A writer that reports bytes as written only once they are flushed, as [`Connection`] promises.
/// A write that is pending must be repeated with the same bytes, or the connection be given up.
struct Flushing<W> {
    inner: W,
    /// The number of bytes that are being flushed.
    taken: Option<usize>,
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Flushing<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.taken.is_none() {
            self.taken = Some(ready!(Pin::new(&mut self.inner).poll_write(cx, bytes))?);
        }
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
        Poll::Ready(Ok(self.taken.take().unwrap_or(0)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
