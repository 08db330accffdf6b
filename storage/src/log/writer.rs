//! Writing a whole settled segment, for compaction and installs.

use std::io;

use crate::bytes::{at, narrow};
use crate::disk::{Disk, DiskFile, flush_chunk};
use crate::entry::{self, EntryRef};
use crate::log::buffer::Buffer;
use crate::log::header::{self, SegmentHeader};
use crate::log::positions::Positions;
use crate::log::segment::Segment;
use crate::log::sparse::{self, Sparse};
use crate::log::table::{self, Table};

/// File sizes are a multiple of this, as for all segments.
const PAGE: usize = 4096;

/// The size of a settled segment's contents. It is known before the file is created, so that the
/// file takes no more space than it needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contents {
    /// Number of entries.
    pub(crate) entries: usize,
    /// Size of the entries in bytes.
    pub(crate) bytes: usize,
}

impl Contents {
    pub(crate) fn add(&mut self, data: usize) {
        self.entries += 1;
        self.bytes += entry::footprint(data);
    }

    /// Returns the size of a file with these contents, in bytes.
    pub(crate) fn size(&self, runs: usize) -> usize {
        let table = sparse::footprint(self.entries, runs);
        (header::HEADER + self.bytes + table).next_multiple_of(PAGE)
    }
}

/// A settled segment that is being written. Nothing in it counts before all of it is durable.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Writer {
    file: Box<dyn DiskFile>,
    buffer: Buffer,
    header: SegmentHeader,
    runs: Vec<(u64, u64)>,
    taken: Vec<(u64, u32)>,
    end: u32,
}

impl Writer {
    /// Creates the file `name` for `contents`. `header` has the indexes that the segment covers
    /// (`first` to `mark`) and its predecessor; `runs` has the terms of these indexes.
    pub(crate) fn create(
        disk: &dyn Disk,
        name: &str,
        mut header: SegmentHeader,
        contents: Contents,
        runs: Vec<(u64, u64)>,
    ) -> io::Result<Writer> {
        header.size = u32::try_from(contents.size(runs.len())).map_err(|_| {
            io::Error::new(io::ErrorKind::FileTooLarge, "a segment of more than 4 GiB")
        })?;
        header.sealed = true;
        header.sparse = contents.entries as u64 != header.mark + 1 - header.first;
        let file = disk.create(name, u64::from(header.size))?;
        Ok(Writer {
            file,
            buffer: Buffer::default(),
            header,
            runs,
            taken: Vec::with_capacity(contents.entries),
            end: narrow(header::HEADER),
        })
    }

    /// Writes the next entry.
    pub(crate) fn push(&mut self, entry: EntryRef<'_>) {
        // Everything that a settled segment covers was durable before the segment was started.
        let head = entry::encode(entry, self.header.mark, self.header.salt, self.end);
        self.put(entry.index, &head, entry.data);
    }

    /// Writes the data of a damaged entry without a header, so that no checksum vouches for them.
    /// The intact values among them can still be read, and a good copy can take their place.
    pub(crate) fn push_damaged(&mut self, index: u64, data: &[u8]) {
        self.put(index, &[0; entry::HEADER], data);
    }

    fn put(&mut self, index: u64, head: &[u8], data: &[u8]) {
        debug_assert!(self.taken.last().is_none_or(|last| last.0 < index), "entries in order");
        self.buffer.append(&mut *self.file, self.end, head, data);
        self.taken.push((index, self.end));
        self.end += narrow(entry::footprint(data.len()));
    }

    /// Writes the next entry, and flushes the file now and then.
    pub(crate) fn push_flushing(&mut self, entry: EntryRef<'_>) -> io::Result<()> {
        let start = at(self.end);
        self.push(entry);
        flush_chunk(&*self.file, start..at(self.end))
    }

    /// Writes the table and the header, without a flush.
    pub(crate) fn finish(mut self) -> Segment {
        self.buffer.write_to(&mut *self.file);
        let header = self.header;
        let runs = self.runs;
        if header.sparse {
            let hole = highest_hole(&self.taken, header.first, header.mark);
            let table = sparse::encode(&self.taken, &runs, self.end, hole, header.salt);
            let start = header.size - narrow(table.len());
            self.file.append(u64::from(start), &table, &[]);
            let count = narrow(self.taken.len());
            let end = self.end;
            let len = runs.len();
            let positions =
                Positions::Sparse(Sparse { start, count, end, runs, hole, bytes: table.into() });
            return Self::done(self.file, header, end, positions, len);
        }
        assert_eq!(
            self.taken.len() as u64,
            header.mark + 1 - header.first,
            "a segment without holes has every index"
        );
        let offsets: Vec<u32> = self.taken.iter().map(|taken| taken.1).collect();
        let table = table::encode(&offsets, &runs, self.end, header.salt);
        let start = header.size - narrow(table.len());
        self.file.append(u64::from(start), &table, &[]);
        let count = runs.len();
        let end = self.end;
        let bytes = table.into();
        let positions =
            Positions::Table(Table { start, count: narrow(offsets.len()), end, runs, bytes });
        Self::done(self.file, header, end, positions, count)
    }

    fn done(
        mut file: Box<dyn DiskFile>,
        header: SegmentHeader,
        end: u32,
        positions: Positions,
        runs: usize,
    ) -> Segment {
        file.write(0, &header.encode());
        let last = header.mark;
        Segment::recovered(file, header, last, end, positions, runs)
    }
}

/// Returns the highest index from `first` to `last` that is not in `taken`. `taken` is sorted and
/// lacks at least one of them.
fn highest_hole(taken: &[(u64, u32)], first: u64, last: u64) -> u64 {
    let mut expected = last;
    for (index, _) in taken.iter().rev() {
        if *index != expected {
            break;
        }
        expected -= 1;
    }
    assert!(expected >= first, "there is a hole");
    expected
}
