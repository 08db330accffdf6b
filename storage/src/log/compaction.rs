//! Compaction: rewrites segments at or below the snapshot without the entries that are no longer
//! needed.
//!
//! Everything here keeps this invariant: *holes exist only at or below the latest durable snapshot,
//! and every entry that it refers to is in the log.* A job is planned for segments that end at or
//! below the snapshot. It asks the snapshot itself, and every snapshot that is being streamed,
//! which entries they refer to.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::{Disk, ReadCursor};
use crate::entry;
use crate::error::WorkError;
use crate::log::header::{self, SegmentHeader};
use crate::log::reader::LogReader;
use crate::log::segment::{Leftovers, Segment, Source};
use crate::log::writer::{Contents, Writer};
use crate::snapshot::SnapshotFile;
use crate::snapshot::resolver::Unchecked;

/// Maximum number of segments that one minor compaction reads.
pub(crate) const MOST_SOURCES: usize = 64;

/// Limits up to which entries may be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Nothing above this index is dropped, whatever its mode. The storage lowers it to the index
    /// of its durable snapshot.
    pub through: u64,
    /// The lowest durable index of all available stateful members. Entries above it with the modes
    /// `full`, `sequential`, `expiring`, `tombstone` and `unknown` are not dropped.
    pub global: u64,
    /// Set if the state machine writes snapshots itself. The mode `default` then stands for
    /// `snapshot`, otherwise for `sequential`.
    pub machine_snapshots: bool,
}

/// Kind of compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Minor,
    Major,
}

/// Condition for dropping an entry that nothing refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Dropped at once.
    Covered,
    /// Dropped when released.
    Released,
    /// Dropped when released and present on all members.
    Everywhere,
    /// Like `Everywhere`, but after every earlier entry that is due. Only a major compaction does
    /// this.
    InOrder,
}

impl Rule {
    /// Returns the rule for the mode of an entry. An unknown mode is handled as a tombstone.
    fn of(mode: u8, machine_snapshots: bool) -> Rule {
        match mode {
            0 if machine_snapshots => Rule::Covered,
            2 => Rule::Covered,
            3 | 4 => Rule::Released,
            5 => Rule::Everywhere,
            _ => Rule::InOrder,
        }
    }
}

/// Rewrites segments on another thread. [`Storage::plan_minor`](crate::Storage::plan_minor) and
/// [`Storage::plan_major`](crate::Storage::plan_major) create it. Pass its result to
/// [`Storage::compacted`](crate::Storage::compacted), even if it failed.
pub struct CompactionJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) kind: Kind,
    pub(crate) bounds: Bounds,
    /// Segments to rewrite, oldest first, with their compact marks at the time of planning.
    pub(crate) sources: VecDeque<Source>,
    /// First index and term of each run of equal terms.
    pub(crate) runs: Vec<(u64, u64)>,
    /// Snapshots whose references stay: the durable one, and those being streamed.
    pub(crate) keep: Vec<Arc<SnapshotFile>>,
    /// Those that are not checked yet. A damaged reference would cost the entry that it named.
    pub(crate) unchecked: Vec<Unchecked>,
    /// Size in bytes up to which neighbours are merged.
    pub(crate) size: usize,
    pub(crate) salt: u32,
    pub(crate) epoch: u32,
    pub(crate) failed: Arc<AtomicBool>,
    /// It is told of the damaged entries that stay.
    pub(crate) reporter: LogReader,
    /// The first of `sources`, while it is scanned.
    pub(crate) scanning: Option<Scanned>,
    /// Segments that were scanned and are to be rewritten together.
    pub(crate) group: Vec<Scanned>,
    pub(crate) writing: Option<Writing>,
    pub(crate) done: Vec<Output>,
    pub(crate) scanned_segment: Vec<ScanResult>,
    /// Set if the job ended early for lack of space. More can be done once the replaced files are
    /// deleted.
    pub(crate) is_cut: bool,
    pub(crate) has_paused: bool,
}

/// A scanned segment and the entries that stay.
pub(crate) struct Scanned {
    segment: Segment,
    keep: Vec<u64>,
    contents: Contents,
    /// The number of entries that go. The remains of truncated ones count as one.
    dropped: usize,
    scanned_segment: ScanResult,
    cursor: ReadCursor,
}

impl Scanned {
    fn new(segment: Segment) -> Self {
        let SegmentHeader { id, version, .. } = segment.header;
        let scanned_segment = ScanResult { id, version, left: Leftovers::default() };
        Self {
            segment,
            keep: Default::default(),
            contents: Default::default(),
            dropped: 0,
            scanned_segment,
            cursor: Default::default(),
        }
    }
}

