//! Operations on the log at and below the snapshot: compact marks, compaction, installs and
//! restarts.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::bytes::narrow;
use crate::disk::DiskFile;
use crate::entry::EntryRef;
use crate::error::{AppendError, Corrupt};
use crate::log::compaction::{self, Bounds, Compacted, CompactionJob, Kind, MOST_SOURCES, Output};
use crate::log::segment::{Segment, Source};
use crate::log::{Log, Restart, SegmentHeader, header};
use crate::snapshot::resolver::Unchecked;
use crate::snapshot::{SnapshotFile, referred};

/// Number of small neighbours that a minor compaction merges even if they have nothing to drop.
const MANY_SMALL: usize = 8;
/// Entries that are being released are not copied if they fill `1 / COSTLY` of a segment.
const COSTLY: u32 = 8;

/// An estimate of a segment's contents, for planning a compaction.
struct Estimate {
    /// Number of entries.
    entries: usize,
    /// Number of entries that can probably be dropped.
    dead: usize,
    /// Size of the other entries in bytes.
    live: usize,
    /// Size of all entries in bytes.
    bytes: usize,
    version: u32,
}

impl Estimate {
    /// Returns whether the segment is worth rewriting. At first, half of its entries or bytes must
    /// be dead. Once it has been rewritten a quarter is enough, since what is left of an old
    /// segment is likely to stay.
    fn is_worth(&self) -> bool {
        let generation = if self.version > header::VERSION { 4 } else { 2 };
        let by_size = (self.bytes - self.live) * generation >= self.bytes;
        self.dead > 0 && (self.dead * generation >= self.entries || by_size)
    }

    /// Returns whether it is better to merge the segment with a neighbour that is rewritten anyway.
    fn is_small(&self, size: usize) -> bool {
        self.live <= size / 4
    }
}

impl Log {
    pub(crate) fn base(&self) -> (u32, u32) {
        self.base
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(crate) fn highest_hole(&self) -> u64 {
        self.hole
    }

    pub(crate) fn runs_through(&self, index: u64) -> Vec<(u64, u64)> {
        self.runs[..self.runs.partition_point(|run| run.0 <= index)].to_vec()
    }

    /// Returns what another thread needs to read the entries up to `last`.
    pub(crate) fn sources(&self, last: u64) -> Vec<Source> {
        let used = self.segments.iter().take_while(|segment| segment.first() <= last);
        used.map(|segment| segment.source(last)).collect()
    }

    pub(super) fn segment_of(&self, index: u64) -> Option<usize> {
        self.segments.partition_point(|s| s.first() <= index).checked_sub(1)
    }

    pub(crate) fn release_memory_between(&self, first: u64, last: u64) {
        let from = self.segment_of(first).unwrap_or(0);
        let read = self.segments[from..].iter().take_while(|segment| segment.first() <= last);
        read.for_each(Segment::release_memory);
    }

    /// Returns the entry that a snapshot refers to.
    pub(crate) fn referred(
        &self,
        snapshot: &SnapshotFile,
        index: u64,
        hint: &mut usize,
    ) -> Result<Option<EntryRef<'_>>, Corrupt> {
        referred(snapshot, &self.segments, index, hint)
    }

    /// Marks the entry at `index` as released, if it exists. Returns the bytes that this frees.
    pub(crate) fn release(&mut self, index: u64) -> usize {
        let Some(segment) = self.segment_of(index).map(|i| &mut self.segments[i]) else { return 0 };
        segment.position(index).map_or(0, |position| segment.release(position))
    }

