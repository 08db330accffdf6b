//! The commands of the store.
//!
//! They are logged, so a variant keeps its meaning for ever. Its tag is in `format::tags`, and its
//! feature level in `format::levels`.

pub mod import;

use super::quotas::Quota;
use super::waits::{Host, Ticket};
use super::{Operation, Predicate, etcd, history, values};
use crate::ids::SessionId;
use crate::locks::{LockMode, LockValue, NewSession, Permits};
use crate::ranges::KeyRange;
use import::Import;
use serde::{Deserialize, Serialize};

/// The maximum number of keys in one [`Command::Acknowledge`].
pub const ACKNOWLEDGED_KEYS: usize = 1000;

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

/// The target of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// A single key.
    Key(#[serde(with = "serde_bytes")] Vec<u8>),
    /// All keys with this prefix; empty for all keys.
    Prefix(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// A command that changes the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sets a key's value.
    Put {
        /// The key.
        key: Vec<u8>,
        /// Its new value.
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// Lifetime of the key from now on, in milliseconds of log time; 0 if it does not expire.
        ttl_ms: u64,
        /// Remove the key when the session that puts it ends.
        ephemeral: bool,
        /// An existing key keeps its session, and its TTL unless `ttl_ms` names one.
        keep: bool,
        /// The condition for the put.
        condition: Condition,
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: Vec<u8>,
        /// The condition for the removal.
        condition: Condition,
    },
    /// Atomically removes the first keys with this prefix.
    DeletePrefix {
        /// The prefix; empty for all keys.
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
        lock: Vec<u8>,
        /// If set, release the lock only if the session holds it with this token.
        token: Option<u64>,
    },
    /// Takes a lock away from a session.
    Revoke {
        /// The lock's name.
        lock: Vec<u8>,
        /// The holder.
        session: SessionId,
    },
    /// Requests a lock for the session. Unlike [`Lock`](Self::Lock), which version 0.1.0 logs, it
    /// lets a session that shares the lock request it exclusively, and repeats of a wait get its
    /// outcome.
    Acquire {
        /// The lock's name.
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
    /// For an addition, it returns the time until the key expires.
    Returning {
        /// The command to execute.
        command: Box<Command>,
        /// Maximum total size of the returned keys, media types and values, in bytes. A removal of
        /// several keys stops where it would return more. If a single key is larger, nothing is
        /// executed. One such key is returned all the same if the limits
        /// of the whole command add up to 32 KiB or more.
        max_bytes: u64,
    },
    /// Adds to a key whose value is a decimal integer.
    Add {
        /// The key. If it does not exist, it counts as 0.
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
    /// in the same command has its number behind that. The number of an
    /// imported key and a dot come first where that is needed to sort after it.
    Create {
        /// The prefix.
        prefix: Vec<u8>,
        /// The value.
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
        lock: Vec<u8>,
        /// If set, change the value only if the session holds the lock with this token.
        token: Option<u64>,
        /// The new value.
        value: LockValue,
    },
    /// Notifies the session of changes, like [`Watch`](Self::Watch). From now on, events of its
    /// watches that overflow its queue become `Event::Resync`, and do not end the session.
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
    /// Replaces the queued events of these sessions' watches by `Event::Resync`, as if their
    /// queues were full. Only a leader logs this.
    Resync {
        /// The sessions. Those that have not subscribed keep their events.
        sessions: Vec<SessionId>,
    },
    /// Bounds the events of each later entry. Beyond the bound, the watches of sessions that have
    /// subscribed get `Event::Resync`, as if their queues were full. Only a leader logs this.
    BoundEvents {
        /// The bound in bytes, with 64 more for each event.
        bytes: u64,
    },
    /// Sets or removes a quota.
    SetQuota(Quota),
    /// Records the memory of the smallest voter. Only a leader logs this.
    SetMemory {
        /// The member's memory limit in bytes.
        bytes: u64,
    },
    /// Requests a lock, with a wait that also ends if its server restarts, is removed or becomes
    /// unavailable.
    Wait {
        /// The name of the wait.
        ticket: Ticket,
        /// An `Acquire` or `Claim`.
        request: Box<Command>,
    },
    /// Ends a wait if it is still pending.
    EndWait {
        /// The lock's name.
        lock: Vec<u8>,
        /// The waiting session.
        session: u64,
        /// The name of the wait.
        ticket: Ticket,
    },
    /// Ends the waits of all other runs of this server.
    EndOrphans(Host),
    /// Changes the history, or undoes a part of it.
    History(history::Command),
    /// A write of the etcd API.
    Etcd(etcd::Command),
    /// Drops the saved responses to the caller's numbered idempotency keys.
    Acknowledge {
        /// The last key of each writer.
        keys: Vec<String>,
    },
    /// Requests a lock for a new session.
    LockInNewSession {
        /// The session to open.
        session: NewSession,
        /// The name of the wait, if that ends with its client's connection.
        ticket: Option<Ticket>,
        /// An `Acquire` or `Claim` without `queue`.
        request: Box<Command>,
    },
    /// Ends the session of a [`LockInNewSession`](Self::LockInNewSession) whose client will
    /// never learn of it.
    Abandon {
        /// The lock's name.
        lock: Vec<u8>,
        /// The name of the wait.
        ticket: Ticket,
    },
    /// Logs a large value again. Only a leader logs this.
    Values(values::Command),
    /// Atomically removes all keys in a range, or none if they are more than
    /// [`WHOLE_KEYS`](super::limits::WHOLE_KEYS).
    DeleteAll {
        /// The range.
        range: KeyRange,
    },
    /// Atomically gives keys their values, media types and TTLs. It writes only those that differ.
    Import(Import),
}

impl Command {
    /// Returns the commands that this one contains.
    #[must_use]
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Batch(parts) | Self::Import(Import { puts: parts, .. }) => parts,
            Self::Guarded { command, .. }
            | Self::Returning { command, .. }
            | Self::Wait { request: command, .. }
            | Self::LockInNewSession { request: command, .. } => std::slice::from_ref(command),
            _ => &[],
        }
    }

    /// Returns whether it may be a part of a batch, or be guarded by a lock.
    #[must_use]
    pub fn is_composable(&self) -> bool {
        !matches!(
            self,
            Self::SetQuota(_)
                | Self::SetMemory { .. }
                | Self::Wait { .. }
                | Self::EndWait { .. }
                | Self::EndOrphans(_)
                | Self::History(_)
                | Self::Etcd(_)
                | Self::Acknowledge { .. }
                | Self::LockInNewSession { .. }
                | Self::Abandon { .. }
                | Self::Values(_)
        )
    }
}
