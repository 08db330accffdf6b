//! Jobs that an engine has run on another thread.

use crate::machine::FrozenExecutor;
use copycat_protocol::codec::Encoder;
use copycat_storage::{
    Compacted, CompactionJob, InstallError, Sink, Snapshot, SnapshotJob, SnapshotState, StageJob,
    Staged, WorkError, Written, YieldFn,
};
use std::io::ErrorKind::Interrupted;
use std::sync::Arc;

/// Returns the beginning of a snapshot's payload: the encoded configuration, after its length.
fn front(configuration: &[u8]) -> Vec<u8> {
    let length = u32::try_from(configuration.len()).unwrap_or(u32::MAX).to_le_bytes();
    [&length, configuration].concat()
}

/// A frozen state that is encoded directly into its file.
pub(super) struct Streamed {
    front: Vec<u8>,
    frozen: FrozenExecutor,
    /// The size of the machine's part in bytes, once it is measured.
    machine: Option<usize>,
}

impl Streamed {
    pub(super) fn new(frozen: FrozenExecutor, configuration: &[u8]) -> Self {
        Self { front: front(configuration), frozen, machine: None }
    }
}

impl SnapshotState for Streamed {
    fn references(&self) -> (usize, Box<dyn Iterator<Item = u64> + Send>) {
        self.frozen.held()
    }

    fn measure(&mut self, rest: YieldFn) -> usize {
        let (all, machine) = self.frozen.measure(move || _ = rest());
        self.machine = Some(machine);
        self.front.len() + all
    }

    fn write(self: Box<Self>, sink: Sink) {
        let mut to = Encoder::streaming(sink);
        to.put_raw(&self.front);
        self.frozen.encode(to, self.machine).finish();
    }
}

/// A job for another thread. Only one runs at a time, and its result is returned as
/// [`Input::Worked`](crate::Input::Worked).
#[allow(clippy::large_enum_variant)] // there is only one at a time
pub enum Work {
    /// Encode the frozen state in memory, after the encoded configuration. Only a machine whose
    /// size cannot be measured needs this; see [`Frozen::write`](crate::machine::Frozen::write).
    Write {
        /// The frozen state.
        frozen: Box<FrozenExecutor>,
        /// The encoded configuration.
        configuration: Vec<u8>,
        /// Log time of the state, in milliseconds.
        time: u64,
        /// The expected size in bytes. A buffer that grows would be copied without a rest.
        size: usize,
    },
    /// Write a snapshot.
    Snapshot(SnapshotJob),
    /// Rewrite segments without the entries that are no longer needed.
    Compact(CompactionJob),
    /// Make a snapshot from another server durable.
    Stage(StageJob),
}

/// The result of a [`Work`] job.
pub enum Worked {
    /// The contents of a snapshot.
    Written(Snapshot),
    /// A snapshot was written, or writing it failed.
    Snapshot(Result<Written, WorkError>),
    /// A compaction has ended.
    Compacted(Compacted),
    /// A snapshot from another server was made durable, or this failed.
    Staged(Result<Staged, InstallError>),
}

impl std::fmt::Debug for Work {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Write { .. } => "Write",
            Self::Snapshot(_) => "Snapshot",
            Self::Compact(_) => "Compact",
            Self::Stage(_) => "Stage",
        })
    }
}

impl std::fmt::Debug for Worked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Written(_) => "Written",
            Self::Snapshot(_) => "Snapshot",
            Self::Compacted(_) => "Compacted",
            Self::Staged(_) => "Staged",
        })
    }
}

impl Work {
    /// Runs the job and blocks until it is done. Calls `rest` after each slice of `slice` bytes.
    /// `rest` may sleep, to leave the disk to flushes. If it returns false, the job is dropped and
    /// `None` is returned, and the engine cannot be used any further. (Encoding the state is never
    /// dropped.)
    pub fn run(
        self,
        slice: usize,
        rest: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Option<Worked> {
        let rest: YieldFn = Arc::new(rest);
        Some(match self {
            Self::Write { frozen, configuration, time, size } => {
                let index = frozen.index();
                let mut front = front(&configuration);
                front.reserve(size);
                let (payload, references) =
                    frozen.write_with(Encoder::with_yield(front, move || _ = rest()));
                Worked::Written(Snapshot { index, time, references, payload })
            }
            Self::Snapshot(mut job) => loop {
                match job.step_yielding(slice, &rest) {
                    Ok(None) if rest() => {}
                    Ok(None) => return None,
                    Ok(Some(written)) => break Worked::Snapshot(Ok(written)),
                    Err(WorkError::Io(e)) if e.kind() == Interrupted && !rest() => return None,
                    Err(e) => break Worked::Snapshot(Err(e)),
                }
            },
            Self::Compact(mut job) => loop {
                match job.step(slice) {
                    // The old files of a large log must not all wait for the end.
                    Ok(false) if job.is_major() && job.can_pause() => {
                        break Worked::Compacted(job.pause());
                    }
                    Ok(false) if rest() => {}
                    Ok(false) => return None,
                    Ok(true) => break Worked::Compacted(job.finish()),
                    Err(e) => break Worked::Compacted(job.fail(e)),
                }
            },
            Self::Stage(job) => Worked::Staged(job.run()),
        })
    }
}
