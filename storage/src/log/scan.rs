//! Scanning a log directory: finds the segments that form the log, and distinguishes a torn tail
//! from damage.
//!
//! This module changes nothing; [`super::open`] carries out the [`Plan`].
//!
//! # Segments that form the log
//! The log is the used segment with the highest id and everything that it leads back to along
//! `prev`. Nothing that was replaced comes back, whichever pages survive a power cut:
//!
//! * A header's `(id, first)`, with everything it leads back to, identifies one state that the log
//!   really had. Segments are only appended to, so entry `first - 1` of `prev` is the same in all
//!   states that contain this header.
//! * Let F be the last flush that was reported. The header of its active segment, and everything it
//!   leads back to, is on the disk, and none of these files is deleted before a later active
//!   segment is equally durable. So the highest used id whose chain is complete is F's or a later
//!   one: a state that the log had at or after F. Nothing that was truncated before F is in such a
//!   state.
//! * A chain is broken if one of its segments is missing or unused on the disk. If a power cut
//!   caused this, no flush was reported since that segment was started, and the top of the broken
//!   chain was started later still. Dropping the top (and trying the next lower id) loses nothing
//!   that was reported.
//!
//! # Tail or damage
//! At a bad position, where index i is expected, the log is cut if nothing records that i was
//! flushed, and the bytes there [may be a torn write](entry::may_be_torn). Otherwise it is damaged:
//! the last batch is acknowledged before anything records its flush.
//!
//! The records are the marks in the headers and in every valid entry header behind that position,
//! in the same file and in all files with a higher id. A mark describes the log at the time when it
//! was written. The file with the bad position was part of that log too (it is part of the present
//! one, and what leaves the log never returns), with at least those of its entries that count now
//! (only a truncation *into* the file changes what follows it, and it leaves fewer entries). So a
//! mark at or above i, even in a segment that has been replaced since, means that this very entry
//! was flushed.

use crate::bytes::{at, is_zero, narrow, u32_at};
use crate::disk::{Disk, DiskFile};
use crate::entry::{self, InvalidEntry};
use crate::error::{Corrupt, MISSING, OpenError};
use crate::file_names::stem_of_set_aside;
use crate::log::header::{self, SegmentHeader};
use crate::log::sparse::{self, Sparse};
use crate::log::table::{self, FOOTER, Table};

/// A segment file with a valid header.
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) header: SegmentHeader,
}

impl File {
    pub(crate) fn corrupt(&self, offset: u32, index: u64, reason: &'static str) -> OpenError {
        OpenError::Corrupt(Corrupt {
            file: self.name.clone(),
            offset: u64::from(offset),
            index,
            reason,
        })
    }

    /// Returns the highest mark in this file's header and in its entries from `from` on.
    pub(crate) fn marks(&self, from: u32) -> u64 {
        let is_readable = self.file.is_readable(from.into()..self.file.len());
        let bytes = if is_readable { self.file.bytes() } else { &[] };
        let found = entry::highest_mark(bytes, from, self.header.salt);
        found.max(self.header.mark)
    }
}

/// The result of a walk over a segment's entries.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// Offset of each valid entry.
    pub(crate) offsets: Vec<u32>,
    /// First index and term of each run of equal terms.
    pub(crate) runs: Vec<(u64, u64)>,
    /// Offset at which the next entry would begin.
    pub(crate) end: u32,
    /// Bytes of data in all entries.
    pub(crate) data: u64,
    /// Reason why the walk ended early, if it did.
    pub(crate) bad: Option<InvalidEntry>,
}

/// Reads and checks the entries of a segment from the first one on, up to index `to` or a bad
/// position. Like those of a sealed segment, the data of the entries through `covered` are left to
/// their readers.
pub(crate) fn walk(bytes: &[u8], header: &SegmentHeader, covered: u64, to: u64) -> Walk {
    let mut walk = Walk { end: narrow(header::HEADER), ..Walk::default() };
    let mut index = header.first;
    while index <= to {
        let read = if index <= covered { entry::read_unchecked } else { entry::read_in };
        let (head, entry) = match read(entry::from(bytes, walk.end), walk.end, header.salt) {
            Ok(found) => found,
            Err(bad) => {
                walk.bad = Some(bad);
                break;
            }
        };
        let term = walk.runs.last().map_or(0, |run| run.1);
        if head.index != index || head.term < term {
            walk.bad = Some(InvalidEntry::Order);
            break;
        }
        if walk.runs.is_empty() || head.term != term {
            walk.runs.push((index, head.term));
        }
        walk.offsets.push(walk.end);
        walk.data += entry.data.len() as u64;
        walk.end += narrow(entry::footprint(entry.data.len()));
        index += 1;
    }
    walk
}

