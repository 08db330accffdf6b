//! The entries of a backup, for reads in any order.

use crate::engine::machine::operation;
use crate::engine::machine::values::{Location, Unread};
use copycat_storage::Entry;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// The bytes of copies from which they move into a temporary file.
const BUFFER: usize = if cfg!(test) { 4096 } else { 16 << 20 };

/// The location of an entry's data.
struct Slot {
    index: u64,
    /// The offset in the backup's file, or among the copies.
    offset: u64,
    length: u32,
    checksum: u32,
    kind: u8,
    mode: u8,
    is_copy: bool,
}

/// The entries in the order of their indexes. Their data is in the backup's file, or is a copy.
pub(super) struct SavedEntries {
    slots: Vec<Slot>,
    file: Option<File>,
    scratch: Scratch,
    /// The copies after those in the temporary file.
    buffer: Vec<u8>,
}

/// The temporary file for the copies.
struct Scratch {
    directory: PathBuf,
    /// `None` until the buffer is first full.
    file: Option<File>,
    /// The bytes in the file.
    written: u64,
}

impl SavedEntries {
    pub(super) fn new(file: Option<File>, scratch: PathBuf) -> Self {
        Self {
            slots: Vec::new(),
            file,
            scratch: Scratch { directory: scratch, file: None, written: 0 },
            buffer: Vec::new(),
        }
    }

    /// Adds the next entry. If it is of the backup, its data ends at the offset `end` there.
    pub(super) fn push(&mut self, entry: &Entry, end: Option<u64>) -> io::Result<()> {
        let &Entry { index, kind, mode, ref data, .. } = entry;
        let length = u32::try_from(data.len()).expect("a part has such a length");
        let in_file = end.filter(|_| self.file.is_some()).map(|end| end - u64::from(length));
        let offset = in_file.map_or_else(|| self.copy(data), Ok)?;
        let checksum = crc32c::crc32c(data);
        let is_copy = in_file.is_none();
        self.slots.push(Slot { index, offset, length, checksum, kind, mode, is_copy });
        Ok(())
    }

    fn copy(&mut self, data: &[u8]) -> io::Result<u64> {
        let Scratch { directory, file, written } = &mut self.scratch;
        if self.buffer.len() >= BUFFER {
            let failed = |e| io::Error::other(format!("{}: {e}", directory.display()));
            let open = file.take().map_or_else(|| tempfile::tempfile_in(&*directory), Ok);
            file.insert(open.map_err(failed)?)
                .write_all_at(&self.buffer, *written)
                .map_err(failed)?;
            *written += self.buffer.len() as u64;
            self.buffer.clear();
        }
        let offset = *written + self.buffer.len() as u64;
        self.buffer.extend(data);
        Ok(offset)
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Forgets the entries that are no longer needed.
    pub(super) fn retain(&mut self, is_needed: impl Fn(u64) -> bool) {
        self.slots.retain(|it| is_needed(it.index));
    }

    fn slot(&self, index: u64) -> Option<&Slot> {
        Some(&self.slots[self.slots.binary_search_by_key(&index, |it| it.index).ok()?])
    }

    fn read(&self, slot: &Slot, skip: usize, length: u32, checksum: u32) -> Option<Vec<u8>> {
        let offset = slot.offset + skip as u64;
        let mut bytes = vec![0; length as usize];
        match offset.checked_sub(self.scratch.written).filter(|_| slot.is_copy) {
            Some(at) => {
                let rest = self.buffer.get(usize::try_from(at).ok()?..)?;
                bytes.copy_from_slice(rest.get(..length as usize)?);
            }
            None => {
                let file = if slot.is_copy { &self.scratch.file } else { &self.file };
                file.as_ref()?.read_exact_at(&mut bytes, offset).ok()?;
            }
        }
        (crc32c::crc32c(&bytes) == checksum).then_some(bytes)
    }

    /// Returns an entry with only its index, its kind, its mode and its data.
    pub(super) fn entry(&self, index: u64) -> Option<Entry> {
        let slot @ &Slot { length, checksum, kind, mode, .. } = self.slot(index)?;
        let data = self.read(slot, 0, length, checksum)?;
        Some(Entry { index, kind, mode, data, ..Entry::default() })
    }

    /// Returns the command of an entry.
    pub(super) fn operation(&self, index: u64) -> Option<Vec<u8>> {
        operation(&self.entry(index)?.borrow())
    }

    /// Returns a large value.
    pub(super) fn value(&self, at: &Location) -> Result<Vec<u8>, Unread> {
        let slot = self.slot(at.index).filter(|it| at.range().end <= it.length as usize);
        let read = |it| self.read(it, at.range().start, at.length, at.checksum);
        slot.and_then(read).ok_or(Unread::Gone(at.index))
    }
}
