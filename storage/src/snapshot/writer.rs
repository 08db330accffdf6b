//! A snapshot's file while it is written: first the payload, then the tables, then the header.

use std::io;

use crate::bytes::align8;
use crate::disk::{DiskFile, flush_chunk};
use crate::snapshot::file::{BLOCK, HEADER, Head, NAME, SnapshotFile};

/// Fills a file of a known size through a buffer of one block.
pub(super) struct Writer {
    file: Box<dyn DiskFile>,
    head: Head,
    /// The bytes that are not written yet, and their offset in the file.
    buffer: Vec<u8>,
    offset: usize,
    /// The encoded checksums of the payload's blocks.
    sums: Vec<u8>,
}

fn wrong_size() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "the state does not have the measured size")
}

impl Writer {
    pub(super) fn new(file: Box<dyn DiskFile>, head: Head) -> Self {
        Self { file, head, buffer: Vec::new(), offset: head.front(), sums: Vec::new() }
    }

    /// Appends bytes to the payload or, once that has ended, to the tables.
    pub(super) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if (self.offset + self.buffer.len() + bytes.len()) as u64 > self.head.info.size {
            return Err(wrong_size());
        }
        while let Some((fitting, rest)) = bytes.split_at_checked(BLOCK - self.buffer.len()) {
            self.buffer.extend_from_slice(fitting);
            self.write_buffer()?;
            bytes = rest;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        let range = self.offset..self.offset + self.buffer.len();
        if range.is_empty() {
            return Ok(());
        }
        if range.start < self.head.front() {
            self.head.info.checksum = crc32c::crc32c_append(self.head.info.checksum, &self.buffer);
        } else {
            self.sums.extend(crc32c::crc32c(&self.buffer).to_le_bytes());
        }
        self.file.append(range.start as u64, &self.buffer, &[]);
        self.buffer.clear();
        self.offset = range.end;
        flush_chunk(&*self.file, range)
    }

    /// Ends the payload, and begins the tables with the runs of equal terms.
    pub(super) fn begin_tables(&mut self, runs: &[(u64, u64)]) -> io::Result<()> {
        self.write_buffer()?;
        if std::mem::replace(&mut self.offset, HEADER) as u64 != self.head.info.size {
            return Err(wrong_size());
        }
        runs.iter().flat_map(|run| [run.0, run.1]).try_for_each(|it| self.push(&it.to_le_bytes()))
    }

    /// Completes the file after the last reference, and makes it durable.
    pub(super) fn finish(mut self) -> io::Result<SnapshotFile> {
        let mut sums = std::mem::take(&mut self.sums);
        sums.resize(align8(sums.len()), 0);
        self.push(&sums)?;
        self.write_buffer()?;
        if self.offset != self.head.front() {
            return Err(wrong_size());
        }
        self.file.write(0, &self.head.encode());
        self.file.flusher(0..self.file.len()).run()?;
        Ok(SnapshotFile::unchecked(NAME, self.file, self.head))
    }
}
