//! The table that turns log time into wall-clock time.
//!
//! Each outage may leave log time further behind. Only a leader can measure that, so the members
//! pass the table on in their samples. It is in each frame's state, and so outlasts the hour.

use crate::json::TimeLag;

/// Maximum number of rows. The oldest ones give way.
const KEPT: usize = 64;
/// The change in milliseconds that is not worth a row.
const TOLERANCE: u64 = 500;

/// Adds rows to a table, which stays in the order of the log.
pub(super) fn merge(table: &mut Vec<TimeLag>, rows: impl IntoIterator<Item = TimeLag>) {
    table.extend(rows);
    table.sort_unstable_by_key(|row| (row.term, row.after_ms));
    table.dedup_by(|row, before| row.lag_ms.abs_diff(before.lag_ms) <= TOLERANCE);
    table.drain(..table.len().saturating_sub(KEPT));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(term: u64, lag_ms: i64) -> TimeLag {
        TimeLag { term, after_ms: term * 1000, lag_ms }
    }

    #[test]
    fn only_the_latest_changes_are_kept() {
        let mut table = vec![row(4, 75_010)];
        merge(&mut table, [row(1, 0), row(2, 3), row(3, 75_000)]);
        assert_eq!(table, [row(1, 0), row(3, 75_000)]);
        merge(&mut table, (5..100_u32).map(|term| row(term.into(), i64::from(term) * 1000)));
        assert_eq!((table.len(), table.last()), (KEPT, Some(&row(99, 99_000))));
    }
}
