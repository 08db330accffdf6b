//! Busy links. A megabyte may take longer than an election timeout, and heartbeats wait behind it.
//! While bytes flow, the other end does not count as silent, and nothing is requested again.
//!
//! Invariant: traffic only puts timeouts off. It confirms no round and extends no lease, so safety
//! does not depend on it.

use crate::consensus::{Engine, RoleState};
use copycat_protocol::{Now, ServerId};
use std::time::Duration;

/// Number of election timeouts for which traffic excuses a missing answer. That may be lost, and
/// the bytes be others.
const EXCUSED: u32 = 60;

/// The direction in which bytes flow, as this server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// This server reads bytes of the peer.
    Incoming,
    /// The peer reads bytes of this server.
    Outgoing,
}

/// A report of traffic, for those who wait for an answer.
#[derive(Clone, Copy)]
pub(in crate::consensus) struct Excuse {
    at: Duration,
    election_timeout: Duration,
}

impl Excuse {
    /// Returns the time until which an answer is not late, if the one before it came at `since`.
    pub(in crate::consensus) fn until(self, since: Duration) -> Duration {
        (self.at + self.election_timeout).min(since + self.election_timeout * EXCUSED)
    }
}

impl Engine {
    pub(in crate::consensus) fn on_traffic(&mut self, now: Now, peer: ServerId, traffic: Traffic) {
        let excuse = Excuse { at: now.monotonic, election_timeout: self.election_timeout() };
        self.installing.excuse(peer, excuse);
        match &mut self.role {
            // Either a heartbeat or its answer waits.
            RoleState::Leader(leader) => {
                if let Some(p) = leader.progress.get_mut(&peer)
                    && now.monotonic < excuse.until(p.answered.unwrap_or(leader.since))
                {
                    p.heard = now.monotonic;
                }
            }
            RoleState::Follower(f) if traffic == Traffic::Incoming => {
                f.feed.excuse(excuse);
                if self.leader == Some(peer) && now.monotonic < excuse.until(f.led_at) {
                    self.hear_leader(now);
                }
            }
            RoleState::Follower(_) | RoleState::Candidate(_) => {}
        }
    }
}
