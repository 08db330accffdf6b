//! A log entry, in memory and as bytes.
//!
//! | at | size | field |
//! |---|---|---|
//! | 0 | 4 | length: 64 + data bytes; 0 = nothing here |
//! | 4 | 4 | CRC32C of salt, file offset and the other 60 header bytes |
//! | 8 | 8 | index |
//! | 16 | 8 | term |
//! | 24 | 8 | time |
//! | 32 | 8 | session |
//! | 40 | 8 | sequence |
//! | 48 | 8 | mark: the highest index known flushed when this was written |
//! | 56 | 4 | CRC32C of the data, seeded with the salt |
//! | 60 | 1 | kind |
//! | 61 | 1 | mode |
//! | 62 | 2 | 0 |
//! | 64 | n | data, then zeros up to a multiple of 8 |
//!
//! The header has its own checksum, so that searching for entries behind a damaged position costs
//! 64 bytes per step, whatever length a client's value claims. It covers the checksum of the data.
//! The salt is random and secret, so no client value can pass as an entry.

use crate::bytes::{align8, at, is_zero, narrow, put, u32_at, u64_at};

/// Size of an entry's header in bytes.
pub(crate) const HEADER: usize = 64;
/// The number of bytes that a disk writes all or not at all.
const SECTOR: usize = 512;

/// An entry of the log. This crate does not interpret `kind`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Position in the log, from 1.
    pub index: u64,
    /// Term of the leader that created it.
    pub term: u64,
    /// The leader's time, in milliseconds.
    pub time: u64,
    /// The client session it belongs to, 0 for none.
    pub session: u64,
    /// Sequence number within the session.
    pub sequence: u64,
    /// Kind of entry, defined by the engine.
    pub kind: u8,
    /// Compaction mode.
    pub mode: u8,
    /// Payload; may be empty.
    pub data: Vec<u8>,
}

/// An entry whose data lies in the mapped log. Its fields are those of [`Entry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRef<'a> {
    /// Position in the log, from 1.
    pub index: u64,
    /// Term of the leader that created it.
    pub term: u64,
    /// The leader's time, in milliseconds.
    pub time: u64,
    /// The client session it belongs to, 0 for none.
    pub session: u64,
    /// Sequence number within the session.
    pub sequence: u64,
    /// Kind of entry, defined by the engine.
    pub kind: u8,
    /// Compaction mode.
    pub mode: u8,
    /// Payload.
    pub data: &'a [u8],
}

impl Entry {
    /// Returns the same entry with borrowed data.
    pub fn borrow(&self) -> EntryRef<'_> {
        EntryRef {
            index: self.index,
            term: self.term,
            time: self.time,
            session: self.session,
            sequence: self.sequence,
            kind: self.kind,
            mode: self.mode,
            data: &self.data,
        }
    }
}

impl<'a> From<&'a Entry> for EntryRef<'a> {
    fn from(entry: &'a Entry) -> Self {
        entry.borrow()
    }
}

impl EntryRef<'_> {
    /// Returns the CRC32C of the whole entry, which does not depend on its position. Snapshots
    /// record it for each entry that they refer to.
    pub fn digest(&self) -> u32 {
        crc32c::crc32c_append(self.fields_checksum(), self.data)
    }

    fn fields_checksum(&self) -> u32 {
        let mut head = [0; 42];
        for (at, field) in
            [self.index, self.term, self.time, self.session, self.sequence].iter().enumerate()
        {
            put(&mut head, 8 * at, &field.to_le_bytes());
        }
        head[40] = self.kind;
        head[41] = self.mode;
        crc32c::crc32c(&head)
    }

    /// Returns a copy that owns its data.
    // The name says what it does; `ToOwned` cannot be implemented next to `Clone`.
    #[allow(clippy::should_implement_trait, clippy::wrong_self_convention)]
    pub fn to_owned(&self) -> Entry {
        Entry {
            index: self.index,
            term: self.term,
            time: self.time,
            session: self.session,
            sequence: self.sequence,
            kind: self.kind,
            mode: self.mode,
            data: self.data.to_vec(),
        }
    }
}

/// Reason why there is no valid entry at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidEntry {
    /// There is no space for a header, or its length is 0: nothing was ever written here.
    Nothing,
    /// The length is impossible.
    Length,
    /// The header's checksum is wrong.
    Header,
    /// The data's checksum is wrong.
    Data,
    /// The entry is valid but belongs elsewhere.
    Order,
    /// The disk has reported an error.
    Unreadable,
}

