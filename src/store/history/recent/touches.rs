//! Changes of TTLs, from feature level 6 on. A touch makes no version and no event, but undo must
//! know the TTL that a key had before it.

use crate::history::entry::OVERHEAD;
use copycat_engine::Index;
use serde::{Deserialize, Serialize};

/// A touch that gave a key another TTL. Snapshots contain this type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::history) struct Touch {
    pub(in crate::history) index: Index,
    /// Log time in milliseconds.
    pub(in crate::history) time: u64,
    #[serde(with = "serde_bytes")]
    pub(in crate::history) key: Vec<u8>,
    pub(in crate::history) version: Index,
    /// The TTL before the touch; 0 if the key was permanent.
    pub(in crate::history) ttl_ms: u64,
}

impl Touch {
    /// Returns the size that counts towards the budget.
    pub(in crate::history) fn bytes(&self) -> u64 {
        OVERHEAD + self.key.len() as u64
    }
}
