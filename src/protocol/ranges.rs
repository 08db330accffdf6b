//! Ranges of keys, and the parameters of lists. These types are in the log and on the wire: their
//! fields never change.

use serde::{Deserialize, Serialize};

/// The keys that begin with a prefix and lie between two bounds. By default, all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    /// The prefix; empty for all keys.
    #[serde(with = "serde_bytes")]
    pub prefix: Vec<u8>,
    /// The lower bound, which belongs to the range; empty if there is none.
    #[serde(with = "serde_bytes")]
    pub start: Vec<u8>,
    /// The upper bound, which does not belong to the range.
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// Returns the keys that can be created below a prefix, with 20 digits of a 64-bit number.
    #[must_use]
    pub fn of_created(prefix: &[u8]) -> Self {
        let [start, end] = [b"0", b"2"].map(|digit| [prefix, digit].concat());
        Self { prefix: prefix.to_vec(), start, end: Some(end) }
    }

    /// Creates the range of all keys with this prefix.
    #[must_use]
    pub fn of_prefix(prefix: Vec<u8>) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Returns the bounds of the range.
    #[must_use]
    pub fn span(&self) -> Span {
        let first = (&self.prefix).max(&self.start).clone();
        let behind = behind(&self.prefix).into_iter().chain(self.end.clone()).min();
        Span { first, behind }
    }

    /// Creates the range that contains only this key.
    #[must_use]
    pub fn of_key(key: Vec<u8>) -> Self {
        Self { end: Some([key.as_slice(), &[0]].concat()), ..Self::of_prefix(key) }
    }

    /// Returns whether a key is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && key >= self.start.as_slice()
            && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Returns whether the range has no other bound than its prefix. Commands of the first feature
    /// level can then name it.
    #[must_use]
    pub fn is_prefix(&self) -> bool {
        self.start.is_empty() && self.end.is_none()
    }
}

/// Returns the first possible key after all keys with this prefix, or `None` if there can be none.
#[must_use]
pub fn behind(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&b| b != u8::MAX)?;
    let mut next = prefix[..=last].to_vec();
    next[last] += 1;
    Some(next)
}

/// The bounds of a range of keys. The end may lie before the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first possible key in the range.
    pub first: Vec<u8>,
    /// The first possible key behind the range, if there is one.
    pub behind: Option<Vec<u8>>,
}

impl Span {
    /// Returns whether a key lies within the bounds.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.first && self.behind.as_deref().is_none_or(|behind| key < behind)
    }
}

/// The parameters of a list of the keys in a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The range.
    pub range: KeyRange,
    /// The key at which the page begins: the `next` of the previous page.
    pub from: Option<Vec<u8>>,
    /// List the last key first.
    pub descending: bool,
    /// Maximum number of items.
    pub limit: u64,
    /// Maximum total size of the listed keys and values, in bytes. The first item is always
    /// included.
    pub max_bytes: u64,
    /// Keys that contain this separator after the prefix are folded into one
    /// [`Listed::Prefix`](crate::store::Listed::Prefix), which ends with the separator.
    pub separator: Option<Vec<u8>>,
    /// Include the values. They are empty otherwise.
    pub values: bool,
}
