//! A snapshot without the history, which a restore would discard.
//!
//! A server cuts it out of its snapshot while it sends a backup. A restore does the same to the
//! backups of earlier releases. Neither has the history in memory at any time, and the result has
//! the format of the input, so the release that wrote the snapshot can read it.

use super::thinned_entries::{self, ThinnedEntries};
use super::{BackupError, Header, Part};
use crate::engine::machine::skim::Holds;
use crate::engine::machine::skim::cut_payload;
use crate::store::{LiveValues, cut_history};
use copycat_protocol::Refusal;
use copycat_protocol::format::skim::{Fragment, Skimmer};
use copycat_storage::{Entry, Layout, SnapshotInfo, SnapshotStream};
use std::io::{self, Error};
use std::ops::Range;
use std::sync::Arc;

/// The bytes that are read at a time: a whole number of references.
const STEP: u64 = 10 * 1024 * Layout::REFERENCE as u64;

/// A function that reads a part of the original file.
type Original = Arc<dyn Fn(Range<u64>) -> io::Result<Vec<u8>> + Send + Sync>;
/// A function that reads an entry of a server's log.
type Log<'a> = &'a dyn Fn(u64) -> Option<Entry>;
/// A function that returns the next part of a backup.
pub(super) type Parts<'a> = &'a mut dyn FnMut() -> Result<Option<Part>, BackupError>;

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn steps(original: Original, range: Range<u64>) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    range.clone().step_by(size(STEP)).map(move |at| original(at..range.end.min(at + STEP)))
}

/// What is left of a payload from which something was cut.
struct Remainder {
    holds: Holds,
    uses: LiveValues,
    thinned: ThinnedEntries,
}

impl Remainder {
    /// Returns what becomes of some references of the original.
    fn references(&self, bytes: &[u8]) -> Vec<u8> {
        let mut kept = Vec::new();
        for mut reference in Layout::decode_references(bytes) {
            if let Some(&thinned) = self.thinned.get(&reference.index) {
                (reference.length, reference.digest) = thinned;
            }
            if self.holds.has(reference.index) {
                kept.extend(Layout::encode_reference(&reference));
            }
        }
        kept
    }
}

/// Returns a reader of the original payload in which the values have their new offsets.
fn relocated(old: Layout, original: Original, left: Arc<Remainder>) -> Original {
    Arc::new(move |range| {
        let begin = range.start - old.payload().start;
        let mut bytes = original(range)?;
        left.uses.relocate(begin, &mut bytes);
        Ok(bytes)
    })
}

/// Passes over a payload, and returns its fragments. A state that this version cannot read stays as
/// it is. A server has a `log`. Without one, the input cannot be read again, and no entry is
/// thinned.
fn skim<E: From<Error>>(
    input: impl Iterator<Item = Result<Vec<u8>, E>>,
    log: Option<Log<'_>>,
) -> Result<(Vec<Fragment>, Option<Remainder>), E> {
    let mut error = None;
    let mut uses = LiveValues::default();
    let mut thinned = ThinnedEntries::default();
    let mut input = input.map_while(|chunk| chunk.map_err(|e| error = Some(e)).ok()).fuse();
    let mut bytes = Skimmer::new(&mut input, log.is_none());
    let holds = cut_payload(&mut bytes, |state| {
        let thinned = &mut thinned;
        let mut choose = log
            .map(|log| move |uses: &mut LiveValues| *thinned = thinned_entries::choose(uses, log));
        cut_history(state, choose.as_mut().map(|choose| choose as _)).map(|left| uses = left)
    });
    let holds = bytes.has_cut().then_some(holds);
    let fragments = bytes.finish();
    error.map_or(Ok(()), Err)?;
    if let Some(key) = uses.lost_key.take() {
        let lost = Refusal::ValueLost { key: key.into(), maybe_applied: false };
        return Err(Error::other(lost).into());
    }
    let holds = holds.transpose().map_err(Error::other)?;
    Ok((fragments, holds.map(|holds| Remainder { holds, uses, thinned })))
}

/// A snapshot file, to be read chunk by chunk, and the entries that it needs.
pub struct TrimmedSnapshot {
    /// The description of the snapshot in the backup.
    pub info: SnapshotInfo,
    /// The bytes of its file.
    pub file: Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send + Sync>,
    /// `None` if those are all that the original refers to.
    left: Option<Arc<Remainder>>,
}

