//! Requests for a lock that open a *lock session*, which lasts as long as it holds that lock or
//! waits for it.

use copycat_protocol::keys::Output;
use serde::{Deserialize, Serialize};

/// The properties of a lock session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSession {
    /// Its timeout, which begins with the grant.
    pub ttl_ms: u64,
    /// The time for which nobody gets the lock if the session expires.
    pub lock_delay_ms: u64,
    /// A name for people to read.
    pub name: String,
    /// The sessions that wait whenever this one does.
    pub within: Vec<u64>,
}

impl NewSession {
    /// Returns whether it is within the bounds of any other session.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        const DAY_MS: u64 = 24 * 3600 * 1000;
        (1000..=DAY_MS).contains(&self.ttl_ms)
            && self.lock_delay_ms <= DAY_MS
            && self.name.len() <= 255
            && self.within.len() <= 8
    }
}

/// The result of such a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locked<T = Output> {
    /// The session, if it holds the lock or waits for it.
    pub session: Option<u64>,
    /// The log time from the request to the grant, which is never more than the real time.
    pub waited_ms: u64,
    /// The result of the request for the lock.
    pub output: T,
}
