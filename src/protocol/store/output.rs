//! The outputs of the store's commands.

use super::import::{Imported, Obstacle};
use super::quotas::Exceeded;
use super::{Item, OperationOutput, etcd, history};
use crate::ids::SessionId;
use crate::locks::{LockHolder, LockMode, LockView};

/// The output of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The key was set.
    Put {
        /// True if the key did not exist before.
        created: bool,
    },
    /// The key does not exist any more.
    Deleted {
        /// The version that the key had; `None` if it did not exist.
        version: Option<u64>,
    },
    /// Nothing was changed, since the condition does not hold.
    ConditionFailed {
        /// The key's current version; `None` if it does not exist.
        version: Option<u64>,
    },
    /// Keys were removed.
    DeletedMany {
        /// The number of removed keys.
        deleted: u64,
        /// True if there are more keys with the prefix.
        more: bool,
    },
    /// A transaction executed one of its lists.
    Transaction {
        /// True if the condition held.
        succeeded: bool,
        /// The outputs of the operations, in order.
        results: Vec<OperationOutput>,
    },
    /// Nothing was changed, since the transaction would have read more than its limit.
    ResultTooLarge,
    /// The outputs of a batch's commands, in order.
    Batch(Vec<Output>),
    /// Nothing was changed, since the command needs a session.
    NoSession,
    /// Nothing was changed, since the token does not hold the lock.
    TokenStale {
        /// The lock's current holders.
        holders: Vec<LockHolder>,
    },
    /// The session has the watch.
    Watching {
        /// The watch's number.
        watch: u64,
        /// True if the watch did not exist before.
        created: bool,
    },
    /// The watch does not exist any more.
    Unwatched {
        /// True if the watch existed.
        existed: bool,
    },
    /// Nothing was changed, since the session has reached its maximum number of watches.
    TooManyWatches,
    /// The session holds the lock.
    Granted {
        /// The fencing token.
        token: u64,
        /// The mode in which the lock is held.
        mode: LockMode,
    },
    /// The session waits for the lock.
    Queued {
        /// The session's position in the queue, from 1.
        position: u64,
        /// The state of the lock.
        view: LockView,
    },
    /// The session neither holds the lock nor is in its queue.
    Held {
        /// The position in the queue that the session would get.
        position: u64,
        /// The state of the lock.
        view: LockView,
    },
    /// The session released the lock, or left its queue.
    Unlocked {
        /// True if the session held the lock.
        held: bool,
    },
    /// The lock was taken away from its holder.
    Revoked {
        /// The revoked token.
        token: u64,
    },
    /// Nothing was changed, since the session neither holds the lock nor waits for it.
    LockNotFound,
    /// Nothing was changed, since another session that shares the lock already waits for exclusive
    /// access, which this one requests too; or since the wait would close a circle.
    WouldDeadlock {
        /// The state of the lock.
        view: LockView,
    },
    /// The wait timed out, but the session stays in the queue and is notified by an event later.
    Stays {
        /// The session's position in the queue, from 1.
        position: u64,
        /// The state of the lock.
        view: LockView,
    },
    /// The session was removed from the lock's queue.
    Dismissed,
    /// The lock was not granted, because an operator has removed the session from its queue.
    WaiterRemoved,
    /// The output of a command, and the keys that it has changed or removed, as they were before.
    Returned {
        /// The output.
        output: Box<Output>,
        /// The keys. Those that did not exist are left out.
        items: Vec<Item>,
    },
    /// The sum was stored.
    Added {
        /// The new value.
        value: i64,
    },
    /// A key was created.
    Created {
        /// The key.
        key: Vec<u8>,
    },
    /// The key has a new lifetime.
    Touched {
        /// The key's version, which stays.
        version: u64,
    },
    /// Nothing was changed, since the key does not exist.
    KeyNotFound,
    /// Nothing was changed, since a value to add to is not a decimal integer of 64 bits.
    NotANumber,
    /// Nothing was changed, since the sum would have more than 64 bits.
    OutOfRange,
    /// Nothing was changed, since a key was to be bound to this session, which is not open.
    SessionNotOpen {
        /// The session.
        session: SessionId,
    },
    /// Nothing was changed, since the lock has another limit, or the session has already requested
    /// another number of permits.
    LimitMismatch {
        /// Number of permits of the semaphore; 0 if the lock is not one.
        limit: u64,
        /// Number of permits that the session has or waits for; 0 if there are none.
        permits: u64,
    },
    /// A command that the leader logged by itself was carried out.
    UpkeepDone,
    /// The command was applied.
    Done,
    /// Nothing was changed, because there are already [`MOST`](super::quotas::MOST)
    /// quotas of this kind.
    TooManyQuotas,
    /// Changes were reverted.
    Undone(history::Undone),
    /// A command on the history had no effect.
    HistoryError(history::Error),
    /// The reply to a write of the etcd API.
    Etcd(etcd::Reply),
    /// The result of a request for a lock in a new session.
    Locked(Box<Locked>),
    /// The command was declined, because the cluster has reached its limit on sessions.
    TooManySessions,
    /// The command was declined, because it would exceed a quota.
    Exceeded(Exceeded),
    /// Nothing was changed, since a range that was to be deleted or listed whole is too large.
    RangeTooLarge,
    /// The result of an import.
    Imported(Result<Imported, Obstacle>),
    /// Nothing was changed, since the put names no media type, and its value is not of the kind
    /// that the key has.
    TypeMismatch(ScalarKind),
    /// The sum was stored in a key with a TTL, by an addition within `Returning`.
    AddedExpiring {
        /// The new value.
        value: i64,
        /// The time until the key expires.
        expires_in_ms: u64,
    },
}

/// A kind of value that a put without a media type does not turn into a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs)]
pub enum ScalarKind {
    Boolean,
    Number,
}

/// The result of a request for a lock in a new session.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Locked<T = Output> {
    /// The session, if it holds the lock or waits for it.
    pub session: Option<u64>,
    /// The log time from the request to the grant, which is never more than the real time.
    pub waited_ms: u64,
    /// The result of the request for the lock.
    pub output: T,
}
