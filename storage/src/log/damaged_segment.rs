//! The entries of a segment's file, as far as damage has left them.

use crate::bytes::{at, is_zero, narrow};
use crate::disk::{DiskFile, ReadCursor};
use crate::entry::{self, EntryRef};
use crate::log::header::{self, SegmentHeader};
use crate::log::sparse::Sparse;
use crate::log::table::Table;
use crate::outline::Outline;

/// The bytes behind a damaged header in which an intact entry is sought, to learn the salt.
const SEARCHED: usize = 64 << 10;

/// A segment's file that may be damaged anywhere.
pub(crate) struct DamagedSegment {
    file: Box<dyn DiskFile>,
    pub(crate) id: u32,
    pub(crate) version: u32,
    /// `None` if it is damaged, or was never written.
    pub(crate) header: Option<SegmentHeader>,
    salt: u32,
    /// The index and the offset of each entry whose offset is known.
    offsets: Vec<(u64, u32)>,
    /// The terms of its entries. A damaged header between two terms separates two outlines.
    pub(crate) outlines: Vec<Outline>,
    /// The highest index that it records as flushed.
    pub(crate) mark: u64,
    /// True if it has an index table, or says so.
    pub(crate) is_full: bool,
}

impl DamagedSegment {
    pub(crate) fn read(file: Box<dyn DiskFile>, id: u32, version: u32) -> Self {
        let is_readable = file.is_readable(0..(header::HEADER + SEARCHED) as u64);
        let bytes = if is_readable { file.bytes() } else { &[] };
        let header = SegmentHeader::intact(bytes);
        let mut candidates = (header::HEADER..SEARCHED.min(bytes.len())).step_by(8).map(narrow);
        let salt = header.as_ref().map(|it| it.salt);
        let salt = salt.or_else(|| candidates.find_map(|offset| entry::salt_at(bytes, offset)));
        let (mark, is_full) = header.as_ref().map_or((0, false), |it| (it.mark, it.sealed));
        let salt = salt.unwrap_or(0);
        let mut found = Self {
            file,
            id,
            version,
            header,
            salt,
            offsets: Vec::new(),
            outlines: Vec::new(),
            mark,
            is_full,
        };
        if !found.read_table() {
            found.search();
        }
        found.file.release(0..found.file.len());
        found
    }

    /// Takes the offsets from the index table. Returns whether it is intact.
    fn read_table(&mut self) -> bool {
        let Some(header) = self.header.as_ref().filter(|it| it.sealed) else { return false };
        if !super::scan::is_sealed(&header::name(header.id, header.version), &*self.file) {
            return false;
        }
        let bytes = self.file.bytes();
        let SegmentHeader { first, mark, salt, .. } = header.clone();
        let runs = if header.sparse {
            let Ok(table) = Sparse::read(bytes, first, mark, salt) else { return false };
            self.offsets.extend((0..table.count).map(|i| (table.index(i), table.offset(i))));
            table.runs
        } else {
            let Ok(table) = Table::read(bytes, first, salt) else { return false };
            self.offsets.extend((first..).zip((0..table.count).map(|i| table.offset(i))));
            table.runs
        };
        self.outlines.extend(Outline::new(runs, mark));
        true
    }

    /// Finds the entries by their headers.
    fn search(&mut self) {
        let bytes = self.file.bytes();
        let mut cursor = ReadCursor::default();
        let mut last = self.header.as_ref().map_or(0, |it| it.first.saturating_sub(1));
        let mut offset = header::HEADER;
        let mut end = header::HEADER;
        let mut runs = Vec::new();
        let has_holes = self.header.as_ref().is_some_and(|it| it.sparse);
        while offset + entry::HEADER <= bytes.len().min(at(u32::MAX)) {
            cursor.follow(&*self.file, offset);
            let is_readable = self.file.is_readable(offset as u64..(offset + entry::HEADER) as u64);
            let head = is_readable.then(|| entry::header(bytes, narrow(offset), self.salt).ok());
            let Some(head) = head.flatten().filter(|head| head.index > last) else {
                offset += 8;
                continue;
            };
            if offset > end && head.index > last + 1 && last > 0 && !has_holes {
                self.offsets.push((last + 1, narrow(end)));
            }
            if runs.last().is_none_or(|&(_, term)| term != head.term) {
                if head.index > last + 1 {
                    self.outlines.extend(Outline::new(std::mem::take(&mut runs), last));
                }
                runs.push((head.index, head.term));
            }
            self.offsets.push((head.index, narrow(offset)));
            last = head.index;
            self.mark = self.mark.max(head.mark);
            offset += entry::footprint(head.length - entry::HEADER);
            end = offset;
        }
        self.outlines.extend(Outline::new(runs, last));
        let footer = self.file.len().saturating_sub(32)..self.file.len();
        self.is_full |= !self.file.is_readable(footer.clone())
            || !is_zero(&bytes[bytes.len().saturating_sub(32)..]);
    }

