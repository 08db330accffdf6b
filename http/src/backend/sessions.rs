//! Sessions and their events.

use super::{Batch, Event, SessionInfo, Told};
use std::time::Duration;

/// A newly registered session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The session's id, which the cluster never uses again.
    pub session: u64,
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
}

/// Result of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptAlive {
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// The index of the session's last event; 0 before the first.
    pub event_index: u64,
}

/// The state of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The part of the state that is the same on all servers.
    pub info: SessionInfo,
    /// Milliseconds since the last keep-alive.
    pub keep_alive_age_ms: u64,
    /// The first locks that the session holds: one more than are [shown](Self::SHOWN).
    pub locks: Vec<Vec<u8>>,
    /// The session's first ephemeral keys, as many.
    pub ephemeral_keys: Vec<Vec<u8>>,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds.
    pub lock_delay_ms: u64,
    /// The lock that the session was opened for, and with which it ends.
    pub own_lock: Option<Vec<u8>>,
}

impl SessionView {
    /// The maximum number of locks, and of keys, that a response shows.
    pub const SHOWN: usize = 100;
}

/// A page of sessions, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionPage {
    /// The sessions, without their locks, keys and lock delays.
    pub sessions: Vec<SessionView>,
    /// The id after which the next page starts, or `None` if there is no further page.
    pub next: Option<u64>,
}

/// A page of a session's events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventPage {
    /// One batch per index. Limited in bytes, but with at least one batch if there is any.
    pub batches: Vec<Batch<Told<Event>>>,
    /// The index of the session's last event; 0 before the first.
    pub event_index: u64,
    /// The maximum wait that was actually used.
    pub wait: Duration,
}
