//! The marks that a restore leaves in a snapshot and in the cluster's id. Every release reads both.

use copycat_protocol::codec::{Decoder, encode};
use copycat_protocol::{Index, Term};

/// The term in the state of a restored snapshot. The real one is in the header of its file.
pub(super) const TERM: Term = Term::MAX;
/// The maximum size of a state's version, index and term, in bytes.
pub const FRONT: usize = 19;

fn front(state: &[u8]) -> Option<(u8, Index, Term)> {
    Decoder::of_snapshot(state).take().ok()
}

/// Marks the state at the offset `start` as restored. Returns `None` if it is malformed.
pub fn mark(bytes: &mut Vec<u8>, start: usize) -> Option<()> {
    let old @ (version, index, _) = front(bytes.get(start..)?)?;
    bytes.splice(start..start + encode(&old).len(), encode(&(version, index, TERM)));
    Some(())
}

/// Returns whether a state is marked as restored. Its first [`FRONT`] bytes are enough.
#[must_use]
pub fn is_marked(state: &[u8]) -> bool {
    front(state).is_some_and(|(.., term)| term == TERM)
}

/// Returns the id of a new cluster. It is odd, unless the cluster is restored: then its lower half
/// is twice the index after which it begins, so that every member knows that index for good.
#[must_use]
pub fn cluster_id([high, low]: [u64; 2], restored_at: Option<Index>) -> u128 {
    u128::from(high) << 64 | u128::from(restored_at.map_or(low | 1, |index| index << 1))
}

/// Returns the index after which a cluster began, if it was restored.
#[must_use]
pub fn index_of(cluster: u128) -> Option<Index> {
    let low = u64::try_from(cluster & u128::from(u64::MAX)).ok()?;
    (low != 0 && low.is_multiple_of(2)).then_some(low >> 1)
}
