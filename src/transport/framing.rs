//! The frames of all connections: a length (u32, little-endian), followed by that many bytes of one
//! bincode 2 structure. Readers allocate memory as bytes arrive. They trust only members with the
//! announced length.

use async_std::io::{self, ReadExt};
use bincode::{Decode, Encode};
use copycat_protocol::codec::{DecodeError, decode};
use copycat_runtime::budget::{Budget, Share};

/// The size of a frame's length in bytes.
pub const LENGTH: usize = 4;

/// Appends a frame to the write buffer and returns `true`. A frame longer than `limit` bytes is not
/// sent, and the result is `false`.
#[must_use]
pub fn put<T: Encode>(buffer: &mut Vec<u8>, frame: &T, limit: u32) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; LENGTH]);
    let length = bincode::encode_into_std_write(frame, buffer, copycat_protocol::codec::config());
    let Some(length) = length.ok().and_then(|n| u32::try_from(n).ok()).filter(|&n| n <= limit)
    else {
        buffer.truncate(start);
        buffer.shrink_to_fit();
        return false;
    };
    buffer[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
    true
}

/// Returns the error of a connection whose other side breaks the protocol.
pub fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The number of bytes that are allocated for a frame before any have arrived, and without asking
/// the budget.
const FIRST: usize = 4096;

/// Reads the bytes of the next frame. Returns an error at once if it announces more than `limit`
/// bytes. Memory is taken from the share as bytes arrive, at most twice as much as has arrived.
pub async fn read_bytes(
    stream: &mut (impl io::Read + Unpin),
    limit: u32,
    share: &mut Share,
) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH];
    stream.read_exact(&mut length).await?;
    let length = u32::from_le_bytes(length);
    if length > limit {
        return Err(invalid(format!("a frame of {length} bytes")));
    }
    let length = length as usize;
    let mut bytes = Vec::with_capacity(length.min(share.trusted().max(FIRST)));
    while bytes.len() < length {
        let arrived = bytes.len();
        let next = (arrived * 2).max(FIRST).min(length);
        if next > FIRST {
            share.grow(next).await?;
        }
        bytes.reserve_exact(next - arrived);
        bytes.resize(next, 0);
        stream.read_exact(&mut bytes[arrived..]).await?;
    }
    Ok(bytes)
}

/// Returns the bytes of the frame at the start of a buffer, if all of them are there. The size of
/// the buffer is the only limit.
pub fn first_frame(buffer: &[u8]) -> Option<&[u8]> {
    let (length, rest) = buffer.split_first_chunk::<LENGTH>()?;
    rest.get(..u32::from_le_bytes(*length) as usize)
}

/// Works like [`first_frame`], and takes the memory for the frame's structure from the share.
pub async fn arrived<'a>(buffer: &'a [u8], share: &mut Share) -> io::Result<Option<&'a [u8]>> {
    let bytes = first_frame(buffer);
    if let Some(bytes) = bytes.filter(|bytes| bytes.len() > FIRST) {
        share.grow(bytes.len()).await?;
    }
    Ok(bytes)
}

/// Decodes the structure in a frame.
pub fn parse<T: Decode<()>>(bytes: &[u8]) -> io::Result<T> {
    decode(bytes).map_err(|e: DecodeError| invalid(e))
}

/// Reads the next frame of a connection that has a memory budget of its own.
pub async fn read<T: Decode<()>>(
    stream: &mut (impl io::Read + Unpin),
    limit: u32,
) -> io::Result<T> {
    parse(&read_bytes(stream, limit, &mut Budget::new(limit as usize).share()).await?)
}