/// The result of the scan of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanResult {
    pub(crate) id: u32,
    pub(crate) version: u32,
    pub(crate) left: Leftovers,
}

/// A new version of a segment that is being written.
pub(crate) struct Writing {
    temporary: String,
    name: String,
    writer: Writer,
    group: VecDeque<Scanned>,
    /// Number of entries written from the first segment of the group.
    at: usize,
    replaces: Vec<(u32, u32)>,
    left: Leftovers,
}

/// A new version of a segment that is durable.
pub(crate) struct Output {
    pub(crate) segment: Segment,
    /// Ids and versions of the segments that it replaces, oldest first.
    pub(crate) replaces: Vec<(u32, u32)>,
    pub(crate) left: Leftovers,
}

/// The result of a compaction; pass it to [`Storage::compacted`](crate::Storage::compacted).
#[must_use = "the storage goes on with the old segments before `compacted` is called"]
pub struct Compacted {
    pub(crate) outputs: Vec<Output>,
    pub(crate) scanned_segment: Vec<ScanResult>,
    pub(crate) epoch: u32,
    pub(crate) error: Option<WorkError>,
    kind: Kind,
    pub(crate) is_cut: bool,
    /// The job, if it has only paused.
    pub(crate) rest: Option<Box<CompactionJob>>,
}

impl Compacted {
    /// Returns the error that ended the compaction early, if any. Everything done before it still
    /// counts.
    pub fn error(&self) -> Option<&WorkError> {
        self.error.as_ref()
    }

    /// Returns whether something was left undone for lack of space. The next flush deletes the
    /// replaced files, which frees space.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns the number of new segments.
    pub fn segments(&self) -> usize {
        self.outputs.len()
    }

    /// Returns the size of the entries in the new segments, in bytes.
    pub fn bytes(&self) -> u64 {
        self.outputs.iter().map(|output| u64::from(output.segment.end)).sum()
    }

    /// Returns whether this was a major compaction.
    pub fn is_major(&self) -> bool {
        self.kind == Kind::Major
    }
}

impl std::fmt::Debug for Compacted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compacted")
            .field("segments", &self.outputs.len())
            .field("error", &self.error)
            .finish()
    }
}

impl std::fmt::Debug for CompactionJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompactionJob")
            .field("kind", &self.kind)
            .field("bounds", &self.bounds)
            .finish_non_exhaustive()
    }
}

impl CompactionJob {
    /// Returns whether this is a major compaction, which also drops tombstones.
    pub fn is_major(&self) -> bool {
        self.kind == Kind::Major
    }

    /// Runs the whole compaction. Blocks, and may run on any thread.
    pub fn run(mut self) -> Compacted {
        loop {
            match self.step(usize::MAX) {
                Ok(true) => return self.finish(),
                Ok(false) => {}
                Err(error) => return self.fail(error),
            }
        }
    }

    /// Runs a part of the compaction: reads or writes about `bytes` bytes, and at least one entry.
    /// Returns whether everything is done. The caller may wait as long as it likes between two
    /// steps. After an error it calls [`CompactionJob::fail`].
    ///
    /// # Errors
    /// Any I/O error, or a damaged snapshot.
    pub fn step(&mut self, bytes: usize) -> Result<bool, WorkError> {
        let mut left = bytes.max(1);
        while let Some(checked) = self.unchecked.pop_if(|it| it.step(&mut left)) {
            checked.result()?;
        }
        if !self.unchecked.is_empty() {
            return Ok(false);
        }
        if self.writing.is_some() {
            self.write(bytes)?;
            return Ok(false);
        }
        if self.sources.is_empty() {
            if self.group.is_empty() {
                return Ok(true);
            }
            self.begin()?;
            return Ok(false);
        }
        let Some(scanned) = self.scan(bytes)? else { return Ok(false) };
        let group: usize = self.group.iter().map(|other| other.contents.bytes).sum();
        let small = scanned.contents.bytes <= self.size / 2;
        let worth = scanned.dropped > 0 || small || self.kind == Kind::Minor;
        let mut contents =
            Contents { entries: scanned.keep.len(), bytes: group + scanned.contents.bytes };
        contents.entries += self.group.iter().map(|other| other.keep.len()).sum::<usize>();
        let fits = contents.size(self.runs.len()) <= self.size;
        let close = !self.group.is_empty() && (!worth || !fits);
        if close {
            self.begin()?;
        }
        if worth {
            self.group.push(scanned);
        } else {
            self.scanned_segment.push(scanned.scanned_segment);
        }
        Ok(false)
    }