/// The result of reading a segment of the log.
pub(crate) enum Content {
    /// The index table of a sealed segment. Entries are checked when they are read.
    Sealed(Table),
    /// The index table of a sealed segment with holes. Entries are checked when they are read.
    Sparse(Sparse),
    /// The result of a walk over all entries of an unsealed segment.
    Walked(Walk),
}

impl Content {
    /// Returns the first index and term of each run of equal terms.
    fn runs(&self) -> &[(u64, u64)] {
        match self {
            Content::Sealed(table) => &table.runs,
            Content::Sparse(table) => &table.runs,
            Content::Walked(walk) => &walk.runs,
        }
    }
}

/// A segment of the log.
pub(crate) struct Part {
    pub(crate) file: File,
    /// Last index that is in the log, or `first - 1` if there is none.
    pub(crate) last: u64,
    pub(crate) content: Content,
}

impl Part {
    /// Returns the number of its indexes that have no entry.
    pub(crate) fn holes(&self) -> u64 {
        match &self.content {
            Content::Sparse(table) => {
                self.last + 1 - self.file.header.first - u64::from(table.count)
            }
            Content::Sealed(_) | Content::Walked(_) => 0,
        }
    }
}

/// The log as found, and the steps that an open has to take.
pub(crate) struct Plan {
    /// The log, oldest segment first. Empty if no segment was ever used (or all are gone).
    pub(crate) parts: Vec<Part>,
    /// Segments above the end of the log, to be deleted one by one in this order.
    pub(crate) beyond: Vec<String>,
    /// Offset of the end of the last entry, if the bytes behind it are not all zeros.
    pub(crate) cut: Option<u32>,
    /// Set if the log ended in a torn tail; only for the record.
    pub(crate) torn: bool,
    /// Segments that a later one replaced, and unused ones. They are deleted once the log is
    /// durable.
    pub(crate) dead: Vec<String>,
    /// Id that no file has or had.
    pub(crate) next_id: u32,
    /// First and last id of the segments that were installed according to the snapshot.
    pub(crate) base: (u32, u32),
}

/// The snapshot's statements about the log; zeros if there is no snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Floor {
    /// Index of the snapshot. Everything up to it was flushed, and no hole is above it.
    pub(crate) index: u64,
    /// Term of the entry at that index.
    pub(crate) term: u64,
    /// First and last id of the segments that were installed with a snapshot.
    pub(crate) base: (u32, u32),
}

/// Reads the headers of all segments and decides what the log is. Reads the entries of sealed
/// segments only if it has to look for marks.
pub(super) fn scan(disk: &dyn Disk, names: &[String], snapshot: Floor) -> Result<Plan, OpenError> {
    let mut used: Vec<File> = Vec::new();
    let mut unused: Vec<File> = Vec::new();
    let mut dead = Vec::new();
    let mut next_id = 1;
    for name in names {
        let Some((id, _)) = header::parse(name) else {
            continue;
        };
        next_id = next_id.max(id.saturating_add(1));
        let file = open(disk, name).map_err(|source| OpenError::open(name, source))?;
        match SegmentHeader::decode(name, file.bytes())? {
            None => dead.push(name.clone()),
            Some(header) => {
                let list = if header.first == 0 {
                    dead.push(name.clone());
                    &mut unused
                } else {
                    &mut used
                };
                list.push(File { name: name.clone(), file, header });
            }
        }
    }
    dead.extend(superseded(&mut used, snapshot.base));
    let base = snapshot.base;
    let mut plan =
        Plan { parts: Vec::new(), beyond: Vec::new(), cut: None, torn: false, dead, next_id, base };
    // Highest mark in the segments dropped from the top.
    let mut floor = 0;
    let chain = loop {
        let Some(top) = used.last() else {
            return Ok(plan);
        };
        match chain_of(&used, top) {
            Ok(chain) => break chain,
            Err((missing, first)) => {
                // Use only the marks of this segment. Another one with a higher id than the missing
                // one need not build on it (a log continues while an install next to it already has
                // its ids). If it does, a later iteration finds that out.
                floor = floor.max(top.marks(0));
                if floor >= first {
                    let file = missing_name(names, missing);
                    return Err(OpenError::Corrupt(Corrupt {
                        file,
                        offset: 0,
                        index: first,
                        reason: MISSING,
                    }));
                }
                plan.torn = true;
                plan.beyond.extend(used.pop().map(|file| file.name));
            }
        }
    };
    // Everything that the snapshot covers was flushed before the snapshot was.
    read_chain(used, &unused, &chain, [snapshot.index, floor.max(snapshot.index)], &mut plan)?;
    check_floor(&plan, snapshot)?;
    Ok(plan)
}

