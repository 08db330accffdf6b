//! Commands, queries and events of the store. They are in the log and on the wire: only ever add
//! variants at the end.

#[doc(hidden)]
pub mod limits;
mod queries;
mod transactions;

pub use queries::{Answer, Item, Listed, Listing, Query};
pub use transactions::{Operation, OperationOutput, Predicate};

use crate::ids::SessionId;
use crate::internal::Feature;
use crate::locks::{LockHolder, LockMode, LockValue, LockView, Permits};
use crate::ranges::KeyRange;
use serde::{Deserialize, Serialize};

/// A condition that a write places on the key it changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// No condition.
    Always,
    /// The key must not exist.
    Absent,
    /// The key must exist.
    Exists,
    /// The key must exist with one of these versions.
    Versions(Vec<u64>),
}

impl Condition {
    /// Returns whether the condition holds for a key with this version. `None` means that the key
    /// does not exist.
    #[must_use]
    pub fn holds(&self, version: Option<u64>) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => version.is_none(),
            Self::Exists => version.is_some(),
            Self::Versions(any) => version.is_some_and(|v| any.contains(&v)),
        }
    }
}

/// A command that changes the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets a key's value.
    Put {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// Its new value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// Lifetime of the key from now on, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
        /// Remove the key when the session that puts it ends.
        ephemeral: bool,
        /// The condition for the put.
        condition: Condition,
    },
    /// Removes a key.
    Delete {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The condition for the removal.
        condition: Condition,
    },
    /// Atomically removes the first keys with this prefix.
    DeletePrefix {
        /// The prefix; empty for all keys.
        #[serde(with = "serde_bytes")]
        prefix: Vec<u8>,
        /// Maximum number of keys to remove.
        limit: u64,
    },
    /// Atomically executes one of two lists of operations.
    Transaction {
        /// The condition that selects the list.
        condition: Predicate,
        /// Operations to execute if the condition holds.
        then: Vec<Operation>,
        /// Operations to execute if it does not hold.
        otherwise: Vec<Operation>,
        /// Maximum total size of the values read by the operations, in bytes. Nothing is executed
        /// if they would read more. Part of the command, so that servers of different versions
        /// agree.
        max_bytes: u64,
    },
    /// Executes several commands in order, at one index. A failed condition does not stop the
    /// commands after it.
    Batch(Vec<Command>),
    /// Executes a command only if the token holds the lock.
    Guarded {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The fencing token.
        token: u64,
        /// The command to execute.
        command: Box<Command>,
    },
    /// Notifies the session of changes.
    Watch {
        /// The watched key or prefix.
        target: Target,
        /// Include the value in the events of puts.
        values: bool,
        /// Maximum number of watches of the session; at this number, no further one is added. Part
        /// of the command, so that servers of different versions agree.
        limit: u64,
    },
    /// Removes a watch of the session.
    Unwatch {
        /// The watch's number.
        watch: u64,
    },
    /// Requests a lock for the session.
    Lock {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The requested mode.
        mode: LockMode,
        /// Maximum time to wait in the queue, in milliseconds of log time; 0 to not wait.
        wait_ms: u64,
        /// Stay in the queue until the lock is granted, and notify the session by an event then.
        queue: bool,
    },
    /// Releases a lock of the session, or leaves its queue.
    Unlock {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// If set, release the lock only if the session holds it with this token.
        token: Option<u64>,
    },
    /// Takes a lock away from a session.
    Revoke {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The holder.
        session: SessionId,
    },
    /// Requests a lock for the session. Unlike [`Lock`](Self::Lock), which version 0.1.0 logs, it
    /// lets a session that shares the lock request it exclusively, and repeats of a wait get its
    /// outcome.
    Acquire {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The requested mode.
        mode: LockMode,
        /// Maximum time to wait in the queue, in milliseconds of log time; 0 to not wait.
        wait_ms: u64,
        /// Stay in the queue until the lock is granted, and notify the session by an event then.
        queue: bool,
    },
    /// Removes a session from the queue of a lock.
    Dismiss {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The waiting session.
        session: SessionId,
        /// Index of the entry that started the wait. The session is only removed if this is its
        /// latest wait and the wait has a time limit: its client has disconnected. `None` removes
        /// the session in any case and notifies it by an event.
        wait: Option<u64>,
    },
    /// Atomically removes the first keys in a range. Unlike
    /// [`DeletePrefix`](Self::DeletePrefix), it takes any range.
    DeleteRange {
        /// The range.
        range: KeyRange,
        /// Maximum number of keys to remove.
        limit: u64,
    },
    /// Executes a put or a removal of one or several keys, and returns what the keys were before.
    Returning {
        /// The command to execute.
        command: Box<Command>,
        /// Maximum total size of the returned keys, media types and values, in bytes. A removal of
        /// several keys stops where it would return more. If a single key is larger, nothing is
        /// executed. From feature level 5 on, one such key is returned all the same if the limits
        /// of the whole command add up to 32 KiB or more.
        max_bytes: u64,
    },
    /// Adds to a key whose value is a decimal integer.
    Add {
        /// The key. If it does not exist, it counts as 0.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The number to add.
        by: i64,
        /// Lifetime of the key if this command creates it, in milliseconds of log time; 0 if it
        /// does not expire. An existing key keeps its lifetime.
        ttl_ms: u64,
        /// The condition for the addition.
        condition: Condition,
    },
    /// Creates a key of its own: a prefix, and the index of the command in 20 digits. A further one
    /// in the same command has its number behind that. From feature level 5 on, the number of an
    /// imported key and a dot come first where that is needed to sort after it.
    Create {
        /// The prefix.
        #[serde(with = "serde_bytes")]
        prefix: Vec<u8>,
        /// The value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// Lifetime of the key, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
        /// Remove the key when the session that creates it ends.
        ephemeral: bool,
    },
    /// Gives a key a new lifetime. Its value and its version stay.
    Touch {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// Lifetime of the key from now on, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
        /// The condition for the change.
        condition: Condition,
    },
    /// Requests a lock for the session, like [`Acquire`](Self::Acquire), but with permits or a
    /// value.
    Claim {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The requested mode. Has no effect on a semaphore.
        mode: LockMode,
        /// Maximum time to wait in the queue, in milliseconds of log time; 0 to not wait.
        wait_ms: u64,
        /// Stay in the queue until the lock is granted, and notify the session by an event then.
        queue: bool,
        /// Makes the lock a semaphore, and requests permits of it.
        permits: Option<Permits>,
        /// The value that the session gives the lock while it holds it. `None` keeps the one that
        /// it gave before.
        value: Option<LockValue>,
        /// Do not join the queue if sessions would then wait for each other in a circle.
        refuse_deadlock: bool,
    },
    /// Changes the value that the session gives a lock, which it must hold.
    SetLockValue {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// If set, change the value only if the session holds the lock with this token.
        token: Option<u64>,
        /// The new value.
        value: LockValue,
    },
    /// Notifies the session of changes, like [`Watch`](Self::Watch). From now on, events of its
    /// watches that overflow its queue become [`Event::Resync`], and do not end the session.
    Subscribe {
        /// The watched key or prefix.
        target: Target,
        /// Include the value in the events of puts.
        values: bool,
        /// Maximum number of watches of the session.
        limit: u64,
    },
    /// Makes the session share a lock that it holds exclusively, with a new token.
    Downgrade {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// If set, only if the session holds the lock with this token.
        token: Option<u64>,
    },
    /// Writes the values of these keys into snapshots from now on, so that the log can drop the
    /// entries of their puts. Nothing changes for clients. Only a leader logs this.
    Inline {
        /// The keys.
        keys: Vec<serde_bytes::ByteBuf>,
    },
    /// Replaces the queued events of these sessions' watches by [`Event::Resync`], as if their
    /// queues were full. Only a leader logs this.
    Resync {
        /// The sessions. Those that have not subscribed keep their events.
        sessions: Vec<SessionId>,
    },
    /// Bounds the events of each later entry. Beyond the bound, the watches of sessions that have
    /// subscribed get [`Event::Resync`], as if their queues were full. Only a leader logs this.
    BoundEvents {
        /// The bound in bytes, with 64 more for each event.
        bytes: u64,
    },
}

