//! Waits for locks that end with their client's connection to a server.

use serde::{Deserialize, Serialize};

/// One run of a server's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The server's id.
    pub server: u64,
    /// A number that differs between the runs of that server.
    pub run: u64,
}

impl Host {
    /// Returns whether `other` is another run of the same server.
    #[must_use]
    pub fn replaces(self, other: Self) -> bool {
        self.server == other.server && self.run != other.run
    }
}

/// The name of a wait. Its server chooses it, and so can end the wait even if it never learns
/// whether the request was logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The server that has the client's connection.
    pub host: Host,
    /// The number of the wait there.
    pub number: u64,
}
