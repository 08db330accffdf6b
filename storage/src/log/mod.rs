//! The log: a chain of segments.
//!
//! Every segment's header names the segment that holds the entry before its first one (`prev`), and
//! says how many entries of that segment count. Both fields and the first index never change once
//! the segment holds an entry, and a segment is only ever appended to. So a *single* header, with
//! everything it leads back to, describes one whole state that the log really had, whatever else is
//! in the directory. This is why a truncation only has to roll to a new segment, without a flush,
//! and replaced entries still never come back (see `scan`).

mod buffer;
pub(crate) mod compaction;
mod damaged_segment;
mod deleted_segments;
mod discarded;
mod header;
mod marks;
mod open;
mod positions;
mod prepare;
mod reader;
mod scan;
mod segment;
mod settled;
mod sparse;
mod table;
mod verify;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use compaction::{Bounds, Compacted, CompactionJob};
pub use prepare::{PrepareJob, Prepared};
pub use reader::{LogReader, ReadAhead, Unread};
pub use segment::SegmentInfo;

pub(crate) use damaged_segment::DamagedSegment;
pub(crate) use discarded::inspect;
pub(crate) use header::{SegmentHeader, is_temporary, name as segment_name, parse};
pub(crate) use open::{fresh, open_planned};
pub(crate) use scan::{Floor, Part, Plan};
pub(crate) use segment::{Segment, Source};
pub(crate) use verify::{entry_at, inspect_file, verify};
pub(crate) use writer::{Contents, Writer};

use crate::disk::{Disk, DiskFile, Flush};
use crate::entry::{self, EntryRef};
use crate::error::{AppendError, Corrupt};
use segment::write_new_header;

/// Parameters of new segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentOptions {
    pub(crate) size: u32,
    /// Random; each segment's salt is derived from it and its id.
    pub(crate) salt: u32,
    /// The newest known time, in milliseconds.
    pub(crate) now: u64,
}

impl SegmentOptions {
    /// Returns the header of a segment that is not used yet.
    fn header(&self, id: u32) -> SegmentHeader {
        SegmentHeader {
            sealed: false,
            installed: false,
            sparse: false,
            id,
            version: header::VERSION,
            size: self.size,
            salt: crc32c::crc32c_append(self.salt, &id.to_le_bytes()),
            first: 0,
            mark: 0,
            created: self.now,
            prev: 0,
            prev_count: 0,
        }
    }
}

/// The log's part of a flush job.
pub(crate) struct PendingFlush {
    pub(crate) flushers: Vec<Box<dyn Flush>>,
    /// Rename (from, to) that puts the first segment of a restarted log into effect.
    pub(crate) rename: Option<(String, String)>,
    pub(crate) sync_dir: bool,
    pub(crate) remove: Vec<String>,
}

/// Progress of a log that was restarted at index 1. Until the meta record of the restart is
/// durable, the first segment must not have its final name, because its header may reach the disk
/// at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    /// The log was not restarted, or the restart is durable.
    No,
    /// The first segment, with this id, still has its temporary name.
    Unnamed(u32),
    /// A flush job that gives the first segment its final name is outstanding.
    Naming,
}

/// Returns the maximum size of an entry's data in segments of `size` bytes.
pub(crate) fn max_entry(size: u32) -> usize {
    size as usize - header::HEADER - entry::HEADER - table::footprint(1, 1)
}

#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Log {
    disk: Arc<dyn Disk>,
    make: SegmentOptions,
    /// The chain, oldest segment first; never empty. Only the last segment is appended to.
    segments: Vec<Segment>,
    /// First index and term of each run of equal terms in the log.
    runs: Vec<(u64, u64)>,
    next_id: u32,
    /// The segment created ahead of need.
    spare: Option<(Box<dyn DiskFile>, SegmentHeader)>,
    /// Set while a prepare job is outstanding.
    preparing: bool,
    /// Offset that the active segment must reach before the next attempt to create a segment ahead.
    prepare_at: u32,
    /// Names of the files to delete once everything now in the log is durable.
    dead: Vec<String>,
    /// Set if a file was created and the directory has not been synced since.
    unsynced: bool,
    /// Index up to which everything is durable.
    durable: u64,
    /// Value of `durable` once the outstanding flush succeeds.
    in_flight: Option<u64>,
    /// Index up to which entries may be acknowledged without a flush, if the caller does not wait
    /// for flushes. It matters only above `durable`.
    acknowledged: u64,
    /// Set once a flush has failed.
    failed: Arc<AtomicBool>,
    /// First and last id of the segments that an install brought; zeros if there was no install.
    base: (u32, u32),
    /// Highest index without an entry, or 0 if there is none. It is at or below the snapshot.
    hole: u64,
    /// Incremented by every install, and when the log is given up. Work that was planned in an
    /// earlier epoch concerns another log.
    epoch: u32,
    restart: Restart,
    reader: LogReader,
    /// Planted bug: a flush leaves out the write buffer.
    #[cfg(feature = "planted-bugs")]
    pub(crate) skips_buffer: bool,
}

