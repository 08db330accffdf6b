//! Commands, queries and events of the store. They are in the log and on the wire: only ever add
//! variants at the end.

use crate::changes::{Changes, Follow};
use crate::ids::SessionId;
use crate::locks::{LockHolder, LockMode, LockPlace, LockState, LockValue, LockView, Permits};
use crate::ranges::{KeyRange, Scan};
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
        /// executed.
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
    /// in the same command has its number behind that.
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
            | Self::Touch { .. } => 3,
            Self::Transaction { condition, then, otherwise, .. } => {
                let operations = then.iter().chain(otherwise).map(Operation::level);
                operations.fold(condition.level(), u32::max)
            }
            Self::Claim { .. } | Self::SetLockValue { .. } => 3,
            Self::Subscribe { .. } | Self::Downgrade { .. } => 3,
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

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Predicate {
    /// All of these hold. True if the list is empty.
    All(Vec<Predicate>),
    /// At least one of these holds. False if the list is empty.
    Any(Vec<Predicate>),
    /// This does not hold.
    Not(Box<Predicate>),
    /// The key has this version.
    Version {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's version; 0 if it does not exist.
        version: u64,
    },
    /// The key exists, or does not exist.
    Exists {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// True if the key must exist.
        exists: bool,
    },
    /// The key exists and has this value.
    Value {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// The token holds the lock.
    Lock {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The fencing token.
        token: u64,
    },
    /// The key's version lies between these bounds, which do not belong to the range. 0 if the key
    /// does not exist.
    VersionBetween {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The lower bound.
        above: Option<u64>,
        /// The upper bound.
        below: Option<u64>,
    },
    /// The key exists, and its value lies between these bounds in the order of bytes.
    ValueBetween {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The lower bound.
        above: Option<Vec<u8>>,
        /// The upper bound.
        below: Option<Vec<u8>>,
    },
    /// The key exists, and its value is a decimal integer between these bounds.
    NumberBetween {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The lower bound.
        above: Option<i64>,
        /// The upper bound.
        below: Option<i64>,
    },
    /// No key is in the range, or at least one is.
    Empty {
        /// The range.
        range: KeyRange,
        /// True if it must be empty.
        empty: bool,
    },
}

impl Predicate {
    /// Returns the feature level that the condition needs.
    fn level(&self) -> u32 {
        match self {
            Self::All(list) | Self::Any(list) => list.iter().map(Self::level).max().unwrap_or(1),
            Self::Not(not) => not.level(),
            Self::Version { .. } | Self::Exists { .. } | Self::Value { .. } | Self::Lock { .. } => {
                1
            }
            Self::VersionBetween { .. }
            | Self::ValueBetween { .. }
            | Self::NumberBetween { .. }
            | Self::Empty { .. } => 3,
        }
    }
}

/// One operation of a transaction. It sees the effects of the operations before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Sets a key.
    Put {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// Lifetime of the key from now on, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
    },
    /// Removes a key.
    Delete {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// Reads a key.
    Get {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// Sets a key that is removed when a session ends.
    PutEphemeral {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// Lifetime of the key from now on, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
        /// The session; 0 for that of the transaction.
        session: SessionId,
    },
    /// Adds to a key whose value is a decimal integer, as [`Command::Add`].
    Add {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The number to add.
        by: i64,
    },
    /// Removes the first keys in a range.
    DeleteRange {
        /// The range.
        range: KeyRange,
        /// Maximum number of keys to remove.
        limit: u64,
    },
    /// Lists the keys in a range.
    List(Scan),
}

impl Operation {
    /// Returns the feature level that the operation needs.
    fn level(&self) -> u32 {
        match self {
            Self::Put { .. } | Self::Delete { .. } | Self::Get { .. } => 1,
            Self::PutEphemeral { .. }
            | Self::Add { .. }
            | Self::DeleteRange { .. }
            | Self::List(_) => 3,
        }
    }
}

/// The output of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationOutput {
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
    /// The key, if it exists.
    Value(Option<Item>),
    /// The sum was stored.
    Added {
        /// The new value.
        value: i64,
    },
    /// Keys were removed.
    DeletedMany {
        /// The number of removed keys.
        deleted: u64,
        /// True if there are more keys in the range.
        more: bool,
    },
    /// A page of keys, in order.
    Page {
        /// The keys, and the prefixes that stand for several keys.
        items: Vec<Listed>,
        /// The key at which the next page begins; `None` on the last page.
        next: Option<Vec<u8>>,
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
}

/// A query of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Reads one key.
    Get {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// Lists keys in order.
    List(Listing),
    /// Reads the state of one lock.
    Lock {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
    },
    /// Lists locks in the order of their names.
    Locks {
        /// List only locks after this name.
        after: Option<Vec<u8>>,
        /// Maximum number of locks.
        limit: u64,
    },
    /// Lists the locks that a session holds, and its ephemeral keys.
    Holdings {
        /// The session.
        session: SessionId,
        /// Maximum number of locks, and maximum number of keys.
        limit: u64,
    },
    /// Returns whether a session stays in the queue of a lock when its timed wait ends.
    Stays {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The session.
        session: SessionId,
    },
    /// Returns the place of a session at a lock.
    Place {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The session.
        session: SessionId,
        /// The mode that the session has requested.
        mode: LockMode,
        /// Include the state of the lock even if the session waits.
        view: bool,
    },
    /// Lists the keys in a range. Unlike [`List`](Self::List), it takes any range, in both orders.
    Scan(Scan),
    /// Counts the keys in a range.
    Count {
        /// The range.
        range: KeyRange,
        /// The key at which to begin: the `next` of the previous answer.
        from: Option<Vec<u8>>,
    },
    /// Reads everything about one lock.
    LockState {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// Maximum number of holders, and maximum number of waiters.
        most: u64,
    },
    /// Lists everything about locks, in the order of their names.
    LockStates {
        /// List only locks after this name.
        after: Option<Vec<u8>>,
        /// Maximum number of locks.
        limit: u64,
    },
    /// Returns for how long the locks of a session are given to nobody when it expires.
    LockDelay {
        /// The session.
        session: SessionId,
    },
    /// Returns the latest changes of the keys in a range.
    Changes(Follow),
    /// Reads one key, and the name of the token that changed it last.
    Meta {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
}

impl Query {
    /// Returns the query for a list. It is one of the first feature level, if that can say it.
    #[must_use]
    pub fn list(scan: Scan) -> Self {
        if scan.descending || scan.range.end.is_some() {
            return Self::Scan(scan);
        }
        let Scan { range, from, limit, max_bytes, separator, values, .. } = scan;
        let start = from.max(Some(range.start).filter(|start| !start.is_empty()));
        let prefix = range.prefix;
        Self::List(Listing { prefix, start, limit, max_bytes, separator, values })
    }

    /// Returns the feature level that a server must support to answer the query.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Get { .. }
            | Self::List(_)
            | Self::Lock { .. }
            | Self::Locks { .. }
            | Self::Holdings { .. }
            | Self::Stays { .. }
            | Self::Place { .. } => 1,
            Self::Scan(_)
            | Self::Meta { .. }
            | Self::Count { .. }
            | Self::Changes(_)
            | Self::LockState { .. }
            | Self::LockStates { .. }
            | Self::LockDelay { .. } => 3,
        }
    }
}

/// The parameters of a key listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// List only keys with this prefix.
    #[serde(with = "serde_bytes")]
    pub prefix: Vec<u8>,
    /// List only keys from this one on. Takes the `next` of a page.
    pub start: Option<Vec<u8>>,
    /// Maximum number of items.
    pub limit: u64,
    /// Maximum total size of the listed keys and values, in bytes. The first item is always
    /// included.
    pub max_bytes: u64,
    /// Keys that contain this separator after the prefix are folded into one [`Listed::Prefix`],
    /// which ends with the separator.
    pub separator: Option<Vec<u8>>,
    /// Include the values. They are empty otherwise.
    pub values: bool,
}

