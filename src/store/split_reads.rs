//! The steps of a read that takes the value from the local state, and all else from the leader.
//!
//! The answer is the leader's, with the leader's consistency: a key has the same value on all
//! servers that have it at the same version.

use crate::{Answer, Item, Listed, Listing, Query};

/// Returns a query whose page has the key without its value, if it exists. Leaders of all releases
/// know it.
#[must_use]
pub fn without_value(key: &[u8]) -> Query {
    let prefix = key.to_vec();
    let start = None;
    let separator = None;
    Query::List(Listing { prefix, start, limit: 1, max_bytes: 0, separator, values: false })
}

/// Completes the leader's page with this server's value, if both are of the same put. `own` is
/// [`Store::value_of`](crate::Store::value_of) for a version. After `None`, the leader must be
/// asked for the whole key.
pub fn joined(
    key: &[u8],
    page: Answer,
    own: impl FnOnce(u64) -> Option<Vec<u8>>,
) -> Option<Answer> {
    let Answer::Page { mut items, .. } = page else { return None };
    match items.pop()? {
        // If the key is gone, the page may have a longer one that was put in the same entry.
        Listed::Key(item) if item.key == key => {
            let value = own(item.version)?;
            let changed = item.version;
            Some(Answer::Value { item: Some(Item { value, ..item }), changed })
        }
        _ => None,
    }
}
