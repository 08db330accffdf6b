//! Reading and verifying backups.

use super::contents::{Contents, cluster_in};
use super::foreign_formats;
use super::{BackupError, END, ENTRY, FORMAT, HEADER, MAGIC, MOST, PART, SNAPSHOT};
use copycat_storage::Entry;
use std::io::{ErrorKind, Read};

/// The header of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The index of the last entry whose effect the backup contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The size of the snapshot file in bytes.
    pub snapshot: u64,
    /// The number of entries that follow the snapshot.
    pub entries: u64,
}

/// A verified part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The next bytes of the snapshot file.
    Snapshot(Vec<u8>),
    /// The next entry.
    Entry(Entry),
}

/// A reader that verifies a backup while it reads it.
#[derive(Debug)]
pub struct Reader<R> {
    from: R,
    header: Header,
    offset: u64,
    crc: u32,
    parts: u64,
    /// The numbers of snapshot bytes and of entries read so far.
    snapshot: u64,
    entries: u64,
    /// The index of the last entry read.
    last: u64,
    ended: bool,
}

fn number(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + 8].try_into().map_or(0, u64::from_le_bytes)
}

fn word(bytes: &[u8], at: usize) -> u32 {
    bytes[at..at + 4].try_into().map_or(0, u32::from_le_bytes)
}

fn damaged<T>(offset: u64, reason: impl Into<String>) -> Result<T, BackupError> {
    Err(BackupError::Damaged { offset, reason: reason.into() })
}

/// The maximum size of a snapshot that is held in memory to count its contents, in bytes.
const COUNTED: u64 = 256 * 1024 * 1024;

impl<R: Read> Reader<R> {
    /// Reads the header of a backup.
    ///
    /// # Errors
    /// Returns an error if this is not a backup, or if the header is damaged or cannot be read.
    pub fn new(from: R) -> Result<Self, BackupError> {
        let header = Header { index: 0, term: 0, snapshot: 0, entries: 0 };
        let mut reader = Self {
            from,
            header,
            offset: 0,
            crc: 0,
            parts: 0,
            snapshot: 0,
            entries: 0,
            last: 0,
            ended: false,
        };
        let mut bytes = reader.take(HEADER)?;
        if bytes[..8] != MAGIC[..] {
            reader.from.take(foreign_formats::BEGINNING as u64).read_to_end(&mut bytes)?;
            foreign_formats::error(&bytes).map_or(Ok(()), Err)?;
            return damaged(0, "this is not a backup file");
        }
        let format = u16::from_le_bytes([bytes[8], bytes[9]]);
        let expected = word(&bytes, 12);
        reader.crc = crc32c::crc32c(&bytes);
        bytes[12..16].fill(0);
        if crc32c::crc32c(&bytes) != expected {
            return damaged(0, "the checksum of the header is wrong");
        }
        if format > FORMAT {
            return Err(BackupError::FutureFormat { found: format });
        }
        reader.header = Header {
            index: number(&bytes, 16),
            term: number(&bytes, 24),
            snapshot: number(&bytes, 32),
            entries: number(&bytes, 40),
        };
        Ok(reader)
    }

    /// Returns the header.
    pub fn header(&self) -> Header {
        self.header
    }

