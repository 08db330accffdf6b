//! Writing a snapshot on another thread.

use std::mem::take;
use std::sync::Arc;

use crate::bytes::at;
use crate::disk::{Disk, DiskFile, Flush, flush_piece};
use crate::entry::{self, EntryRef};
use crate::error::WorkError;
use crate::log::compaction::remove_leftover;
use crate::log::{Log, Segment, Source};
use crate::mapping::discard;
use crate::snapshot::Snapshot;
use crate::snapshot::file::{
    BLOCK, HEADER, Head, NAME, REFERENCE, Reference, SnapshotFile, Tables, WRITING,
};

/// The approximate number of segments' worth of entries that a snapshot reads although the last one
/// refers to them. Each snapshot reads others, so damage is found in a large log, too.
const SCRUBBED: u64 = 2;
/// The number of successive indexes whose entries are read again together.
const STRIPE: u64 = 256;
/// The part of a step's bytes that a reference takes if its entry is not read.
const COPIED: usize = 16;

/// The last snapshot, while its tables are checked. They may have changed since they were written.
struct Unchecked<F> {
    snapshot: Arc<SnapshotFile<F>>,
    /// The number of references that are passed, and the size of their entries in bytes.
    next: usize,
    entries: u64,
    /// The offset up to which the tables are passed, and the checksum so far.
    offset: usize,
    checksum: u32,
}

impl<F: DiskFile> Unchecked<F> {
    fn new(snapshot: Arc<SnapshotFile<F>>) -> Self {
        Self { snapshot, next: 0, entries: 0, offset: HEADER, checksum: 0 }
    }

    /// Reads on, and takes the bytes from `left`. Returns whether all of the tables are passed.
    fn step(&mut self, left: &mut usize) -> bool {
        let snapshot = &self.snapshot;
        let to = snapshot.references().min(self.next + left.div_ceil(REFERENCE));
        let size = |i| entry::footprint(at(snapshot.reference(i).length)) as u64;
        self.entries += (self.next..to).map(size).sum::<u64>();
        let is_last = to == snapshot.references();
        let end = if is_last { snapshot.head.front() } else { snapshot.reference_at(to) };
        let bytes = &snapshot.file.bytes()[self.offset..end];
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        (self.next, self.offset, *left) = (to, end, left.saturating_sub(bytes.len()));
        is_last
    }
}

/// The last snapshot, whose references spare the next one from reading the same entries again.
struct Earlier<F> {
    snapshot: Arc<SnapshotFile<F>>,
    /// The number of its first reference that is not passed yet.
    next: usize,
    /// The number of parts that its entries are divided into, and the part that is read again.
    parts: u64,
    scrubbed: u64,
}