impl Command {
    /// Returns the feature level that the command needs; see [`LEVEL`](crate::LEVEL).
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::DeletePrefix { .. }
            | Self::Watch { .. }
            | Self::Unwatch { .. }
            | Self::Lock { .. }
            | Self::Unlock { .. }
            | Self::Revoke { .. }
            | Self::Acquire { .. }
            | Self::Dismiss { .. } => 1,
            Self::DeleteRange { .. }
            | Self::Returning { .. }
            | Self::Add { .. }
            | Self::Create { .. }
            | Self::Touch { .. } => Feature::KeyUpdates.level(),
            Self::Transaction { condition, then, otherwise, .. } => {
                let operations = then.iter().chain(otherwise).map(Operation::level);
                operations.fold(condition.level(), u32::max)
            }
            Self::Claim { .. } | Self::SetLockValue { .. } | Self::Downgrade { .. } => {
                Feature::LockClaims.level()
            }
            Self::Subscribe { .. } => Feature::Resync.level(),
            Self::Inline { .. } | Self::Resync { .. } | Self::BoundEvents { .. } => {
                Feature::Upkeep.level()
            }
            Self::Batch(commands) => commands.iter().map(Self::level).max().unwrap_or(1),
            Self::Guarded { command, .. } => command.level(),
        }
    }
}

/// The target of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// A single key.
    Key(#[serde(with = "serde_bytes")] Vec<u8>),
    /// All keys with this prefix; empty for all keys.
    Prefix(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// An event for a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A key was set.
    Put {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value, if the watch includes values. Also `None` if the events of this index
        /// would take too much memory with it.
        value: Option<serde_bytes::ByteBuf>,
        /// The value's media type.
        content_type: String,
        /// The key's version.
        version: u64,
        /// True if the key did not exist before.
        created: bool,
    },
    /// A key was removed.
    Delete {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's last version.
        version: u64,
    },
    /// A key expired.
    Expire {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's last version.
        version: u64,
    },
    /// The session was granted a lock that it queued for.
    LockAcquired {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The fencing token.
        token: u64,
        /// The granted mode.
        mode: LockMode,
    },
    /// A lock, or the place in its queue, was taken away from the session.
    LockLost {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The revoked token; 0 if the session was waiting for the lock.
        token: u64,
    },
    /// Events of a watch up to this index were left out, because the session's queue was full. Its
    /// keys must be read again, at this index or later.
    Resync {
        /// The watch.
        watch: u64,
    },
}

/// The output of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        #[serde(with = "serde_bytes")]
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
    Done,
}
