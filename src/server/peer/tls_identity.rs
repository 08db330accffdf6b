//! The identity of peers under TLS, and the renewal of their connections.
//!
//! A connection ends when a certificate that was shown on it ends, or its CA is taken out. Requests
//! on it would then have an unknown outcome. So a connection is renewed as soon as either server
//! has new files, without losing a frame:
//!
//! 1. If the files are those of the dialed server, it answers a ping with [`OUTDATED`].
//! 2. The dialer sends `Frame::Last`, and keeps further frames in its queue.
//! 3. The dialed server answers [`ALL_READ`].
//! 4. The dialer connects again with `Purpose::Renewal`. Neither reports a lost connection.
//!
//! If a step fails, the connection counts as broken.

use super::PeerContext;
use super::greeting::{Hello, Rejection};
use copycat_tls::Tls;
use copycat_transport::secured::Proof;

/// The bytes that a dialed server sends after its welcome.
const PONG: u8 = 1;
pub(super) const OUTDATED: u8 = 2;
pub(super) const ALL_READ: u8 = 3;
/// Frames are arriving slowly.
pub(super) const READING: u8 = 4;
/// The first byte to a member: it may send chunks. A stranger may not.
pub(super) const CHUNKS: u8 = 5;

impl PeerContext {
    /// Returns an error unless the dialer has proved to be the server that it claims to be. For a
    /// member, the address in its own greeting is not enough.
    pub(super) fn check_proof(&self, hello: &Hello, proof: &Proof) -> Result<(), Rejection> {
        let is_at = |address: &String| proof.is_of_member(hello.from, address);
        let known = self.configured(hello.from);
        if is_at(&hello.peer) && (known.is_empty() || known.iter().any(is_at)) {
            return Ok(());
        }
        Err(Rejection::Certificate)
    }

    /// Returns the version of this server's certificates.
    pub(super) fn certificates(&self) -> u64 {
        self.tls.as_ref().map_or(0, Tls::version)
    }

    /// Returns the answer to a ping on an accepted connection.
    pub(super) fn pong(&self, proof: &Proof) -> u8 {
        match proof {
            Proof::Shown { version, .. } if *version != self.certificates() => OUTDATED,
            _ => PONG,
        }
    }
}
