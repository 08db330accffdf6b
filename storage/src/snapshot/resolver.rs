//! Looking up the log entries that a new snapshot refers to.

use std::sync::Arc;

use crate::bytes::at;
use crate::disk::{Disk, ReadCursor};
use crate::entry;
use crate::error::{Corrupt, WorkError};
use crate::log::{Log, LogReader, Segment, Source};
use crate::snapshot::file::{HEADER, REFERENCE, Reference, SnapshotFile};

/// The approximate number of segments' worth of entries that a snapshot reads although the last one
/// refers to them. Each snapshot reads others, so damage is found in a large log, too.
const SCRUBBED: u64 = 2;
/// The number of successive indexes whose entries are read again together.
const STRIPE: u64 = 256;
/// The part of a step's bytes that a reference takes if its entry is not read.
const COPIED: usize = 16;

/// A snapshot, while its tables are checked. They may have changed since they were written.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Unchecked {
    snapshot: Arc<SnapshotFile>,
    /// The number of references that are passed, and the size of their entries in bytes.
    next: usize,
    entries: u64,
    /// The offset up to which the tables are passed, and the checksum so far.
    offset: usize,
    checksum: u32,
}

impl Unchecked {
    pub(crate) fn new(snapshot: Arc<SnapshotFile>) -> Self {
        Self { snapshot, next: 0, entries: 0, offset: HEADER, checksum: 0 }
    }

    /// Returns the result, once all of the tables are passed.
    pub(crate) fn result(&self) -> Result<(), Corrupt> {
        self.snapshot.compare_tables(self.checksum)
    }

    /// Reads on, and takes the bytes from `left`. Returns whether all of the tables are passed.
    pub(crate) fn step(&mut self, left: &mut usize) -> bool {
        let snapshot = &self.snapshot;
        let to = snapshot.references().min(self.next + left.div_ceil(REFERENCE));
        let size = |i| entry::footprint(at(snapshot.reference(i).length)) as u64;
        self.entries += (self.next..to).map(size).sum::<u64>();
        let is_last = to == snapshot.references();
        let end = if is_last { snapshot.head.front() } else { snapshot.reference_at(to) };
        let bytes = &snapshot.file.bytes()[self.offset..end];
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        snapshot.release_behind(self.offset..end);
        self.next = to;
        self.offset = end;
        *left = left.saturating_sub(bytes.len());
        is_last
    }
}

/// The last snapshot, whose references spare the next one from reading the same entries again.
struct Earlier {
    snapshot: Arc<SnapshotFile>,
    /// The number of its first reference that is not passed yet.
    next: usize,
    /// The number of parts that its entries are divided into, and the part that is read again.
    parts: u64,
    scrubbed: u64,
    cursor: ReadCursor,
}

impl Earlier {
    /// Returns `None` if all its entries are to be read again. `index` is that of the new snapshot.
    fn new(passed: Unchecked, segment_size: u32, index: u64) -> Option<Self> {
        let Unchecked { snapshot, entries, checksum, .. } = passed;
        let parts = entries / (SCRUBBED * u64::from(segment_size));
        if parts < 2 || checksum != snapshot.info().checksum {
            return None;
        }
        let scrubbed = u64::from(crc32c::crc32c(&index.to_le_bytes())) % parts;
        Some(Self { snapshot, next: 0, parts, scrubbed, cursor: ReadCursor::default() })
    }

    /// Returns the reference to an entry, unless the entry must be read. Indexes must rise.
    fn reference(&mut self, index: u64) -> Option<Reference> {
        let is_known = self.snapshot.refers_from(&mut self.next, index);
        self.cursor.follow(&*self.snapshot.file, self.snapshot.reference_at(self.next));
        let is_copied = is_known && index / STRIPE % self.parts != self.scrubbed;
        is_copied.then(|| self.snapshot.reference(self.next))
    }
}

/// Reads entries at rising indexes from a log that another thread appends to.
struct Reader {
    disk: Arc<dyn Disk>,
    /// The log's segments, oldest first.
    sources: Vec<Source>,
    open: Option<(usize, Segment)>,
    cursor: ReadCursor,
}

impl Reader {
    fn new(disk: Arc<dyn Disk>, sources: Vec<Source>) -> Reader {
        Reader { disk, sources, open: None, cursor: ReadCursor::default() }
    }

    /// Returns the segment with an entry.
    fn segment(&mut self, index: u64) -> Result<&Segment, WorkError> {
        let position = self.sources.partition_point(|source| source.header.first <= index);
        let position = position.checked_sub(1).ok_or(WorkError::Missing(index))?;
        if self.open.as_ref().is_none_or(|(open, _)| *open != position) {
            self.open = Some((position, self.sources[position].open(&*self.disk)?));
        }
        let (_, segment) = self.open.as_ref().ok_or(WorkError::Missing(index))?;
        segment.follow(&mut self.cursor, index);
        Ok(segment)
    }
}

/// Turns rising indexes into references.
pub(super) struct Resolver {
    log: Reader,
    last: Option<Unchecked>,
    earlier: Option<Earlier>,
    /// The last snapshot if its tables are intact.
    intact: Option<Arc<SnapshotFile>>,
    reporter: LogReader,
    /// The index of the new snapshot.
    index: u64,
    segment_size: u32,
}

impl Resolver {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        log: &Log,
        index: u64,
        last: Option<Arc<SnapshotFile>>,
    ) -> Self {
        let segment_size = log.segment_size();
        let reporter = log.reporter();
        let log = Reader::new(disk, log.sources(index));
        let last = last.map(Unchecked::new);
        Self { log, last, earlier: None, intact: None, reporter, index, segment_size }
    }

    /// Checks the last snapshot, and takes the bytes from `left`. Returns whether that is done.
    pub(super) fn prepare(&mut self, left: &mut usize) -> bool {
        if let Some(last) = self.last.take_if(|last| last.step(left)) {
            let is_intact = last.result().is_ok();
            self.intact = is_intact.then(|| last.snapshot.clone());
            self.earlier = Earlier::new(last, self.segment_size, self.index);
        }
        self.last.is_none()
    }

    /// Returns the reference to an entry, and its cost in bytes.
    pub(super) fn resolve(&mut self, index: u64) -> Result<(Reference, usize), WorkError> {
        if index > self.index {
            return Err(WorkError::Missing(index));
        }
        if let Some(reference) = self.earlier.as_mut().and_then(|it| it.reference(index)) {
            return Ok((reference, COPIED));
        }
        let segment = self.log.segment(index)?;
        let entry = match segment.get(index) {
            Ok(entry) => entry.ok_or(WorkError::Missing(index))?,
            // The snapshot goes on to refer to the entry that a repair brings back.
            Err(damage) => {
                self.reporter.report(damage.clone());
                let earlier = || self.intact.as_ref()?.reference_to(index, &mut 0);
                return Ok((
                    segment.reference_as_written(index).or_else(earlier).ok_or(damage)?,
                    COPIED,
                ));
            }
        };
        let term = entry.term;
        let digest = entry.digest();
        let size = entry.data.len();
        let length = u32::try_from(size).map_err(|_| WorkError::Missing(index))?;
        Ok((Reference { index, term, length, digest }, entry::HEADER + size))
    }

    /// Returns the first index of each segment.
    pub(super) fn firsts(&self) -> impl Iterator<Item = u64> {
        self.log.sources.iter().map(|source| source.header.first)
    }
}
