//! A segment in use: its mapped file and the positions of its entries.

use std::ops::Range;

use crate::bytes::{at, narrow, put};
use crate::disk::{Disk, DiskFile, Flush, ReadCursor};
use crate::entry::{self, EntryRef, InvalidEntry};
use crate::error::Corrupt;
use crate::log::buffer::Buffer;
use crate::log::header::{self, SegmentHeader};
use crate::log::marks::Marks;
use crate::log::positions::Positions;
use crate::log::table::{self, Table};
use crate::snapshot::Reference;

/// Information about a segment, for metrics and compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Segment id; later segments have higher ones.
    pub id: u32,
    /// Version: 1 as appended to, plus 1 for each time that compaction has rewritten the segment.
    pub version: u32,
    /// First index.
    pub first: u64,
    /// Last index that is in the log, or `first - 1` if there is none.
    pub last: u64,
    /// Number of entries that are in the log.
    pub entries: u64,
    /// Number of indexes from `first` to `last` whose entries compaction has dropped.
    pub holes: u64,
    /// Number of entries that were released and not dropped yet.
    pub released: u64,
    /// Number of released entries that the last compaction of this segment found and had to leave,
    /// because what they undo may still be elsewhere. 0 for a segment that was never compacted.
    pub tombstones: u64,
    /// Size of its entries in bytes, including the segment header.
    pub bytes: u32,
    /// File size in bytes.
    pub size: u32,
    /// True if the segment is complete and has its index table.
    pub sealed: bool,
    /// Creation time in milliseconds: the newest time that the log knew.
    pub created: u64,
}

impl SegmentInfo {
    /// Returns the name of its file in the data directory.
    pub fn file_name(&self) -> String {
        super::header::name(self.id, self.version)
    }
}

/// The entries that the last compaction of a segment had to leave.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Leftovers {
    /// Number of those that were released.
    pub(crate) tombstones: u32,
    /// Their size in bytes.
    pub(crate) tombstone_bytes: usize,
    /// Number of those that the snapshot does not refer to.
    pub(crate) stuck: u32,
}

impl Leftovers {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            tombstones: self.tombstones + other.tombstones,
            tombstone_bytes: self.tombstone_bytes + other.tombstone_bytes,
            stuck: self.stuck + other.stuck,
        }
    }
}

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Segment {
    pub(crate) file: Box<dyn DiskFile>,
    /// Empty unless this is the active segment, or was opened from a [`Source`] of that.
    pub(super) buffer: Buffer,
    /// Header as last written to the file.
    pub(crate) header: SegmentHeader,
    /// Last index that is in the log, or `first - 1` if there is none.
    pub(crate) last: u64,
    /// Offset of the next entry. It never moves back, not even on a truncation.
    pub(crate) end: u32,
    /// Number of runs of equal terms among everything ever written here; at least as many as the
    /// table will have.
    pub(crate) runs: usize,
    pub(crate) positions: Positions,
    /// Table that was written after the segment was full, until it is known to be durable.
    pub(crate) tabled: Option<Table>,
    /// Range written since the last capture.
    dirty: Option<Range<u32>>,
    /// Set after the header was sealed. Nothing depends on that becoming durable.
    lazy: bool,
    /// Released entries, by position.
    pub(crate) marks: Marks,
    /// The size of the released entries in bytes. A truncation may leave it too high.
    pub(crate) released_bytes: usize,
    pub(crate) left: Leftovers,
}

impl Segment {
    /// Creates a segment without entries and writes its header.
    pub(crate) fn blank(file: Box<dyn DiskFile>, header: SegmentHeader) -> Segment {
        let last = header.first - 1;
        let end = narrow(header::HEADER);
        let mut segment =
            Segment::recovered(file, header, last, end, Positions::Offsets(Vec::new()), 0);
        segment.write_header();
        segment
    }

