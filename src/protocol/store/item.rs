//! A key as reads return it.

use crate::ids::SessionId;
use serde::{Deserialize, Serialize};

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
