//! TCP connections, without delay for small writes.

use super::{Connection, Listener, Transport};
use async_std::net::{TcpListener, TcpStream};
use async_trait::async_trait;
use copycat_runtime::{self as runtime, Socket, dns};
use std::io;
use std::net::SocketAddr;

/// The number of unsent bytes that the kernel takes for a peer. It would take megabytes, and no
/// urgent frame could overtake those. Bytes in flight do not count, so long links stay full.
const UNSENT: u32 = 32 * 1024;

/// The TCP transport. Addresses have the form `HOST:PORT`. To listen, port 0 selects any free port.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

struct Bound {
    listener: runtime::Listener,
    address: String,
}

fn connection(stream: Socket, remote: SocketAddr) -> Connection {
    let reader = Box::new(stream.clone());
    let writer = Box::new(stream);
    Connection { reader, writer, remote: Some(remote.ip()) }
}

fn to_peer(stream: TcpStream) -> Socket {
    // A sandbox may lack this option. The connection is only slower then.
    let _ = runtime::platform::limit_unsent(&stream, UNSENT);
    Socket::new(stream)
}

#[async_trait]
impl Transport for Tcp {
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?.to_string();
        Ok(Box::new(Bound { listener: runtime::Listener::new(listener)?, address }))
    }

    async fn resolve(&self, address: &str) -> io::Result<()> {
        dns::SYSTEM.prepare(address).await
    }

    async fn dial(&self, address: &str) -> io::Result<Connection> {
        let stream = dns::SYSTEM.connect(address).await?;
        let remote = stream.peer_addr()?;
        Ok(connection(to_peer(stream), remote))
    }
}

#[async_trait]
impl Listener for Bound {
    async fn accept(&self) -> io::Result<Connection> {
        let (stream, remote) = self.listener.accept().await?;
        Ok(connection(stream, remote))
    }

    fn address(&self) -> &str {
        &self.address
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn kernel_takes_few_unsent_bytes_for_a_peer() -> io::Result<()> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let stream = std::net::TcpStream::connect(listener.local_addr()?)?;
        let _socket = to_peer(stream.try_clone()?.into());
        // Without the option, there is nothing to check.
        if let Ok(unsent) = socket2::SockRef::from(&stream).tcp_notsent_lowat() {
            assert_eq!(unsent, UNSENT);
        }
        Ok(())
    }
}
