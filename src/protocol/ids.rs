//! Basic types: ids, log positions, roles and consistency levels.

use std::fmt;
use std::time::Duration;

/// The number of a member. Unique among the present members; zero means *none*.
pub type ServerId = u64;
/// A random number created with a data directory. A server with a wiped disk comes back with a
/// different one.
pub type Identity = u64;
/// A position in the log. The first entry has index 1; zero is before it.
pub type Index = u64;
/// A Raft term. Zero is before the first term.
pub type Term = u64;
/// A number that the driver assigns to a request to match its reply.
pub type RequestId = u64;

/// The id of a client session, which its cluster never uses again. Zero means *no session*.
pub type SessionId = u64;

/// The highest number that follows from the time. JSON numbers are exact up to twice as much.
pub const HIGHEST_BY_TIME: u64 = 1 << 52;

/// Returns the microseconds since 2025 at a Unix time in milliseconds, unless the clock is wrong.
/// No cluster counts that fast, so this is above all indexes and fencing tokens of earlier ones.
#[must_use]
pub fn number_by_time(wall_ms: u64) -> Option<u64> {
    const EPOCH_MS: u64 = 1_735_689_600_000;
    wall_ms.checked_sub(EPOCH_MS)?.checked_mul(1000).filter(|&it| it <= HIGHEST_BY_TIME)
}

/// Clock readings for one step of the engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// A clock that never goes back and also runs while the machine is suspended. Its origin is
    /// arbitrary.
    pub monotonic: Duration,
    /// Milliseconds since the Unix epoch. Used to initialise log time in a new cluster and to slew
    /// it, never to order anything.
    pub wall: u64,
}

/// The role of a server in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Requests votes, or pre-votes to find out whether it would get them.
    Candidate,
    /// Leads its term.
    Leader,
}

impl Role {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The consistency level of a query: how fresh the state must be that answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub enum Consistency {
    /// The state as of a moment after the query arrived. The leader confirms its leadership with a
    /// round of heartbeats.
    Linearizable,
    /// Like `Linearizable` as long as clocks drift less than the configured bound. The leader
    /// answers without a round of heartbeats while its lease holds.
    Lease,
    /// The state at or above an index given by the caller, from any server.
    Sequential,
}

impl Consistency {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Lease => "lease",
            Self::Sequential => "sequential",
        }
    }
}
