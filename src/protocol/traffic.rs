//! The figures of `top`: the traffic of one server, and the sizes of folders.

use bincode::{Decode, Encode};

/// The kinds of things whose requests are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum SubjectKind {
    /// One key.
    Key,
    /// The prefix of a range of keys.
    Range,
    /// No server sends this. It keeps the numbers of the next variants.
    Retired,
    /// A caller's IP address.
    Address,
    /// A key that stands for those of a large request that were not taken.
    Picked,
    /// One lock.
    Lock,
    /// The name of the caller's token that has this id, or of a person who acts through it.
    Caller(u64),
}

/// A part of the traffic of one thing. The parts with the same name add up.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct Traffic {
    /// The kind of the thing.
    pub used: SubjectKind,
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
