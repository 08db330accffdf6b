//! The ways in which the state of a machine survives a restart.

use super::{Frozen, SnapshotError, SnapshotReader, SnapshotWriter};
use serde::{Serialize, de::DeserializeOwned};
use serde_bytes::Bytes;

/// The way in which the state of the machine `M` survives a restart: see
/// [`StateMachine::PERSISTENCE`](super::StateMachine::PERSISTENCE).
pub struct Persistence<M>(Choice<M>);

enum Choice<M> {
    OwnSnapshots,
    HeldEntries,
    Serde {
        freeze: fn(&M) -> Box<dyn Frozen>,
        read: fn(&mut SnapshotReader<'_>) -> Result<M, SnapshotError>,
    },
}

impl<M> std::fmt::Debug for Persistence<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.0 {
            Choice::OwnSnapshots => "OWN_SNAPSHOTS",
            Choice::HeldEntries => "HELD_ENTRIES",
            Choice::Serde { .. } => "SERDE",
        })
    }
}

impl<M> Persistence<M> {
    /// The machine implements both [`freeze`](super::StateMachine::freeze) and
    /// [`install`](super::StateMachine::install).
    pub const OWN_SNAPSHOTS: Self = Self(Choice::OwnSnapshots);

    /// The machine is rebuilt from the entries that it [holds](super::Context::hold). The effect of
    /// every other entry is lost.
    pub const HELD_ENTRIES: Self = Self(Choice::HeldEntries);

    pub(super) const fn needs_own_code(self) -> bool {
        matches!(self.0, Choice::OwnSnapshots)
    }

    pub(super) fn freeze(self, machine: &M) -> Option<Box<dyn Frozen>> {
        if let Choice::Serde { freeze, .. } = self.0 { Some(freeze(machine)) } else { None }
    }

    pub(super) fn read(self, reader: &mut SnapshotReader<'_>) -> Result<M, SnapshotError> {
        let Choice::Serde { read, .. } = self.0 else { return Err(SnapshotError::NotSupported) };
        read(reader)
    }
}

impl<M: Clone + Serialize + DeserializeOwned + Send + 'static> Persistence<M> {
    /// A snapshot is a clone of the machine, in MessagePack with the names of its fields. So the
    /// state may gain fields with `#[serde(default)]`. Like JSON, the format reads `Some(None)` and
    /// `Some(())` as `None`.
    ///
    /// Applying entries waits for the clone. For a large state, use persistent collections, such as
    /// those of the crate `imbl`.
    pub const SERDE: Self = Self(Choice::Serde {
        freeze: |machine| Box::new(Cloned(machine.clone())),
        read: |reader| {
            let state = rmp_serde::from_slice(reader.read()?);
            state.map_err(|error| SnapshotError::Malformed(error.to_string()))
        },
    });
}

struct Cloned<M>(M);

impl<M: Serialize + Send> Frozen for Cloned<M> {
    fn write(&self, writer: &mut SnapshotWriter) {
        let state = rmp_serde::to_vec_named(&self.0).expect("the state can be serialized");
        writer.write(&Bytes::new(&state));
    }
}
