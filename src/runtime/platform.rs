//! The socket options that only Linux has.

use std::io;
use std::os::fd::AsFd;

/// Limits the unsent bytes that the kernel takes for a TCP connection, or for those of a listener.
#[cfg(target_os = "linux")]
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Fails, since only Linux has this option.
#[cfg(not(target_os = "linux"))]
pub fn limit_unsent(_: &impl AsFd, _bytes: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
