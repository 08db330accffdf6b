//! The snapshot file.
//!
//! | at | size | field |
//! |---|---|---|
//! | 0 | 8 | magic `CCATSNAP` |
//! | 8 | 2 | format version |
//! | 10 | 2 | 0 |
//! | 12 | 4 | CRC32C of the 96 bytes, with this field 0 |
//! | 16 | 8 | index |
//! | 24 | 8 | term of the entry there |
//! | 32 | 8 | log time there, ms |
//! | 40 | 8 | bytes of payload |
//! | 48 | 8 | number of references |
//! | 56 | 4 | number of term runs |
//! | 60 | 4 | bytes of a block of payload; the last block may be shorter |
//! | 64 | 4 | checksum of the tables |
//! | 68 | 4 | id of the first segment that was installed with a snapshot; 0 = none was |
//! | 72 | 4 | id of the last one |
//! | 76 | 4 | 0 |
//! | 80 | 8 | bytes of the file |
//! | 88 | 8 | 0 |
//!
//! The tables follow: `(first index u64, term u64)` for each run of equal terms from index 1 on;
//! `(index u64, term u64, bytes of data u32, digest u32)` for each entry referred to, in order of
//! index; CRC32C u32 of each block; zeros to a multiple of 8. The rest of the file is the payload.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::bytes::{align8, put, u16_at, u32_at, u64_at};
use crate::crc::correct;
use crate::disk::{DiskFile, ReadCursor};
use crate::entry::EntryRef;
use crate::error::{Corrupt, OpenError};

/// File name of the snapshot in effect.
pub(crate) const NAME: &str = crate::error::SNAPSHOT;
/// File name of a snapshot that this server is writing.
pub(crate) const WRITING: &str = "snapshot.tmp";
/// File name of a snapshot that is being received from another server.
pub(crate) const RECEIVING: &str = "snapshot.part";

/// Size of the header in bytes.
pub(crate) const HEADER: usize = 96;
/// Size of a payload block in bytes. Each block has its own checksum.
pub(crate) const BLOCK: usize = 64 << 10;

/// Upper bound of a snapshot's size in bytes, small enough for sums not to overflow.
const MOST: u64 = 1 << 48;

const MAGIC: &[u8; 8] = b"CCATSNAP";
const FORMAT: u16 = 1;
pub(super) const RUN: usize = 16;
/// Size of a reference in bytes.
pub(crate) const REFERENCE: usize = 24;

/// Description of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// Index of the last entry whose effect it holds.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// Log time at that entry, in milliseconds.
    pub time: u64,
    /// Size of the payload in bytes.
    pub payload: u64,
    /// Number of log entries that it refers to.
    pub references: u64,
    /// Size of its file in bytes.
    pub size: u64,
    /// Checksum of its content. Together with index and term it tells whether the snapshots of two
    /// servers have the same bytes.
    pub checksum: u32,
}

/// A log entry that a snapshot refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Index of the entry.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
    /// Size of the entry's data in bytes.
    pub length: u32,
    /// The entry's [`EntryRef::digest`](crate::EntryRef::digest).
    pub digest: u32,
}

impl Reference {
    pub(crate) fn encode(&self) -> [u8; REFERENCE] {
        let mut out = [0; REFERENCE];
        put(&mut out, 0, &self.index.to_le_bytes());
        put(&mut out, 8, &self.term.to_le_bytes());
        put(&mut out, 16, &self.length.to_le_bytes());
        put(&mut out, 20, &self.digest.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let index = u64_at(bytes, 0);
        let term = u64_at(bytes, 8);
        Self { index, term, length: u32_at(bytes, 16), digest: u32_at(bytes, 20) }
    }

    /// Returns whether this refers to `entry`.
    #[must_use]
    pub fn describes(&self, entry: EntryRef<'_>) -> bool {
        (entry.index, entry.term) == (self.index, self.term) && entry.digest() == self.digest
    }
}

/// A checked snapshot header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) info: SnapshotInfo,
    pub(crate) runs: usize,
    /// First and last id of the segments that an install brought; zeros if there was no install.
    pub(crate) base: (u32, u32),
}

