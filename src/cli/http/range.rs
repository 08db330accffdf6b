//! Ranges of keys, as the flags `--prefix`, `--start` and `--end` give them.

use super::client::Query;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// The path of all keys.
pub(in crate::cli) const PATH: &str = "/v1/kv";

/// Returns the query parameters for the bounds that are given.
pub(in crate::cli) fn bounds([prefix, start, end]: [Option<OsString>; 3]) -> Query {
    let all = [("prefix", prefix), ("start", start), ("end", end)];
    all.into_iter().filter_map(|(name, key)| Some((name, key?.into_vec()))).collect()
}

/// Adds the empty prefix to bounds that have none, which makes a read of them a list.
pub(in crate::cli) fn listed(mut bounds: Query) -> Query {
    if bounds.iter().all(|(name, _)| *name != "prefix") {
        bounds.push(("prefix", Vec::new()));
    }
    bounds
}
