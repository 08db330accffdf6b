//! Frames of both protocols, made by hand. The product's own encoder would refuse to make most of
//! them.

use crate::harness::{PATIENCE, wait_for};
use copycat_engine::{NamedSettings, Settings, encode};
use copycat_testkit::tls::{Stream, Tls};
use std::io::{self, Read, Write};
use std::net::SocketAddr;

/// An encoded length of 2^62.
pub const HUGE: &[u8] = b"\xfd\0\0\0\0\0\0\0\x40";

pub fn number(n: u128) -> Vec<u8> {
    let bytes = n.to_le_bytes();
    match n {
        0..251 => vec![bytes[0]],
        251..0x1_0000 => [&[251], &bytes[..2]].concat(),
        0x1_0000..0x1_0000_0000 => [&[252], &bytes[..4]].concat(),
        0x1_0000_0000..0x1_0000_0000_0000_0000 => [&[253], &bytes[..8]].concat(),
        _ => [&[254], &bytes[..]].concat(),
    }
}

pub fn numbers(all: &[u128]) -> Vec<u8> {
    all.iter().flat_map(|&n| number(n)).collect()
}

pub fn text(bytes: &[u8]) -> Vec<u8> {
    [number(bytes.len() as u128), bytes.to_vec()].concat()
}

pub fn frame(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_le_bytes(), bytes].concat()
}

/// Decodes the first `N` numbers.
pub fn read_numbers<const N: usize>(bytes: &[u8]) -> [u128; N] {
    let mut at = 0;
    [(); N].map(|()| {
        let size = match bytes[at] {
            251..=254 => 2 << (bytes[at] - 251),
            _ => 0,
        };
        let mut number = [0; 16];
        let from = if size == 0 { at..at + 1 } else { at + 1..at + 1 + size };
        number[..from.len()].copy_from_slice(&bytes[from.clone()]);
        at = from.end;
        u128::from_le_bytes(number)
    })
}

pub fn connect(to: SocketAddr) -> Stream {
    Stream::connect(to, Tls::at(to).as_ref(), PATIENCE).unwrap()
}

pub fn receive(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// A native client's connection.
pub struct Client {
    pub stream: Stream,
    /// The cluster's id, which every client is told.
    cluster: u128,
}

pub fn client_hello() -> Vec<u8> {
    numbers(&[u32::from_le_bytes(*b"CCLI").into(), 2])
}

pub fn register_request() -> Vec<u8> {
    let key = format!("handmade-{}-{:?}", std::process::id(), std::time::Instant::now());
    [numbers(&[0, 1, 0, 30_000]), text(b"x"), text(key.as_bytes())].concat()
}

pub fn command_request(session: u128, sequence: u128, mode: u8, operation: &[u8]) -> Vec<u8> {
    [numbers(&[0, 2, 3, session, sequence]), vec![mode], text(operation)].concat()
}

/// Encodes a query. `consistency` is 0 for linearizable, 1 for lease and 2 for sequential.
pub fn query_request(session: u128, consistency: u128, operation: &[u8]) -> Vec<u8> {
    [numbers(&[0, 2, 4, session, consistency, 0]), text(operation)].concat()
}

/// Returns the id of a server's cluster. A new cluster is ready before it has one, and a follower
/// may pass on the answer to a write before it has learned it.
pub fn cluster_at(server: SocketAddr) -> u128 {
    wait_for("the cluster's id", || Some(Client::new(server).cluster).filter(|&id| id != 0))
}

impl Client {
    pub fn new(to: SocketAddr) -> Self {
        let mut stream = connect(to);
        stream.write_all(&frame(&client_hello())).unwrap();
        let [_, _, cluster] = read_numbers(&receive(&mut stream).unwrap());
        Self { stream, cluster }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(&frame(bytes)).unwrap();
    }

    /// Returns the next reply. Skips unsolicited messages.
    pub fn answer(&mut self) -> Vec<u8> {
        loop {
            let bytes = receive(&mut self.stream).unwrap();
            if bytes.first() == Some(&0) {
                return bytes;
            }
        }
    }

    pub fn register(&mut self) -> u128 {
        self.send(&register_request());
        let answer = self.answer();
        // The index, the term, an optional index of events and the kind precede the id.
        match read_numbers(&answer) {
            [_, 1, 0, _, _, 0, _, session, _] | [_, 1, 0, _, _, 1, _, _, session] => session,
            _ => panic!("{answer:?}"),
        }
    }
}

/// The greeting of a connection that claims to be a peer's.
pub struct Peer {
    /// The id that it claims to have.
    pub from: u128,
    pub identity: u128,
    /// The address that it claims to have.
    pub http: String,
    pub peer: String,
    /// The encoded purpose of the connection. By default that is to send frames, followed by the id
    /// of the server that is dialed.
    pub purpose: Vec<u8>,
}

impl Peer {
    pub fn to(server: u128) -> Self {
        let nowhere = || "127.0.0.1:1".to_string();
        Self {
            from: 77,
            identity: 12_345,
            http: nowhere(),
            peer: nowhere(),
            purpose: numbers(&[0, server]),
        }
    }

    pub fn hello(&self, cluster: u128) -> Vec<u8> {
        let magic = u32::from_le_bytes(*b"CCAT").into();
        let version = (copycat_engine::LEVEL + 4).into();
        let head = numbers(&[magic, version, cluster, 0, self.from, self.identity]);
        let settings = [encode(&Settings::default()), encode(&NamedSettings::default())].concat();
        [
            head,
            self.purpose.clone(),
            text(self.http.as_bytes()),
            text(self.peer.as_bytes()),
            settings,
        ]
        .concat()
    }

    pub fn greet(&self, to: SocketAddr, cluster: u128) -> Stream {
        let mut stream = connect(to);
        stream.write_all(&frame(&self.hello(cluster))).unwrap();
        stream
    }
}