/// Returns whether a file is a sealed segment whose header and table can be read.
pub(super) fn is_sealed(name: &str, file: &dyn DiskFile) -> bool {
    let bytes = file.bytes();
    let len = file.len();
    let ends_well = |tail: usize| file.is_readable(len.saturating_sub(tail as u64)..len);
    file.is_readable(0..header::HEADER as u64)
        && matches!(SegmentHeader::decode(name, bytes), Ok(Some(header)) if header.sealed)
        && ends_well(FOOTER)
        && bytes.last_chunk::<FOOTER>().is_some_and(|footer| {
            ends_well(sparse::footprint(at(u32_at(footer, 8)), at(u32_at(footer, 12))))
        })
}

/// Opens a segment. One is sealed only after all of it was flushed, so the system's cache has what
/// the disk has. Its entries are checked when they are needed.
fn open(disk: &dyn Disk, name: &str) -> std::io::Result<Box<dyn DiskFile>> {
    let file = disk.open_unread(name)?;
    if is_sealed(name, &*file) {
        return Ok(file);
    }
    // The system keeps pages that are mapped.
    drop(file);
    disk.open(name)
}

/// Returns the name of a missing segment. Its last version is known only if the file still exists
/// under the name that it was given when it was set aside; otherwise the version is a `*`.
fn missing_name(names: &[String], id: u32) -> String {
    let called = |name: &String| {
        let stem = stem_of_set_aside(name)?;
        header::parse(stem).filter(|(other, _)| *other == id).map(|_| stem.to_owned())
    };
    names.iter().filter_map(called).max().unwrap_or_else(|| format!("{id:010}-*.log"))
}

/// Removes from `used` the segments that cannot count in any chain, and returns their names. An
/// install that the snapshot does not know was never finished. Of two versions of a segment the
/// higher one is complete, or it would not have its name. (No chain leads to segments that were
/// merged into another one, nor to the log before an install.)
fn superseded(used: &mut Vec<File>, base: (u32, u32)) -> Vec<String> {
    let mut highest = std::collections::BTreeMap::new();
    for file in used.iter() {
        let version = highest.entry(file.header.id).or_insert(0);
        *version = file.header.version.max(*version);
    }
    let mut dead = Vec::new();
    used.retain(|File { name, header, .. }| {
        let known = !header.installed || (base.0..=base.1).contains(&header.id);
        let counts = known && highest.get(&header.id) == Some(&header.version);
        if !counts {
            dead.push(name.clone());
        }
        counts
    });
    dead
}

/// Rejects a log that does not match the snapshot, because neither alone says what the state was.
fn check_floor(plan: &Plan, snapshot: Floor) -> Result<(), OpenError> {
    let wrong = |file: &str, index, reason| {
        Err(OpenError::Corrupt(Corrupt { file: file.to_owned(), offset: 0, index, reason }))
    };
    let mut term = 0;
    for part in &plan.parts {
        let runs = part.content.runs();
        term = runs.iter().rev().find(|run| run.0 <= snapshot.index).map_or(term, |run| run.1);
        if let Content::Sparse(table) = &part.content
            && table.hole > snapshot.index
        {
            return wrong(
                &part.file.name,
                table.hole,
                "an entry is missing that no snapshot covers",
            );
        }
    }
    let last = plan.parts.last().map_or(0, |part| part.last);
    if last < snapshot.index {
        return wrong(crate::snapshot::NAME, snapshot.index, "the log ends before the snapshot");
    }
    if term != snapshot.term {
        return wrong(
            crate::snapshot::NAME,
            snapshot.index,
            "the log has another term at the snapshot's index",
        );
    }
    Ok(())
}

/// Returns the ids of `top` and of the segments that it leads back to, oldest first. If one of them
/// is missing, returns its id and first index as the error.
fn chain_of(used: &[File], top: &File) -> Result<Vec<u32>, (u32, u64)> {
    let mut chain = vec![top.header.id];
    let mut above = &top.header;
    while above.prev != 0 {
        let found = used
            .binary_search_by_key(&above.prev, |file| file.header.id)
            .ok()
            .map(|i| &used[i].header)
            .filter(|header| above.follows(header));
        match found {
            Some(header) => above = header,
            None => return Err((above.prev, above.prev_first())),
        }
        chain.push(above.id);
    }
    chain.reverse();
    Ok(chain)
}

