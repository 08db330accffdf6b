//! Writing a snapshot on another thread.

use std::sync::Arc;

use crate::bytes::at;
use crate::disk::{Disk, DiskFile, Flush, flush_piece};
use crate::entry::{self, EntryRef};
use crate::error::WorkError;
use crate::log::compaction::remove_leftover;
use crate::log::{Segment, Source};
use crate::snapshot::Snapshot;
use crate::snapshot::file::{BLOCK, HEADER, Head, NAME, Reference, SnapshotFile, WRITING, tables};

/// The approximate number of segments' worth of entries that a snapshot reads although the last one
/// refers to them. Each snapshot reads others, so damage is found in a large log, too.
const SCRUBBED: u64 = 2;
/// The number of successive indexes whose entries are read again together.
const STRIPE: u64 = 256;
/// The part of a step's bytes that a reference takes if its entry is not read.
const COPIED: usize = 16;

/// The last snapshot, whose references spare the next one from reading the same entries again.
pub(crate) struct Earlier<F> {
    snapshot: Arc<SnapshotFile<F>>,
    /// The number of its first reference that is not passed yet.
    next: usize,
    /// The number of parts that its entries are divided into, and the part that is read again.
    parts: u64,
    scrubbed: u64,
}

impl<F: DiskFile> Earlier<F> {
    /// Returns `None` if all its entries are to be read again. `index` is that of the new snapshot.
    fn new(snapshot: Arc<SnapshotFile<F>>, segment_size: u32, index: u64) -> Option<Self> {
        let size = |i| entry::footprint(at(snapshot.reference(i).length)) as u64;
        let bytes: u64 = (0..snapshot.references()).map(size).sum();
        let parts = bytes / (SCRUBBED * u64::from(segment_size));
        if parts < 2 || snapshot.check_tables().is_err() {
            return None;
        }
        let scrubbed = u64::from(crc32c::crc32c(&index.to_le_bytes())) % parts;
        Some(Self { snapshot, next: 0, parts, scrubbed })
    }

    /// Returns the reference to an entry, unless the entry must be read. Indexes must rise.
    fn reference(&mut self, index: u64) -> Option<Reference> {
        let is_known = self.snapshot.refers_from(&mut self.next, index);
        let is_copied = is_known && index / STRIPE % self.parts != self.scrubbed;
        is_copied.then(|| self.snapshot.reference(self.next))
    }
}

/// Reads entries at rising indexes from a log that another thread appends to.
pub(crate) struct Reader<D: Disk> {
    disk: D,
    /// The log's segments, oldest first.
    sources: Vec<Source>,
    open: Option<(usize, Segment<D::File>)>,
}

impl<D: Disk> Reader<D> {
    pub(crate) fn new(disk: D, sources: Vec<Source>) -> Reader<D> {
        Reader { disk, sources, open: None }
    }

    pub(crate) fn get(&mut self, index: u64) -> Result<EntryRef<'_>, WorkError> {
        let place = self.sources.partition_point(|source| source.header.first <= index);
        let place = place.checked_sub(1).ok_or(WorkError::Missing(index))?;
        if self.open.as_ref().is_none_or(|(open, _)| *open != place) {
            self.open = Some((place, self.sources[place].open(&self.disk)?));
        }
        let (_, segment) = self.open.as_ref().ok_or(WorkError::Missing(index))?;
        segment.get(index)?.ok_or(WorkError::Missing(index))
    }
}

/// Writes a snapshot to a temporary file. [`Storage::take_snapshot`](crate::Storage::take_snapshot)
/// creates it. Pass its result to [`Storage::snapshotted`](crate::Storage::snapshotted).
pub struct SnapshotJob<D: Disk> {
    pub(crate) disk: D,
    pub(crate) log: Reader<D>,
    pub(crate) snapshot: Snapshot,
    /// The snapshot before this one, until the job begins.
    pub(crate) last: Option<Arc<SnapshotFile<D::File>>>,
    pub(crate) earlier: Option<Earlier<D::File>>,
    pub(crate) term: u64,
    pub(crate) runs: Vec<(u64, u64)>,
    pub(crate) base: (u32, u32),
    pub(crate) epoch: u32,
    pub(crate) segment_size: u32,
    /// References to the entries looked up so far.
    pub(crate) resolved: Vec<Reference>,
    pub(crate) sorted: bool,
    pub(crate) file: Option<(D::File, Head)>,
    pub(crate) blocks: Vec<u32>,
}