    /// Makes it count only for entries that a digest identifies.
    pub(crate) fn distrust(&mut self) {
        self.outlines.clear();
    }

    /// Returns its first index; 0 if it is unused, or nothing tells.
    pub(crate) fn first(&self) -> u64 {
        let found = || self.offsets.first().map_or(0, |entry| entry.0);
        self.header.as_ref().map_or_else(found, |it| it.first)
    }

    /// Returns whether no bytes are missing at its end, as far as that can be told.
    pub(crate) fn has_its_size(&self) -> bool {
        let len = self.file.len();
        let header = self.header.as_ref();
        header.map_or(len > 0 && len.is_multiple_of(4096), |it| len >= it.size.into())
            && self.file.is_readable(0..len)
    }

    /// Returns whether nothing follows the entry at an index, not even a part of another one.
    pub(crate) fn ends_with(&self, index: u64) -> bool {
        let end = match self.locate(index) {
            Some((offset, bytes)) => entry::header_in(bytes, offset, self.salt)
                .map_or(bytes.len(), |it| it.length)
                .saturating_add(at(offset)),
            None => header::HEADER,
        };
        let size = self.header.as_ref().map_or(self.file.bytes().len(), |it| at(it.size));
        self.file.bytes().get(end..size).is_some_and(is_zero)
    }

    /// Returns whether it was created and never used.
    pub(crate) fn is_unused(&self) -> bool {
        let is_blank = || is_zero(self.file.bytes().get(header::HEADER..).unwrap_or_default());
        self.first() == 0 && self.has_its_size() && is_blank()
    }

    /// Returns the indexes whose offsets are known.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u64> {
        self.offsets.iter().map(|entry| entry.0)
    }

    /// Returns the offset of an entry, and the readable bytes from there to the next one.
    fn locate(&self, index: u64) -> Option<(u32, &[u8])> {
        let is_near = (self.offsets.first()?.0..=self.offsets.last()?.0).contains(&index);
        let found =
            is_near.then(|| self.offsets.binary_search_by_key(&index, |known| known.0))?.ok()?;
        let offset = self.offsets[found].1;
        let end = self.offsets.get(found + 1).map_or(self.file.len(), |next| next.1.into());
        let is_readable = self.file.is_readable(offset.into()..end);
        ReadCursor::at(at(offset)).follow(&*self.file, usize::try_from(end).ok()?);
        let bytes = self.file.bytes().get(at(offset)..usize::try_from(end).ok()?);
        Some((offset, bytes.filter(|_| is_readable).unwrap_or_default()))
    }

    /// Returns the entry at an index, if it is intact.
    pub(crate) fn entry(&self, index: u64) -> Option<EntryRef<'_>> {
        let (offset, bytes) = self.locate(index)?;
        let (_, entry) = entry::read_in(bytes, offset, self.salt).ok()?;
        (entry.index == index).then_some(entry)
    }

    /// Returns whether the entry at an index was written whole, even if its data is damaged now.
    pub(crate) fn was_written(&self, index: u64) -> bool {
        let is_damaged = |(offset, bytes): (u32, &[u8])| {
            let head = entry::header_in(bytes, offset, self.salt);
            head.is_ok_and(|head| head.index == index && head.length <= bytes.len())
                && !entry::may_be_torn(self.file.bytes(), offset, self.salt)
        };
        self.entry(index).is_some() || self.locate(index).is_some_and(is_damaged)
    }

    /// Returns the bytes in the place of an entry's data, whatever they are. Returns `None` if the
    /// file never had that entry, or has lost its part.
    pub(crate) fn data(&self, index: u64, term: u64) -> Option<&[u8]> {
        let is_dense = self.header.as_ref().is_some_and(|it| !it.settled());
        let is_inside = is_dense && (self.first()..=self.offsets.last()?.0).contains(&index);
        let (offset, bytes) = self.locate(index).or(is_inside.then_some((0, &[])))?;
        let length = entry::header_in(bytes, offset, self.salt).map_or(bytes.len(), |it| it.length);
        let own = self.outlines.iter().find_map(|it| it.term(index));
        own.is_none_or(|own| own == term).then(|| bytes.get(entry::HEADER..length).unwrap_or(&[]))
    }
}
