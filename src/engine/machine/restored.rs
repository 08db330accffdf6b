//! The mark that a restore leaves in a snapshot.

use copycat_protocol::codec::{Decoder, encode};
use copycat_protocol::format::legacy::RESTORED_TERM;
use copycat_protocol::{Index, Term};

/// The maximum size of a state's version, index and term, in bytes.
pub const FRONT: usize = 19;

fn front(state: &[u8]) -> Option<(u8, Index, Term)> {
    Decoder::of_snapshot(state).take().ok()
}

/// Marks the state at the offset `start` as restored. Returns `None` if it is malformed.
pub fn mark(bytes: &mut Vec<u8>, start: usize) -> Option<()> {
    let old @ (version, index, _) = front(bytes.get(start..)?)?;
    bytes.splice(start..start + encode(&old).len(), encode(&(version, index, RESTORED_TERM)));
    Some(())
}

/// Returns whether a state is marked as restored. Its first [`FRONT`] bytes are enough.
#[must_use]
pub fn is_marked(state: &[u8]) -> bool {
    front(state).is_some_and(|(.., term)| term == RESTORED_TERM)
}