impl Head {
    /// Creates a header for contents of these sizes.
    pub(crate) fn new(
        index: u64,
        term: u64,
        time: u64,
        payload: usize,
        references: usize,
        runs: usize,
    ) -> Head {
        let tables = tables_len(runs, references, payload);
        let info = SnapshotInfo {
            index,
            term,
            time,
            payload: payload as u64,
            references: references as u64,
            size: (HEADER + tables + payload) as u64,
            checksum: 0,
        };
        Head { info, runs, base: (0, 0) }
    }

    /// Returns the number of bytes before the payload.
    pub(crate) fn front(&self) -> usize {
        HEADER + tables_len(self.runs, size(self.info.references), size(self.info.payload))
    }

    pub(crate) fn blocks(&self) -> usize {
        size(self.info.payload).div_ceil(BLOCK)
    }

    pub(crate) fn encode(&self) -> [u8; HEADER] {
        let mut out = [0; HEADER];
        let runs = u32::try_from(self.runs).expect("fewer runs than 4 billion terms");
        put(&mut out, 0, MAGIC);
        put(&mut out, 8, &FORMAT.to_le_bytes());
        put(&mut out, 16, &self.info.index.to_le_bytes());
        put(&mut out, 24, &self.info.term.to_le_bytes());
        put(&mut out, 32, &self.info.time.to_le_bytes());
        put(&mut out, 40, &self.info.payload.to_le_bytes());
        put(&mut out, 48, &self.info.references.to_le_bytes());
        put(&mut out, 56, &runs.to_le_bytes());
        put(&mut out, 60, &u32::try_from(BLOCK).expect("64 KiB").to_le_bytes());
        put(&mut out, 64, &self.info.checksum.to_le_bytes());
        put(&mut out, 68, &self.base.0.to_le_bytes());
        put(&mut out, 72, &self.base.1.to_le_bytes());
        put(&mut out, 80, &self.info.size.to_le_bytes());
        let crc = crc32c::crc32c(&out);
        put(&mut out, 12, &crc.to_le_bytes());
        out
    }

    /// Reads and checks the header at the beginning of a file of `len` bytes.
    pub(crate) fn decode(file: &str, bytes: &[u8], len: u64) -> Result<Head, OpenError> {
        let corrupt = |reason| OpenError::Corrupt(corrupt(file, 0, 0, reason));
        if bytes.len() < HEADER || bytes[..8] != MAGIC[..] {
            return Err(corrupt("not a snapshot"));
        }
        let mut copy = [0; HEADER];
        copy.copy_from_slice(&bytes[..HEADER]);
        put(&mut copy, 12, &[0; 4]);
        if u32_at(bytes, 12) != crc32c::crc32c(&copy) {
            return Err(corrupt("wrong checksum of the snapshot's header"));
        }
        let format = u16_at(bytes, 8);
        if format > FORMAT {
            return Err(OpenError::FutureFormat {
                file: file.to_owned(),
                found: format,
                known: FORMAT,
            });
        }
        let info = SnapshotInfo {
            index: u64_at(bytes, 16),
            term: u64_at(bytes, 24),
            time: u64_at(bytes, 32),
            payload: u64_at(bytes, 40),
            references: u64_at(bytes, 48),
            size: u64_at(bytes, 80),
            checksum: u32_at(bytes, 64),
        };
        let head = Head {
            info,
            runs: size(u64::from(u32_at(bytes, 56))),
            base: (u32_at(bytes, 68), u32_at(bytes, 72)),
        };
        // Check the bounds first: no number from the disk is used as a length unchecked.
        let plausible = len <= MOST
            && info.payload <= len
            && info.references <= len / REFERENCE as u64
            && head.runs as u64 <= len;
        if info.size != len || !plausible || head.front() as u64 + info.payload != len {
            return Err(corrupt("the snapshot does not have the size in its header"));
        }
        if size(u64::from(u32_at(bytes, 60))) != BLOCK
            || info.index == 0
            || head.base.0 > head.base.1
        {
            return Err(corrupt("the snapshot's header has inconsistent fields"));
        }
        Ok(head)
    }
}

