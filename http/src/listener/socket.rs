//! The socket of a connection, with or without TLS.

use copycat_runtime::Socket;
use copycat_tls::Stream;
use futures_lite::io::{AsyncRead, AsyncWrite};
use std::io;

/// The first byte of a TLS handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// Waits for the first byte, and returns whether it begins a TLS handshake.
pub(crate) async fn speaks_tls(socket: &Socket) -> io::Result<bool> {
    Ok(socket.peek().await? == HANDSHAKE)
}

/// A stream in both directions.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl Duplex for Socket {}
impl Duplex for Stream<Socket> {}
