//! Blocking connections with or without TLS.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Deref;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The addresses at which servers speak TLS.
static EXPECTED: Mutex<BTreeMap<SocketAddr, Tls>> = Mutex::new(BTreeMap::new());

/// The certificates of a client, as they were when it was made. Clones resume each other's
/// sessions.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ClientConfig>);

fn certificates(file: &Path) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_file_iter(file).and_then(Iterator::collect).expect("certificates")
}

impl Tls {
    /// Trusts the CAs in the file `ca`, and shows the certificate `own`. Its key is in the file
    /// with the extension `key`.
    ///
    /// # Panics
    /// Panics if a file cannot be used.
    #[must_use]
    pub fn new(ca: &Path, own: Option<&Path>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(ca));
        #[allow(deprecated, reason = "ring is the only provider, and no post-quantum one")]
        let config = ClientConfig::builder().with_root_certificates(roots);
        let Some(own) = own else { return Self(Arc::new(config.with_no_client_auth())) };
        let key = PrivateKeyDer::from_pem_file(own.with_extension("key")).expect("a key");
        Self(Arc::new(config.with_client_auth_cert(certificates(own), key).expect("its key")))
    }

    /// Makes all connections of this process to `server` use TLS, until the result is dropped.
    #[must_use]
    pub fn expect_at(&self, server: SocketAddr) -> Expected {
        let mut all = EXPECTED.lock().unwrap_or_else(PoisonError::into_inner);
        Expected { server, before: all.insert(server, self.clone()) }
    }

    /// Returns the certificates that [`expect_at`](Self::expect_at) has set for an address.
    pub fn at(server: SocketAddr) -> Option<Self> {
        EXPECTED.lock().unwrap_or_else(PoisonError::into_inner).get(&server).cloned()
    }

    /// Returns the state of a connection whose handshake has not begun.
    ///
    /// # Errors
    /// Fails if there are no random numbers.
    pub fn begin(&self, server: SocketAddr) -> io::Result<ClientConnection> {
        ClientConnection::new(self.0.clone(), server.ip().into()).map_err(io::Error::other)
    }
}

/// The guard of [`Tls::expect_at`]. Dropping it restores the earlier setting.
#[derive(Debug)]
pub struct Expected {
    server: SocketAddr,
    before: Option<Tls>,
}

impl Drop for Expected {
    fn drop(&mut self) {
        let mut all = EXPECTED.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(&self.server);
        all.extend(self.before.take().map(|tls| (self.server, tls)));
    }
}

/// A connection. It dereferences to its socket.
#[derive(Debug)]
pub enum Stream {
    /// One without TLS.
    Plain(TcpStream),
    /// One with TLS.
    Secured(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Connects. `timeout` also limits each read and write.
    ///
    /// # Errors
    /// Fails if there is no connection. If the server refuses the client's certificate, only the
    /// first read fails.
    pub fn connect(to: SocketAddr, tls: Option<&Tls>, timeout: Duration) -> io::Result<Self> {
        let mut socket = TcpStream::connect_timeout(&to, timeout)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let Some(tls) = tls else { return Ok(Self::Plain(socket)) };
        let mut state = tls.begin(to)?;
        while state.is_handshaking() {
            state.complete_io(&mut socket)?;
        }
        Ok(Self::Secured(Box::new(StreamOwned::new(state, socket))))
    }

    /// Returns whether the handshake resumed an earlier session.
    #[must_use]
    pub fn is_resumed(&self) -> bool {
        matches!(self, Self::Secured(s) if s.conn.handshake_kind() == Some(HandshakeKind::Resumed))
    }
}

impl Deref for Stream {
    type Target = TcpStream;

    fn deref(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Secured(stream) => &stream.sock,
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Secured(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Secured(stream) => {
                let taken = stream.conn.writer().write(bytes)?;
                while stream.conn.wants_write() {
                    stream.conn.write_tls(&mut stream.sock)?;
                }
                Ok(taken)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
