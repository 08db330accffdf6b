//! Busy links. A megabyte may take longer than an election timeout, and heartbeats wait behind it.
//! While bytes flow, the other end does not count as silent, and nothing is requested again.
//!
//! Invariant: traffic only puts timeouts off. It confirms no round and extends no lease, so safety
//! does not depend on it.

use std::time::Duration;

/// Number of election timeouts for which traffic excuses a missing answer. That may be lost, and
/// the bytes be others.
const GRACE_TIMEOUTS: u32 = 60;

/// The direction in which bytes flow, as this server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// This server reads bytes of the peer.
    Incoming,
    /// The peer reads bytes of this server.
    Outgoing,
}

/// The further time that traffic gives to an answer.
#[derive(Clone, Copy)]
pub(crate) struct Grace {
    at: Duration,
    election_timeout: Duration,
}

impl Grace {
    /// Returns the grace for traffic that was seen at this time.
    pub(crate) fn new(at: Duration, election_timeout: Duration) -> Self {
        Self { at, election_timeout }
    }

    /// Returns the time until which an answer is not late, if the one before it came at `since`.
    pub(crate) fn until(self, since: Duration) -> Duration {
        (self.at + self.election_timeout).min(since + self.election_timeout * GRACE_TIMEOUTS)
    }
}