/// The contents of the log at an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup<'a> {
    /// An entry.
    Entry(EntryRef<'a>),
    /// No entry any more: it was committed, the snapshot covers it, and compaction has dropped it
    /// (or it never arrived, because a snapshot came instead).
    Hole,
    /// The index is below the first or above the last one.
    Outside,
}

impl Log {
    pub(crate) fn failed(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.failed)
    }

    fn active(&self) -> &Segment {
        self.segments.last().expect("a log has a segment")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has a segment")
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.segments[0].first()
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.active().last
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.runs.last().map_or(0, |run| run.1)
    }

    pub(crate) fn durable_index(&self) -> u64 {
        self.acknowledged.max(self.durable)
    }

    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        if index == 0 {
            return Some(0);
        }
        if index < self.first_index() || index > self.last_index() {
            return None;
        }
        self.run_of(index).map(|run| run.1)
    }

    pub(crate) fn term_start(&self, index: u64) -> Option<u64> {
        self.term(index)?;
        self.run_of(index).map(|run| run.0)
    }

    fn run_of(&self, index: u64) -> Option<(u64, u64)> {
        let after = self.runs.partition_point(|run| run.0 <= index);
        after.checked_sub(1).map(|i| self.runs[i])
    }

    pub(crate) fn lookup(&self, index: u64) -> Result<Lookup<'_>, Corrupt> {
        match self.get(index)? {
            Some(entry) => Ok(Lookup::Entry(entry)),
            None if index >= self.first_index() && index <= self.last_index() => Ok(Lookup::Hole),
            None => Ok(Lookup::Outside),
        }
    }

    pub(crate) fn get(&self, index: u64) -> Result<Option<EntryRef<'_>>, Corrupt> {
        let after = self.segments.partition_point(|s| s.first() <= index);
        match after.checked_sub(1) {
            Some(i) => self.segments[i].get(index),
            None => Ok(None),
        }
    }

    pub(crate) fn next_entry(&self, index: u64) -> Option<u64> {
        let after = self.segments.partition_point(|s| s.last < index);
        self.segments[after..].iter().find_map(|segment| {
            let position = segment.below(index);
            (position < segment.entries()).then(|| segment.index_at(position))
        })
    }

    pub(crate) fn append(&mut self, entry: EntryRef<'_>) -> Result<(), AppendError> {
        assert_eq!(
            entry.index,
            self.last_index() + 1,
            "appended index {} after index {}",
            entry.index,
            self.last_index()
        );
        assert!(
            entry.term >= self.last_term(),
            "appended term {} after term {}",
            entry.term,
            self.last_term()
        );
        self.check()?;
        let most = max_entry(self.make.size);
        if entry.data.len() > most {
            return Err(AppendError::TooLarge { bytes: entry.data.len(), most });
        }
        if !self.active().fits(entry.data.len()) {
            self.roll()?;
        }
        let new_term = self.runs.is_empty() || entry.term != self.last_term();
        let mark = self.durable;
        self.active_mut().append(entry, mark, new_term);
        if new_term {
            self.runs.push((entry.index, entry.term));
        }
        self.make.now = self.make.now.max(entry.time);
        Ok(())
    }

    /// Continues in a new segment.
    pub(crate) fn roll(&mut self) -> Result<(), AppendError> {
        self.check()?;
        if self.last_index() == 0 && self.restart != Restart::No {
            return self.restart(self.make.size);
        }
        // An active segment without an entry was created by an earlier open with a smaller segment
        // size. No chain may lead through an empty segment, so it is replaced.
        let keep =
            if self.active().count() == 0 { self.segments.len() - 1 } else { self.segments.len() };
        self.start_segment(keep, self.last_index())
    }

    pub(crate) fn truncate(&mut self, last: u64) -> Result<bool, AppendError> {
        if last >= self.last_index() {
            return Ok(false);
        }
        self.check()?;
        let keep = self.segments.partition_point(|s| s.first() <= last);
        if last == 0 && self.restart != Restart::No {
            self.restart(self.make.size)?;
        } else if self.active().untouched() {
            // Nothing was ever written there, so the segment can begin elsewhere. First index and
            // id together still identify its contents, because the first index only falls.
            let mut active = self.segments.pop().expect("a log has a segment");
            self.drop_from(keep, last);
            let header = self.linked(active.header.clone(), last);
            active.header = header;
            active.last = last;
            active.write_header();
            self.segments.push(active);
        } else {
            self.start_segment(keep, last)?;
        }
        Ok(true)
    }

    /// Keeps the first `keep` segments and their entries through `last`, and appends a new segment.
    /// The new file is created first, so nothing changes if there is no space for it.
    fn start_segment(&mut self, keep: usize, last: u64) -> Result<(), AppendError> {
        let (file, header) = match self.spare.take() {
            Some(spare) => spare,
            None => self.next_segment()?,
        };
        self.drop_from(keep, last);
        let header = self.linked(header, last);
        self.prepare_at = header.size / 2;
        self.segments.push(Segment::blank(file, header));
        Ok(())
    }

    /// Drops the segments from position `keep` on and all entries above `last`.
    fn drop_from(&mut self, keep: usize, last: u64) {
        for segment in self.segments.drain(keep..) {
            // The file is deleted by the flush job that first makes the superseding header durable,
            // after that header. Until then a power cut may fall back to it.
            self.dead.push(segment.name());
        }
        if let Some(segment) = self.segments.last_mut() {
            segment.cut(last);
        }
        let runs = self.runs.partition_point(|run| run.0 <= last);
        self.runs.truncate(runs);
        self.durable = self.durable.min(last);
        self.acknowledged = self.acknowledged.min(last);
        self.in_flight = self.in_flight.map(|index| index.min(last));
        self.unexpose(last);
    }

    /// Links the header of a new segment to the current ones, so that it continues at `last + 1`.
    fn linked(&self, mut header: SegmentHeader, last: u64) -> SegmentHeader {
        header.first = last + 1;
        header.mark = self.durable;
        (header.prev, header.prev_count) = match self.segments.last() {
            // Meaningless after a settled segment, which may have more indexes than fit.
            Some(prev) => (prev.header.id, u32::try_from(prev.count()).unwrap_or(u32::MAX)),
            None => (0, 0),
        };
        header
    }

    fn check(&self) -> Result<(), AppendError> {
        if self.failed.load(Ordering::Acquire) {
            return Err(AppendError::Failed);
        }
        Ok(())
    }

    /// Writes the durable index into the active header if nothing else records it. Returns whether
    /// there was something to write.
    pub(crate) fn mark_idle(&mut self) -> bool {
        let durable = self.durable;
        let active = self.active_mut();
        if active.last != durable || active.header.mark >= durable {
            return false;
        }
        active.header.mark = durable;
        active.write_header();
        true
    }

    /// Captures everything that was written and not captured yet.
    pub(crate) fn capture(&mut self) -> PendingFlush {
        let full = self.segments.len() - 1;
        for i in 0..full {
            let segment = &self.segments[i];
            if segment.header.sealed || segment.tabled.is_some() {
                continue;
            }
            let runs = compaction::runs_between(&self.runs, segment.first(), segment.last);
            self.segments[i].write_table(&runs);
        }
        #[cfg(feature = "planted-bugs")]
        let skipped = self.skips_buffer.then(|| std::mem::take(&mut self.active_mut().buffer));
        let flushers = self.segments.iter_mut().filter_map(Segment::capture);
        let flushers = flushers.collect();
        #[cfg(feature = "planted-bugs")]
        if let Some(buffer) = skipped {
            self.active_mut().buffer = buffer;
        }
        self.in_flight = Some(self.last_index());
        let rename = self.restart_rename();
        PendingFlush {
            flushers,
            rename,
            sync_dir: std::mem::take(&mut self.unsynced),
            remove: std::mem::take(&mut self.dead),
        }
    }

    /// Returns whether the next capture deletes files.
    pub(crate) fn has_replaced(&self) -> bool {
        !self.dead.is_empty()
    }

    /// Returns an empty capture. Everything written outlives the process, and stays to be captured.
    pub(crate) fn promise(&mut self) -> PendingFlush {
        self.active_mut().write_buffer();
        self.in_flight = Some(self.last_index());
        PendingFlush { flushers: Vec::new(), rename: None, sync_dir: false, remove: Vec::new() }
    }

    /// Handles the end of the job with the last promise.
    pub(crate) fn promised(&mut self) {
        if let Some(index) = self.in_flight.take() {
            self.acknowledged = self.acknowledged.max(index);
        }
    }

    /// Handles the successful flush of the last capture.
    pub(crate) fn persisted(&mut self) {
        if let Some(index) = self.in_flight.take() {
            self.durable = self.durable.max(index);
        }
        if self.restart == Restart::Naming {
            self.restart = Restart::No;
        }
        for segment in &mut self.segments {
            segment.seal();
        }
    }

    pub(crate) fn release_memory(&self) {
        self.segments.iter().for_each(Segment::release_memory);
    }

    /// Returns whether an entry with `bytes` bytes of data needs a segment that does not exist yet.
    pub(crate) fn needs_segment(&self, bytes: usize) -> bool {
        self.spare.is_none() && !self.active().fits(bytes)
    }

    /// Returns whether the active segment is half full and no next segment exists or is being
    /// created.
    pub(crate) fn wants_segment(&self) -> bool {
        let active = self.active();
        self.spare.is_none() && !self.preparing && active.end >= active.header.size / 2
    }

    /// Returns a job that creates the next segment, if it is time for that. The job must leave
    /// `keep` bytes free.
    pub(crate) fn prepare(&mut self, keep: u64) -> Option<PrepareJob> {
        let wanted = self.spare.is_none() && !self.preparing && self.check().is_ok();
        if !wanted || self.active().end < self.prepare_at {
            return None;
        }
        self.preparing = true;
        let header = self.make.header(self.next_id);
        self.next_id += 1;
        Some(PrepareJob::new(
            self.disk.clone(),
            header::name(header.id, header.version),
            header,
            keep,
        ))
    }

    pub(crate) fn is_preparing(&self) -> bool {
        self.preparing
    }

    /// Returns whether a write to one of the files that are still flushed has failed.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.segments.iter().rev().take(2).any(|segment| segment.file.has_failed())
    }

    pub(crate) fn has_spare(&self) -> bool {
        self.spare.is_some()
    }

    pub(crate) fn prepare_again(&mut self) {
        self.prepare_at = 0;
    }

    /// Takes the result of the prepare job. A segment that comes too late is deleted with the next
    /// flush.
    pub(crate) fn prepared(&mut self, result: std::io::Result<Prepared>) {
        self.preparing = false;
        match result {
            // Ids rise along the log, so a segment that was overtaken by a roll cannot be used, nor
            // one that is too small by now.
            Ok(prepared)
                if prepared.header.id > self.active().header.id
                    && prepared.header.size >= self.make.size =>
            {
                self.spare = Some((prepared.file, prepared.header));
            }
            Ok(prepared) => {
                let header = prepared.header;
                self.dead.push(header::name(header.id, header.version));
            }
            Err(_) => {
                // Do not retry at once, but when the active segment has grown by another sixteenth
                // of its size. The roll itself tries once more and reports the error.
                let active = self.active();
                self.prepare_at = active.end.saturating_add(active.header.size / 16);
            }
        }
    }

    pub(crate) fn segments(&self) -> Vec<SegmentInfo> {
        self.segments.iter().map(Segment::info).collect()
    }

    /// Sets the size of new segments, if it is larger than before. A segment created ahead is then
    /// too small and is deleted.
    pub(crate) fn grow(&mut self, size: u32) {
        if size <= self.make.size {
            return;
        }
        self.make.size = size;
        if let Some((_, spare)) = self.spare.take() {
            self.dead.push(header::name(spare.id, spare.version));
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if let Some(active) = self.segments.last_mut() {
            active.write_buffer();
        }
        self.close_readers();
    }
}

/// Creates the file of a segment and writes `header` to it, without a flush.
pub(crate) fn create_segment(
    disk: &dyn Disk,
    name: &str,
    header: &SegmentHeader,
) -> std::io::Result<Box<dyn DiskFile>> {
    let mut file = disk.create(name, u64::from(header.size))?;
    write_new_header(&mut *file, header);
    Ok(file)
}