    /// Ends the compaction here. Returns the versions that are complete and discards the one in
    /// progress.
    pub fn finish(mut self) -> Compacted {
        if let Some(writing) = self.writing.take() {
            // If this fails, the next open deletes the file.
            let _ = self.disk.remove(&writing.temporary);
        }
        Compacted {
            outputs: self.done,
            scanned_segment: self.scanned_segment,
            epoch: self.epoch,
            error: None,
            kind: self.kind,
            is_cut: self.is_cut,
            rest: None,
        }
    }

    /// Returns whether a new version is complete, and there is more to do.
    pub fn can_pause(&self) -> bool {
        !self.done.is_empty() && !self.sources.is_empty()
    }

    /// Hands over the versions that are complete, so that the space of the old ones is freed before
    /// the end. [`Storage::resume`](crate::Storage::resume) returns the job again.
    pub fn pause(mut self) -> Compacted {
        let outputs = std::mem::take(&mut self.done);
        let scanned_segment = std::mem::take(&mut self.scanned_segment);
        let Self { epoch, kind, .. } = self;
        self.has_paused = true;
        let rest = Some(Box::new(self));
        Compacted { outputs, scanned_segment, epoch, error: None, kind, is_cut: false, rest }
    }

    /// Ends the compaction because a step failed.
    pub fn fail(self, error: WorkError) -> Compacted {
        let mut compacted = self.finish();
        compacted.error = Some(error);
        compacted
    }

    /// Decides for further entries of the first source whether they stay. Reads only their headers,
    /// about `bytes` bytes of them. Returns the segment once all are decided.
    fn scan(&mut self, bytes: usize) -> Result<Option<Scanned>, WorkError> {
        let Some(source) = self.sources.front() else { return Ok(None) };
        assert!(
            source.last <= self.bounds.through,
            "a segment that ends above what may be dropped"
        );
        let mut scanned = match self.scanning.take() {
            Some(begun) => begun,
            None => Scanned::new(source.open(&*self.disk)?),
        };
        let Scanned {
            segment,
            keep,
            contents,
            dropped,
            scanned_segment: ScanResult { left, .. },
            cursor,
        } = &mut scanned;
        let from = keep.len() + *dropped;
        let to = segment.entries().min(from + (bytes / entry::HEADER).max(1));
        // For each snapshot, the first of its references that is not passed yet.
        let passed = keep.last().copied().unwrap_or(segment.first());
        let mut next: Vec<_> = self.keep.iter().map(|s| s.references_below(passed)).collect();
        for position in from..to {
            let index = segment.index_at(position);
            let released = source.marks.get(position);
            let referred =
                self.keep.iter().zip(&mut next).any(|(s, next)| s.refers_from(next, index));
            // The table has the size of all but the last, so a segment of live values is not read.
            let mut length = segment.size_at(position);
            if !referred || position + 1 == segment.entries() {
                segment.follow(cursor, index);
                // The snapshot covers a damaged entry, and nobody can be sent it.
                let header = segment.peek(index).ok().flatten();
                if !referred && header.is_none_or(|it| self.is_due(index, it.mode, released)) {
                    *dropped += 1;
                    continue;
                }
                length = header.map_or(length, |it| it.length);
            }
            keep.push(index);
            contents.add(length - entry::HEADER);
            if released {
                left.tombstones += 1;
                left.tombstone_bytes += segment.size_at(position);
            }
            left.stuck += u32::from(!referred);
        }
        if to < segment.entries() {
            self.scanning = Some(scanned);
            return Ok(None);
        }
        if self.kind == Kind::Major && *dropped == 0 && segment.has_remains() {
            *dropped = 1;
        }
        for file in self.keep.iter().map(|snapshot| &snapshot.file).chain([&segment.file]) {
            file.release(0..file.len());
        }
        self.sources.pop_front();
        Ok(Some(scanned))
    }

    /// Returns whether an entry that no snapshot refers to may be dropped now.
    fn is_due(&self, index: u64, mode: u8, released: bool) -> bool {
        match Rule::of(mode, self.bounds.machine_snapshots) {
            Rule::Covered => true,
            Rule::Released => released,
            Rule::Everywhere => released && index <= self.bounds.global,
            // A major compaction goes through the segments in order. Everything that is due before
            // this entry is already gone from the disk, or goes together with it.
            Rule::InOrder => released && index <= self.bounds.global && self.kind == Kind::Major,
        }
    }

