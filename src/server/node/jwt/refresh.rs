//! The times at which a server fetches the keys of issuers.

use async_channel::Receiver;
use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

/// The interval of fetches that no JWT asks for. A key that its issuer has withdrawn works as long.
const ROUTINE: Duration = Duration::from_secs(300);
/// The same after a failure.
const RETRY: Duration = Duration::from_secs(30);
/// The least time between two fetches.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// The number of fetches that may come in a burst before that applies.
const BURST: u32 = 5;

/// The schedule of one issuer.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The time at which the fetches so far would be over at their rate.
    paid_at: Duration,
    due_at: Duration,
}

impl Schedule {
    /// Returns whether a fetch begins now. One that `is_wanted` and may not is made up for.
    pub(super) fn begins(&mut self, is_wanted: bool, now: Duration) -> bool {
        self.due_at = if is_wanted { now } else { self.due_at };
        let paid_at = self.paid_at.max(now) + MIN_INTERVAL;
        let begins = self.due_at <= now && paid_at <= now + MIN_INTERVAL * BURST;
        if begins {
            self.paid_at = paid_at;
            self.due_at = now + ROUTINE;
        }
        begins
    }

    pub(super) fn note_failure(&mut self, now: Duration) {
        self.due_at = self.due_at.min(now + RETRY);
    }
}

/// The reason why a fetch has brought no keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The keys could not be fetched or stored, for this reason. The last ones stay.
    Unavailable(String),
    /// The issuer has no usable key any more, so the last ones have ended.
    NoKeys,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unavailable(why) => why,
            Self::NoKeys => super::keys::NO_KEY,
        })
    }
}

#[derive(Default)]
pub(super) struct Fetching {
    pub(super) schedule: Schedule,
    /// A channel that closes at the end of the last fetch.
    pub(super) running: Option<Receiver<()>>,
    pub(super) failure: Option<Failure>,
}

/// The fetches by the name and the URL of their issuer.
pub(super) type Fetches = HashMap<(String, String), Fetching>;
