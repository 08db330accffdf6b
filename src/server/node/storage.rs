//! This server's own storage: snapshots, compactions, backups, and reads of its log. Those reads
//! need no leader, and check no rights.

use super::interceptor::Interceptor;
use super::{Call, Node};
use crate::engine::Consistency;
use crate::engine::machine::Ask;
use crate::inbox::{Compaction, Event, MaintenanceRefusal, Segment};
use crate::node::Read;
use copycat_api::server::SegmentView;
use copycat_backup::Encoder;
use copycat_backup::without_history::TrimmedSnapshot;
use copycat_protocol::Refusal;
use copycat_protocol::access::ClusterRight;
use copycat_protocol::store::etcd::REPAIR;
use copycat_runtime as runtime;
use copycat_storage::{Entry, LogReader, SnapshotStream, Storage, Unread};
use futures_lite::stream::Boxed;
use futures_lite::{StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The usual number of snapshot or entry bytes in one chunk of a backup. A larger entry gets a
/// chunk of its own.
const CHUNK: usize = 256 * 1024;
/// The maximum number of entries in one chunk of a backup.
const CHUNK_ENTRIES: usize = 1024;
/// The time for which a snapshot waits for the leader, and then for the entries that it lacks.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The timeout for reading the log, which has to wait while the driver is busy.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot of this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTaken {
    /// True if the snapshot was taken now, false if there was an equally recent one.
    pub new: bool,
    /// True if it has all writes that were acknowledged before the request.
    pub caught_up: bool,
    /// The last entry that the snapshot covers.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Size of the snapshot file in bytes.
    pub bytes: u64,
    /// Number of log entries that the snapshot refers to.
    pub references: u64,
}

/// A backup that is being streamed.
pub struct Backup {
    /// The last entry that the backup covers.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The backup's bytes, in chunks of bounded size. Readers must be able to detect a truncated
    /// backup: nothing follows an error.
    pub chunks: Boxed<Result<Vec<u8>, Refusal>>,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("index", &self.index)
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

fn refused(refusal: MaintenanceRefusal) -> Refusal {
    match refusal {
        MaintenanceRefusal::Busy => Refusal::Overloaded(None),
        MaintenanceRefusal::Stateless => Refusal::Stateless,
        MaintenanceRefusal::Full => Refusal::StorageFull,
        MaintenanceRefusal::Failed => Refusal::Internal,
    }
}

/// The maximum numbers of indexes, entries and bytes that the driver reads in one step.
const STEP_INDEXES: u64 = 16 * 1024;
const STEP_ENTRIES: usize = 1000;
const STEP_BYTES: usize = 1024 * 1024;

/// Returns the highest index below `end` that has an entry. A restore leaves a billion without.
fn entry_below(storage: &Storage, mut end: u64) -> Option<u64> {
    let mut found = storage.next_entry(1).filter(|&first| first < end)?;
    while found + 1 < end {
        let middle = found.midpoint(end);
        match storage.next_entry(middle).filter(|&next| next < end) {
            Some(next) => found = next,
            None => end = middle,
        }
    }
    Some(found)
}

/// Returns the view of a log segment.
pub(super) fn segment(segment: &Segment) -> SegmentView {
    let Segment { info, live, pinned_by } = segment;
    SegmentView {
        file: info.file_name(),
        first_index: info.first,
        last_index: info.last,
        bytes: u64::from(info.bytes),
        sealed: info.sealed,
        live: *live as u64,
        released: info.released,
        tombstones: info.tombstones,
        holes: info.holes,
        generation: u64::from(info.version),
        pinned_by: pinned_by.map(String::from),
    }
}

impl Node {
    /// Compacts this server's log; with `major`, all of it. Fails with [`Refusal::Overloaded`]
    /// while other work of this kind is running.
    pub async fn compact(&self, major: bool, timeout: Duration) -> Result<Compaction, Refusal> {
        // The body may have arrived long after the caller was admitted.
        self.check(ClusterRight::Admin)?;
        self.ask_driver(timeout, |reply| Event::Compact { major, reply }).await?.map_err(refused)
    }

