//! Writing a snapshot on another thread.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use crate::disk::Disk;
use crate::error::WorkError;
use crate::log::Log;
use crate::log::compaction::remove_leftover;
use crate::mapping::discard;
use crate::snapshot::file::{BLOCK, Head, SnapshotFile, WRITING};
use crate::snapshot::resolver::Resolver;
use crate::snapshot::writer::Writer;
use crate::snapshot::{Snapshot, SnapshotState, YieldFn};

/// The source of a payload.
enum Payload {
    /// All bytes, and the number of those that are written.
    Bytes(Vec<u8>, usize),
    State(Box<dyn SnapshotState>),
}

/// The parts of a snapshot that are not written yet.
pub(crate) struct Contents {
    payload: Option<Payload>,
    /// The number of all references, and the indexes of the remaining ones.
    references: (usize, Box<dyn Iterator<Item = u64> + Send>),
}

impl From<Snapshot> for Contents {
    fn from(Snapshot { mut references, payload, .. }: Snapshot) -> Self {
        references.sort_unstable();
        references.dedup();
        let payload = Some(Payload::Bytes(payload, 0));
        Self { payload, references: (references.len(), Box::new(references.into_iter())) }
    }
}

impl From<Box<dyn SnapshotState>> for Contents {
    fn from(state: Box<dyn SnapshotState>) -> Self {
        Self { references: state.references(), payload: Some(Payload::State(state)) }
    }
}

/// Writes a snapshot to a temporary file. [`Storage::take_snapshot`](crate::Storage::take_snapshot)
/// creates it. Pass its result to [`Storage::snapshotted`](crate::Storage::snapshotted).
pub struct SnapshotJob {
    disk: Arc<dyn Disk>,
    /// The mutex is never locked. It makes the job `Sync`.
    contents: Mutex<Contents>,
    resolver: Resolver,
    index: u64,
    term: u64,
    time: u64,
    runs: Vec<(u64, u64)>,
    base: (u32, u32),
    epoch: u32,
    writer: Option<Writer>,
}

/// A complete snapshot that is not in effect yet; pass it to
/// [`Storage::snapshotted`](crate::Storage::snapshotted).
#[must_use = "the snapshot never counts before `snapshotted` is called"]
pub struct Written {
    pub(crate) file: SnapshotFile,
    pub(crate) epoch: u32,
}

impl std::fmt::Debug for SnapshotJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotJob").field("index", &self.index).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Written {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Written").field("info", &self.file.info()).finish_non_exhaustive()
    }
}