/// Reads the segments of a complete chain and finds the end of the log.
fn read_chain(
    used: Vec<File>,
    unused: &[File],
    chain: &[u32],
    [covered, floor]: [u64; 2],
    plan: &mut Plan,
) -> Result<(), OpenError> {
    let mut contents = Vec::new();
    let mut term = 0;
    for (i, id) in chain.iter().enumerate() {
        let file = find(&used, *id);
        let bound = chain.get(i + 1).map(|next| find(&used, *next).header.first);
        let (content, last) = read_segment(file, covered, bound)?;
        let runs = content.runs();
        // Both segments passed their own checks, so only a faulty program can have written falling
        // terms.
        if runs.first().is_some_and(|run| run.1 < term) {
            return Err(file.corrupt(
                0,
                file.header.first,
                "terms fall from one segment to the next",
            ));
        }
        let within = runs.iter().rev().find(|run| run.0 <= last);
        term = within.map_or(term, |run| run.1);
        let Content::Walked(walk) = &content else {
            contents.push((content, last));
            continue;
        };
        let reached = bound.is_some_and(|bound| last + 1 == bound);
        let rest = &file.file.bytes()[at(walk.end)..];
        let above = unused.iter().filter(|other| other.header.id > *id);
        let silent = above.map(|other| &other.file.bytes()[header::HEADER..]).all(is_zero);
        let recorded = file.header.mark.max(floor);
        let clean = bound.is_none() && is_zero(rest) && silent && last >= recorded;
        let bad = walk.bad.unwrap_or(InvalidEntry::Nothing);
        let end = walk.end;
        if !reached && !clean {
            let marks = marks_above(&used, unused, file, end, floor);
            if last < marks || !may_be_tail(file, walk) {
                return Err(file.corrupt(end, last + 1, bad.text()));
            }
            plan.torn |= bound.is_some() || !is_zero(rest);
            plan.cut = (!is_zero(rest)).then_some(end);
        }
        contents.push((content, last));
        if !reached {
            break;
        }
    }
    let kept = &chain[..contents.len()];
    let end = kept.last().copied().unwrap_or(0);
    let mut parts = contents.into_iter();
    for file in used.into_iter().rev() {
        if file.header.id > end {
            plan.beyond.push(file.name);
        } else if !kept.contains(&file.header.id) {
            plan.dead.push(file.name);
        } else if let Some((content, last)) = parts.next_back() {
            plan.parts.push(Part { file, last, content });
        }
    }
    plan.parts.reverse();
    Ok(())
}

/// Returns whether an interrupted write can explain the bytes at which `walk` ended.
fn may_be_tail(file: &File, walk: &Walk) -> bool {
    // Where no entry has space, they are part of the table of an interrupted seal.
    let table = table::footprint(walk.offsets.len(), walk.runs.len());
    let is_full = at(walk.end) + entry::HEADER + table > at(file.header.size);
    is_full || entry::may_be_torn(file.file.bytes(), walk.end, file.header.salt)
}

fn find(used: &[File], id: u32) -> &File {
    let i = used.partition_point(|file| file.header.id < id);
    &used[i]
}

/// Reads one segment of the log, in which only entries below `bound` count. Returns its contents
/// and its last index.
fn read_segment(
    file: &File,
    covered: u64,
    bound: Option<u64>,
) -> Result<(Content, u64), OpenError> {
    let bytes = file.file.bytes();
    let header = &file.header;
    if !header.sealed {
        let walk = walk(bytes, header, covered, bound.map_or(u64::MAX, |bound| bound - 1));
        let last = header.first + walk.offsets.len() as u64 - 1;
        return Ok((Content::Walked(walk), last));
    }
    let wrong = |reason| file.corrupt(header.size, header.first, reason);
    let (content, last) = if header.sparse {
        let table = Sparse::read(bytes, header.first, header.mark, header.salt).map_err(wrong)?;
        (Content::Sparse(table), header.mark)
    } else {
        let table = Table::read(bytes, header.first, header.salt).map_err(wrong)?;
        let last = header.first + u64::from(table.count) - 1;
        (Content::Sealed(table), last)
    };
    if last != header.mark {
        return Err(file.corrupt(0, header.first, "header and index table differ"));
    }
    // A segment is sealed only after the next one is durable.
    let Some(bound) = bound else {
        return Err(file.corrupt(0, last + 1, "the segment after this one is missing"));
    };
    if last + 1 < bound {
        return Err(file.corrupt(0, last + 1, "the segment ends before the next one begins"));
    }
    Ok((content, bound - 1))
}

/// Returns the highest index that is recorded as flushed: by `floor`, behind `offset` in `file`, or
/// in files with a higher id.
fn marks_above(used: &[File], unused: &[File], file: &File, offset: u32, floor: u64) -> u64 {
    let mut highest = floor.max(file.marks(offset));
    for other in used.iter().filter(|o| o.header.id > file.header.id) {
        highest = highest.max(other.marks(0));
    }
    // A segment whose use did not reach the disk says nothing about its chain. If a power cut
    // caused this, its marks date from before it was used, and hold for every state since.
    for other in unused.iter().filter(|o| o.header.id > file.header.id) {
        highest = highest.max(other.marks(0));
    }
    highest
}