    /// Returns the number of bytes that were read. An entry's data ends its part.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next part. Returns `None` at the end, once the whole backup is verified.
    ///
    /// # Errors
    /// Returns an error if the part is damaged or cannot be read. Nothing more can be read after
    /// that.
    pub fn next_part(&mut self) -> Result<Option<Part>, BackupError> {
        if self.ended {
            return Ok(None);
        }
        let at = self.offset;
        let head = self.take(PART)?;
        let kind = word(&head, 0);
        let length = word(&head, 4);
        let expected = word(&head, 8);
        if !(SNAPSHOT..=END).contains(&kind) || length > MOST || word(&head, 12) != 0 {
            return damaged(at, "the header of a part is invalid");
        }
        let body = self.take(length as usize)?;
        if crc32c::crc32c_append(crc32c::crc32c(&head[..8]), &body) != expected {
            return damaged(at, "the checksum of a part is wrong");
        }
        if kind == END {
            return self.end(at, &body).map(|()| None);
        }
        self.parts += 1;
        self.crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, &head), &body);
        if kind == SNAPSHOT { self.more(at, body) } else { self.entry(at, &body) }.map(Some)
    }

    /// Reads and verifies the rest of the backup.
    ///
    /// # Errors
    /// Returns the same errors as [`next_part`](Self::next_part).
    pub fn verify(mut self) -> Result<Header, BackupError> {
        while self.next_part()?.is_some() {}
        Ok(self.header)
    }

    /// Reads and verifies the rest of the backup, and counts its contents. The counts exist only
    /// for a backup of keys and locks whose snapshot has at most 256 MiB, because it is held in
    /// memory meanwhile.
    ///
    /// # Errors
    /// Returns the same errors as [`next_part`](Self::next_part).
    pub fn count(mut self) -> Result<(Header, Option<Contents>), BackupError> {
        let mut file = Vec::new();
        while let Some(part) = self.next_part()? {
            if let Part::Snapshot(bytes) = part
                && self.header.snapshot <= COUNTED
            {
                file.extend_from_slice(&bytes);
            }
        }
        Ok((self.header, Contents::of(&file)))
    }

    /// Reads from the first part up to the cluster's id, and returns it if this version can.
    pub fn cluster(mut self) -> Result<Option<u128>, BackupError> {
        let mut file = Vec::new();
        while let Some(Part::Snapshot(bytes)) = self.next_part()? {
            file.extend(bytes);
            if let Some(cluster) = cluster_in(&file, self.header.snapshot) {
                return Ok(Some(cluster));
            }
        }
        Ok(None)
    }

    fn more(&mut self, at: u64, body: Vec<u8>) -> Result<Part, BackupError> {
        self.snapshot += body.len() as u64;
        if self.entries > 0 || self.snapshot > self.header.snapshot {
            return damaged(at, "the snapshot is longer than the header says");
        }
        Ok(Part::Snapshot(body))
    }

    fn entry(&mut self, at: u64, body: &[u8]) -> Result<Part, BackupError> {
        if body.len() < ENTRY || self.snapshot != self.header.snapshot {
            return damaged(at, "an unexpected log entry");
        }
        let entry = Entry {
            index: number(body, 0),
            term: number(body, 8),
            time: number(body, 16),
            session: number(body, 24),
            sequence: number(body, 32),
            kind: body[40],
            mode: body[41],
            data: body[ENTRY..].to_vec(),
        };
        if entry.index <= self.last || entry.index > self.header.index {
            return damaged(at, format!("entry {} is not in its place", entry.index));
        }
        self.last = entry.index;
        self.entries += 1;
        Ok(Part::Entry(entry))
    }

    fn end(&mut self, at: u64, body: &[u8]) -> Result<(), BackupError> {
        if body.len() != 16 || number(body, 0) != self.parts || word(body, 12) != 0 {
            return damaged(at, "parts are missing");
        }
        if word(body, 8) != self.crc {
            return damaged(at, "the checksum of the whole backup is wrong");
        }
        if self.snapshot != self.header.snapshot || self.entries != self.header.entries {
            return damaged(at, "it ends before all of it has come");
        }
        let mut more = [0];
        loop {
            match self.from.read(&mut more) {
                Ok(0) => break,
                Ok(_) => return damaged(self.offset, "it has trailing data"),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e.into()),
            }
        }
        self.ended = true;
        Ok(())
    }

    /// Reads the next `length` bytes. Memory is allocated as they arrive, not by the announced
    /// length.
    fn take(&mut self, length: usize) -> Result<Vec<u8>, BackupError> {
        let mut bytes = Vec::new();
        (&mut self.from).take(length as u64).read_to_end(&mut bytes)?;
        if bytes.len() < length {
            return damaged(self.offset + bytes.len() as u64, "it ends too early");
        }
        self.offset += length as u64;
        Ok(bytes)
    }
}
