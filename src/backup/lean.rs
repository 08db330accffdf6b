//! A snapshot without the history, which a restore would discard.
//!
//! A server cuts it out of its snapshot while it sends a backup. A restore does the same to the
//! backups of earlier releases. Neither has the history in memory at any time, and the result has
//! the format of the input, so the release that wrote the snapshot can read it.

use super::{BackupError, Header, Part};
use crate::engine::internal::{Holds, cut_payload};
use crate::store::cut_history;
use copycat_protocol::internal::skim::{Piece, Skimmer};
use copycat_storage::{DiskFile, Layout, SnapshotInfo, SnapshotStream};
use std::io::{self, Error};
use std::ops::Range;
use std::sync::Arc;

/// The bytes that are read at a time: a whole number of references.
const STEP: u64 = 10 * 1024 * Layout::REFERENCE as u64;

/// A function that reads a part of the original file.
type Original = Arc<dyn Fn(Range<u64>) -> io::Result<Vec<u8>> + Send + Sync>;
/// A function that returns the next part of a backup.
pub(super) type Parts<'a> = &'a mut dyn FnMut() -> Result<Option<Part>, BackupError>;

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn steps(original: Original, range: Range<u64>) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    range.clone().step_by(size(STEP)).map(move |at| original(at..range.end.min(at + STEP)))
}

/// The result of a pass over a payload: its pieces, and the held entries if anything was cut.
type Cut = (Vec<Piece>, Option<Holds>);

/// Makes that pass. A state that this version cannot read stays as it is.
fn skim<E: From<Error>>(
    input: impl Iterator<Item = Result<Vec<u8>, E>>,
    copies: bool,
) -> Result<Cut, E> {
    let mut error = None;
    let mut input = input.map_while(|it| it.map_err(|e| error = Some(e)).ok()).fuse();
    let mut bytes = Skimmer::new(&mut input, copies);
    let holds = cut_payload(&mut bytes, cut_history);
    let (holds, pieces) = (bytes.has_cut().then_some(holds), bytes.finish());
    error.map_or(Ok(()), Err)?;
    Ok((pieces, holds.transpose().map_err(Error::other)?))
}

/// A snapshot file, to be read piece by piece, and the entries that it needs.
pub(crate) struct Lean {
    pub(crate) info: SnapshotInfo,
    pub(crate) file: Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send + Sync>,
    /// `None` if those are all that the original refers to.
    holds: Option<Arc<Holds>>,
}

impl Lean {
    /// Prepares the backup of a server's snapshot. If that `has_keys`, this reads all of it.
    pub(crate) fn of<F: DiskFile>(stream: SnapshotStream<F>, has_keys: bool) -> io::Result<Self> {
        let info = stream.info();
        let original: Original = Arc::new(move |Range { start, end }| {
            stream.chunk(start, size(end - start)).map(Vec::from).map_err(Error::other)
        });
        let layout = Layout::read(&original(0..Layout::HEADER as u64)?, info.size);
        if let Some(layout) = layout.filter(|_| has_keys)
            && let (pieces, Some(holds)) = skim(steps(original.clone(), layout.payload()), false)?
        {
            return Self::assemble(layout, original, pieces, holds);
        }
        Ok(Self { info, file: Box::new(steps(original, 0..info.size)), holds: None })
    }

    /// Reads the snapshot at the beginning of a backup. Its entries are the next parts.
    pub(super) fn read(header: Header, parts: Parts<'_>) -> Result<Self, BackupError> {
        let (mut left, mut front) = (header.snapshot, Vec::new());
        let unknown = || Error::other("this version cannot read it: use the version that wrote it");
        let mut input = std::iter::from_fn(|| {
            Some((left > 0).then(&mut *parts)?.and_then(|part| {
                let Some(Part::Snapshot(bytes)) = part else { return Err(unknown().into()) };
                left = left.saturating_sub(bytes.len() as u64);
                Ok(bytes)
            }))
        });
        let layout = loop {
            front.extend(input.next().ok_or_else(unknown)??);
            let layout = Layout::read(&front, header.snapshot);
            if let Some(layout) = layout.filter(|it| it.payload().start <= front.len() as u64) {
                break layout;
            }
        };
        let begun = front.split_off(size(layout.payload().start));
        let (pieces, holds) = skim([Ok(begun)].into_iter().chain(input), true)?;
        let original: Original =
            Arc::new(move |it| Ok(front[size(it.start)..size(it.end)].to_vec()));
        if let Some(holds) = holds {
            return Ok(Self::assemble(layout, original, pieces, holds)?);
        }
        let file = steps(original.clone(), 0..layout.payload().start);
        let file = Box::new(file.chain(payload(layout, original, pieces)));
        Ok(Self { info: layout.info(), file, holds: None })
    }

