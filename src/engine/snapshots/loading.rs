//! Loading the state from a snapshot, which takes seconds for a million keys.
//!
//! After an install, the executor is lent for that if the driver runs lent jobs. The log already
//! goes on behind the snapshot then, so this server appends, acknowledges and votes as usual.
//! Invariant: the applied index is below the snapshot's only while the executor is out for this.

use crate::apply::Applier;
use crate::fatal::Fatal;
use crate::machine::{MachineType, Replica, SnapshotError, operation};
use crate::raft::Raft;
use crate::threads::{ONE_THREAD, Threads};
use copycat_protocol::{Index, decode};
use copycat_storage::{Corrupt, EntryRef, Snapshot};
use std::cell::Cell;
use std::sync::OnceLock;

/// The number of bytes in which a payload begins with the size of its configuration.
const LENGTH: usize = 4;

thread_local! {
    /// The place among a snapshot's references at which this thread's next entry probably is. It
    /// saves a search, and has no other effect.
    static HINT: Cell<usize> = const { Cell::new(0) };
}

fn malformed(index: Index) -> Fatal {
    Fatal::Snapshot(index, "its format is not one that this version can read".into())
}

/// The parameters of a load.
#[derive(Clone, Copy)]
struct Load {
    /// The snapshot's index.
    index: Index,
    /// The offset of the executor's bytes in the payload.
    start: usize,
    threads: Threads,
}

impl Load {
    fn run<'a>(
        self,
        executor: &mut dyn Replica,
        payload: &[u8],
        referred: impl Fn(Index, &mut usize) -> Result<Option<EntryRef<'a>>, Corrupt> + Sync,
    ) -> Result<(), Fatal> {
        let state = payload.get(self.start..).ok_or_else(|| malformed(self.index))?;
        let damage = OnceLock::<Corrupt>::new();
        let resolve = |index| {
            let mut hint = HINT.get();
            let found = referred(index, &mut hint);
            HINT.set(hint);
            operation(&found.map_err(|corrupt| damage.set(corrupt)).ok()??)
        };
        let installed = executor.install_on(self.threads, state, &resolve);
        if let Some(corrupt) = damage.into_inner() {
            return Err(corrupt.into());
        }
        installed.map_err(|e| match e {
            SnapshotError::Malformed(why) => Fatal::Snapshot(self.index, why),
            e => Fatal::Snapshot(self.index, e.to_string()),
        })?;
        assert_eq!(executor.applied(), self.index, "the state is that of the snapshot's index");
        Ok(())
    }
}

/// Gives Raft the configuration of the log's snapshot, and replaces the state with its state: by a
/// lent job if `may_lend`, or else at once. Returns whether the state has been replaced.
///
/// # Errors
/// Returns an error if the snapshot cannot be read or refers to an entry that is not in the log.
pub(crate) fn load_snapshot(
    raft: &mut Raft,
    applier: &mut Applier,
    may_lend: bool,
) -> Result<bool, Fatal> {
    let Some(index) = raft.log.snapshot().map(|snapshot| snapshot.index) else { return Ok(false) };
    let length = raft.log.snapshot_prefix(LENGTH)?.try_into().map_err(|_| malformed(index))?;
    let start = LENGTH + u32::from_le_bytes(length) as usize;
    let front = decode(&raft.log.snapshot_prefix(start)?[LENGTH..]);
    let (configuration_index, configuration) = front.map_err(|_| malformed(index))?;
    raft.on_snapshot_configuration(configuration_index, configuration);
    let load = Load { index, start, threads: raft.options().install_threads };
    // A source opens each segment again. Without descriptors for that, the driver must wait.
    match may_lend.then(|| raft.log.snapshot_source()) {
        Some(Ok(source)) => {
            applier.load_elsewhere(raft, move |executor| {
                load.run(executor, source.payload()?, |at, hint| source.referred(at, hint))
            });
            return Ok(false);
        }
        Some(Err(error)) => {
            raft.outbox.warn_of("it answers nobody while it loads a snapshot", error);
        }
        None => {}
    }
    applier.load(raft, |executor, raft| {
        let storage = &*raft.log;
        load.run(executor, storage.snapshot_payload()?, |at, hint| storage.referred(at, hint))
    })?;
    Ok(true)
}

/// Checks that a new machine can load a snapshot.
pub(super) fn read_back(
    raft: &Raft,
    machine_type: &MachineType,
    snapshot: &Snapshot,
) -> Result<(), Fatal> {
    let (length, rest) = snapshot.payload.split_first_chunk().expect("it has a configuration");
    let state = &rest[u32::from_le_bytes(*length) as usize..];
    let storage = &*raft.log;
    let resolve = |index| operation(&storage.get(index).ok()??);
    machine_type.create(None).install_on(ONE_THREAD, state, &resolve).map_err(|error| {
        let why = format!(
            "the state machine does not read its own snapshot ({error}); the log is whole, so \
             correct its `freeze` or `install`, and start the server again"
        );
        Fatal::Snapshot(snapshot.index, why)
    })
}