    /// Starts a new version for the group, if that changes anything.
    fn begin(&mut self) -> Result<(), WorkError> {
        let group = std::mem::take(&mut self.group);
        let dropped: usize = group.iter().map(|scanned| scanned.dropped).sum();
        if group.len() == 1 && dropped == 0 {
            self.scanned_segment.extend(group.iter().map(|scanned| scanned.scanned_segment));
            return Ok(());
        }
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return Ok(());
        };
        let version =
            group.iter().map(|scanned| scanned.segment.header.version).max().unwrap_or(1) + 1;
        let from = first.segment.first();
        let to = last.segment.last;
        let id = last.segment.header.id;
        let header = SegmentHeader {
            sealed: true,
            installed: false,
            sparse: false,
            id,
            version,
            size: 0,
            salt: crc32c::crc32c_append(
                crc32c::crc32c_append(self.salt, &id.to_le_bytes()),
                &version.to_le_bytes(),
            ),
            first: from,
            mark: to,
            created: last.segment.header.created,
            prev: first.segment.header.prev,
            prev_count: first.segment.header.prev_count,
        };
        let mut contents = Contents::default();
        for scanned in &group {
            contents.entries += scanned.contents.entries;
            contents.bytes += scanned.contents.bytes;
        }
        let runs = runs_between(&self.runs, from, to);
        let bytes = (contents.size(runs.len()) + self.size) as u64;
        if (self.has_paused || !self.done.is_empty()) && self.disk.available()? < bytes {
            self.sources.clear();
            self.is_cut = true;
            return Ok(());
        }
        let name = header::name(id, version);
        let temporary = header::temporary(id, version);
        remove_leftover(&*self.disk, &temporary)?;
        let writer = Writer::create(&*self.disk, &temporary, header, contents, runs)?;
        self.writing = Some(Writing {
            temporary,
            name,
            writer,
            replaces: group
                .iter()
                .map(|s| (s.segment.header.id, s.segment.header.version))
                .collect(),
            left: group
                .iter()
                .map(|s| s.scanned_segment.left)
                .fold(Leftovers::default(), Leftovers::plus),
            group: group.into(),
            at: 0,
        });
        Ok(())
    }

    /// Copies entries. Once all of them are written, makes the new version durable.
    fn write(&mut self, bytes: usize) -> Result<(), WorkError> {
        let Some(writing) = &mut self.writing else {
            return Ok(());
        };
        let mut left = bytes;
        while let Some(scanned) = writing.group.front_mut() {
            let Some(index) = scanned.keep.get(writing.at) else {
                writing.group.pop_front();
                writing.at = 0;
                continue;
            };
            if left == 0 {
                return Ok(());
            }
            scanned.segment.follow(&mut scanned.cursor, *index);
            let length = match scanned.segment.get(*index) {
                Ok(entry) => {
                    let entry = entry.ok_or(WorkError::Missing(*index))?;
                    writing.writer.push_flushing(entry)?;
                    entry.data.len()
                }
                Err(damage) => {
                    self.reporter.report(damage);
                    let mut data = scanned.segment.raw_data(*index).unwrap_or_default();
                    if let Ok(Some(header)) = scanned.segment.peek(*index) {
                        data.truncate(header.length - entry::HEADER);
                    }
                    writing.writer.push_damaged(*index, &data);
                    data.len()
                }
            };
            writing.at += 1;
            left = left.saturating_sub(entry::footprint(length));
        }
        let Some(writing) = self.writing.take() else {
            return Ok(());
        };
        let segment = writing.writer.finish();
        // The file must be complete and durable before it gets its final name.
        let made = segment.file.flusher(0..segment.file.len()).run();
        if let Err(error) = made.and_then(|()| self.disk.rename(&writing.temporary, &writing.name))
        {
            let _ = self.disk.remove(&writing.temporary);
            return Err(error.into());
        }
        // If this fails, it is unknown whether the name is durable, so the replaced files must
        // stay.
        if let Err(error) = self.disk.sync_dir() {
            self.failed.store(true, Ordering::Release);
            return Err(error.into());
        }
        self.done.push(Output { segment, replaces: writing.replaces, left: writing.left });
        Ok(())
    }
}

/// Deletes a file that is no longer needed, unless it is gone.
pub(crate) fn remove_leftover(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns the part of a log's run table that covers `first` to `last`.
pub(crate) fn runs_between(runs: &[(u64, u64)], first: u64, last: u64) -> Vec<(u64, u64)> {
    let from = runs.partition_point(|run| run.0 <= first) - 1;
    let to = runs.partition_point(|run| run.0 <= last);
    let mut part = runs[from..to].to_vec();
    part[0].0 = first;
    part
}

/// Gives a new version the current compact marks of its sources.
pub(crate) fn carry(sources: &[Segment], new: &mut Segment) {
    let mut new_position = 0;
    for source in sources {
        for position in source.marks.positions() {
            let index = source.index_at(position);
            while new_position < new.entries() && new.index_at(new_position) < index {
                new_position += 1;
            }
            if new_position < new.entries() && new.index_at(new_position) == index {
                new.release(new_position);
            }
        }
    }
}