    /// Gives a payload its header and tables.
    fn assemble(
        old: Layout,
        original: Original,
        pieces: Vec<Piece>,
        holds: Holds,
    ) -> io::Result<Self> {
        // New checksums must not vouch for damaged bytes.
        let before = steps(original.clone(), Layout::HEADER as u64..old.payload().start);
        if checksum(before)? != old.info().checksum {
            return Err(Error::other("the checksum of the snapshot's tables is wrong"));
        }
        let (holds, mut sums) = (Arc::new(holds), BlockSums::default());
        for piece in &pieces {
            match piece {
                Piece::New(bytes) => sums.add(bytes),
                Piece::Old(_) => payload(old, original.clone(), vec![piece.clone()])
                    .try_for_each(|bytes| bytes.map(|bytes| sums.add(&bytes)))?,
            }
        }
        let tables = || {
            let holds = holds.clone();
            let references = steps(original.clone(), old.references()).map(move |bytes| {
                let is_held = |it: &&[u8]| {
                    it.first_chunk().is_some_and(|&at| holds.has(u64::from_le_bytes(at)))
                };
                Ok(bytes?.chunks(Layout::REFERENCE).filter(is_held).flatten().copied().collect())
            });
            let runs = steps(original.clone(), Layout::HEADER as u64..old.references().start);
            runs.chain(references).chain([Ok(sums.encode())])
        };
        let new = old.with(sums.bytes, holds.count(), checksum(tables())?);
        let file =
            [Ok(new.encode())].into_iter().chain(tables()).chain(payload(old, original, pieces));
        Ok(Self { info: new.info(), file: Box::new(file), holds: Some(holds) })
    }

    /// Returns whether it needs an entry that the original refers to.
    pub(crate) fn needs(&self, index: u64) -> bool {
        self.holds.as_ref().is_none_or(|holds| holds.has(index))
    }

    /// Reads the whole file into memory, with space for a restore's changes.
    pub(super) fn load(&mut self) -> io::Result<Vec<u8>> {
        let mut file = Vec::with_capacity(size(self.info.size) + 64);
        let mut pieces = std::mem::replace(&mut self.file, Box::new(std::iter::empty()));
        pieces.try_for_each(|bytes| bytes.map(|bytes| file.extend(bytes)))?;
        Ok(file)
    }
}

fn checksum(mut bytes: impl Iterator<Item = io::Result<Vec<u8>>>) -> io::Result<u32> {
    bytes.try_fold(0, |crc, bytes| Ok(crc32c::crc32c_append(crc, &bytes?)))
}

/// Returns the bytes of a payload's pieces.
fn payload(
    old: Layout,
    original: Original,
    pieces: Vec<Piece>,
) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let start = old.payload().start;
    pieces.into_iter().flat_map(move |piece| {
        let (range, new) = match piece {
            Piece::Old(range) => (start + range.start..start + range.end, None),
            Piece::New(bytes) => (0..0, Some(Ok(bytes))),
        };
        steps(original.clone(), range).chain(new)
    })
}

/// The checksums of a payload's blocks.
#[derive(Default)]
struct BlockSums {
    sums: Vec<u32>,
    bytes: usize,
}

impl BlockSums {
    fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.bytes % Layout::BLOCK;
            let (some, rest) = bytes.split_at(bytes.len().min(Layout::BLOCK - filled));
            let before = self.sums.pop_if(|_| filled > 0).unwrap_or(0);
            self.sums.push(crc32c::crc32c_append(before, some));
            (self.bytes, bytes) = (self.bytes + some.len(), rest);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut table: Vec<u8> = self.sums.iter().flat_map(|sum| sum.to_le_bytes()).collect();
        table.resize(table.len().next_multiple_of(8), 0);
        table
    }
}
