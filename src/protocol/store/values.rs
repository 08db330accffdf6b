//! The commands by which a leader gives a large value an entry of its own. Only it logs them.

use crate::Index;
use serde::{Deserialize, Serialize};

/// A command on the values in the log. One that comes late has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Takes a value out of an entry that has dead ones beside it.
    Move {
        /// The index of that entry.
        from: Index,
        /// The offset of the value in that entry's command.
        offset: u32,
        /// The value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// Takes a value out of memory, where an earlier release has kept it.
    Adopt {
        /// The record that has it.
        owner: Owner,
        /// The value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// Says that all values were moved for which the compact at this index has waited.
    Moved(Index),
    /// Takes the intact value out of a damaged entry that has no other.
    Rescue {
        /// The index of that entry.
        from: Index,
        /// The value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// Gives up the entry at this index, of which no member has a good copy. The large values that
    /// are still in it are lost.
    Lose(Index),
}

/// The name of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    /// The current one of this key.
    Key(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The one that the change with this number has replaced.
    Change(u64),
}
