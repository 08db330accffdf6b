//! The state in a backup.

use crate::engine::machine::{access_and_time, renumber_state, restored, sessions_and_machine};
use crate::engine::{Configuration, Index, decode};
use crate::store::keys_in_snapshot;
use copycat_protocol::access::Token;
use std::sync::Arc;

/// The position of the payload length in a snapshot file. The payload is at the end of the file
/// (see `docs/file-format.md`).
const PAYLOAD: std::ops::Range<usize> = 40..48;

/// Counts of a backup of keys and locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The number of keys.
    pub keys: u64,
    /// The number of open sessions.
    pub sessions: u64,
}

/// Splits a snapshot's payload into the encoded configuration, which is prefixed with its length,
/// and the state.
pub(super) fn parts(payload: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = payload.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

fn payload(file: &[u8]) -> Option<&[u8]> {
    let length = u64::from_le_bytes(file.get(PAYLOAD)?.try_into().ok()?);
    let start = file.len().checked_sub(usize::try_from(length).ok()?)?;
    file.get(start..)
}

/// Returns the state in a snapshot file, as an executor writes it.
pub(super) fn state(file: &[u8]) -> Option<&[u8]> {
    parts(payload(file)?).map(|(_, state)| state)
}

/// Returns the configuration in a snapshot file.
pub(super) fn configuration_in(file: &[u8]) -> Option<Configuration> {
    decode::<(Index, _)>(parts(payload(file)?)?.0).ok().map(|(_, configuration)| configuration)
}

/// Returns the valid tokens in a snapshot file, if it needs any.
pub(super) fn tokens_in(file: &[u8]) -> Option<Vec<Arc<Token>>> {
    let (access, time) = access_and_time(state(file)?).filter(|it| it.0.is_enabled())?;
    Some(access.tokens().filter(|token| token.is_live(time)).cloned().collect())
}

/// Returns the cluster's id, if the beginning of a snapshot file of `size` bytes covers it.
pub(super) fn cluster_in(beginning: &[u8], size: u64) -> Option<u128> {
    let length = u64::from_le_bytes(beginning.get(PAYLOAD)?.try_into().ok()?);
    let start = usize::try_from(size.checked_sub(length)?).ok()?;
    let (encoded, _) = parts(beginning.get(start..)?)?;
    decode::<(Index, Configuration)>(encoded).ok().map(|(_, found)| found.cluster)
}

/// Returns a snapshot file with the same state at a higher index and marked as restored, if this
/// version reads it.
pub(super) fn renumbered(file: Vec<u8>, index: u64) -> Option<Vec<u8>> {
    copycat_storage::renumber_snapshot(file, index, |payload| {
        let start = payload.len() - parts(payload)?.1.len();
        renumber_state(payload, start, index)?;
        restored::mark(payload, start)
    })
}

/// Returns whether a start can read the state in a snapshot file. This does not cover the part that
/// the state machine wrote.
#[must_use]
pub fn has_state(file: &[u8]) -> bool {
    state(file).and_then(sessions_and_machine).is_some()
}

impl Contents {
    /// Counts the contents of a snapshot file. Returns `None` if it belongs to another state
    /// machine or an unknown version.
    pub(super) fn of(file: &[u8]) -> Option<Self> {
        let (sessions, machine) = sessions_and_machine(state(file)?)?;
        Some(Self { keys: keys_in_snapshot(machine?)?, sessions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::Executor;
    use crate::store::Store;

    #[test]
    fn state_of_an_unknown_version_is_not_read() {
        let (mut state, _) = Executor::new(Store::default()).freeze().write();
        let file = |state: &[u8]| {
            let (length, configuration) = (state.len() as u64 + 6, [2, 0, 0, 0, 7, 7]);
            [&[0; 40], &length.to_le_bytes()[..], &[0; 48], &configuration, state].concat()
        };
        assert!(has_state(&file(&state)));
        assert_eq!(Contents::of(&file(&state)), Some(Contents { keys: 0, sessions: 0 }));
        state[0] = 99;
        assert!(!has_state(&file(&state)) && !has_state(&[]));
    }
}
