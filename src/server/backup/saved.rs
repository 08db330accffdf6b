//! The entries of a backup, for reads in any order.

use crate::engine::machine::operation;
use crate::engine::machine::values::{Location, Unread};
use copycat_storage::Entry;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// The place of an entry's data.
struct Place {
    index: u64,
    offset: u64,
    length: u32,
    checksum: u32,
    kind: u8,
}

/// The entries in the order of their indexes. Their data is in the backup's file, or else here.
pub(super) struct SavedEntries {
    places: Vec<Place>,
    file: Option<File>,
    copies: Vec<u8>,
}

impl SavedEntries {
    pub(super) fn new(file: Option<File>) -> Self {
        Self { places: Vec::new(), file, copies: Vec::new() }
    }

    /// Adds the next entry, whose data ends at an offset of the backup.
    pub(super) fn push(&mut self, Entry { index, kind, data, .. }: Entry, end: u64) {
        let length = u32::try_from(data.len()).expect("a part has such a length");
        let (mut offset, checksum) = (end - u64::from(length), crc32c::crc32c(&data));
        if self.file.is_none() {
            offset = self.copies.len() as u64;
            self.copies.extend(data);
        }
        self.places.push(Place { index, offset, length, checksum, kind });
    }

    fn place(&self, index: u64) -> Option<&Place> {
        Some(&self.places[self.places.binary_search_by_key(&index, |it| it.index).ok()?])
    }

    fn read(&self, offset: u64, length: u32, checksum: u32) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length as usize];
        if let Some(file) = &self.file {
            file.read_exact_at(&mut bytes, offset).ok()?;
        } else {
            let rest = self.copies.get(usize::try_from(offset).ok()?..)?;
            bytes.copy_from_slice(rest.get(..length as usize)?);
        }
        (crc32c::crc32c(&bytes) == checksum).then_some(bytes)
    }

    /// Returns the command of an entry.
    pub(super) fn operation(&self, index: u64) -> Option<Vec<u8>> {
        let &Place { offset, length, checksum, kind, .. } = self.place(index)?;
        let data = self.read(offset, length, checksum)?;
        operation(&Entry { kind, data, ..Entry::default() }.borrow())
    }

    /// Returns a large value.
    pub(super) fn value(&self, at: &Location) -> Result<Vec<u8>, Unread> {
        let place = self.place(at.index).filter(|it| at.range().end <= it.length as usize);
        let read =
            |it: &Place| self.read(it.offset + at.range().start as u64, at.length, at.checksum);
        place.and_then(read).ok_or(Unread::Gone(at.index))
    }
}