    /// Returns the bytes of the released entries that the last compactions had to leave.
    pub(crate) fn stuck_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.left.tombstone_bytes as u64).sum()
    }

    /// Returns the size of all files in bytes, with the one that is prepared.
    pub(crate) fn file_bytes(&self) -> u64 {
        let spare = if self.has_spare() { self.make.size.into() } else { 0 };
        spare + self.segments.iter().map(|it| u64::from(it.header.size)).sum::<u64>()
    }

    /// Marks every entry up to the snapshot as released, except those that the snapshot refers to.
    pub(crate) fn release_unreferred(&mut self, snapshot: &SnapshotFile) {
        let through = snapshot.info().index;
        let mut next = 0;
        for segment in self.segments.iter_mut().take_while(|segment| segment.first() <= through) {
            for position in 0..segment.below(through + 1) {
                if !snapshot.refers_from(&mut next, segment.index_at(position)) {
                    segment.release(position);
                }
            }
        }
    }

    /// Returns the number of segments that may be rewritten. All of each one lies at or below
    /// `through`.
    fn eligible(&self, through: u64) -> usize {
        let sealed = self.segments[..self.segments.len() - 1].iter();
        sealed.take_while(|segment| segment.header.sealed && segment.last <= through).count()
    }

    /// Estimates what a compaction would drop that keeps everything that `keep` refers to.
    fn estimate(&self, i: usize, keep: &[Arc<SnapshotFile>]) -> Estimate {
        let segment = &self.segments[i];
        let entries = segment.entries();
        // An entry counts once for each snapshot that refers to it. So less may be dropped while
        // one is streamed, but no segment is scanned again and again in vain.
        let below = |index| keep.iter().map(|s| s.references_below(index)).sum::<usize>();
        let referred = below(segment.last + 1) - below(segment.first());
        let unreferred = entries.saturating_sub(referred + segment.left.stuck as usize);
        let released = segment.marks.count().saturating_sub(segment.left.tombstones as usize);
        let dead = unreferred.max(released).min(entries);
        let bytes = segment.end as usize;
        let live = bytes * (entries - dead) / entries.max(1);
        let freed = segment.released_bytes.saturating_sub(segment.left.tombstone_bytes);
        let live = live.min(bytes.saturating_sub(freed));
        Estimate { entries, dead, live, bytes, version: segment.header.version }
    }

    /// Returns whether a compaction would copy much of a segment that is still being overwritten.
    /// After the next snapshot, it will probably have to copy less.
    fn is_dying(&self, i: usize, snapshot: &SnapshotFile) -> bool {
        let segment = &self.segments[i];
        let [from, to] =
            [segment.first(), segment.last + 1].map(|at| snapshot.references_below(at));
        let mut copied = 0;
        segment.marks.count() + (to - from) > segment.entries()
            && (from..to).any(|at| {
                copied += u64::from(snapshot.reference(at).length);
                copied >= u64::from(self.make.size / COSTLY)
            })
    }

    /// Plans a compaction of the first neighbours that are worth it. Only the youngest segment may
    /// be left for later, so that this costs the space of one segment at most.
    pub(crate) fn plan_minor(
        &self,
        bounds: Bounds,
        keep: Vec<Arc<SnapshotFile>>,
    ) -> Option<CompactionJob> {
        let size = self.make.size as usize;
        let youngest = self.eligible(bounds.through).checked_sub(1)?;
        let waits = keep.first().is_some_and(|snapshot| self.is_dying(youngest, snapshot));
        let estimates: Vec<Estimate> =
            (0..youngest + usize::from(!waits)).map(|i| self.estimate(i, &keep)).collect();
        let range = match estimates.iter().position(Estimate::is_worth) {
            Some(position) => {
                let mut from = position;
                let mut to = position + 1;
                let mut live = estimates[position].live;
                while from > 0 && to - from < MOST_SOURCES / 2 && estimates[from - 1].is_small(size)
                {
                    live += estimates[from - 1].live;
                    if live > size {
                        break;
                    }
                    from -= 1;
                }
                while to < estimates.len()
                    && to - from < MOST_SOURCES
                    && (estimates[to].is_worth() || estimates[to].is_small(size))
                {
                    live += estimates[to].live;
                    if live > size {
                        break;
                    }
                    to += 1;
                }
                from..to
            }
            None => many_small(&estimates, size)?,
        };
        let sources = range.map(|i| self.segments[i].source(u64::MAX)).collect();
        Some(self.job(Kind::Minor, bounds, sources, keep))
    }

    /// Plans a compaction of everything that may be rewritten. Returns `None` if there is nothing.
    pub(crate) fn plan_major(
        &self,
        bounds: Bounds,
        keep: Vec<Arc<SnapshotFile>>,
    ) -> Option<CompactionJob> {
        let eligible = self.eligible(bounds.through);
        let sources =
            self.segments[..eligible].iter().map(|segment| segment.source(u64::MAX)).collect();
        (eligible > 0).then(|| self.job(Kind::Major, bounds, sources, keep))
    }

    fn job(
        &self,
        kind: Kind,
        bounds: Bounds,
        sources: VecDeque<Source>,
        keep: Vec<Arc<SnapshotFile>>,
    ) -> CompactionJob {
        CompactionJob {
            disk: self.disk.clone(),
            kind,
            bounds,
            runs: sources.back().map_or_else(Vec::new, |source| self.runs_through(source.last)),
            sources,
            unchecked: keep.iter().cloned().map(Unchecked::new).collect(),
            keep,
            size: self.make.size as usize,
            salt: self.make.salt,
            epoch: self.epoch,
            failed: self.failed(),
            reporter: self.reporter(),
            scanning: None,
            group: Vec::new(),
            writing: None,
            done: Vec::new(),
            scanned_segment: Vec::new(),
            is_cut: false,
            has_paused: false,
        }
    }

    /// Puts the new versions into use. The next flush job deletes the files that they replace.
    /// Returns whether there is something to flush.
    pub(crate) fn compacted(&mut self, compacted: Compacted) -> bool {
        if compacted.epoch != self.epoch {
            // These versions belong to a log that has been replaced since.
            self.dead.extend(compacted.outputs.iter().map(|output| output.segment.name()));
            return !compacted.outputs.is_empty();
        }
        for scanned_segment in &compacted.scanned_segment {
            let position = self.segments.partition_point(|s| s.header.id < scanned_segment.id);
            if let Some(segment) = self.segments.get_mut(position)
                && (segment.header.id, segment.header.version)
                    == (scanned_segment.id, scanned_segment.version)
            {
                segment.left = scanned_segment.left;
            }
        }
        let changed = !compacted.outputs.is_empty();
        for output in compacted.outputs {
            self.replace(output);
        }
        changed
    }

    fn replace(&mut self, output: Output) {
        let mut new = output.segment;
        let from = self.segments.partition_point(|s| s.header.id < output.replaces[0].0);
        let range = from..from + output.replaces.len();
        self.expose(new.last);
        let old: Vec<Segment> = self.segments.drain(range.clone()).collect();
        let same =
            old.iter().map(|s| (s.header.id, s.header.version)).eq(output.replaces.iter().copied());
        assert!(same, "a new version takes the place of what it was made from");
        let first = old[0].first();
        let last = old[old.len() - 1].last;
        assert_eq!((new.first(), new.last), (first, last), "compaction moves no index");
        // Entries that were released while the new version was being written count too.
        compaction::carry(&old, &mut new);
        new.left = output.left;
        self.dead.extend(old.iter().map(Segment::name));
        self.hole = self.hole.max(new.hole().unwrap_or(0));
        self.segments.insert(from, new);
        self.replace_exposed(range);
    }

    /// Reserves `count` consecutive ids and returns the first one.
    pub(crate) fn take_ids(&mut self, count: usize) -> u32 {
        let first = self.next_id;
        self.next_id += narrow(count);
        first
    }

    /// Creates the file of the next segment. [`Log::install`] needs a new one even if there is a
    /// segment created ahead, because ids rise along the log.
    pub(crate) fn next_segment(
        &mut self,
    ) -> Result<(Box<dyn DiskFile>, SegmentHeader), AppendError> {
        self.check()?;
        let header = self.make.header(self.next_id);
        self.next_id += 1;
        let name = header::name(header.id, header.version);
        let file = self.disk.create(&name, u64::from(header.size)).map_err(AppendError::create)?;
        self.unsynced = true;
        Ok((file, header))
    }

    /// Replaces the whole log by installed segments, in memory, and continues above them in `next`.
    /// The flush job that makes this durable deletes the old files.
    pub(crate) fn install(
        &mut self,
        segments: Vec<Segment>,
        runs: Vec<(u64, u64)>,
        next: (Box<dyn DiskFile>, SegmentHeader),
    ) {
        if let Some((_, spare)) = self.spare.take() {
            self.dead.push(header::name(spare.id, spare.version));
        }
        self.discard_segments();
        self.restart = Restart::No;
        let (Some(first), Some(end)) = (segments.first(), segments.last()) else {
            unreachable!("an install brings a segment")
        };
        let last = end.last;
        self.base = (first.header.id, end.header.id);
        self.segments = segments;
        self.runs = runs;
        self.hole = self.segments.iter().filter_map(Segment::hole).max().unwrap_or(0);
        // Nothing in this log is durable before a flush that begins from now on.
        self.durable = 0;
        self.acknowledged = 0;
        self.in_flight = None;
        self.epoch += 1;
        let header = self.linked(next.1, last);
        self.prepare_at = header.size / 2;
        self.segments.push(Segment::blank(next.0, header));
        self.expose(last);
    }

    /// Gives up the whole log, in memory, and restarts it at index 1 in a file with a temporary
    /// name. The next flush job writes the meta record, gives the file its final name, and then
    /// deletes the old files.
    pub(crate) fn restart(&mut self, size: u32) -> Result<(), AppendError> {
        self.check()?;
        let mut header = self.make.header(self.next_id);
        header.first = 1;
        header.size = size;
        let name = header::temporary(header.id, header.version);
        let file = self.disk.create(&name, u64::from(header.size)).map_err(AppendError::create)?;
        self.next_id += 1;
        self.unsynced = true;
        if let Some((_, spare)) = self.spare.take() {
            self.dead.push(header::name(spare.id, spare.version));
        }
        self.discard_segments();
        self.runs = Vec::new();
        self.base = (0, 0);
        self.hole = 0;
        self.durable = 0;
        self.acknowledged = 0;
        self.in_flight = None;
        self.epoch += 1;
        self.restart = Restart::Unnamed(header.id);
        self.prepare_at = header.size / 2;
        self.segments.push(Segment::blank(file, header));
        Ok(())
    }

    /// Removes all segments from the log. The next flush job deletes their files.
    fn discard_segments(&mut self) {
        self.unexpose(0);
        for segment in self.segments.drain(..) {
            if self.restart == Restart::Unnamed(segment.header.id) {
                // The file never had another name. If it remains, the next open deletes it.
                let _ =
                    self.disk.remove(&header::temporary(segment.header.id, segment.header.version));
            } else {
                self.dead.push(segment.name());
            }
        }
    }

    /// Returns the rename for the flush job that is being created.
    pub(super) fn restart_rename(&mut self) -> Option<(String, String)> {
        let Restart::Unnamed(id) = self.restart else { return None };
        self.restart = Restart::Naming;
        self.unsynced = true;
        Some((header::temporary(id, header::VERSION), header::name(id, header::VERSION)))
    }

    /// Returns whether the log was restarted and no flush has made that durable yet.
    pub(crate) fn is_restarting(&self) -> bool {
        self.restart != Restart::No
    }

    pub(crate) fn segment_size(&self) -> u32 {
        self.make.size
    }

    pub(crate) fn salt(&self) -> u32 {
        self.make.salt
    }

    pub(crate) fn now(&self) -> u64 {
        self.make.now
    }
}

/// Returns the first run of small neighbours that is long enough to be merged for its own sake.
fn many_small(estimates: &[Estimate], size: usize) -> Option<std::ops::Range<usize>> {
    let mut from = 0;
    let mut live = 0;
    for (i, estimate) in estimates.iter().enumerate() {
        if !estimate.is_small(size) || live + estimate.live > size {
            from = i;
            live = 0;
            if !estimate.is_small(size) {
                from = i + 1;
                continue;
            }
        }
        live += estimate.live;
        if i + 1 - from >= MANY_SMALL {
            return Some(from..i + 1);
        }
    }
    None
}
