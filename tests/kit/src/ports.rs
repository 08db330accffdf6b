//! Ports on loopback for the servers of tests.

use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};

/// The number of ports that are handed out before the first one is used again.
const PORTS: u32 = 6000;

/// Returns the first of `count` consecutive free ports on loopback. They are below those that the
/// system assigns to connections, so they stay free while their server is down. Only every other
/// thousand is used, because `copycat dev` takes the ports 1,000 above for peers.
///
/// A port is probed by connecting to it. A probe that listens would keep the port for a moment
/// after it is closed, in any child process that another test is just starting.
///
/// # Panics
/// If there are no such ports.
pub fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let is_free = |port| TcpStream::connect(("127.0.0.1", port)).is_err();
    for _ in 0..PORTS {
        let next = std::process::id() * 601 + NEXT.fetch_add(count.into(), Ordering::Relaxed);
        let next = u16::try_from(next % PORTS).unwrap_or_default();
        let (thousand, port) = (next / 1000, next % 1000);
        let first = 20_000 + thousand * 2000 + port;
        if port + count <= 1000 && (first..first + count).all(is_free) {
            return first;
        }
    }
    panic!("no free ports from 20000 on");
}

/// Returns a free address on loopback.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_ports(1))
}