    /// Creates a segment as found at open, with all of it durable.
    pub(crate) fn recovered(
        file: Box<dyn DiskFile>,
        header: SegmentHeader,
        last: u64,
        end: u32,
        positions: Positions,
        runs: usize,
    ) -> Segment {
        Segment {
            file,
            buffer: Buffer::default(),
            header,
            last,
            end,
            runs,
            positions,
            tabled: None,
            dirty: None,
            lazy: false,
            marks: Marks::default(),
            released_bytes: 0,
            left: Leftovers::default(),
        }
    }

    pub(crate) fn name(&self) -> String {
        header::name(self.header.id, self.header.version)
    }

    pub(crate) fn first(&self) -> u64 {
        self.header.first
    }

    /// Returns whether no entry was ever written here.
    pub(crate) fn untouched(&self) -> bool {
        at(self.end) == header::HEADER
    }

    /// Returns the number of log indexes that belong to this segment, including holes.
    pub(crate) fn count(&self) -> usize {
        narrow64(self.last + 1 - self.first())
    }

    /// Returns the number of its entries that are in the log.
    pub(crate) fn entries(&self) -> usize {
        match &self.positions {
            // All entries of the table are in the log, because a settled segment is never cut.
            Positions::Sparse(table) => at(table.count),
            _ => self.count(),
        }
    }

    /// Returns the highest index without an entry.
    pub(crate) fn hole(&self) -> Option<u64> {
        match &self.positions {
            Positions::Sparse(table) => Some(table.hole),
            _ => None,
        }
    }

    /// Returns the position of the entry at `index` among the segment's entries.
    pub(crate) fn position(&self, index: u64) -> Option<usize> {
        if index < self.first() || index > self.last {
            return None;
        }
        self.positions.position(self.first(), index)
    }

    /// Returns the number of its entries with an index below this one.
    pub(crate) fn below(&self, index: u64) -> usize {
        match &self.positions {
            Positions::Sparse(table) => at(table.below(index)),
            _ => narrow64(index.clamp(self.first(), self.last + 1) - self.first()),
        }
    }

    /// Returns the index of the entry at `position`, which must be one of its entries.
    pub(crate) fn index_at(&self, position: usize) -> u64 {
        match &self.positions {
            Positions::Sparse(table) => table.index(narrow(position)),
            _ => self.first() + position as u64,
        }
    }

    /// Returns whether an entry with `data` bytes of data fits, with space left for the index
    /// table.
    pub(crate) fn fits(&self, data: usize) -> bool {
        let written = match &self.positions {
            Positions::Offsets(offsets) => offsets.len(),
            Positions::Table(_) | Positions::Sparse(_) => return false,
        };
        at(self.end) + entry::footprint(data) + table::footprint(written + 1, self.runs + 1)
            <= at(self.header.size)
    }

    /// Writes an entry for which [`Segment::fits`] returned true.
    pub(crate) fn append(&mut self, entry: EntryRef<'_>, mark: u64, new_term: bool) {
        let offset = self.end;
        let head = entry::encode(entry, mark, self.header.salt, offset);
        self.buffer.append(&mut *self.file, offset, &head, entry.data);
        self.mark_dirty(offset, head.len() + entry.data.len());
        if let Positions::Offsets(offsets) = &mut self.positions {
            offsets.push(offset);
        }
        self.end = offset + narrow(entry::footprint(entry.data.len()));
        self.last = entry.index;
        if new_term || self.runs == 0 {
            self.runs += 1;
        }
    }

    /// Passes all entries to the system, so that they outlive the process.
    pub(crate) fn write_buffer(&mut self) {
        self.buffer.write_to(&mut *self.file);
    }

    /// Does the same if a flush follows soon.
    pub(crate) fn write_for_flush(&mut self) {
        if let Some(start) = self.buffer.start() {
            assert!(self.tabled.is_none(), "nothing is behind the entries");
            self.file.zero_ahead(u64::from(start)..u64::from(self.end));
            self.write_buffer();
        }
    }