fn tables_len(runs: usize, references: usize, payload: usize) -> usize {
    RUN * runs + REFERENCE * references + align8(4 * payload.div_ceil(BLOCK))
}

fn size(value: u64) -> usize {
    usize::try_from(value).expect("a 64-bit machine")
}

pub(crate) fn corrupt(file: &str, offset: usize, index: u64, reason: &'static str) -> Corrupt {
    Corrupt { file: file.to_owned(), offset: offset as u64, index, reason }
}

/// Returns a snapshot file with a higher index, as if the entries up to there had had no effect.
/// `edit` adapts the payload. Returns `None` if that fails, or if the file is damaged.
pub fn renumber_snapshot(
    mut file: Vec<u8>,
    index: u64,
    edit: impl FnOnce(&mut Vec<u8>) -> Option<()>,
) -> Option<Vec<u8>> {
    let old = Head::decode(NAME, &file, file.len() as u64).ok()?;
    let SnapshotInfo { term, time, references, checksum, .. } = old.info;
    let kept = file[HEADER..][..tables_len(old.runs, size(references), 0)].to_vec();
    file.drain(..old.front());
    // New checksums must not vouch for damaged bytes.
    if crc32c::crc32c(&tables(kept.clone(), &file)) != checksum || index < old.info.index {
        return None;
    }
    edit(&mut file)?;
    let head = Head::new(index, term, time, file.len(), size(references), old.runs);
    Some(assemble(head, kept, file))
}

/// Returns a snapshot file without its damage, if no checksum covers more than one flipped bit.
#[must_use]
pub fn correct_snapshot(mut file: Vec<u8>) -> Option<Vec<u8>> {
    let mut header: [u8; HEADER] = *file.first_chunk()?;
    let checksum = u32_at(&header, 12);
    put(&mut header, 12, &[0; 4]);
    let own = crc32c::crc32c(&header);
    let checksum = if (own ^ checksum).is_power_of_two() { own } else { checksum };
    correct(&mut header, checksum);
    put(&mut header, 12, &checksum.to_le_bytes());
    put(&mut file, 0, &header);
    let head = Head::decode(NAME, &file, file.len() as u64).ok()?;
    let (front, payload) = file.split_at_mut(head.front());
    correct(&mut front[HEADER..], head.info.checksum).then_some(())?;
    let sums = &front[HEADER + tables_len(head.runs, size(head.info.references), 0)..];
    let mut blocks = payload.chunks_mut(BLOCK).zip(sums.chunks(4));
    blocks.all(|(block, sum)| correct(block, u32_at(sum, 0))).then_some(file)
}

/// Returns the snapshot file of a state that no log has led to. It has no log time.
#[must_use]
pub fn snapshot_without_log(index: u64, term: u64, payload: Vec<u8>) -> Vec<u8> {
    snapshot_of_entries(index, term, 0, &[], payload)
}

/// Works like [`snapshot_without_log`] for a state with a log time that holds entries of that term.
#[must_use]
pub fn snapshot_of_entries(
    index: u64,
    term: u64,
    time: u64,
    held: &[Reference],
    payload: Vec<u8>,
) -> Vec<u8> {
    let mut front = [1, term].map(u64::to_le_bytes).concat();
    front.extend(held.iter().flat_map(Reference::encode));
    assemble(Head::new(index, term, time, payload.len(), held.len(), 1), front, payload)
}

/// Adds the checksums of a payload to the runs and references.
fn tables(mut front: Vec<u8>, payload: &[u8]) -> Vec<u8> {
    front.extend(payload.chunks(BLOCK).flat_map(|block| crc32c::crc32c(block).to_le_bytes()));
    front.resize(align8(front.len()), 0);
    front
}

