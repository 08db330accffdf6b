//! The figures of `top`: the traffic of one server, and the sizes of folders.

use crate::format::Feature;
use bincode::{Decode, Encode};

/// The kinds of things whose requests are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Used {
    /// One key.
    Key,
    /// The prefix of a range of keys.
    Range,
    /// The name of a caller's token, as a member reports it below feature level 8.
    Token,
    /// A caller's IP address.
    Address,
    /// A key that stands for those of a large request that were not taken.
    Picked,
    /// One lock.
    Lock,
    /// The name of the caller's token that has this id.
    Caller(u64),
}

impl Used {
    /// Returns the kind that the members know at a feature level, if any.
    #[must_use]
    pub const fn at(self, level: u32) -> Option<Self> {
        match self {
            Self::Lock if !Feature::Interventions.is_in(level) => None,
            Self::Caller(_) if !Feature::Interventions.is_in(level) => Some(Self::Token),
            used => Some(used),
        }
    }
}

/// A part of the traffic of one thing. The parts with the same name add up.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct Traffic {
    /// The kind of the thing.
    pub used: Used,
    /// Its name.
    pub name: Vec<u8>,
    /// False for reads.
    pub is_write: bool,
    /// The estimated number of uses in a second.
    pub rate: f64,
}

/// The keys below a prefix that ends with a slash.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FolderSize {
    /// The size of their names and values.
    pub bytes: u64,
    /// Their number.
    pub keys: u64,
    /// The prefix.
    pub prefix: Vec<u8>,
}

/// Returns the first few folders that a key is in, the outermost first.
pub fn folders(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    const DEPTH: usize = 6;
    (0..key.len()).filter(|&at| key[at] == b'/').take(DEPTH).map(|at| &key[..=at])
}
