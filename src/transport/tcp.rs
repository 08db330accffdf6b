//! TCP connections, without delay for small writes.

use super::{Connection, Listener, Transport};
use async_io::Async;
use async_std::net::{TcpListener, TcpStream};
use async_trait::async_trait;
use futures_lite::{AsyncRead, AsyncWrite};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The TCP transport. Addresses have the form `HOST:PORT`. To listen, port 0 selects any free port.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

struct Bound {
    listener: TcpListener,
    address: String,
}

/// One direction of a connection.
struct Half {
    socket: Arc<Async<std::net::TcpStream>>,
    /// True if the last read took all that there was. A link is polled for each frame that it
    /// sends, and would ask the kernel in vain each time.
    drained: bool,
}

impl AsyncRead for Half {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.drained {
            ready!(self.socket.poll_readable(cx))?;
        }
        let read = Pin::new(&mut &*self.socket).poll_read(cx, buffer);
        self.drained = match read {
            Poll::Ready(Ok(bytes)) => bytes > 0 && bytes < buffer.len(),
            Poll::Ready(Err(_)) => false,
            Poll::Pending => true,
        };
        read
    }
}

impl AsyncWrite for Half {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn connection(stream: TcpStream) -> io::Result<Connection> {
    // If this fails, the peer is gone, which the first use of the connection reports.
    let _ = stream.set_nodelay(true);
    let remote = stream.peer_addr().ok().map(|address| address.ip());
    let socket = Arc::new(Async::new(std::net::TcpStream::try_from(stream)?)?);
    let half = || Box::new(Half { socket: socket.clone(), drained: false });
    Ok(Connection { reader: half(), writer: half(), remote })
}

#[async_trait]
impl Transport for Tcp {
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?.to_string();
        Ok(Box::new(Bound { listener, address }))
    }

    async fn dial(&self, address: &str) -> io::Result<Connection> {
        connection(TcpStream::connect(address).await?)
    }
}

#[async_trait]
impl Listener for Bound {
    async fn accept(&self) -> io::Result<Connection> {
        connection(self.listener.accept().await?.0)
    }

    fn address(&self) -> &str {
        &self.address
    }
}
