//! The check of a server's first snapshot. Until there is one, the log has every entry, so a
//! machine that cannot read what it writes has lost nothing yet.

use crate::consensus::{Engine, Fatal};
use crate::machine::operation;
use crate::threads::ONE_THREAD;
use copycat_storage::Snapshot;

impl Engine {
    pub(super) fn checks_next_snapshot(&self) -> bool {
        self.machine.checks_first_snapshot && self.storage.snapshot().is_none()
    }

    /// Loads a snapshot into a new machine.
    pub(super) fn read_back(&self, snapshot: &Snapshot) -> Result<(), Fatal> {
        let (length, rest) = snapshot.payload.split_first_chunk().expect("it has a configuration");
        let state = &rest[u32::from_le_bytes(*length) as usize..];
        let storage = &self.storage;
        let resolve = |index| operation(&storage.get(index).ok()??);
        let loaded = self.machine.create(None).install_on(ONE_THREAD, state, &resolve);
        loaded.map_err(|error| {
            let why = format!(
                "the state machine does not read its own snapshot ({error}); the log is whole, so \
                 correct its `freeze` or `install`, and start the server again"
            );
            Fatal::Snapshot(snapshot.index, why)
        })
    }
}
