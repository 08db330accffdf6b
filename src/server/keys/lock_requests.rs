//! Lock requests and their results.

use copycat_protocol::locks::{LockMode, LockValue, LockView, Permits};
use copycat_protocol::store::Command;
use std::time::Duration;

/// A request for a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRequest {
    /// The lock's name.
    pub lock: Vec<u8>,
    /// The requested mode.
    pub mode: LockMode,
    /// Maximum time to wait for the lock, cut to half of the session's timeout. `None` tries once
    /// without waiting.
    pub wait: Option<Duration>,
    /// True to stay in the queue after the wait, and be notified by an event.
    pub queue: bool,
    /// The permits to request, if the lock is a semaphore.
    pub permits: Option<Permits>,
    /// The value for the lock.
    pub value: Option<LockValue>,
    /// True to be refused if the wait would close a circle of sessions.
    pub refuse_deadlock: bool,
}

impl LockRequest {
    /// Returns the command that carries the request out, with a wait of so many milliseconds. A
    /// plain request stays an `Acquire`, because a retry is recognised by its bytes.
    #[must_use]
    pub fn command(self, wait_ms: u64) -> Command {
        let Self { lock, mode, queue, permits, value, refuse_deadlock, .. } = self;
        if permits.is_none() && value.is_none() && !refuse_deadlock {
            return Command::Acquire { lock, mode, wait_ms, queue };
        }
        Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock }
    }
}

/// Result of a lock request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockOutput {
    /// The session holds the lock.
    Granted {
        /// The fencing token.
        token: u64,
        /// The mode in which the lock is held.
        mode: LockMode,
    },
    /// The session stays in the queue, and will be notified by an event.
    Queued {
        /// Position in the queue, from 1.
        position: u64,
        /// The lock's holders and queue.
        view: LockView,
        /// The maximum wait that was actually used.
        wait: Duration,
    },
    /// The lock was not granted: another session that shares it already waits for exclusive access,
    /// which this one requests too; or the wait would close a circle.
    WouldDeadlock {
        /// The lock's holders and queue.
        view: LockView,
    },
    /// The lock was not granted, and the session is not in the queue.
    Held {
        /// Position in the queue that the session would have, or had, from 1.
        position: u64,
        /// The lock's holders and queue.
        view: LockView,
        /// The maximum wait that was actually used.
        wait: Duration,
    },
    /// The lock was not granted: an operator has removed the session from the queue.
    Removed,
    /// The lock was not granted: it has another limit, or the session has another number of its
    /// permits.
    LimitMismatch {
        /// Number of permits of the semaphore; 0 if the lock is not one.
        limit: u64,
        /// Number of permits that the session has or waits for; 0 if there are none.
        permits: u64,
    },
}