impl SnapshotJob {
    /// Creates a job. `term` is that of the snapshot's index, and `last` the snapshot before it.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        log: &Log,
        index: u64,
        term: u64,
        time: u64,
        contents: Contents,
        last: Option<Arc<SnapshotFile>>,
    ) -> Self {
        Self {
            resolver: Resolver::new(disk.clone(), log, index, last),
            disk,
            contents: Mutex::new(contents),
            index,
            term,
            time,
            runs: log.runs_through(index),
            base: log.base(),
            epoch: log.epoch(),
            writer: None,
        }
    }

    /// Writes the whole snapshot. Blocks, and may run on any thread.
    ///
    /// # Errors
    /// See [`SnapshotJob::step`].
    pub fn run(mut self) -> Result<Written, WorkError> {
        loop {
            if let Some(written) = self.step(usize::MAX)? {
                return Ok(written);
            }
        }
    }

    /// Runs a part of the job: reads or writes about `bytes` bytes, and at least one. The caller
    /// may wait as long as it likes between two steps. A [`SnapshotState`] is encoded in one step.
    ///
    /// # Errors
    /// [`WorkError::Missing`] if the snapshot refers to an entry that is not in the log, the damage
    /// of such an entry, or any I/O error. The job is then over, but its error must still be passed
    /// to [`Storage::snapshotted`](crate::Storage::snapshotted).
    pub fn step(&mut self, bytes: usize) -> Result<Option<Written>, WorkError> {
        self.step_yielding(bytes, &(Arc::new(|| true) as YieldFn))
    }

    /// Works like [`step`](Self::step), and calls `rest` now and then while a [`SnapshotState`] is
    /// encoded.
    ///
    /// # Errors
    /// Those of `step`, [`io::ErrorKind::Interrupted`] if `rest` ends the job, and
    /// [`io::ErrorKind::InvalidInput`] if the state does not have the size that it has announced.
    pub fn step_yielding(
        &mut self,
        bytes: usize,
        rest: &YieldFn,
    ) -> Result<Option<Written>, WorkError> {
        let writer = match self.writer.take() {
            Some(begun) => begun,
            None => self.create(rest)?,
        };
        self.write(writer, bytes.max(1), rest).inspect_err(|_| {
            // Free the space. If this fails, the next open deletes the file.
            let _ = self.disk.remove(WRITING);
        })
    }

    /// Allocates the whole file, so that a full disk is noticed before anything is written.
    fn create(&mut self, rest: &YieldFn) -> io::Result<Writer> {
        let contents = self.contents.get_mut().unwrap_or_else(PoisonError::into_inner);
        let size = match &mut contents.payload {
            Some(Payload::Bytes(bytes, _)) => bytes.len(),
            Some(Payload::State(state)) => state.measure(rest.clone()),
            None => return Err(io::Error::other("the job is over")),
        };
        let references = contents.references.0;
        let runs = self.runs.len();
        let head = Head::new(self.index, self.term, self.time, size, references, runs);
        remove_leftover(&*self.disk, WRITING)?;
        let file = self.disk.create(WRITING, head.info.size)?;
        Ok(Writer::new(file, Head { base: self.base, ..head }))
    }

    /// Writes about `left` bytes. The payload comes first, because a frozen state takes more
    /// memory the longer it lives.
    fn write(
        &mut self,
        mut writer: Writer,
        mut left: usize,
        rest: &YieldFn,
    ) -> Result<Option<Written>, WorkError> {
        let contents = self.contents.get_mut().unwrap_or_else(PoisonError::into_inner);
        match contents.payload.take() {
            Some(Payload::Bytes(bytes, done)) if done < bytes.len() => {
                let length = left.max(BLOCK).min(bytes.len() - done);
                writer.push(&bytes[done..][..length])?;
                contents.payload = Some(Payload::Bytes(bytes, done + length));
            }
            Some(Payload::Bytes(mut bytes, _)) => {
                discard(&mut bytes);
                writer.begin_tables(&self.runs)?;
            }
            Some(Payload::State(state)) => {
                writer = encode(state, writer, rest.clone())?;
                writer.begin_tables(&self.runs)?;
            }
            None => {}
        }
        while contents.payload.is_none() && self.resolver.prepare(&mut left) && left > 0 {
            let Some(index) = contents.references.1.next() else {
                let mut file = writer.finish()?;
                file.count_below(self.resolver.firsts());
                return Ok(Some(Written { file, epoch: self.epoch }));
            };
            let (reference, cost) = self.resolver.resolve(index)?;
            writer.push(&reference.encode())?;
            left = left.saturating_sub(cost);
        }
        self.writer = Some(writer);
        Ok(None)
    }
}

/// Lets a state write itself. That cannot be stopped, so its bytes are ignored after an error.
fn encode(state: Box<dyn SnapshotState>, writer: Writer, rest: YieldFn) -> io::Result<Writer> {
    let interrupted = || io::Error::from(io::ErrorKind::Interrupted);
    let result = Arc::new(Mutex::new(Ok(writer)));
    let shared = Arc::clone(&result);
    state.write(Box::new(move |bytes| {
        let mut result = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(writer) = &mut *result else { return };
        if let Err(error) = writer.push(bytes) {
            *result = Err(error);
        } else if !rest() {
            *result = Err(interrupted());
        }
    }));
    let mut result = result.lock().unwrap_or_else(PoisonError::into_inner);
    std::mem::replace(&mut *result, Err(interrupted()))
}
