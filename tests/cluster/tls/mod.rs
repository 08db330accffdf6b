//! TLS on all ports: its use, attacks on it, and the replacement of certificates.

mod attacks;
mod foreign;
mod fuzz;
mod rotation;
mod upkeep;
mod usage;

use crate::harness::{Cluster, PATIENCE, binary, wait_for};
use copycat_testkit::http::Client;
use copycat_testkit::tls::{Stream, Tls};
use std::io::{ErrorKind, Read};
use std::net::SocketAddr;

/// Starts a cluster of one server, which `client` can ask.
fn single(client: &Tls, more: &[&str]) -> Cluster {
    Cluster::start_for(Some(client), binary(), 1, more, |_, _, _| {})
}

/// Repeats a request until it succeeds. Returns the body of the answer.
fn insist(at: SocketAddr, method: &str, path: &str, body: &[u8]) -> Vec<u8> {
    wait_for(path, || {
        let answer = Client::new(at, PATIENCE).request(method, path, &[], body).ok()?;
        (answer.status / 100 == 2).then_some(answer.body)
    })
}

/// Returns the bytes that arrive until the server ends a connection, which it must.
fn rest(stream: &mut Stream) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(e) = stream.read_to_end(&mut bytes) {
        assert!(!matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "it stays open");
    }
    bytes
}
