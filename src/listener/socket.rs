//! The socket of a connection, with or without TLS.

use copycat_runtime::Socket;
use copycat_tls::Stream;
use futures_lite::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use std::io;

/// The first byte of a TLS handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 22;
/// Size of hyper's read buffer in bytes. hyper itself refuses a longer header block, with 431; for
/// shorter ones, the configured limit applies.
pub(super) const READ_BUFFER: usize = 64 * 1024;

/// Waits for the first byte, and returns whether it begins a TLS handshake.
pub async fn speaks_tls(socket: &Socket) -> io::Result<bool> {
    Ok(socket.peek().await? == HANDSHAKE)
}

/// A stream in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl Duplex for Socket {}
impl Duplex for Stream<Socket> {}

/// Sends a refusal. The request is read and discarded: if the connection were closed with unread
/// bytes, the client would lose the response.
pub async fn say(mut stream: Socket, answer: &[u8]) -> io::Result<()> {
    stream.write_all(answer).await?;
    stream.close().await?;
    let mut chunk = [0; 4096];
    while stream.read(&mut chunk).await? > 0 {}
    Ok(())
}