    /// Ends the appends, and removes the entries above `last`, which is at least the first index.
    /// Their bytes stay: on the disk, the header of the next segment marks the end of this one.
    pub(crate) fn cut(&mut self, last: u64) {
        std::mem::take(&mut self.buffer).write_to(&mut *self.file);
        self.last = last;
        let count = self.count();
        if let Positions::Offsets(offsets) = &mut self.positions {
            offsets.truncate(count);
        }
        self.marks.truncate(count);
    }

    pub(crate) fn write_header(&mut self) {
        let bytes = self.header.encode();
        self.file.write(0, &bytes);
        self.mark_dirty(0, bytes.len());
    }

    /// Writes the index table, but only once. The segment is not appended to any more.
    pub(crate) fn write_table(&mut self, runs: &[(u64, u64)]) {
        let Positions::Offsets(offsets) = &self.positions else {
            return;
        };
        if self.tabled.is_some() {
            return;
        }
        let bytes = table::encode(offsets, runs, self.end, self.header.salt);
        let start = self.header.size - narrow(bytes.len());
        debug_assert!(start >= self.end, "room for the table was kept");
        let count = narrow(offsets.len());
        let end = self.end;
        let runs = runs.to_vec();
        self.tabled = Some(Table { start, count, end, runs, bytes: bytes[..].into() });
        // Through the mapping, each page would cost a fault.
        self.file.append(u64::from(start), &bytes, &[]);
        self.mark_dirty(start, bytes.len());
    }

    /// Marks the segment as sealed in its header, now that the table is durable. The header may
    /// become durable at any time or never.
    pub(crate) fn seal(&mut self) {
        let Some(table) = self.tabled.take() else {
            return;
        };
        self.header.sealed = true;
        self.header.mark = self.first() + u64::from(table.count) - 1;
        self.positions = Positions::Table(table);
        let bytes = self.header.encode();
        self.file.write(0, &bytes);
        self.file.end_appends();
        self.lazy = true;
    }

    fn mark_dirty(&mut self, offset: u32, bytes: usize) {
        let end = offset + narrow(bytes);
        self.dirty = Some(match self.dirty.take() {
            Some(range) => range.start.min(offset)..range.end.max(end),
            None => offset..end,
        });
    }

    /// Returns a job that makes everything written since the last capture durable, if there is
    /// anything.
    pub(crate) fn capture(&mut self) -> Option<Box<dyn Flush>> {
        self.write_for_flush();
        let head = 0..narrow(header::HEADER);
        let lazy = std::mem::take(&mut self.lazy).then_some(head);
        let range = match (self.dirty.take(), lazy) {
            (Some(a), Some(b)) => a.start.min(b.start)..a.end.max(b.end),
            (Some(range), None) | (None, Some(range)) => range,
            (None, None) => return None,
        };
        Some(self.file.flusher(u64::from(range.start)..u64::from(range.end)))
    }

    /// Marks the entry at `position` as released. Returns its size in bytes, or 0 if it was
    /// released before.
    pub(crate) fn release(&mut self, position: usize) -> usize {
        if self.marks.get(position) {
            return 0;
        }
        self.marks.set(position);
        let bytes = self.size_at(position);
        self.released_bytes += bytes;
        bytes
    }

    /// Returns the memory of the file to the system. The header stays, because sealing needs it.
    pub(crate) fn release_memory(&self) {
        self.file.release(header::HEADER as u64..self.file.len());
    }

    fn table_start(&self) -> u32 {
        match &self.positions {
            Positions::Offsets(_) => self.header.size,
            Positions::Table(table) => table.start,
            Positions::Sparse(table) => table.start,
        }
    }

    /// Returns whether the bytes of truncated or torn entries follow the last entry of a sealed
    /// segment.
    pub(crate) fn has_remains(&self) -> bool {
        static ZEROS: [u8; 4096] = [0; _];
        let Ok(last) = self.peek(self.last) else { return false };
        let Some((offset, last)) = self.offset(self.last).zip(last) else { return false };
        let end = at(offset) + last.length;
        let unused = self.file.bytes().get(end..at(self.table_start())).unwrap_or_default();
        if !self.file.is_readable(end as u64..self.table_start().into()) {
            return true;
        }
        let mut cursor = ReadCursor::at(end);
        unused.chunks(ZEROS.len()).enumerate().any(|(i, page)| {
            cursor.follow(&*self.file, end + i * ZEROS.len());
            !ZEROS.starts_with(page)
        })
    }

