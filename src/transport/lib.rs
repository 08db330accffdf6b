//! Transports between servers, and from native clients to servers: TCP, a network inside one
//! process, or one that the embedding program implements.
//!
//! [`secured`] puts TLS on top of any of them, and [`framing`] cuts their bytes into frames. This
//! crate knows no message, and no server.

pub mod framing;
#[cfg(feature = "https")]
pub mod https;
mod local;
pub mod secured;
mod tcp;

pub use local::{Local, LocalNetwork};
pub use tcp::Tcp;

use async_trait::async_trait;
use futures_lite::{AsyncRead, AsyncWrite};
use std::fmt;
use std::io;
use std::net::IpAddr;

/// A way to connect to addresses, in a form that the transport defines.
///
/// A connection carries bytes in order, in both directions, until it ends. It may end at any time,
/// and bytes in transit are then lost. Nothing else is required: servers and clients watch their
/// connections and dial again.
#[async_trait]
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Accepts connections at this address of the local machine until the listener is dropped.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::AddrInUse`] if the address is in use, or another error if it cannot
    /// be used.
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>>;

    /// Waits until a name in this address is resolved. Callers do this before the timeout of a dial
    /// begins, since a lookup can take longer than that.
    ///
    /// # Errors
    /// Returns an error if the name cannot be resolved.
    async fn resolve(&self, address: &str) -> io::Result<()> {
        let _ = address;
        Ok(())
    }

    /// Connects to the listener at this address. This may take forever, so callers must set a
    /// timeout.
    ///
    /// # Errors
    /// Returns an error if nobody accepts the connection.
    async fn dial(&self, address: &str) -> io::Result<Connection>;

    /// Connects a server to the member `id`, or to any member, at this address. A transport that
    /// can tell who listens there overrides this.
    ///
    /// # Errors
    /// Returns an error if nobody accepts the connection, or somebody else does.
    async fn dial_member(&self, id: Option<u64>, address: &str) -> io::Result<Connection> {
        let _ = id;
        self.dial(address).await
    }
}

/// A listener for incoming connections.
#[async_trait]
pub trait Listener: Send + Sync + 'static {
    /// Waits for the next connection.
    ///
    /// # Errors
    /// Returns an error that concerns only one connection or is temporary. The caller continues
    /// after a pause.
    async fn accept(&self) -> io::Result<Connection>;

    /// Returns the address of this listener, as others dial it.
    fn address(&self) -> &str;
}

/// The two directions of a connection, each of which can be used by its own task. The connection
/// ends when both are dropped.
pub struct Connection {
    /// The incoming bytes.
    pub reader: Box<dyn AsyncRead + Send + Unpin>,
    /// The outgoing bytes. Written bytes arrive without a flush.
    pub writer: Box<dyn AsyncWrite + Send + Unpin>,
    /// The address of the other side, for the audit log.
    pub remote: Option<IpAddr>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