/// A complete snapshot that is not in effect yet; pass it to
/// [`Storage::snapshotted`](crate::Storage::snapshotted).
#[must_use = "the snapshot never counts before `snapshotted` is called"]
pub struct Written<D: Disk> {
    pub(crate) file: SnapshotFile<D::File>,
    pub(crate) epoch: u32,
}

impl<D: Disk> std::fmt::Debug for SnapshotJob<D> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotJob").field("index", &self.snapshot.index).finish_non_exhaustive()
    }
}

impl<D: Disk> std::fmt::Debug for Written<D> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Written").field("info", &self.file.info()).finish_non_exhaustive()
    }
}

impl<D: Disk> SnapshotJob<D> {
    /// Writes the whole snapshot. Blocks, and may run on any thread.
    ///
    /// # Errors
    /// See [`SnapshotJob::step`].
    pub fn run(mut self) -> Result<Written<D>, WorkError> {
        loop {
            if let Some(written) = self.step(usize::MAX)? {
                return Ok(written);
            }
        }
    }

    /// Runs a part of the job: reads or writes about `bytes` bytes. The caller may wait as long as
    /// it likes between two steps.
    ///
    /// # Errors
    /// [`WorkError::Missing`] if the snapshot refers to an entry that is not in the log, the damage
    /// of such an entry, or any I/O error. The job is then over, but its error must still be passed
    /// to [`Storage::snapshotted`](crate::Storage::snapshotted).
    pub fn step(&mut self, bytes: usize) -> Result<Option<Written<D>>, WorkError> {
        let result = self.steps(bytes);
        if result.is_err() && self.file.take().is_some() {
            // Free the space. If this fails, the next open deletes the file.
            let _ = self.disk.remove(WRITING);
        }
        result
    }

    fn steps(&mut self, bytes: usize) -> Result<Option<Written<D>>, WorkError> {
        if !self.sorted {
            self.snapshot.references.sort_unstable();
            self.snapshot.references.dedup();
            self.resolved.reserve_exact(self.snapshot.references.len());
            self.sorted = true;
            let (size, index) = (self.segment_size, self.snapshot.index);
            self.earlier = self.last.take().and_then(|last| Earlier::new(last, size, index));
        }
        let mut left = bytes;
        while let Some(index) = self.snapshot.references.get(self.resolved.len()).copied() {
            if left == 0 {
                return Ok(None);
            }
            if index > self.snapshot.index {
                return Err(WorkError::Missing(index));
            }
            if let Some(reference) = self.earlier.as_mut().and_then(|it| it.reference(index)) {
                self.resolved.push(reference);
                left = left.saturating_sub(COPIED);
                continue;
            }
            let entry = self.log.get(index)?;
            let length = u32::try_from(entry.data.len()).map_err(|_| WorkError::Missing(index))?;
            self.resolved.push(Reference {
                index,
                term: entry.term,
                length,
                digest: entry.digest(),
            });
            left = left.saturating_sub(entry::HEADER + entry.data.len());
        }
        self.earlier = None;
        let (payload, count) = (&self.snapshot.payload, self.resolved.len());
        if self.file.is_none() {
            let mut head = Head::new(
                self.snapshot.index,
                self.term,
                self.snapshot.time,
                payload.len(),
                count,
                self.runs.len(),
            );
            head.base = self.base;
            remove_leftover(&self.disk, WRITING)?;
            self.file = Some((self.disk.create(WRITING, head.info.size)?, head));
        }
        let Some((file, head)) = &mut self.file else {
            return Ok(None);
        };
        for block in payload.chunks(BLOCK).skip(self.blocks.len()) {
            if left == 0 {
                return Ok(None);
            }
            let at = head.front() + self.blocks.len() * BLOCK;
            file.append(at as u64, block, &[]);
            flush_piece(file, at..at + block.len())?;
            self.blocks.push(crc32c::crc32c(block));
            left = left.saturating_sub(block.len());
        }
        let tables = tables(&self.runs, &self.resolved, &self.blocks, payload.len());
        head.info.checksum = crc32c::crc32c(&tables);
        for (at, block) in (HEADER..).step_by(BLOCK).zip(tables.chunks(BLOCK)) {
            file.append(at as u64, block, &[]);
            flush_piece(file, at..at + block.len())?;
        }
        file.write(0, &head.encode());
        file.end_appends();
        file.flusher(0..file.len()).run()?;
        let file = self.file.take().map(|(file, head)| SnapshotFile { name: NAME, file, head });
        Ok(file.map(|file| Written { file, epoch: self.epoch }))
    }
}
