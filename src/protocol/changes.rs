//! The latest changes of keys, as clients follow them. These types are on the wire: only ever add
//! variants at the end.

use crate::ids::Index;
use crate::ranges::KeyRange;
use serde::{Deserialize, Serialize};

/// The parameters of a query for changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    /// The keys.
    pub range: KeyRange,
    /// Return only changes above this index. `None` stands for the index of the reply.
    pub after: Option<Index>,
    /// Number of changes after which the page ends. The changes of an index are never split.
    pub limit: u64,
    /// Include the values of puts and their media types.
    pub values: bool,
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The index of the entry that made the change.
    pub index: Index,
    /// The kind of the change.
    pub kind: ChangeKind,
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The key's new version, or the one that it had before its removal.
    pub version: u64,
    /// The new value and its media type, if they were requested.
    pub value: Option<(serde_bytes::ByteBuf, String)>,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// A key was set that did not exist.
    Created,
    /// An existing key was set.
    Replaced,
    /// A key was deleted, or its session has ended.
    Deleted,
    /// The lifetime of a key has ended.
    Expired,
}

/// The answer to a query for changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Changes {
    /// All requested changes up to an index.
    Page {
        /// The changes, in order.
        changes: Vec<KeyChange>,
        /// That index, if the page ends before the index of the reply.
        through: Option<Index>,
    },
    /// Some of the requested changes may no longer be known.
    Trimmed {
        /// The lowest index after which the server has the changes.
        oldest: Index,
    },
}
