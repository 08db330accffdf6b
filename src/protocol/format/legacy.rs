//! The meanings that earlier releases have hidden in numbers, names and ids.
//!
//! No other code knows these spellings, and no new one may be added.

use crate::{Index, Term};

/// Where settings lack their numbered fields, a limit on sessions that is a multiple of this prime
/// stands for `auto`.
pub(crate) const SESSION_STEP: u64 = 8191;

/// Returns whether a limit on sessions is the old spelling of `auto`.
pub(crate) fn is_auto(sessions: u64) -> bool {
    sessions > 0 && sessions.is_multiple_of(SESSION_STEP)
}

/// Returns the allowed feature level, and whether it is held, as one number. It stands where the
/// configurations of version 0.1.0 have a 0.
#[must_use]
pub fn pack_level(allowed: u32, held: bool) -> u32 {
    allowed.saturating_sub(1) * 2 + u32::from(held)
}

/// Reverses [`pack_level`].
#[must_use]
pub fn unpack_level(packed: u32) -> (u32, bool) {
    (packed / 2 + 1, packed % 2 == 1)
}

/// The beginning of a cluster. Its id says this at every level: an id never changes, and is all
/// that a restored server or a reserve member learns from the released messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founding {
    /// The index after which it began, if it was restored.
    pub restored_at: Option<Index>,
    /// The difference between the id of a session and the index of its registration.
    pub session_offset: u64,
}

/// The last bits of the id of a cluster with a session offset.
const OFFSET_MARK: u64 = 0x5e55_1075_0001;
const OFFSET_MASK: u64 = (1 << 48) - 1;

impl Founding {
    /// Offsets lie between this number and its double, so that session ids have ten digits.
    pub const LEAST_OFFSET: u64 = 1_000_000_000;

    /// Reads a cluster's id.
    #[must_use]
    pub fn of(cluster: u128) -> Self {
        let high = (cluster >> 64) as u64;
        #[allow(clippy::cast_possible_truncation)] // the lower half
        let low = cluster as u64;
        let offset = Self::LEAST_OFFSET + high % Self::LEAST_OFFSET;
        Self {
            restored_at: (low != 0 && low.is_multiple_of(2)).then_some(low >> 1),
            session_offset: if low & OFFSET_MASK == OFFSET_MARK { offset } else { 0 },
        }
    }

    /// Makes the id of a new cluster from random numbers. A restored cluster gets no offset, since
    /// its indexes are new anyway.
    #[must_use]
    pub fn id([high, low]: [u64; 2], restored_at: Option<Index>, has_offset: bool) -> u128 {
        let low = match restored_at {
            Some(index) => index << 1,
            None if has_offset => low & !OFFSET_MASK | OFFSET_MARK,
            None => low | 1,
        };
        u128::from(high) << 64 | u128::from(low)
    }
}

/// The term in the state of a restored snapshot. The real one is in the header of its file.
pub const RESTORED_TERM: Term = Term::MAX;

/// Returns the sessions that the name of a new one says it is within, which ends like
/// ` (within 61,64)`. The last eight count.
#[must_use]
pub fn outer_sessions(name: &str) -> Vec<u64> {
    let list = name.strip_suffix(')').and_then(|it| it.rsplit_once(" (within "));
    let within: Option<_> =
        list.and_then(|(_, ids)| ids.rsplit(',').take(8).map(|id| id.parse().ok()).collect());
    within.unwrap_or_default()
}

/// Returns the end of the name of a session that is opened within another.
#[must_use]
pub fn within(outer: u64) -> String {
    format!(" (within {outer})")
}

/// The bit in a snapshot's number of leases that says that etcd's alarms follow them.
const HAS_ALARMS: u64 = 1 << 63;

/// Splits that number of a snapshot below level 7.
#[must_use]
pub fn unpack_leases(packed: u64) -> (u64, bool) {
    (packed & !HAS_ALARMS, packed & HAS_ALARMS != 0)
}
