//! Reading and writing the state of a state machine in a snapshot.

use super::commit::Held;
use super::held_entries::HeldEntries;
use super::{Codec, StateMachine};
use crate::sessions::Keyed;
use crate::threads::{ONE_THREAD, Threads};
use copycat_protocol::Index;
use copycat_protocol::bounded_decoder;
use copycat_protocol::codec::{Encoder, config};
use copycat_protocol::{DecodeError, Kind};
use copycat_storage::EntryRef;
use serde::{Deserialize, Serialize};
use std::sync::{Mutex, PoisonError};
use thiserror::Error;

/// A frozen copy of a state machine. It is written on another thread than the one that applies
/// entries.
pub trait Frozen: Send {
    /// Writes the state. A server first calls this to measure the snapshot, and then
    /// [`write_and_drop`](Self::write_and_drop) to fill its file. If the two sizes differ, it
    /// builds its snapshots in memory instead.
    fn write(&self, writer: &mut SnapshotWriter);

    /// Writes the same bytes as [`write`](Self::write), and drops the state. A server's writer
    /// rests now and then, so a large state can drop each part once it is written, instead of
    /// keeping a processor busy at the end.
    fn write_and_drop(self: Box<Self>, writer: &mut SnapshotWriter) {
        self.write(writer);
    }
}

/// The reason why a snapshot could not be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The state machine does not implement `install`.
    #[error("this state machine reads no snapshots")]
    NotSupported,
    /// The snapshot was written by another version of this program.
    #[error("a snapshot of version {0}, which this program does not read")]
    Version(u8),
    /// The bytes are not what the machine expects.
    #[error("malformed snapshot: {0}")]
    Malformed(String),
    /// A referenced entry is not in the log.
    #[error(
        "the snapshot refers to entry {0}, which is not in the log: bring back log and snapshot of \
         the same server and time"
    )]
    Missing(Index),
}

impl From<DecodeError> for SnapshotError {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error.to_string())
    }
}

/// A writer for a state machine's state. A value that a held entry carries can be written as a
/// reference to that entry.
#[derive(Default)]
pub struct SnapshotWriter {
    to: Encoder,
    references: Vec<Index>,
    purpose: Purpose,
}

/// The use of a writer, which decides what becomes of the references.
#[derive(Default)]
enum Purpose {
    /// They are collected for the caller.
    #[default]
    Standalone,
    /// They are ignored.
    Unchecked,
    /// They must be among these held entries.
    Snapshot(HeldEntries),
}

impl std::fmt::Debug for SnapshotWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotWriter").field("to", &self.to).finish_non_exhaustive()
    }
}

impl SnapshotWriter {
    /// Creates an empty writer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a machine to an encoder, and returns that.
    ///
    /// # Panics
    /// If the machine refers to an entry that is not among the `held` ones.
    pub(super) fn write_machine(
        to: Encoder,
        machine: Box<dyn Frozen>,
        held: Option<&HeldEntries>,
    ) -> Encoder {
        let purpose = held.cloned().map_or(Purpose::Unchecked, Purpose::Snapshot);
        let mut writer = Self { to, purpose, ..Self::new() };
        machine.write_and_drop(&mut writer);
        writer.to
    }

    /// Appends a machine to an encoder that counts, and returns that.
    pub(super) fn measure_machine(to: Encoder, machine: &dyn Frozen) -> Encoder {
        let mut writer = Self { to, purpose: Purpose::Unchecked, ..Self::new() };
        machine.write(&mut writer);
        writer.to
    }

    /// Writes a value in the format of [`Bincode`](super::Bincode), whatever the machine's codec.
    ///
    /// That has no names and no types. It cannot read back a `serde_json::Value`, or a type with
    /// serde's `tag`, `untagged`, `flatten` or `skip_serializing_if`, and a new field makes old
    /// snapshots unreadable. Write such a value as the bytes of another codec. Each level of a
    /// recursive type takes stack, so write a tree of unbounded depth node by node.
    ///
    /// # Panics
    /// If the value's `Serialize` implementation fails.
    pub fn write<T: Serialize>(&mut self, value: &T) {
        bincode::serde::encode_into_std_write(value, &mut self.to, config())
            .expect("a value that can be serialized");
    }

    /// Writes a reference to a held entry instead of the data that it carries.
    ///
    /// # Panics
    /// If a server writes a snapshot, and the machine does not hold the entry.
    pub fn write_reference(&mut self, held: &Held) {
        match &self.purpose {
            Purpose::Standalone => self.references.push(held.index),
            Purpose::Unchecked => {}
            Purpose::Snapshot(live) => assert!(
                live.has(held.index),
                "the machine refers to entry {}, which it does not hold",
                held.index
            ),
        }
        self.write(&held.index);
    }

    /// Returns the written bytes and the indexes of the referenced entries.
    #[must_use]
    pub fn finish(self) -> (Vec<u8>, Vec<Index>) {
        (self.to.finish(), self.references)
    }
}

/// A function that returns the operation of the entry at an index.
pub type Resolve<'a> = dyn Fn(Index) -> Option<Vec<u8>> + Sync + 'a;