    /// Moves the trail of a reader to the entry at `index`.
    pub(crate) fn follow(&self, cursor: &mut ReadCursor, index: u64) {
        if let Some(offset) = self.offset(index) {
            cursor.follow(&*self.file, at(offset));
        }
    }

    /// Returns the size of the entry at `position` in bytes.
    pub(crate) fn size_at(&self, position: usize) -> usize {
        let [start, end] =
            [position, position + 1].map(|at| self.positions.offset(at).unwrap_or(self.end));
        at(end.saturating_sub(start))
    }

    fn offset(&self, index: u64) -> Option<u32> {
        self.positions.offset(self.position(index)?)
    }

    /// Returns the offset of the entry at `index`, and the bytes from there on. The caller may look
    /// at `most` bytes of the entry.
    fn bytes_from(&self, index: u64, most: usize) -> Result<Option<(u32, &[u8])>, Corrupt> {
        let Some(position) = self.position(index) else { return Ok(None) };
        let Some(offset) = self.positions.offset(position) else { return Ok(None) };
        if let Some(bytes) = self.buffer.get(offset) {
            return Ok(Some((offset, bytes)));
        }
        let end = at(offset) + self.size_at(position).min(most);
        match self.file.is_readable(offset.into()..end as u64) {
            true => Ok(Some((offset, entry::from(self.file.bytes(), offset)))),
            false => Err(self.corrupt(offset, index, InvalidEntry::Unreadable)),
        }
    }

    /// Writes an intact copy over a damaged entry of the same size. Returns whether it did.
    pub(crate) fn repair(&mut self, entry: EntryRef<'_>) -> bool {
        self.write_buffer();
        let Some(position) = self.position(entry.index) else { return false };
        let Ok(Some((offset, own))) = self.bytes_from(entry.index, usize::MAX) else {
            return false;
        };
        let header = self.peek(entry.index).ok().flatten();
        // A mark that is too low claims nothing false.
        let head = entry::encode(entry, header.map_or(0, |it| it.mark), self.header.salt, offset);
        let is_same = match header {
            Some(_) => own.starts_with(&head),
            None => self.size_at(position) >= entry::footprint(entry.data.len()),
        };
        if !is_same {
            return false;
        }
        self.file.append(offset.into(), &head, entry.data);
        self.mark_dirty(offset, head.len() + entry.data.len());
        true
    }

    /// Returns the bytes in the place of an entry's data, with their padding, and unchecked. Those
    /// that the disk cannot read are zeros.
    pub(crate) fn raw_data(&self, index: u64) -> Option<Vec<u8>> {
        let length = self.size_at(self.position(index)?).saturating_sub(entry::HEADER);
        let bytes = self.bytes_from(index, usize::MAX).ok().flatten().map_or(&[][..], |it| it.1);
        let mut data: Vec<u8> = bytes.iter().skip(entry::HEADER).take(length).copied().collect();
        data.resize(length, 0);
        Some(data)
    }

    /// Returns the reference to an entry as it was written, if its header is intact.
    pub(crate) fn reference_as_written(&self, index: u64) -> Option<Reference> {
        let (offset, bytes) = self.bytes_from(index, entry::HEADER).ok()??;
        let (entry, digest) = entry::as_written(bytes, offset, self.header.salt)?;
        let term = entry.term;
        let length = narrow(entry.data.len());
        (entry.index == index).then_some(Reference { index, term, length, digest })
    }