impl InvalidEntry {
    pub(crate) fn text(self) -> &'static str {
        match self {
            InvalidEntry::Nothing => "a flushed entry is missing",
            InvalidEntry::Length => "impossible entry length",
            InvalidEntry::Header => "wrong checksum of an entry's header",
            InvalidEntry::Data => "wrong checksum of an entry's data",
            InvalidEntry::Order => "an entry in the wrong place",
            InvalidEntry::Unreadable => "the disk cannot read it",
        }
    }
}

/// A header with a valid checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) length: usize,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) mark: u64,
    pub(crate) mode: u8,
}

/// Returns the number of bytes that an entry with `data` bytes of payload occupies in a segment.
pub(crate) fn footprint(data: usize) -> usize {
    align8(HEADER + data)
}

/// Encodes the header of `entry` for `offset` of a segment with this salt.
pub(crate) fn encode(entry: EntryRef<'_>, mark: u64, salt: u32, offset: u32) -> [u8; HEADER] {
    let mut out = [0; HEADER];
    put(&mut out, 0, &narrow(HEADER + entry.data.len()).to_le_bytes());
    put(&mut out, 8, &entry.index.to_le_bytes());
    put(&mut out, 16, &entry.term.to_le_bytes());
    put(&mut out, 24, &entry.time.to_le_bytes());
    put(&mut out, 32, &entry.session.to_le_bytes());
    put(&mut out, 40, &entry.sequence.to_le_bytes());
    put(&mut out, 48, &mark.to_le_bytes());
    let data = crc32c::crc32c_append(salt, entry.data);
    put(&mut out, 56, &data.to_le_bytes());
    out[60] = entry.kind;
    out[61] = entry.mode;
    let crc = header_crc(&out, salt, offset);
    put(&mut out, 4, &crc.to_le_bytes());
    out
}

fn header_crc(header: &[u8], salt: u32, offset: u32) -> u32 {
    crc32c::crc32c_append(salt, &covered(header, offset))
}

/// Returns the bytes that a header's checksum covers, in one piece: a call costs more than they do.
fn covered(header: &[u8], offset: u32) -> [u8; HEADER] {
    let mut covered = [0; HEADER];
    put(&mut covered, 0, &offset.to_le_bytes());
    put(&mut covered, 4, &header[..4]);
    put(&mut covered, 8, &header[8..HEADER]);
    covered
}

/// Returns the salt with which the bytes at `offset` are an intact entry, if there is one.
pub(crate) fn salt_at(bytes: &[u8], offset: u32) -> Option<u32> {
    let head = from(bytes, offset).get(..HEADER).filter(|head| u32_at(head, 0) != 0)?;
    let salt = crate::crc::seed_of(u32_at(head, 4), &covered(head, offset));
    read(bytes, offset, salt).is_ok().then_some(salt)
}

/// Returns the entry whose header is intact, and the [digest](EntryRef::digest) that it had when it
/// was written.
pub(crate) fn as_written(rest: &[u8], offset: u32, salt: u32) -> Option<(EntryRef<'_>, u32)> {
    let (_, entry) = read_unchecked(rest, offset, salt).ok()?;
    let seeds = [salt, entry.fields_checksum()];
    Some((entry, crate::crc::reseeded(u32_at(rest, 56), entry.data.len(), seeds)))
}

/// Reads and checks the header at `offset` of a segment's `bytes`, but not the data.
pub(crate) fn header(bytes: &[u8], offset: u32, salt: u32) -> Result<Header, InvalidEntry> {
    header_in(from(bytes, offset), offset, salt)
}

/// Returns the bytes from `offset` on; none if that is beyond their end.
pub(crate) fn from(bytes: &[u8], offset: u32) -> &[u8] {
    bytes.get(at(offset)..).unwrap_or_default()
}

/// Works like [`header`], on the bytes from `offset` on.
pub(crate) fn header_in(rest: &[u8], offset: u32, salt: u32) -> Result<Header, InvalidEntry> {
    if rest.len() < HEADER || u32_at(rest, 0) == 0 {
        return Err(InvalidEntry::Nothing);
    }
    let length = at(u32_at(rest, 0));
    if length < HEADER || length > rest.len() {
        return Err(InvalidEntry::Length);
    }
    if u32_at(rest, 4) != header_crc(rest, salt, offset) {
        return Err(InvalidEntry::Header);
    }
    Ok(Header {
        length,
        index: u64_at(rest, 8),
        term: u64_at(rest, 16),
        mark: u64_at(rest, 48),
        mode: rest[61],
    })
}

/// Reads and checks the whole entry at `offset` of a segment's `bytes`.
pub(crate) fn read(
    bytes: &[u8],
    offset: u32,
    salt: u32,
) -> Result<(Header, EntryRef<'_>), InvalidEntry> {
    read_in(from(bytes, offset), offset, salt)
}

