//! The ids of sessions: the index of the registration plus an offset that follows from the
//! cluster's id. A cluster that is rebuilt without a backup counts its indexes from 1 again, and
//! without the offset, the old clients would act in the sessions of the new ones.
//!
//! The offset is 0 in a cluster that was founded below feature level 6, and in a restored one,
//! whose indexes are new anyway.

use copycat_protocol::format::legacy::Founding;

/// Returns the index that a number stands for. Programs pass a session's id for the index of its
/// registration, which works until half a billion entries have followed that.
#[must_use]
pub fn as_index(number: u64, cluster: u128, applied: u64) -> u64 {
    let horizon = applied.saturating_add(Founding::LEAST_OFFSET / 2);
    let index = number.checked_sub(Founding::of(cluster).session_offset);
    index.filter(|&index| index < horizon && horizon < number).unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_indexes_stay_apart_in_an_old_cluster() {
        let cluster = Founding::id([7, 0], None, true);
        let offset = Founding::of(cluster).session_offset;
        for now in [9, offset, 5 * offset] {
            let found = [now, now + offset, u64::MAX].map(|it| as_index(it, cluster, now));
            assert_eq!(found, [now, now, u64::MAX]);
        }
    }
}
