//! Imports: the state that a range of keys is to have.
//!
//! The state machine compares it with the keys, so the command follows from the request alone. No
//! other write can come between the comparison and the change, and a retry has the same bytes.

use super::{Command, Condition};
use crate::Index;
use crate::ranges::KeyRange;
use crate::store::Put;
use crate::store::history::Difference;
use crate::store::quotas::Exceeded;
use serde::{Deserialize, Serialize};

/// The keys of a document, and the rules for the others in its range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    /// The keys that it is about.
    pub range: KeyRange,
    /// A [`Command::Put`] for each key, in rising order. One whose condition is
    /// [`Condition::Absent`] leaves a key that exists as it is.
    pub puts: Vec<Command>,
    /// Delete the other keys in the range, except for ephemeral ones.
    pub prune: bool,
    /// Any change in the range after this index is an [`Obstacle`].
    pub unchanged_since: Option<Index>,
}

impl Import {
    /// Returns each put, with `true` if it only creates its key. It ends at an invalid one.
    pub fn each_put(&self) -> impl Iterator<Item = (Put<'_>, bool)> + Clone {
        self.puts.iter().map_while(|command| match command {
            Command::Put {
                key,
                value,
                content_type,
                ttl_ms,
                ephemeral: false,
                keep: false,
                condition: condition @ (Condition::Always | Condition::Absent),
            } => Some((
                Put { key, value, content_type, ttl_ms: *ttl_ms, ephemeral: false, keep: false },
                *condition == Condition::Absent,
            )),
            _ => None,
        })
    }

    /// Returns whether all puts are plain, in the range and in order.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let keys = self.each_put().map(|(put, _)| put.key);
        keys.clone().filter(|key| self.range.contains(key)).count() == self.puts.len()
            && keys.is_sorted_by(|a, b| a < b)
    }

    /// Returns whether one of its puts has this key.
    #[must_use]
    pub fn names(&self, key: &[u8]) -> bool {
        let order = |put: &Command| match put {
            Command::Put { key: own, .. } => own.as_slice().cmp(key),
            _ => std::cmp::Ordering::Less,
        };
        self.puts.binary_search_by(order).is_ok()
    }
}

/// The number of keys for each effect of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Imported {
    pub created: u64,
    pub changed: u64,
    pub deleted: u64,
    pub unchanged: u64,
}

/// The effect that an import would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The totals.
    pub imported: Imported,
    /// The quota that it would exceed.
    pub exceeded: Option<Exceeded>,
    /// The first differences in key order. The new side of each has no version yet.
    pub differences: Vec<Difference>,
    /// The key of the next difference, if there are more.
    pub next: Option<Vec<u8>>,
}

/// The reason why an import has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// A key has changed after [`Import::unchanged_since`].
    Changed {
        /// The key.
        key: Vec<u8>,
        /// The index of one such change.
        index: Index,
    },
    /// It is no longer known whether one has.
    Unproven {
        /// The oldest index for which that is always known.
        oldest: Index,
    },
    /// That index has not been applied.
    Future {
        /// The last applied index.
        latest: Index,
    },
    /// This key, which it would put, belongs to a session.
    Ephemeral(Vec<u8>),
    /// It would prune a range of more than [`WHOLE_KEYS`](crate::store::limits::WHOLE_KEYS).
    TooManyKeys,
}