/// A key with its value and metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The key's value.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    /// The value's media type.
    pub content_type: String,
    /// The index of the key's last change.
    pub version: u64,
    /// The index of the put that created the key.
    pub created_index: u64,
    /// Lifetime of the key from its last change on, in milliseconds; 0 if it does not expire.
    pub ttl_ms: u64,
    /// The session that the key is removed with; 0 if it is not ephemeral.
    pub session: SessionId,
}

/// An item of a key listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listed {
    /// A key.
    Key(Item),
    /// All keys with this prefix.
    Prefix(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// The answer to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The key, if it exists.
    Value {
        /// The key; `None` if it does not exist.
        item: Option<Item>,
        /// The index of the key's last change, including its removal. For a key that does not exist
        /// and was not removed recently, an upper bound of that index.
        changed: u64,
    },
    /// A page of keys, in order.
    Page {
        /// The keys, and the prefixes that stand for several keys.
        items: Vec<Listed>,
        /// The key at which the next page starts; `None` on the last page.
        next: Option<Vec<u8>>,
    },
    /// The lock; `None` if no session holds it or waits for it.
    Lock(Option<LockView>),
    /// A page of locks, in order.
    Locks {
        /// The locks.
        locks: Vec<LockView>,
        /// The name after which the next page starts; `None` on the last page.
        next: Option<Vec<u8>>,
    },
    /// The locks that a session holds, and its ephemeral keys.
    Holdings {
        /// Names of the locks that the session holds.
        locks: Vec<Vec<u8>>,
        /// Keys that are removed when the session ends.
        keys: Vec<Vec<u8>>,
    },
    /// True if the session stays in the queue when its timed wait ends.
    Stays(bool),
    /// The place of the session at the lock.
    Place(LockPlace),
    /// The number of keys in a range.
    Count {
        /// The number of keys that were counted.
        count: u64,
        /// The key at which to go on; `None` if all were counted.
        next: Option<Vec<u8>>,
    },
    /// Everything about a lock.
    LockState {
        /// The lock; `None` if no session holds it or waits for it, and no delay keeps it.
        lock: Option<LockState>,
        /// The index at which the lock last got or lost a holder, or a holder changed its value.
        /// It may be an upper bound of that index, on each server another one.
        changed: u64,
    },
    /// A page of locks, in order.
    LockStates {
        /// The locks.
        locks: Vec<LockState>,
        /// The name after which the next page starts; `None` on the last page.
        next: Option<Vec<u8>>,
    },
    /// The lock delay of the session in milliseconds; 0 if it has none.
    LockDelay(u64),
    /// Changes of keys.
    Changes(Changes),
    /// A key and its author.
    Meta {
        /// The key; `None` if it does not exist.
        item: Option<Item>,
        /// The name of the token that changed the key last; `None` if there was none.
        changed_by: Option<String>,
    },
}
