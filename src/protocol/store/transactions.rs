//! The conditions and the operations of transactions.

use super::Put;
use super::item::{Item, Listed};
use crate::ids::SessionId;
use crate::ranges::{KeyRange, Scan};
use serde::{Deserialize, Serialize};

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
    /// Adds to a key whose value is a decimal integer, as
    /// [`Command::Add`](super::Command::Add).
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
    /// Sets a key like [`Command::Put`](super::Command::Put) with `keep`.
    PutKeeping {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// A new lifetime in milliseconds of log time; 0 to keep the key's.
        ttl_ms: u64,
    },
    /// Removes all keys in a range, like [`Command::DeleteAll`](super::Command::DeleteAll).
    DeleteAll {
        /// The range.
        range: KeyRange,
    },
    /// Lists all keys in a range. The transaction has no effect if the limits of the scan or
    /// [`WHOLE_ITEMS`](super::limits::WHOLE_ITEMS) would cut the list.
    ListAll(Scan),
}

impl Operation {
    /// Returns whether it is a get or a list.
    #[must_use]
    pub fn reads(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::List(_) | Self::ListAll(_))
    }

    /// Returns whether it removes keys.
    #[must_use]
    pub fn deletes(&self) -> bool {
        matches!(self, Self::Delete { .. } | Self::DeleteRange { .. } | Self::DeleteAll { .. })
    }

    /// Returns its fields if it is a put of any kind.
    #[must_use]
    pub fn put(&self) -> Option<Put<'_>> {
        let (Self::Put { key, value, content_type, ttl_ms }
        | Self::PutEphemeral { key, value, content_type, ttl_ms, .. }
        | Self::PutKeeping { key, value, content_type, ttl_ms }) = self
        else {
            return None;
        };
        let ephemeral = matches!(self, Self::PutEphemeral { .. });
        let keep = matches!(self, Self::PutKeeping { .. });
        Some(Put { key, value, content_type, ttl_ms: *ttl_ms, ephemeral, keep })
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