/// Works like [`read`], on the bytes from `offset` on.
pub(crate) fn read_in(
    rest: &[u8],
    offset: u32,
    salt: u32,
) -> Result<(Header, EntryRef<'_>), InvalidEntry> {
    let (header, entry) = read_unchecked(rest, offset, salt)?;
    if u32_at(rest, 56) != crc32c::crc32c_append(salt, entry.data) {
        return Err(InvalidEntry::Data);
    }
    Ok((header, entry))
}

/// Reads an entry like [`read_in`], but leaves the check of its data to the caller.
pub(crate) fn read_unchecked(
    rest: &[u8],
    offset: u32,
    salt: u32,
) -> Result<(Header, EntryRef<'_>), InvalidEntry> {
    let header = header_in(rest, offset, salt)?;
    let raw = &rest[..header.length];
    let entry = EntryRef {
        index: header.index,
        term: header.term,
        time: u64_at(raw, 24),
        session: u64_at(raw, 32),
        sequence: u64_at(raw, 40),
        kind: raw[60],
        mode: raw[61],
        data: &raw[HEADER..],
    };
    Ok((header, entry))
}

/// Returns whether an interrupted write can explain that there is no valid entry at `offset`.
///
/// Entries are written over zeros, the header before the data, and a sector is either old or new.
/// So the part of the header or of the data in some sector is still all zeros. Data with such a
/// part of its own cannot be told from that. `bytes` must have space for a header at `offset`.
pub(crate) fn may_be_torn(bytes: &[u8], offset: u32, salt: u32) -> bool {
    let has_blank_sector = |start: usize, end: usize| {
        let boundary = start.next_multiple_of(SECTOR).min(end);
        let mut parts =
            [&bytes[start..boundary]].into_iter().chain(bytes[boundary..end].chunks(SECTOR));
        parts.any(|part| !part.is_empty() && is_zero(part))
    };
    let start = at(offset);
    match header(bytes, offset, salt) {
        Ok(head) => has_blank_sector(start + HEADER, start + head.length),
        Err(_) => has_blank_sector(start, start + HEADER),
    }
}

/// Returns the highest mark of all valid entry headers at 8-byte steps from `from` on.
///
/// The cost is bounded: at most one checksum of 64 bytes per step.
pub(crate) fn highest_mark(bytes: &[u8], from: u32, salt: u32) -> u64 {
    let mut highest = 0;
    let mut offset = align8(at(from));
    while offset + HEADER <= bytes.len() {
        if let Ok(found) = header(bytes, narrow(offset), salt) {
            highest = highest.max(found.mark);
        }
        offset += 8;
    }
    highest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Entry {
        Entry {
            index: 7,
            term: 3,
            time: 11,
            session: 13,
            sequence: 17,
            kind: 2,
            mode: 5,
            data: b"value".to_vec(),
        }
    }

    fn encoded_at(entry: &Entry, offset: u32, salt: u32) -> Vec<u8> {
        let mut bytes = vec![0; 512];
        put(&mut bytes, at(offset), &encode(entry.borrow(), 6, salt, offset));
        put(&mut bytes, at(offset) + HEADER, &entry.data);
        bytes
    }

    #[test]
    fn an_entry_reads_back() {
        let bytes = encoded_at(&sample(), 64, 99);
        let (header, entry) = read(&bytes, 64, 99).unwrap();
        assert_eq!(entry.to_owned(), sample());
        assert_eq!(header.mark, 6);
        assert_eq!(highest_mark(&bytes, 0, 99), 6);
    }

    #[test]
    fn the_salt_and_the_offset_are_part_of_the_checksum() {
        // Otherwise a client could store the image of an entry in a value, and the search behind a
        // damaged position would take the mark in it for one of the log's own.
        let bytes = encoded_at(&sample(), 64, 99);
        assert_eq!(read(&bytes, 64, 98).unwrap_err(), InvalidEntry::Header);
        let mut moved = vec![0; 512];
        moved[128..].copy_from_slice(&bytes[64..448]);
        assert_eq!(read(&moved, 128, 99).unwrap_err(), InvalidEntry::Header);
        assert_eq!(highest_mark(&moved, 0, 99), 0);
    }

    #[test]
    fn every_bit_of_header_and_data_is_covered() {
        let good = encoded_at(&sample(), 64, 99);
        for byte in 64..64 + HEADER + 5 {
            for bit in 0..8 {
                let mut bytes = good.clone();
                bytes[byte] ^= 1 << bit;
                assert!(read(&bytes, 64, 99).is_err(), "byte {byte} bit {bit}");
            }
        }
    }
}