    /// Returns the checked header of the entry at `index`, without looking at the entry's data.
    pub(crate) fn peek(&self, index: u64) -> Result<Option<entry::Header>, Corrupt> {
        let Some((offset, bytes)) = self.bytes_from(index, entry::HEADER)? else {
            return Ok(None);
        };
        let header = entry::header_in(bytes, offset, self.header.salt);
        match header {
            Ok(header) if header.index == index => Ok(Some(header)),
            Ok(_) => Err(self.corrupt(offset, index, InvalidEntry::Order)),
            Err(bad) => Err(self.corrupt(offset, index, bad)),
        }
    }

    fn corrupt(&self, offset: u32, index: u64, bad: InvalidEntry) -> Corrupt {
        Corrupt { file: self.name(), offset: u64::from(offset), index, reason: bad.text() }
    }

    /// Returns what another thread needs to read the entries of this segment up to `last`.
    pub(crate) fn source(&self, last: u64) -> Source {
        let positions = match &self.positions {
            Positions::Offsets(offsets) => {
                let count = narrow64((last.min(self.last) + 1).saturating_sub(self.first()));
                Positions::Offsets(offsets[..count.min(offsets.len())].to_vec())
            }
            table => table.clone(),
        };
        Source {
            header: self.header.clone(),
            last: last.min(self.last),
            end: self.end,
            positions,
            buffer: self.buffer.clone(),
            marks: self.marks.clone(),
        }
    }

    /// Returns the entry at `index` after checking it.
    pub(crate) fn get(&self, index: u64) -> Result<Option<EntryRef<'_>>, Corrupt> {
        let Some((offset, bytes)) = self.bytes_from(index, usize::MAX)? else {
            return Ok(None);
        };
        let corrupt = |bad: InvalidEntry| self.corrupt(offset, index, bad);
        let (_, entry) = entry::read_in(bytes, offset, self.header.salt).map_err(corrupt)?;
        if entry.index != index {
            return Err(corrupt(InvalidEntry::Order));
        }
        Ok(Some(entry))
    }

    /// Returns the entry that a reference describes. The digest covers the data, so their own
    /// checksum is not computed.
    pub(crate) fn described(&self, reference: &Reference) -> Option<EntryRef<'_>> {
        let (offset, bytes) = self.bytes_from(reference.index, usize::MAX).ok()??;
        let (_, entry) = entry::read_unchecked(bytes, offset, self.header.salt).ok()?;
        reference.describes(entry).then_some(entry)
    }

    pub(crate) fn info(&self) -> SegmentInfo {
        SegmentInfo {
            id: self.header.id,
            version: self.header.version,
            first: self.first(),
            last: self.last,
            entries: self.entries() as u64,
            holes: (self.count() - self.entries()) as u64,
            released: self.marks.count() as u64,
            tombstones: u64::from(self.left.tombstones),
            bytes: self.end,
            size: self.header.size,
            sealed: self.header.sealed,
            created: self.header.created,
        }
    }
}

/// A segment in the form that another thread needs to open it.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) header: SegmentHeader,
    pub(crate) last: u64,
    end: u32,
    positions: Positions,
    buffer: Buffer,
    /// Compact marks at the time when this was created.
    pub(crate) marks: Marks,
}

impl Source {
    /// Maps the file. Entries appended since this was created are not visible.
    pub(crate) fn open(&self, disk: &dyn Disk) -> std::io::Result<Segment> {
        let file = disk.read(&header::name(self.header.id, self.header.version))?;
        let positions = self.positions.clone();
        let runs = self.positions.runs().len();
        let found =
            Segment::recovered(file, self.header.clone(), self.last, self.end, positions, runs);
        Ok(Segment { buffer: self.buffer.clone(), ..found })
    }
}

/// Converts a number of entries in one segment.
fn narrow64(count: u64) -> usize {
    usize::try_from(count).expect("a 64-bit machine")
}

/// Writes the header of a new segment to a file that is not used as a segment yet.
pub(crate) fn write_new_header(file: &mut dyn DiskFile, header: &SegmentHeader) {
    let mut sector = [0; header::HEADER];
    put(&mut sector, 0, &header.encode());
    file.write(0, &sector);
}