    /// Waits until this server has applied all writes that were acknowledged before the call.
    async fn catch_up(self: &Arc<Self>, timeout: Duration) -> Result<(), Refusal> {
        let ask = || Ask::Sessions { after: 0, limit: 1 };
        let read = Read { consistency: Consistency::Linearizable, index: 0, timeout };
        // The caller may have no other right than to take backups.
        let node = self.own().await;
        let index = node.query(ask(), read).await?.index;
        let own = Read { consistency: Consistency::Sequential, index, timeout };
        // A server that is far behind forwards the query.
        let is_own = node.query(ask(), own).await?.served_by == self.id();
        if is_own { Ok(()) } else { Err(Refusal::Timeout { maybe_applied: false }) }
    }

    /// Takes a snapshot of this server's state, unless there is an equally recent one. Fails with
    /// [`Refusal::Stateless`] if the server keeps no state.
    pub async fn take_snapshot(
        self: &Arc<Self>,
        timeout: Duration,
    ) -> Result<SnapshotTaken, Refusal> {
        let begun = Instant::now();
        // A server that is cut off must still be able to save what it has.
        let caught_up = self.catch_up(CATCH_UP.min(timeout / 4)).await;
        if let Err(why) = &caught_up {
            let id = self.id();
            tracing::warn!(
                "server {id}: the requested snapshot may lack the latest writes: {why}; take \
                 another when there is a leader"
            );
        }
        let timeout = timeout.saturating_sub(begun.elapsed());
        let taken = self
            .ask_driver(timeout, |reply| Event::TakeSnapshot { reply })
            .await?
            .map_err(refused)?;
        let info = taken.info;
        Ok(SnapshotTaken {
            new: taken.new,
            caught_up: caught_up.is_ok(),
            index: info.index,
            term: info.term,
            bytes: info.size,
            references: info.references,
        })
    }

    /// Returns a backup of this server's latest snapshot, or `None` if there is no snapshot yet.
    pub async fn backup(&self, timeout: Duration) -> Result<Option<Backup>, Refusal> {
        let stream = self.ask_driver(timeout, |reply| Event::Backup { reply }).await?;
        let Some((stream, log)) = stream else { return Ok(None) };
        let whole = stream.clone();
        let reader = log.clone();
        let has_keys = self.has_store;
        // One at a time, because it takes a core.
        let turn = self.common.picking.lock().await;
        let read = move |index| reader.entry(index, true).ok();
        let trimmed =
            runtime::spawn_blocking(move || TrimmedSnapshot::of(whole, &read, has_keys)).await;
        drop(turn);
        let trimmed = trimmed.map_err(|e| e.downcast().unwrap_or_else(|e| broken(&e)))?;
        let info = trimmed.info;
        let (encoder, first) = Encoder::begin(&info);
        let interceptor = self.interceptor.clone();
        let job = Job { log, stream, trimmed, encoder, position: 0, interceptor };
        let chunks = stream::unfold(Some(job), |job| async move {
            let job = job?;
            Some(match job.next_chunk().await {
                Ok((chunk, job)) => (Ok(chunk), job),
                Err(refusal) => (Err(refusal), None),
            })
        });
        let chunks = stream::once(Ok(first)).chain(chunks).boxed();
        Ok(Some(Backup { index: info.index, term: info.term, chunks }))
    }

    /// Returns up to `limit` entries of this server's own log, from index `from` on, including
    /// uncommitted ones. The first entry is always returned, further ones only up to `max_bytes` in
    /// total. The future is dropped when the request's time is over.
    pub async fn entries(
        &self,
        from: u64,
        limit: u64,
        max_bytes: u64,
    ) -> Result<Vec<Entry>, Refusal> {
        let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let from = self.index_of(from);
        let limit = size(limit);
        let bytes = size(max_bytes);
        let entries = self
            .ask_driver(LOG_TIMEOUT, |reply| Event::Entries { from, limit, bytes, reply })
            .await;
        entries?.map_err(|e| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })
    }