/// Turns a payload into a file with these runs and references.
fn assemble(mut head: Head, front: Vec<u8>, mut payload: Vec<u8>) -> Vec<u8> {
    let tables = tables(front, &payload);
    head.info.checksum = crc32c::crc32c(&tables);
    payload.splice(..0, head.encode().into_iter().chain(tables));
    payload
}

/// A snapshot whose header and tables were checked.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct SnapshotFile {
    pub(crate) name: &'static str,
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) head: Head,
    /// The number of references below some indexes; see [`count_below`](Self::count_below).
    below: BTreeMap<u64, usize>,
}

impl SnapshotFile {
    /// Wraps a file that the caller has written, or checks later.
    pub(crate) fn unchecked(
        name: &'static str,
        file: Box<dyn DiskFile>,
        head: Head,
    ) -> SnapshotFile {
        SnapshotFile { name, file, head, below: BTreeMap::new() }
    }

    /// Checks the header and the tables. The payload is checked when it is read.
    pub(crate) fn new(
        name: &'static str,
        file: Box<dyn DiskFile>,
    ) -> Result<SnapshotFile, OpenError> {
        let head = Head::decode(name, file.bytes(), file.len())?;
        let found = SnapshotFile::unchecked(name, file, head);
        found.check_tables()?;
        Ok(found)
    }

    /// Checks that the tables are those with this checksum.
    pub(crate) fn compare_tables(&self, checksum: u32) -> Result<(), Corrupt> {
        let wrong = || corrupt(self.name, HEADER, 0, "wrong checksum of the snapshot's tables");
        (checksum == self.head.info.checksum).then_some(()).ok_or_else(wrong)
    }

    /// Checks that header and tables have not changed since the file was opened.
    fn check_front(&self) -> Result<(), Corrupt> {
        let (header, tables) = self.file.bytes()[..self.head.front()].split_at(HEADER);
        if *header != self.head.encode() {
            return Err(corrupt(self.name, 0, 0, "wrong checksum of the snapshot's header"));
        }
        self.compare_tables(crc32c::crc32c(tables))
    }

