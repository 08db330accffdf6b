//! The ids of sessions: the index of the registration plus an offset that follows from the
//! cluster's id. A cluster that is rebuilt without a backup counts its indexes from 1 again, and
//! without the offset, the old clients would act in the sessions of the new ones.
//!
//! The offset is 0 in a cluster that was founded below feature level 6, and in a restored one,
//! whose indexes are new anyway.

/// The feature level from which members add the offset.
pub(crate) const LEVEL: u32 = 6;
/// The last bits of the id of a cluster with an offset. It is odd, so the cluster is not restored.
const MARK: u128 = 0x5e55_1075_0001;
const MARK_BITS: u32 = 48;
/// Offsets lie between this number and its double, so that ids have ten digits.
const LEAST: u64 = 1_000_000_000;

/// Turns the random id of a new cluster into one with an offset.
pub(crate) fn marked(cluster: u128) -> u128 {
    cluster >> MARK_BITS << MARK_BITS | MARK
}

/// Returns the offset of a cluster's session ids.
#[must_use]
pub fn offset_of(cluster: u128) -> u64 {
    if marked(cluster) == cluster { LEAST + (cluster >> 64) as u64 % LEAST } else { 0 }
}

/// Returns the index that a number stands for. Programs pass a session's id for the index of its
/// registration, which works for as long as the cluster's indexes are far below any id.
#[must_use]
pub fn as_index(number: u64, cluster: u128, applied: u64) -> u64 {
    number.checked_sub(offset_of(cluster)).filter(|_| applied < LEAST / 2).unwrap_or(number)
}