    /// Returns some entries of this server's own log from index `from` downwards, and the index to
    /// continue at, if there may be more.
    pub async fn entries_down(&self, from: u64) -> Result<(Vec<Entry>, Option<u64>), Refusal> {
        let from = self.index_of(from);
        let read = self.in_engine(Event::Inspect, LOG_TIMEOUT, move |engine| {
            let storage = engine.storage();
            let first = storage.next_entry(1).unwrap_or(u64::MAX);
            let mut at = from.min(storage.last_index());
            let mut found = Vec::new();
            let mut bytes = 0;
            let lowest = at.saturating_sub(STEP_INDEXES).max(first);
            while at >= lowest && found.len() < STEP_ENTRIES && bytes < STEP_BYTES {
                if let Some(entry) = storage.get(at).map_err(|e| e.to_string())? {
                    bytes += entry.data.len();
                    found.push(entry.to_owned());
                }
                at -= 1;
            }
            Ok((found, entry_below(storage, at + 1)))
        });
        read.await?.map_err(|e: String| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })
    }

    /// Returns the files of this server's log. The future is dropped when the request's time is
    /// over.
    pub async fn segments(&self) -> Result<Vec<SegmentView>, Refusal> {
        let segments = self.ask_driver(LOG_TIMEOUT, |reply| Event::Segments { reply }).await?;
        Ok(segments.iter().map(segment).collect())
    }
}

/// A backup in progress. While it exists, the log keeps the entries that it needs.
struct Job {
    log: LogReader,
    stream: SnapshotStream,
    encoder: Encoder,
    trimmed: TrimmedSnapshot,
    /// The number of the snapshot's references that are done.
    position: usize,
    interceptor: Interceptor,
}

impl Job {
    /// Returns the next chunk, and the job if there is more to do.
    async fn next_chunk(mut self) -> Result<(Vec<u8>, Option<Self>), Refusal> {
        self.interceptor.pass(Call::Chunk).await?;
        let mut of_snapshot = Vec::new();
        while of_snapshot.len() < CHUNK / 2
            && let Some(bytes) = self.trimmed.file.next()
        {
            of_snapshot.extend(bytes.map_err(|e| broken(&e))?);
            runtime::yield_now().await;
        }
        if !of_snapshot.is_empty() {
            return Ok((self.encoder.snapshot(&of_snapshot), Some(self)));
        }
        let mut pauses = REPAIR;
        loop {
            let entries;
            (entries, self) = runtime::read_disk(true, move || (self.entries(), self)).await;
            match entries? {
                Ok(chunk) if chunk.is_empty() => return Ok((self.encoder.end(), None)),
                Ok(chunk) => return Ok((chunk, Some(self))),
                Err(why) => runtime::sleep(pauses.next().ok_or_else(|| broken(&why))?).await,
            }
        }
    }

    /// Encodes the next entries, or returns why the first of them is not read. Blocks.
    fn entries(&mut self) -> Result<Result<Vec<u8>, Unread>, Refusal> {
        let mut chunk = Vec::new();
        let mut count = 0;
        while chunk.len() < CHUNK
            && count < CHUNK_ENTRIES
            && let Some(reference) = self.stream.reference(self.position)
        {
            if self.trimmed.needs(reference.index) {
                match self.log.entry(reference.index, true) {
                    Ok(entry) => chunk.extend(self.encoded(&entry)?),
                    Err(why) if count == 0 => return Ok(Err(why)),
                    Err(_) => break,
                }
                count += 1;
            }
            self.position += 1;
        }
        Ok(Ok(chunk))
    }

    /// Encodes the next entry. Returns an error if it is not the one that the snapshot refers to.
    fn encoded(&mut self, entry: &Entry) -> Result<Vec<u8>, Refusal> {
        let expected = self.stream.reference(self.position).map(|r| (r.index, r.term, r.digest));
        let found = entry.borrow();
        if expected != Some((found.index, found.term, found.digest())) {
            return Err(broken(&format!(
                "entry {} is not the one that the snapshot refers to",
                entry.index
            )));
        }
        Ok(self.encoder.entry(self.trimmed.thinned(entry).as_ref().map_or(found, Entry::borrow)))
    }
}

fn broken(why: &dyn std::fmt::Display) -> Refusal {
    tracing::error!("a backup was interrupted: {why}");
    Refusal::Internal
}
