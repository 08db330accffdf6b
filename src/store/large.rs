//! The steps of a read that takes the value from the local state, and all else from the leader.
//!
//! The answer is the leader's, with the leader's consistency: a key has the same value on all
//! servers that have it at the same version.

use crate::keys::sizes;
use crate::{Answer, Item, Listed, Listing, Query, Store};

/// The size in bytes from which a value no longer fits into one packet with its reply.
const LONG: usize = 1024;

/// Returns a query whose page has the key without its value, if it exists. Leaders of all releases
/// know it.
#[must_use]
pub fn without_value(key: &[u8]) -> Query {
    let (prefix, start, separator) = (key.to_vec(), None, None);
    Query::List(Listing { prefix, start, limit: 1, max_bytes: 0, separator, values: false })
}

/// Completes the leader's page with this server's value, if both are of the same put. `own` is
/// [`Store::value_of`] for a version. After `None`, the leader must be asked for the whole key.
pub fn joined(
    key: &[u8],
    page: Answer,
    own: impl FnOnce(u64) -> Option<Vec<u8>>,
) -> Option<Answer> {
    let Answer::Page { mut items, .. } = page else { return None };
    match items.pop()? {
        // If the key is gone, the page may have a longer one that was put in the same entry.
        Listed::Key(item) if item.key == key => {
            let (value, changed) = (own(item.version)?, item.version);
            Some(Answer::Value { item: Some(Item { value, ..item }), changed })
        }
        _ => None,
    }
}

impl Store {
    /// Returns a copy of a key's value, if the key has this version. It may read the log, so the
    /// caller makes an [attempt](copycat_engine::machine::values::attempt).
    #[must_use]
    pub fn value_of(&self, key: &[u8], version: u64) -> Option<Vec<u8>> {
        let record = self.keys.get(key).filter(|record| record.version() == version)?;
        Some(self.values.reader().value(record).into_owned())
    }

    /// Returns whether a key's value is worth keeping off the link from the leader to a follower.
    #[must_use]
    pub fn has_long_value(&self, key: &[u8]) -> bool {
        self.keys.get(key).is_some_and(|record| record.value_len() >= LONG)
    }

    /// Returns whether a key has a value of 32 KiB or more. If no key has one, this costs nothing.
    #[must_use]
    pub fn has_large_value(&self, key: &[u8]) -> bool {
        self.sizes.large > 0 && self.keys.get(key).is_some_and(sizes::is_large)
    }
}