impl<F: DiskFile> Earlier<F> {
    /// Returns `None` if all its entries are to be read again. `index` is that of the new snapshot.
    fn new(passed: Unchecked<F>, segment_size: u32, index: u64) -> Option<Self> {
        let Unchecked { snapshot, entries, checksum, .. } = passed;
        let parts = entries / (SCRUBBED * u64::from(segment_size));
        if parts < 2 || checksum != snapshot.info().checksum {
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
struct Reader<D: Disk> {
    disk: D,
    /// The log's segments, oldest first.
    sources: Vec<Source>,
    open: Option<(usize, Segment<D::File>)>,
}

impl<D: Disk> Reader<D> {
    fn new(disk: D, sources: Vec<Source>) -> Reader<D> {
        Reader { disk, sources, open: None }
    }

    fn get(&mut self, index: u64) -> Result<EntryRef<'_>, WorkError> {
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
    disk: D,
    log: Reader<D>,
    snapshot: Snapshot,
    last: Option<Unchecked<D::File>>,
    earlier: Option<Earlier<D::File>>,
    term: u64,
    runs: Vec<(u64, u64)>,
    base: (u32, u32),
    epoch: u32,
    segment_size: u32,
    is_begun: bool,
    tables: Tables,
    file: Option<(D::File, Head)>,
    /// The number of references that are looked up.
    resolved: usize,
    /// The numbers of blocks that are written, of the payload and of the tables.
    payload_blocks: usize,
    table_blocks: usize,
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
    /// Creates a job. `term` is that of the snapshot's index, and `last` the snapshot before it.
    pub(crate) fn new(
        disk: D,
        log: &Log<D>,
        (snapshot, term): (Snapshot, u64),
        last: Option<Arc<SnapshotFile<D::File>>>,
    ) -> Self {
        Self {
            log: Reader::new(disk.clone(), log.sources(snapshot.index)),
            disk,
            term,
            runs: log.runs_through(snapshot.index),
            base: log.base(),
            epoch: log.epoch(),
            snapshot,
            last: last.map(Unchecked::new),
            earlier: None,
            segment_size: log.segment_size(),
            is_begun: false,
            tables: Tables::default(),
            file: None,
            resolved: 0,
            payload_blocks: 0,
            table_blocks: 0,
        }
    }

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

    /// Runs a part of the job: reads or writes about `bytes` bytes, and at least one. The caller
    /// may wait as long as it likes between two steps.
    ///
    /// # Errors
    /// [`WorkError::Missing`] if the snapshot refers to an entry that is not in the log, the damage
    /// of such an entry, or any I/O error. The job is then over, but its error must still be passed
    /// to [`Storage::snapshotted`](crate::Storage::snapshotted).
    pub fn step(&mut self, bytes: usize) -> Result<Option<Written<D>>, WorkError> {
        let result = self.steps(bytes.max(1));
        if result.is_err() && self.file.take().is_some() {
            // Free the space. If this fails, the next open deletes the file.
            let _ = self.disk.remove(WRITING);
        }
        result
    }

    fn steps(&mut self, mut left: usize) -> Result<Option<Written<D>>, WorkError> {
        if !std::mem::replace(&mut self.is_begun, true) {
            let Snapshot { references, payload, .. } = &mut self.snapshot;
            references.sort_unstable();
            references.dedup();
            self.tables = Tables::new(&self.runs, references.len(), payload.len());
        }
        if !self.resolve(&mut left)? || !self.write(left)? {
            return Ok(None);
        }
        discard(&mut take(&mut self.snapshot.payload));
        discard(&mut take(&mut self.tables).into_bytes());
        Ok(self.file.take().map(|(file, head)| {
            let mut file = SnapshotFile::unchecked(NAME, file, head);
            file.count_below(self.log.sources.iter().map(|source| source.header.first));
            Written { file, epoch: self.epoch }
        }))
    }

    /// Looks up references, and takes the bytes from `left`. Returns whether all are there.
    fn resolve(&mut self, left: &mut usize) -> Result<bool, WorkError> {
        if self.last.as_mut().is_some_and(|last| !last.step(left)) {
            return Ok(false);
        }
        if let Some(last) = self.last.take() {
            self.earlier = Earlier::new(last, self.segment_size, self.snapshot.index);
        }
        for &index in &self.snapshot.references[self.resolved..] {
            if *left == 0 {
                return Ok(false);
            }
            if index > self.snapshot.index {
                return Err(WorkError::Missing(index));
            }
            let (reference, bytes) = match self.earlier.as_mut().and_then(|it| it.reference(index))
            {
                Some(reference) => (reference, COPIED),
                None => {
                    let entry = self.log.get(index)?;
                    let (term, digest, size) = (entry.term, entry.digest(), entry.data.len());
                    let length = u32::try_from(size).map_err(|_| WorkError::Missing(index))?;
                    (Reference { index, term, length, digest }, entry::HEADER + size)
                }
            };
            self.tables.push_reference(&reference);
            self.resolved += 1;
            *left = left.saturating_sub(bytes);
        }
        self.earlier = None;
        Ok(true)
    }

    /// Writes about `left` bytes of the file. Returns whether it is complete and durable.
    fn write(&mut self, mut left: usize) -> Result<bool, WorkError> {
        let Snapshot { index, time, ref payload, .. } = self.snapshot;
        let (file, head) = match &mut self.file {
            Some(begun) => begun,
            none => {
                let (references, runs) = (self.resolved, self.runs.len());
                let head = Head::new(index, self.term, time, payload.len(), references, runs);
                remove_leftover(&self.disk, WRITING)?;
                let file = self.disk.create(WRITING, head.info.size)?;
                none.insert((file, Head { base: self.base, ..head }))
            }
        };
        let mut append = |at: usize, block: &[u8]| {
            if left == 0 {
                return Ok(false);
            }
            left = left.saturating_sub(block.len());
            file.append(at as u64, block, &[]);
            flush_piece(file, at..at + block.len()).map(|()| true)
        };
        for block in payload.chunks(BLOCK).skip(self.payload_blocks) {
            if !append(head.front() + self.payload_blocks * BLOCK, block)? {
                return Ok(false);
            }
            self.tables.push_block(block);
            self.payload_blocks += 1;
        }
        for block in self.tables.complete().chunks(BLOCK).skip(self.table_blocks) {
            if !append(HEADER + self.table_blocks * BLOCK, block)? {
                return Ok(false);
            }
            head.info.checksum = crc32c::crc32c_append(head.info.checksum, block);
            self.table_blocks += 1;
        }
        file.write(0, &head.encode());
        file.flusher(0..file.len()).run()?;
        Ok(true)
    }
}
