//! Snapshots, compactions and backups of this server.

use super::interceptor::Interceptor;
use super::{Call, Node};
use crate::engine::Consistency;
use crate::engine::machine::Ask;
use crate::inbox::{ChoreRefusal, Compaction, Event};
use crate::node::Read;
use copycat_backup::{Encoder, lean::Lean};
use copycat_protocol::Refusal;
use copycat_protocol::access::ClusterRight;
use copycat_protocol::store::etcd::REPAIR;
use copycat_runtime as runtime;
use copycat_storage::{Entry, LogReader, SnapshotStream, Unread};
use futures_lite::stream::Boxed;
use futures_lite::{StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The usual number of snapshot or entry bytes in one piece of a backup. A larger entry gets a
/// piece of its own.
const PIECE: usize = 256 * 1024;
/// The maximum number of entries in one piece of a backup.
const ENTRIES: usize = 1024;
/// The time for which a snapshot waits for the leader, and then for the entries that it lacks.
const CATCH_UP: Duration = Duration::from_secs(1);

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
    /// The backup's bytes, in pieces of bounded size. Readers must be able to detect a truncated
    /// backup: nothing follows an error.
    pub pieces: Boxed<Result<Vec<u8>, Refusal>>,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("index", &self.index)
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

fn refused(refusal: ChoreRefusal) -> Refusal {
    match refusal {
        ChoreRefusal::Busy => Refusal::Overloaded(None),
        ChoreRefusal::Stateless => Refusal::Stateless,
        ChoreRefusal::Full => Refusal::StorageFull,
        ChoreRefusal::Failed => Refusal::Internal,
    }
}

impl Node {
    /// Compacts this server's log; with `major`, all of it. Fails with [`Refusal::Overloaded`]
    /// while other work of this kind is running.
    pub async fn compact(&self, major: bool, timeout: Duration) -> Result<Compaction, Refusal> {
        // The body may have arrived long after the caller was admitted.
        self.check(ClusterRight::Admin)?;
        self.hear(timeout, |reply| Event::Compact { major, reply }).await?.map_err(refused)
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
        let taken =
            self.hear(timeout, |reply| Event::TakeSnapshot { reply }).await?.map_err(refused)?;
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
        let stream = self.hear(timeout, |reply| Event::Backup { reply }).await?;
        let Some((stream, log)) = stream else { return Ok(None) };
        let (whole, reader, has_keys) = (stream.clone(), log.clone(), self.has_store);
        // One at a time, because it takes a core.
        let turn = self.common.picking.lock().await;
        let read = move |index| reader.entry(index, true).ok();
        let lean = runtime::spawn_blocking(move || Lean::of(whole, &read, has_keys)).await;
        drop(turn);
        let lean = lean.map_err(|e| e.downcast().unwrap_or_else(|e| broken(&e)))?;
        let info = lean.info;
        let (encoder, first) = Encoder::begin(&info);
        let job =
            Job { log, stream, lean, encoder, place: 0, interceptor: self.interceptor.clone() };
        let pieces = stream::unfold(Some(job), |job| async move {
            let job = job?;
            Some(match job.piece().await {
                Ok((piece, job)) => (Ok(piece), job),
                Err(refusal) => (Err(refusal), None),
            })
        });
        let pieces = stream::once(Ok(first)).chain(pieces).boxed();
        Ok(Some(Backup { index: info.index, term: info.term, pieces }))
    }
}

/// A backup in progress. While it exists, the log keeps the entries that it needs.
struct Job {
    log: LogReader,
    stream: SnapshotStream,
    encoder: Encoder,
    lean: Lean,
    /// The number of the snapshot's references that are done.
    place: usize,
    interceptor: Interceptor,
}

impl Job {
    /// Returns the next piece, and the job if there is more to do.
    async fn piece(mut self) -> Result<(Vec<u8>, Option<Self>), Refusal> {
        self.interceptor.pass(Call::Piece).await?;
        let mut chunk = Vec::new();
        while chunk.len() < PIECE / 2
            && let Some(bytes) = self.lean.file.next()
        {
            chunk.extend(bytes.map_err(|e| broken(&e))?);
            runtime::yield_now().await;
        }
        if !chunk.is_empty() {
            return Ok((self.encoder.snapshot(&chunk), Some(self)));
        }
        let mut pauses = REPAIR;
        loop {
            let entries;
            (entries, self) = runtime::read_disk(true, move || (self.entries(), self)).await;
            match entries? {
                Ok(piece) if piece.is_empty() => return Ok((self.encoder.end(), None)),
                Ok(piece) => return Ok((piece, Some(self))),
                Err(why) => runtime::sleep(pauses.next().ok_or_else(|| broken(&why))?).await,
            }
        }
    }

    /// Encodes the next entries, or returns why the first of them is not read. Blocks.
    fn entries(&mut self) -> Result<Result<Vec<u8>, Unread>, Refusal> {
        let (mut piece, mut count) = (Vec::new(), 0);
        while piece.len() < PIECE
            && count < ENTRIES
            && let Some(reference) = self.stream.reference(self.place)
        {
            if self.lean.needs(reference.index) {
                match self.log.entry(reference.index, true) {
                    Ok(entry) => piece.extend(self.encoded(&entry)?),
                    Err(why) if count == 0 => return Ok(Err(why)),
                    Err(_) => break,
                }
                count += 1;
            }
            self.place += 1;
        }
        Ok(Ok(piece))
    }

    /// Encodes the next entry. Returns an error if it is not the one that the snapshot refers to.
    fn encoded(&mut self, entry: &Entry) -> Result<Vec<u8>, Refusal> {
        let expected = self.stream.reference(self.place).map(|r| (r.index, r.term, r.digest));
        let found = entry.borrow();
        if expected != Some((found.index, found.term, found.digest())) {
            return Err(broken(&format!(
                "entry {} is not the one that the snapshot refers to",
                entry.index
            )));
        }
        Ok(self.encoder.entry(self.lean.thinned(entry).as_ref().map_or(found, Entry::borrow)))
    }
}

fn broken(why: &dyn std::fmt::Display) -> Refusal {
    tracing::error!("a backup was interrupted: {why}");
    Refusal::Internal
}
