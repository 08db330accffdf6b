//! Reads of the log that may have to wait for the disk. They run on other threads, so that they
//! delay neither heartbeats nor the entries that renew sessions.
//!
//! A query or a command first tries the system's cache. If that lacks a value, it steps aside until
//! a job has read it. A query is then answered from the state of *that* moment, so no answer mixes
//! two states. A command is logged only then, so that it does not hold up the entries behind it.
//!
//! Without [`Engine::read_elsewhere`](crate::Engine::read_elsewhere), all these reads wait on the
//! caller's thread.

use super::Log;
use crate::machine::values::{Fetched, Reading, Unread, Wanted};
use crate::message::SnapshotId;
use copycat_protocol::{Index, RequestId, ServerId};
use copycat_storage::{Entry, LogReader, SnapshotCheck, SnapshotInfo};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The time for which a reader that does not read keeps the files that compaction has replaced.
const PINNED_IDLE: Duration = Duration::from_secs(30);
/// The same for any reader.
const PINNED: Duration = Duration::from_secs(15 * 60);
/// The bytes that a scrub counts an entry as at least.
const PAGE: u64 = 4096;

/// The work of a [`ReadJob`].
#[derive(Clone, Debug)]
pub(crate) enum Read {
    /// Fetch the values of a query.
    Query {
        id: RequestId,
        wanted: Wanted,
        fetched: Fetched,
    },
    /// Bring those of a command into the cache.
    Command {
        id: RequestId,
        wanted: Wanted,
    },
    /// Fetch those of a leader's next upkeep.
    Upkeep(Wanted),
    /// Read entries for a member that fetches a snapshot.
    SnapshotEntries {
        to: ServerId,
        snapshot: SnapshotId,
        entries: Entries,
    },
    /// Bring those of a member that lags into the cache.
    Ahead {
        to: ServerId,
        first: Index,
        entries: Entries,
    },
    /// Check entries. The reader reports their damage.
    Scrub(Entries),
    ScrubSnapshot(SnapshotCheck),
}

/// The result of a [`Read`].
#[derive(Debug)]
pub(crate) enum ReadResult {
    Query { id: RequestId, is_bulk: bool, fetched: Fetched },
    Command { id: RequestId, is_bulk: bool, damaged: Option<Index> },
    Upkeep(Fetched),
    SnapshotEntries { to: ServerId, snapshot: SnapshotId, entries: Vec<Result<Entry, Unread>> },
    Ahead { to: ServerId, read: RangeInclusive<Index> },
    Scrub { last: Index, bytes: u64 },
    ScrubSnapshot { info: SnapshotInfo, is_intact: bool },
}

/// Some entries to read, up to a size in bytes.
#[derive(Clone, Debug)]
pub(crate) struct Entries {
    pub(crate) log: LogReader,
    pub(crate) indexes: Vec<Index>,
    pub(crate) bytes: usize,
}

impl Entries {
    /// Reads one entry after the other. Blocks.
    fn read(self) -> impl Iterator<Item = (Index, Result<Entry, Unread>)> {
        let Self { log, indexes, bytes: mut left } = self;
        indexes.into_iter().map_while(move |index| {
            let read = (left > 0).then(|| log.entry(index, true))?;
            left = left.saturating_sub(read.as_ref().map_or(0, |entry| entry.data.len()));
            Some((index, read))
        })
    }
}

/// Reads for another thread. Several may run at once, and end in any order.
#[derive(Debug)]
pub struct ReadJob(Read);

/// A [`ReadJob`] that has run.
#[derive(Debug)]
pub struct ReadDone(pub(crate) ReadResult);

impl ReadJob {
    /// Runs the job. Blocks for as long as the disk takes.
    #[must_use]
    pub fn run(self) -> ReadDone {
        ReadDone(match self.0 {
            Read::Query { id, wanted, mut fetched } => {
                let is_bulk = wanted.is_bulk();
                wanted.fetch(&mut fetched);
                ReadResult::Query { id, is_bulk, fetched }
            }
            Read::Command { id, wanted } => {
                ReadResult::Command { id, is_bulk: wanted.is_bulk(), damaged: wanted.warm() }
            }
            Read::Upkeep(wanted) => {
                let mut fetched = Fetched::default();
                wanted.fetch(&mut fetched);
                ReadResult::Upkeep(fetched)
            }
            Read::SnapshotEntries { to, snapshot, entries } => {
                let entries = entries.read().map(|(_, read)| read).collect();
                ReadResult::SnapshotEntries { to, snapshot, entries }
            }
            Read::Ahead { to, first, entries } => {
                // The sender meets any error again.
                let last = entries.read().last().map_or(first, |(last, _)| last);
                ReadResult::Ahead { to, read: first..=last }
            }
            Read::Scrub(entries) => {
                let mut last = 0;
                let mut bytes = 0;
                for (index, read) in entries.read() {
                    last = index;
                    bytes += read.map_or(0, |entry| entry.data.len() as u64).max(PAGE);
                }
                ReadResult::Scrub { last, bytes }
            }
            Read::ScrubSnapshot(check) => {
                ReadResult::ScrubSnapshot { info: check.info(), is_intact: check.run() }
            }
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Jobs {
    /// The reader of the log, if its disk has one.
    reader: Option<LogReader>,
    /// True if the driver runs jobs.
    is_enabled: bool,
    queue: VecDeque<Read>,
}

impl Jobs {
    pub(super) fn new(reader: Option<LogReader>) -> Self {
        Self { reader, is_enabled: false, queue: VecDeque::new() }
    }
}

impl Log {
    pub(crate) fn enable_jobs(&mut self) {
        self.jobs.is_enabled = true;
    }

    pub(crate) fn has_jobs_enabled(&self) -> bool {
        self.jobs.is_enabled
    }

    /// Returns the reader that all other threads share.
    pub(crate) fn shared_reader(&self) -> Option<&LogReader> {
        self.jobs.reader.as_ref()
    }

    /// Replaces that reader, after the storage has set its files aside.
    pub(crate) fn renew_reader(&mut self) {
        self.jobs.reader = self.storage.reader();
    }

    /// Returns that reader, if the driver runs jobs.
    pub(crate) fn job_reader(&self) -> Option<&LogReader> {
        self.shared_reader().filter(|_| self.jobs.is_enabled)
    }

    /// Returns that reader, and lets it see the entries through an index.
    pub(crate) fn reader_through(&mut self, index: Index) -> Option<LogReader> {
        self.storage.expose(index);
        self.jobs.reader.clone()
    }

    /// Returns the way in which the engine's thread reads values.
    pub(crate) fn reading<'a>(&self, fetched: Option<&'a mut Fetched>) -> Reading<'a> {
        if self.jobs.is_enabled { Reading::Cached(fetched) } else { Reading::Waiting }
    }

    pub(crate) fn read_in_background(&mut self, read: Read) {
        self.jobs.queue.push_back(read);
    }

    pub(crate) fn next_read_job(&mut self) -> Option<ReadJob> {
        self.jobs.queue.pop_front().map(ReadJob)
    }

    /// Closes the replaced files that readers have kept for too long, or `all` of them.
    pub(crate) fn close_replaced_files(&self, now: Duration, all: bool) {
        if all {
            self.storage.unpin(now, Duration::ZERO, Duration::ZERO);
        } else {
            self.storage.unpin(now, PINNED_IDLE, PINNED);
        }
    }
}
