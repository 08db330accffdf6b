//! The ids of sessions: the index of the registration plus an offset that follows from the
//! cluster's id. A cluster that is rebuilt without a backup counts its indexes from 1 again, and
//! without the offset, the old clients would act in the sessions of the new ones.
//!
//! The offset is 0 in a cluster that was founded below feature level 6, and in a restored one,
//! whose indexes are new anyway.

use copycat_protocol::internal::legacy::Founding;

/// Returns the index that a number stands for. Programs pass a session's id for the index of its
/// registration, which works for as long as the cluster's indexes are far below any id.
#[must_use]
pub fn as_index(number: u64, cluster: u128, applied: u64) -> u64 {
    let index = number.checked_sub(Founding::of(cluster).session_offset);
    index.filter(|_| applied < Founding::LEAST_OFFSET / 2).unwrap_or(number)
}
