//! Writing a snapshot on another thread.

use crate::disk::{Disk, DiskFile, Flush, flush_piece};
use crate::entry::EntryRef;
use crate::error::WorkError;
use crate::log::compaction::remove_leftover;
use crate::log::{Segment, Source};
use crate::snapshot::Snapshot;
use crate::snapshot::file::{BLOCK, HEADER, Head, NAME, Reference, SnapshotFile, WRITING, tables};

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
    pub(crate) term: u64,
    pub(crate) runs: Vec<(u64, u64)>,
    pub(crate) base: (u32, u32),
    pub(crate) epoch: u32,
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
        }
        let mut left = bytes;
        while let Some(index) = self.snapshot.references.get(self.resolved.len()).copied() {
            if left == 0 {
                return Ok(None);
            }
            if index > self.snapshot.index {
                return Err(WorkError::Missing(index));
            }
            let entry = self.log.get(index)?;
            let length = u32::try_from(entry.data.len()).map_err(|_| WorkError::Missing(index))?;
            self.resolved.push(Reference {
                index,
                term: entry.term,
                length,
                digest: entry.digest(),
            });
            left = left.saturating_sub(crate::entry::HEADER + entry.data.len());
        }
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
