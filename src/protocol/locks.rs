//! The state of locks in the store. These types are in the log and on the wire: only ever add
//! variants at the end.

use crate::ids::SessionId;
use serde::{Deserialize, Serialize};

/// Maximum size of a lock's value in bytes.
pub const LOCK_VALUE_BYTES: usize = 4096;

/// Maximum number of permits of a semaphore.
pub const LOCK_PERMITS: u64 = 1_000_000;

/// The mode in which a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockMode {
    /// Held by a single session.
    Exclusive,
    /// Held by any number of sessions that share it.
    Shared,
}

/// A holder of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHolder {
    /// The session.
    pub session: SessionId,
    /// The fencing token.
    pub token: u64,
    /// The mode in which it holds the lock.
    pub mode: LockMode,
    /// The log time at which it was granted the lock.
    pub since: u64,
}

/// A session in the queue of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockWaiter {
    /// The session.
    pub session: SessionId,
    /// The requested mode.
    pub mode: LockMode,
    /// The log time at which it joined the queue.
    pub since: u64,
}

/// The state of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockView {
    /// The lock's name.
    #[serde(with = "serde_bytes")]
    pub lock: Vec<u8>,
    /// The holders, ordered by token.
    pub holders: Vec<LockHolder>,
    /// The waiting sessions, first come first.
    pub queue: Vec<LockWaiter>,
}

/// The place of a session at a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockPosition {
    /// The session holds the lock in the requested mode, or exclusively.
    Holds {
        /// The fencing token.
        token: u64,
        /// The mode in which the lock is held.
        mode: LockMode,
    },
    /// The session waits for the lock.
    Waits {
        /// The session's position in the queue, from 1.
        position: u64,
        /// The state of the lock, if it was requested.
        view: Option<LockView>,
    },
    /// The session neither holds the lock like that nor waits for it.
    Neither {
        /// The state of the lock.
        view: LockView,
    },
    /// An operator has removed the session from the queue.
    Removed,
}

/// The part of a semaphore that a session requests. A semaphore is a lock of which several sessions
/// have permits, up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permits {
    /// Number of permits that the semaphore has, 1 to [`LOCK_PERMITS`].
    pub limit: u64,
    /// Number of permits that the session requests, 1 to `limit`.
    pub count: u64,
}

/// A value that the holder of a lock gives it, such as the address of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockValue {
    /// The value, at most [`LOCK_VALUE_BYTES`].
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    /// The value's media type.
    pub content_type: String,
}

/// A holder of a lock, with everything that is known of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderState {
    /// The session.
    pub session: SessionId,
    /// The name that its client gave the session. Empty if it has none, or if it is not known.
    pub name: String,
    /// The fencing token.
    pub token: u64,
    /// The mode in which it holds the lock.
    pub mode: LockMode,
    /// Number of permits that it has; 0 if the lock is not a semaphore.
    pub permits: u64,
    /// The log time at which it was granted the lock.
    pub since: u64,
    /// The value that it gave the lock.
    pub value: Option<LockValue>,
}

/// A session in the queue of a lock, with everything that is known of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiterState {
    /// The session.
    pub session: SessionId,
    /// The name that its client gave the session. Empty if it has none, or if it is not known.
    pub name: String,
    /// The requested mode.
    pub mode: LockMode,
    /// Number of requested permits; 0 if the lock is not a semaphore.
    pub permits: u64,
    /// The log time at which it joined the queue.
    pub since: u64,
}

/// What a session had of a lock when it expired. It is given to nobody until the session's lock
/// delay is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayState {
    /// The session, which has ended.
    pub session: SessionId,
    /// The mode in which it held the lock.
    pub mode: LockMode,
    /// Number of permits that it had; 0 if the lock is not a semaphore.
    pub permits: u64,
    /// The log time at which the delay is over.
    pub until: u64,
}

/// The state of a lock, with everything that is known of its sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockState {
    /// The lock's name.
    #[serde(with = "serde_bytes")]
    pub lock: Vec<u8>,
    /// Number of permits of a semaphore; 0 for any other lock.
    pub limit: u64,
    /// The holders, ordered by token.
    pub holders: Vec<HolderState>,
    /// The waiting sessions, first come first.
    pub queue: Vec<WaiterState>,
    /// What expired sessions had of the lock, as long as it is given to nobody.
    pub delays: Vec<DelayState>,
    /// Sessions of which each waits for a lock of the next. The first holds this lock, and the last
    /// waits for it. Empty if no such circle was found.
    pub deadlock: Vec<SessionId>,
}

impl From<LockHolder> for HolderState {
    fn from(LockHolder { session, token, mode, since }: LockHolder) -> Self {
        Self { session, name: String::new(), token, mode, permits: 0, since, value: None }
    }
}

impl From<LockView> for LockState {
    fn from(LockView { lock, holders, queue }: LockView) -> Self {
        let waiter = |LockWaiter { session, mode, since }| WaiterState {
            session,
            name: String::new(),
            mode,
            permits: 0,
            since,
        };
        let holders = holders.into_iter().map(HolderState::from).collect();
        let queue = queue.into_iter().map(waiter).collect();
        Self { lock, limit: 0, holders, queue, delays: Vec::new(), deadlock: Vec::new() }
    }
}

impl LockState {
    /// Adds what a later state of the same lock says about its limit, its delays, and those of
    /// these holders and waiters that are still there.
    pub fn describe(&mut self, later: &Self) {
        self.limit = later.limit;
        self.delays.clone_from(&later.delays);
        self.deadlock.clone_from(&later.deadlock);
        describe(&mut self.holders, &later.holders);
        for waiter in &mut self.queue {
            let same = |other: &&WaiterState| other.session == waiter.session;
            if let Some(WaiterState { name, permits, .. }) = later.queue.iter().find(same) {
                waiter.name.clone_from(name);
                waiter.permits = *permits;
            }
        }
    }
}

/// Adds names, permits and values to those holders that still have the lock.
pub fn describe(holders: &mut [HolderState], later: &[HolderState]) {
    for holder in holders {
        if let Some(same) = later.iter().find(|other| other.token == holder.token) {
            holder.clone_from(same);
        }
    }
}

/// The properties of a *lock session*, which a request for a lock opens. It lasts as long as it
/// holds that lock or waits for it.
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