/// Returns the state machine's operation in an entry, or `None` if the entry has none.
#[must_use]
pub fn operation(entry: &EntryRef<'_>) -> Option<Vec<u8>> {
    operation_in(entry).map(Vec::from)
}

/// Works like [`operation`], without a copy.
pub(crate) fn operation_in<'a>(entry: &EntryRef<'a>) -> Option<&'a [u8]> {
    let entry = super::plain(entry);
    match Kind::from_byte(entry.kind)? {
        Kind::Command => Some(entry.data),
        Kind::KeyedCommand => Keyed::fields(entry.data).ok().map(|(_, operation, _)| operation),
        _ => None,
    }
}

/// A reader for a state machine's state. Values are read in the order in which they were written.
#[derive(Clone)]
pub struct SnapshotReader<'a> {
    bytes: &'a [u8],
    resolve: &'a Resolve<'a>,
    index: Index,
    threads: Threads,
    pub(super) is_restored: bool,
}

impl std::fmt::Debug for SnapshotReader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotReader").field("left", &self.bytes.len()).finish_non_exhaustive()
    }
}

impl<'a> SnapshotReader<'a> {
    /// Creates a reader that finds referenced entries with `resolve`.
    #[must_use]
    pub fn new(bytes: &'a [u8], resolve: &'a Resolve<'a>) -> Self {
        Self { bytes, resolve, index: 0, threads: ONE_THREAD, is_restored: false }
    }

    /// Sets the index at which the state was frozen: 0 by default.
    #[must_use]
    pub fn at(self, index: Index) -> Self {
        Self { index, ..self }
    }

    /// Sets the threads of [`in_parallel`](Self::in_parallel): the calling one by default.
    #[must_use]
    pub fn on(self, threads: Threads) -> Self {
        Self { threads, ..self }
    }

    /// Returns the index at which the state was frozen.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns whether this is the snapshot with which a restored or recovered cluster begins.
    /// Clients may have seen changes below its [`index`](Self::index) that it lacks.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.is_restored
    }

    /// Reads the next value, which may borrow its strings and byte strings.
    ///
    /// # Errors
    /// If the bytes do not encode a `T`.
    pub fn read<T: Deserialize<'a>>(&mut self) -> Result<T, SnapshotError> {
        let (value, rest) = bounded_decoder::take_trusted(self.bytes)?;
        self.bytes = rest;
        Ok(value)
    }

    /// Reads the next reference and returns the handle to its entry. [`resolve`](Self::resolve)
    /// returns the entry's command. It is best called in the order of the log and once per entry.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn read_reference(&mut self) -> Result<Held, SnapshotError> {
        Ok(Held { index: self.read()? })
    }

    /// Returns the command of a held entry as the machine's codec has encoded it.
    ///
    /// # Errors
    /// If the entry is not in the log.
    pub fn operation(&self, held: &Held) -> Result<Vec<u8>, SnapshotError> {
        (self.resolve)(held.index).ok_or(SnapshotError::Missing(held.index))
    }

    /// Returns the command of a held entry. `M` must be the machine that the snapshot belongs to.
    ///
    /// # Errors
    /// If the entry is not in the log, or its command does not belong to this machine.
    pub fn resolve<M: StateMachine>(&self, held: &Held) -> Result<M::Command, SnapshotError> {
        let bytes = self.operation(held)?;
        let malformed = || {
            SnapshotError::Malformed(format!(
                "entry {} is not a command of this state machine",
                held.index
            ))
        };
        M::Codec::decode(&bytes).ok_or_else(malformed)
    }

    /// Calls `work` for each job, on as many threads as the server has for that, and returns the
    /// results in the order of the jobs. A result must depend only on its job, because the calls
    /// have no order.
    ///
    /// # Panics
    /// If `work` panics.
    pub fn in_parallel<J: Send, R: Send>(
        &self,
        jobs: impl IntoIterator<Item = J, IntoIter: ExactSizeIterator + Send>,
        work: impl Fn(J) -> R + Sync,
    ) -> Vec<R> {
        let jobs = jobs.into_iter();
        let threads = if jobs.len() > 1 { self.threads } else { ONE_THREAD };
        let mut results: Vec<Option<R>> = (0..jobs.len()).map(|_| None).collect();
        {
            let open = Mutex::new(jobs.zip(&mut results));
            let next = || open.lock().unwrap_or_else(PoisonError::into_inner).next();
            threads(&|| {
                while let Some((job, result)) = next() {
                    *result = Some(work(job));
                }
            });
        }
        results.into_iter().map(|result| result.expect("a thread has done all jobs")).collect()
    }

    /// Returns the bytes that have not been read.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns a reader that goes on with an earlier [`rest`](Self::rest).
    #[must_use]
    pub fn resumed(&self, bytes: &'a [u8]) -> Self {
        Self { bytes, ..*self }
    }

    /// Checks that all bytes were read.
    pub(super) fn end(&self) -> Result<(), SnapshotError> {
        let left = self.bytes.len();
        if left == 0 {
            Ok(())
        } else {
            Err(SnapshotError::Malformed(format!("{left} trailing bytes")))
        }
    }
}
