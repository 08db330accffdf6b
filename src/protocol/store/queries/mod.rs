//! Queries of keys and locks, and their answers.
//!
//! A query changes nothing and is never logged, but members forward it to each other, so its bytes
//! do not change.

pub mod history;

use super::etcd;
use super::item::{Item, Listed};
use super::quotas::Usage;
use super::waits::Host;
use crate::changes::{Changes, Follow};
use crate::ids::SessionId;
use crate::locks::{LockMode, LockPosition, LockState, LockView};
use crate::ranges::{KeyRange, Scan};
use serde::{Deserialize, Serialize};

/// A query of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// Reads one key.
    Get {
        /// The key.
        key: Vec<u8>,
    },
    /// Lists keys in order.
    List(Listing),
    /// Reads the state of one lock.
    Lock {
        /// The lock's name.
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
        lock: Vec<u8>,
        /// The session.
        session: SessionId,
    },
    /// Returns the place of a session at a lock.
    Place {
        /// The lock's name.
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
        key: Vec<u8>,
    },
    /// Reads all quotas and their usage.
    Quotas,
    /// Reads the state of one wait for a lock.
    Wait {
        /// The lock's name.
        lock: Vec<u8>,
        /// The waiting session.
        session: u64,
        /// The requested mode.
        mode: LockMode,
        /// The index of the request's entry.
        index: u64,
        /// The server that asks.
        server: u64,
        /// True if the wait's time is over at that server.
        is_due: bool,
    },
    /// Asks whether other runs of this server have left waits behind.
    HasOrphans(Host),
    /// Reads the history.
    History(history::Query),
    /// A read of the etcd API.
    Etcd(etcd::Query),
    /// Asks for the effect that an import would have.
    Import(super::import::Import),
    /// Asks how long a lock session has waited for its lock.
    Waited {
        /// The lock's name.
        lock: Vec<u8>,
        /// The session.
        session: u64,
    },
    /// Asks for the lock that a lock session was opened for, and with which it ends.
    OwnLock {
        /// The session.
        session: u64,
    },
    /// Reads one key, and by whom and when it was changed last. It needs feature level 8.
    Details {
        /// The key.
        key: Vec<u8>,
        /// Include the value. It is empty otherwise.
        value: bool,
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

/// The answer to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    Place(LockPosition),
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
    /// All quotas and their usage.
    Quotas(Usage),
    /// The state of a wait.
    Wait {
        /// `Waits` has a view exactly if the wait is over and the session stays in the queue.
        place: LockPosition,
        /// True if the server has been unavailable since the request.
        was_absent: bool,
    },
    /// True if there are such waits.
    HasOrphans(bool),
    /// A part of the history.
    History(Result<history::Answer, history::Error>),
    /// The reply to a read of the etcd API.
    Etcd(etcd::Reply),
    /// The effect that an import would have.
    Import(Result<super::import::Preview, super::import::Obstacle>),
    /// See [`Locked::waited_ms`](super::Locked::waited_ms). `None` if the session does not
    /// hold the lock.
    Waited(Option<u64>),
    /// The name of that lock. `None` for any other session, or if the caller may not read it.
    OwnLock(Option<Vec<u8>>),
    /// A key, with the author and the time of its last change.
    Details {
        /// The key; `None` if it does not exist.
        item: Option<Item>,
        /// The name of the token; `None` if there was none.
        changed_by: Option<String>,
        /// The Unix time in milliseconds; `None` if the change is older than feature level 8.
        changed_at_ms: Option<u64>,
    },
}