    /// Checks the tables, all bytes of which must be there.
    pub(crate) fn check_tables(&self) -> Result<(), Corrupt> {
        self.compare_tables(crc32c::crc32c(&self.file.bytes()[HEADER..self.head.front()]))?;
        let info = &self.head.info;
        let runs = self.runs();
        let rising = runs.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1);
        let ends = runs.first().map(|run| run.0) == Some(1)
            && runs.last().is_some_and(|run| run.0 <= info.index && run.1 == info.term);
        if !rising || !ends {
            return Err(corrupt(self.name, HEADER, 0, "the snapshot's term table is invalid"));
        }
        let mut below = 0;
        for i in 0..self.references() {
            let reference = self.reference(i);
            if reference.index <= below || reference.index > info.index {
                let offset = self.reference_at(i);
                return Err(corrupt(
                    self.name,
                    offset,
                    reference.index,
                    "the snapshot's reference table is invalid",
                ));
            }
            below = reference.index;
        }
        Ok(())
    }

    pub(crate) fn info(&self) -> SnapshotInfo {
        self.head.info
    }

    /// Returns the first index and term of each run of equal terms from 1 to the snapshot's index.
    pub(crate) fn runs(&self) -> Vec<(u64, u64)> {
        let bytes = self.file.bytes();
        let offsets = (0..self.head.runs).map(|i| HEADER + RUN * i);
        offsets.map(|offset| (u64_at(bytes, offset), u64_at(bytes, offset + 8))).collect()
    }

    pub(crate) fn references(&self) -> usize {
        size(self.head.info.references)
    }

    /// Returns the offset of reference number `i` in the file.
    pub(crate) fn reference_at(&self, i: usize) -> usize {
        HEADER + RUN * self.head.runs + REFERENCE * i
    }

    pub(crate) fn reference(&self, i: usize) -> Reference {
        Reference::decode(&self.file.bytes()[self.reference_at(i)..])
    }

    /// Counts the references below the first index of each segment in advance. Monitoring and the
    /// planning of compactions ask for them often, and a search costs a dozen page faults.
    /// Compaction only merges segments, so it adds no such index.
    pub(crate) fn count_below(&mut self, firsts: impl Iterator<Item = u64>) {
        let mut cursor = ReadCursor::default();
        for first in firsts {
            let count = self.references_below(first);
            cursor.follow(&*self.file, self.reference_at(count));
            self.below.insert(first, count);
        }
    }

    /// Returns the number of references with an index below this one.
    pub(crate) fn references_below(&self, index: u64) -> usize {
        if index > self.head.info.index {
            return self.references();
        }
        if let Some(&count) = self.below.get(&index) {
            return count;
        }
        let mut low = 0;
        let mut high = self.references();
        while low < high {
            let middle = low + (high - low) / 2;
            if self.reference(middle).index < index {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns the reference to the entry at `index`, if there is one. The reference with the
    /// number `hint` is tried first, and `hint` moves on to the next one.
    pub(crate) fn reference_to(&self, index: u64, hint: &mut usize) -> Option<Reference> {
        let is_next = *hint < self.references() && self.reference(*hint).index == index;
        let mut offset = if is_next { *hint } else { self.references_below(index) };
        *hint = offset + 1;
        self.refers_from(&mut offset, index).then(|| self.reference(offset))
    }

    /// Returns whether the snapshot refers to the entry at `index`. The search begins at the
    /// reference with the number `next`, and moves that on, so indexes must rise from call to call.
    pub(crate) fn refers_from(&self, next: &mut usize, index: u64) -> bool {
        while *next < self.references() && self.reference(*next).index < index {
            *next += 1;
        }
        *next < self.references() && self.reference(*next).index == index
    }

    /// Releases the pages that a reader has passed, which now reads this range of the file.
    pub(crate) fn release_behind(&self, range: Range<usize>) {
        ReadCursor::at(range.start).follow(&*self.file, range.end);
    }

    /// Checks the whole payload without keeping it in memory.
    pub(crate) fn check_payload(&self) -> Result<(), Corrupt> {
        let mut cursor = ReadCursor::default();
        (0..self.head.blocks()).try_for_each(|i| {
            cursor.follow(&*self.file, self.head.front() + i * BLOCK);
            self.block(i).map(drop)
        })
    }

    /// Returns block number `i` of the payload after checking it.
    pub(crate) fn block(&self, i: usize) -> Result<&[u8], Corrupt> {
        let bytes = self.file.bytes();
        let start = self.head.front() + i * BLOCK;
        let block = &bytes[start..(start + BLOCK).min(bytes.len())];
        let sums = HEADER + RUN * self.head.runs + REFERENCE * self.references();
        if crc32c::crc32c(block) != u32_at(bytes, sums + 4 * i) {
            return Err(corrupt(
                self.name,
                start,
                self.head.info.index,
                "wrong checksum of a block of the snapshot",
            ));
        }
        Ok(block)
    }

    /// Returns the whole payload after checking it.
    pub(crate) fn payload(&self) -> Result<&[u8], Corrupt> {
        self.prefix(usize::MAX)
    }

    /// Returns the first `most` bytes of the payload, or all of a shorter one, after checking them.
    pub(crate) fn prefix(&self, most: usize) -> Result<&[u8], Corrupt> {
        self.raw(self.head.front() as u64, most.min(size(self.head.info.payload)))
    }

    /// Returns at most `most` raw bytes of the file from `offset` on. Checks those of the payload.
    pub(crate) fn raw(&self, offset: u64, most: usize) -> Result<&[u8], Corrupt> {
        let bytes = self.file.bytes();
        let from = size(offset).min(bytes.len());
        let to = from.saturating_add(most).min(bytes.len());
        if from == 0 {
            self.check_front()?;
        }
        self.release_behind(from..to);
        let front = self.head.front();
        if to > front && to > from {
            for i in from.max(front).saturating_sub(front) / BLOCK..=(to - 1 - front) / BLOCK {
                self.block(i)?;
            }
        }
        Ok(&bytes[from..to])
    }
}
