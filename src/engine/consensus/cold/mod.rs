//! Reads of the log that may have to wait for the disk. They run on other threads, so that they
//! delay neither heartbeats nor the entries that renew sessions.
//!
//! A query or a command first tries the system's cache. If that lacks a value, it steps aside until
//! a job has read it. A query is then answered from the state of *that* moment, so no answer mixes
//! two states. A command is logged only then, so that it does not hold up the entries behind it.
//!
//! Without [`Engine::read_elsewhere`], all these reads wait on the caller's thread.

mod lagging;
mod scrub;

use super::{Engine, Fatal};
use crate::machine::values::{Fetched, Reading, Unread, Wanted};
use crate::message::SnapshotId;
use copycat_protocol::{Index, Now, RequestId, ServerId};
use copycat_storage::{Entry, LogReader, SnapshotCheck, SnapshotInfo};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The time for which readers keep the files that compaction has replaced: without a read, and at
/// all.
const PINNED: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(15 * 60)];

/// The work of a [`ReadJob`].
#[derive(Clone, Debug)]
pub(super) enum Order {
    /// Fetch the values of a query.
    Query(RequestId, Wanted, Fetched),
    /// Bring those of a command into the cache.
    Command(RequestId, Wanted),
    Upkeep(Wanted),
    /// Read entries for a member that fetches a snapshot.
    Pieces(ServerId, SnapshotId, Entries),
    /// Bring those of a member that lags into the cache, from an index on.
    Lagging(ServerId, Index, Entries),
    Scrub(Entries),
    ScrubSnapshot(SnapshotCheck),
}

/// Some entries to read, up to a size in bytes.
#[derive(Clone, Debug)]
pub(super) struct Entries {
    pub(super) log: LogReader,
    pub(super) indexes: Vec<Index>,
    pub(super) bytes: usize,
}

impl Entries {
    /// Reads one entry after the other. Blocks.
    pub(super) fn read(self) -> impl Iterator<Item = (Index, Result<Entry, Unread>)> {
        let Self { log, indexes, bytes: mut left } = self;
        indexes.into_iter().map_while(move |index| {
            let read = (left > 0).then(|| log.entry(index, true))?;
            left = left.saturating_sub(read.as_ref().map_or(0, |entry| entry.data.len()));
            Some((index, read))
        })
    }
}

/// The result of an [`Order`].
#[derive(Debug)]
enum Done {
    /// The request, whether it was in bulk, and its values.
    Query(RequestId, bool, Fetched),
    /// The same, and the index of a damaged value.
    Command(RequestId, bool, Option<Index>),
    Upkeep(Fetched),
    Pieces(ServerId, SnapshotId, Vec<Result<Entry, Unread>>),
    Lagging(ServerId, RangeInclusive<Index>),
    /// The last index that was read, and the cost of all in bytes.
    Scrub(Index, u64),
    /// The snapshot, and whether it is intact.
    ScrubSnapshot(SnapshotInfo, bool),
}

/// Reads for another thread. Several may run at once, and end in any order.
#[derive(Debug)]
pub struct ReadJob(Order);

/// A [`ReadJob`] that has run.
#[derive(Debug)]
pub struct ReadDone(Done);

impl ReadJob {
    /// Runs the job. Blocks for as long as the disk takes.
    #[must_use]
    pub fn run(self) -> ReadDone {
        ReadDone(match self.0 {
            Order::Query(id, wanted, mut fetched) => {
                let is_bulk = wanted.is_bulk();
                wanted.fetch(&mut fetched);
                Done::Query(id, is_bulk, fetched)
            }
            Order::Command(id, wanted) => Done::Command(id, wanted.is_bulk(), wanted.warm()),
            Order::Upkeep(wanted) => {
                let mut fetched = Fetched::default();
                wanted.fetch(&mut fetched);
                Done::Upkeep(fetched)
            }
            Order::Pieces(to, snapshot, entries) => {
                Done::Pieces(to, snapshot, entries.read().map(|(_, read)| read).collect())
            }
            Order::Lagging(to, first, entries) => Done::Lagging(to, lagging::run(first, entries)),
            Order::Scrub(entries) => {
                let (last, bytes) = scrub::run(entries);
                Done::Scrub(last, bytes)
            }
            Order::ScrubSnapshot(check) => Done::ScrubSnapshot(check.info(), check.run()),
        })
    }
}