impl TrimmedSnapshot {
    /// Prepares the backup of a server's snapshot. If that `has_keys`, this reads all of it.
    /// If a value is lost, the error holds a [`Refusal`].
    pub fn of(stream: SnapshotStream, log: Log<'_>, has_keys: bool) -> io::Result<Self> {
        let info = stream.info();
        let original: Original = Arc::new(move |Range { start, end }| {
            stream.chunk(start, size(end - start)).map(Vec::from).map_err(Error::other)
        });
        let layout = Layout::read(&original(0..Layout::HEADER as u64)?, info.size);
        if let Some(layout) = layout.filter(|_| has_keys)
            && let (fragments, Some(left)) =
                skim(steps(original.clone(), layout.payload()), Some(log))?
        {
            return Self::assemble(layout, &original, fragments, left);
        }
        Ok(Self { info, file: Box::new(steps(original, 0..info.size)), left: None })
    }

    /// Reads the snapshot at the beginning of a backup. Its entries are the next parts.
    pub(super) fn read(header: Header, parts: Parts<'_>) -> Result<Self, BackupError> {
        let mut left = header.snapshot;
        let mut front = Vec::new();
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
        let (fragments, left) = skim([Ok(begun)].into_iter().chain(input), None)?;
        let original: Original =
            Arc::new(move |it| Ok(front[size(it.start)..size(it.end)].to_vec()));
        if let Some(left) = left {
            return Ok(Self::assemble(layout, &original, fragments, left)?);
        }
        let file = steps(original.clone(), 0..layout.payload().start);
        let file = Box::new(file.chain(payload(layout, original, fragments)));
        Ok(Self { info: layout.info(), file, left: None })
    }

    /// Gives a payload its header and tables.
    fn assemble(
        old: Layout,
        original: &Original,
        fragments: Vec<Fragment>,
        left: Remainder,
    ) -> io::Result<Self> {
        // New checksums must not vouch for damaged bytes.
        let before = steps(original.clone(), Layout::HEADER as u64..old.payload().start);
        if checksum(before)? != old.info().checksum {
            return Err(Error::other("the checksum of the snapshot's tables is wrong"));
        }
        let left = Arc::new(left);
        let mut sums = BlockSums::default();
        let relocated = relocated(old, original.clone(), left.clone());
        for fragment in &fragments {
            match fragment {
                Fragment::New(bytes) => sums.add(bytes),
                Fragment::Old(_) => payload(old, relocated.clone(), vec![fragment.clone()])
                    .try_for_each(|bytes| bytes.map(|bytes| sums.add(&bytes)))?,
            }
        }
        let tables = || {
            let left = left.clone();
            let references = steps(original.clone(), old.references())
                .map(move |bytes| Ok(left.references(&bytes?)));
            let runs = steps(original.clone(), Layout::HEADER as u64..old.references().start);
            runs.chain(references).chain([Ok(sums.encode())])
        };
        let new = old.with(sums.bytes, left.holds.count(), checksum(tables())?);
        let file = [Ok(new.encode())]
            .into_iter()
            .chain(tables())
            .chain(payload(old, relocated, fragments));
        Ok(Self { info: new.info(), file: Box::new(file), left: Some(left) })
    }

    /// Returns whether it needs an entry that the original refers to.
    pub fn needs(&self, index: u64) -> bool {
        self.left.as_ref().is_none_or(|left| left.holds.has(index))
    }

    /// Returns what it has in place of such an entry, if that differs.
    pub fn thinned(&self, entry: &Entry) -> Option<Entry> {
        let left = self.left.as_ref().filter(|left| left.thinned.contains_key(&entry.index))?;
        thinned_entries::thinned(&left.uses, entry)
    }

    /// Reads the whole file into memory, with space for a restore's changes.
    pub(super) fn load(&mut self) -> io::Result<Vec<u8>> {
        let mut file = Vec::with_capacity(size(self.info.size) + 64);
        let mut fragments = std::mem::replace(&mut self.file, Box::new(std::iter::empty()));
        fragments.try_for_each(|bytes| bytes.map(|bytes| file.extend(bytes)))?;
        Ok(file)
    }
}

fn checksum(mut bytes: impl Iterator<Item = io::Result<Vec<u8>>>) -> io::Result<u32> {
    bytes.try_fold(0, |crc, bytes| Ok(crc32c::crc32c_append(crc, &bytes?)))
}

/// Returns the bytes of a payload's fragments.
fn payload(
    old: Layout,
    original: Original,
    fragments: Vec<Fragment>,
) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let start = old.payload().start;
    fragments.into_iter().flat_map(move |fragment| {
        let (range, new) = match fragment {
            Fragment::Old(range) => (start + range.start..start + range.end, None),
            Fragment::New(bytes) => (0..0, Some(Ok(bytes))),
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
            self.bytes += some.len();
            bytes = rest;
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut table: Vec<u8> = self.sums.iter().flat_map(|sum| sum.to_le_bytes()).collect();
        table.resize(table.len().next_multiple_of(8), 0);
        table
    }
}
