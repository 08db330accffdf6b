//! Loading the state from a snapshot, which takes seconds for a million keys.
//!
//! After an install, the executor is lent for that if the driver runs lent jobs. The log already
//! goes on behind the snapshot then, so this server appends, acknowledges and votes as usual.
//! Invariant: the applied index is below the snapshot's only while the executor is out for this.

use crate::Configuration;
use crate::consensus::{Engine, Event, Fatal, Output, decode};
use crate::machine::{Replica, SnapshotError, operation};
use crate::threads::Threads;
use copycat_protocol::Index;
use copycat_storage::{Corrupt, EntryRef};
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

impl Engine {
    /// Returns whether the state is being loaded on another thread.
    pub fn is_loading(&self) -> bool {
        !self.is_resident() && self.storage.snapshot().is_some_and(|it| it.index > self.applied())
    }

    /// Learns the configuration of the storage's snapshot, and replaces the state with its state:
    /// by a lent job if `lends`, or else at once.
    ///
    /// # Errors
    /// Returns an error if the snapshot cannot be read or refers to an entry that is not in the
    /// log.
    pub(in crate::consensus) fn become_snapshot(&mut self, lends: bool) -> Result<(), Fatal> {
        let Some(index) = self.storage.snapshot().map(|it| it.index) else { return Ok(()) };
        let length = self.storage.snapshot_prefix(LENGTH)?.try_into();
        let start = LENGTH + u32::from_le_bytes(length.map_err(|_| malformed(index))?) as usize;
        let front = decode(&self.storage.snapshot_prefix(start)?[LENGTH..]);
        let (entry, configuration): (Index, Configuration) = front.map_err(|_| malformed(index))?;
        self.configurations.complete(entry, &configuration);
        if let Some(before) = self.configurations.learn(entry, configuration) {
            // The recorded reason is only that of the last change.
            self.configurations_committed(&[(0, before)], Some("learned from a snapshot"));
        }
        let load = Load { index, start, threads: self.options.install_threads };
        // A source opens each segment again. Without descriptors for that, the driver must wait.
        match lends.then(|| self.storage.snapshot_source()) {
            Some(Ok(source)) => {
                self.installing.load = Some(self.lend_for_load(move |executor| {
                    load.run(executor, source.payload()?, |at, hint| source.referred(at, hint))
                }));
                return Ok(());
            }
            Some(Err(e)) => self.complain("it answers nobody while it loads a snapshot", e),
            None => {}
        }
        let (storage, executor) = (&self.storage, self.executor_slot.resident_mut());
        let executor = executor.expect("a state is replaced when it is here");
        load.run(executor, storage.snapshot_payload()?, |at, hint| storage.referred(at, hint))?;
        self.loaded();
        Ok(())
    }

    /// Records that the state is now that of the snapshot.
    pub(in crate::consensus) fn loaded(&mut self) {
        self.background.note_loaded(self.state().snapshot_size());
        self.outputs.push(Output::Event(Event::Installed { index: self.applied() }));
    }
}