/// The reads of an engine.
#[derive(Clone, Debug, Default)]
pub(super) struct Cold {
    /// The reader of the log, if its disk has one.
    pub(super) log: Option<LogReader>,
    /// True if the driver runs jobs.
    is_on: bool,
    pub(super) orders: VecDeque<Order>,
    /// The values for the next upkeep. `None` while a job reads them.
    pub(super) upkeep: Option<Fetched>,
    /// The last entry that was left to another thread for its values.
    pub(super) lent: Index,
    /// The time of the next look at the files that readers keep.
    at: Duration,
    scrub: scrub::Scrub,
    warmed: lagging::Warmed,
}

impl Cold {
    pub(super) fn new(log: Option<LogReader>) -> Self {
        Self { log, upkeep: Some(Fetched::default()), ..Self::default() }
    }

    /// Returns the reader of the log, if jobs may use it.
    pub(super) fn elsewhere(&self) -> Option<&LogReader> {
        self.log.as_ref().filter(|_| self.is_on)
    }

    /// Returns the way in which this thread reads values.
    pub(super) fn reading<'a>(&self, fetched: Option<&'a mut Fetched>) -> Reading<'a> {
        if self.is_on { Reading::Cached(fetched) } else { Reading::Waiting }
    }
}

impl From<Unread> for Fatal {
    fn from(why: Unread) -> Self {
        match why {
            Unread::Damaged(damage) => Self::Corrupt(damage),
            Unread::Gone(index) => Self::Missing(index),
            _ => unreachable!("a read that may wait is not cold, and a lost value is withheld"),
        }
    }
}

impl Engine {
    /// Leaves the reads that wait for the disk to [`read_job`](Self::read_job), and checks the held
    /// entries in the background. The driver must also run the jobs of [`lend`](Self::lend).
    pub fn read_elsewhere(&mut self) {
        self.cold.is_on = true;
    }

    /// Returns the next job. Its result belongs to [`has_read`](Self::has_read).
    pub fn read_job(&mut self) -> Option<ReadJob> {
        self.cold.orders.pop_front().map(ReadJob)
    }

    /// Takes the result of a job. Call [`poll`](Self::poll) afterwards.
    pub fn has_read(&mut self, now: Now, done: ReadDone) {
        match done.0 {
            Done::Query(id, is_bulk, fetched) => self.fetched(id, is_bulk, fetched),
            Done::Command(id, is_bulk, damaged) => self.warmed(now, id, is_bulk, damaged),
            Done::Upkeep(fetched) => self.cold.upkeep = Some(fetched),
            Done::Pieces(to, snapshot, entries) => self.send_pieces(now, to, snapshot, entries),
            Done::Lagging(to, read) => drop(self.cold.warmed.insert(to, Some(read))),
            Done::Scrub(last, bytes) => self.cold.scrub.note_read(now.monotonic, last, bytes),
            Done::ScrubSnapshot(info, is_intact) => self.scrubbed_snapshot(now, info, is_intact),
        }
    }

    /// Returns a reader of all committed entries, for another thread.
    pub fn committed_entries(&mut self) -> Option<LogReader> {
        self.storage.expose(self.commit);
        self.cold.log.clone()
    }

    /// Once per heartbeat interval, closes the files that readers have kept for too long, and goes
    /// on with the check of the log.
    pub(super) fn tend_log(&mut self, now: Now) {
        if now.monotonic >= self.cold.at {
            self.cold.at = now.monotonic + self.heartbeat_interval();
            let is_short = self.room.is_full || self.is_pressed() || self.is_clearing();
            self.unpin(now.monotonic, is_short);
            self.scrub(now.monotonic);
        }
    }

    /// Closes the replaced files that readers have kept for too long, or `all` of them.
    pub(super) fn unpin(&self, now: Duration, all: bool) {
        let [idle, most] = if all { Default::default() } else { PINNED };
        self.storage.unpin(now, idle, most);
    }
}
