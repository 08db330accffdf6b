//! The tokens in use that are about to expire. `doctor`, the dashboard and an alert warn of them.

use crate::access_cache::AccessCache;
use crate::clock;
use copycat_protocol::access::Token;
use std::collections::BTreeMap;

/// The milliseconds before its end from which a token is reported, and for which a use counts.
const NOTICE: u64 = 7 * 24 * 3600 * 1000;

/// Returns whether a token is one of them at a log time and a Unix time.
#[must_use]
pub fn is_expiring(token: &Token, last_use: Option<u64>, time: u64, now: u64) -> bool {
    token.end.is_some_and(|end| (time + 1..time + NOTICE).contains(&end))
        && last_use.is_some_and(|at| now < at + NOTICE)
}

/// Returns their names and the milliseconds that each has left, the first to end first. This
/// server knows the uses at other members from the log.
pub(super) fn expiring_tokens(access_cache: &AccessCache) -> Vec<(String, u64)> {
    let (access, time) = access_cache.table();
    let now = clock::wall_ms();
    let own = BTreeMap::from_iter(access_cache.uses(now));
    let mut all = Vec::from_iter(access.tokens().filter_map(|token| {
        let last_use = own.get(&token.id).copied().max(access.last_use(token.id));
        let end = token.end.filter(|_| is_expiring(token, last_use, time, now))?;
        Some((token.name.to_string(), end - time))
    }));
    // Several tokens may have one name.
    all.sort_unstable();
    all.dedup_by(|later, first| later.0 == first.0);
    all.sort_by_key(|&(_, left)| left);
    all
}
