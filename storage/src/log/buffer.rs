//! The write buffer of a segment: small entries reach the file together, in one system call.
//!
//! A copy into the mapping would need none. But each flush protects the pages again, which
//! interrupts the other processors and waits for them, and each page then costs a fault.

use crate::bytes::{align8, at};
use crate::disk::DiskFile;

/// An entry is buffered if the buffer has space for this many of its size.
const ENTRIES: usize = 4;

/// The last entries of a segment, while its file lacks them.
///
/// Invariant: `bytes` are whole entries with their padding, which belong at the offset `start`.
/// They are at most [`DiskFile::buffer_size`]. The file has all entries before them.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffer {
    start: u32,
    bytes: Vec<u8>,
}

impl Buffer {
    /// Adds the entry that follows the last one. A large one goes to the file at once.
    pub(super) fn append(
        &mut self,
        file: &mut dyn DiskFile,
        offset: u32,
        head: &[u8],
        data: &[u8],
    ) {
        let size = align8(head.len() + data.len());
        if size > file.buffer_size() / ENTRIES {
            self.write_to(file);
            return file.append(u64::from(offset), head, data);
        }
        if self.bytes.len() + size > file.buffer_size() {
            self.write_to(file);
        }
        if self.bytes.is_empty() {
            self.start = offset;
        }
        assert_eq!(at(self.start) + self.bytes.len(), at(offset), "entries follow each other");
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(data);
        self.bytes.resize(align8(self.bytes.len()), 0);
    }

    /// Moves all entries to the file.
    pub(super) fn write_to(&mut self, file: &mut dyn DiskFile) {
        if !self.bytes.is_empty() {
            file.append(u64::from(self.start), &self.bytes, &[]);
            self.bytes.clear();
        }
    }

    /// Returns the offset of the first entry, if there is one.
    pub(super) fn start(&self) -> Option<u32> {
        (!self.bytes.is_empty()).then_some(self.start)
    }

    /// Returns the bytes from the entry at `offset` on, if that is here.
    pub(super) fn get(&self, offset: u32) -> Option<&[u8]> {
        self.bytes.get(at(offset.checked_sub(self.start()?)?)..)
    }
}
