//! The choice of the backups to delete, without clocks or I/O.

use super::name::Name;
use std::collections::BTreeSet;

const DAY_MS: u64 = 24 * 3600 * 1000;

/// The good backups of a cluster that stay at a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of the newest ones.
    pub newest: usize,
    /// The number of earlier days in UTC whose last backup stays too. Days without one do not
    /// count, so a wrong date empties nothing.
    pub days: u64,
}

impl Retention {
    /// Returns the backups to delete once `made` is verified, oldest first. Later ones neither go
    /// nor count, since another server may still be verifying them. A file that is not good counts
    /// for nothing, and goes when a good one in its place would.
    pub fn obsolete<E>(
        self,
        mut names: Vec<Name>,
        made: Name,
        mut is_good: impl FnMut(Name) -> Result<bool, E>,
    ) -> Result<Vec<Name>, E> {
        names.retain(|&name| made.supersedes(name));
        names.sort_unstable();
        if names.len() < self.newest {
            return Ok(Vec::new());
        }
        let day = |name: Name| name.time_ms / DAY_MS;
        let mut kept = 1;
        let mut days = BTreeSet::from([day(made)]);
        let mut obsolete = Vec::new();
        for name in names.into_iter().rev() {
            let is_daily = days.len() as u64 <= self.days && !days.contains(&day(name));
            if kept >= self.newest && !is_daily {
                obsolete.push(name);
            } else if is_good(name)? {
                kept += 1;
                days.insert(day(name));
            }
        }
        obsolete.reverse();
        Ok(obsolete)
    }
}

/// Returns the oldest backup before `last` that is not the last of its day, or else the oldest.
/// The names are in order.
pub(super) fn least_valuable(names: impl Iterator<Item = Name>, last: Name) -> Option<Name> {
    let all: Vec<_> = names.filter(|&name| last.supersedes(name)).chain([last]).collect();
    let pair = all.windows(2).min_by_key(|it| it[0].time_ms / DAY_MS != it[1].time_ms / DAY_MS)?;
    Some(pair[0])
}
