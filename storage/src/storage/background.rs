//! Snapshots, compaction and installs: work that runs in parallel with appends and flushes.

use std::io;
use std::sync::Arc;

use crate::entry::EntryRef;
use crate::error::{AppendError, Corrupt, WorkError};
use crate::log::{Bounds, Compacted, CompactionJob, Lookup};
use crate::meta::Meta;
use crate::snapshot::check::SnapshotCheck;
use crate::snapshot::{
    Begun, Contents, Incoming, InstallError, NAME, PendingRename, RECEIVING, Reference, Refused,
    Snapshot, SnapshotInfo, SnapshotJob, SnapshotSource, SnapshotState, SnapshotStream, StageJob,
    Staged, WRITING, Work, Written,
};
use crate::storage::Storage;

impl Storage {
    /// Returns information about the snapshot that the log builds on: the latest durable one, or
    /// one installed since.
    pub fn snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshots.current.as_ref().map(|snapshot| snapshot.info())
    }

    /// Returns the whole payload of that snapshot after checking every block, empty if there is
    /// none.
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn snapshot_payload(&self) -> Result<&[u8], Corrupt> {
        self.snapshots.current.as_ref().map_or(Ok(&[]), |snapshot| snapshot.payload())
    }

    /// Returns the first `most` bytes of that payload, or all of a shorter one. Checks only their
    /// blocks.
    ///
    /// # Errors
    /// [`Corrupt`] if these have changed since they were written.
    pub fn snapshot_prefix(&self, most: usize) -> Result<&[u8], Corrupt> {
        self.snapshots.current.as_ref().map_or(Ok(&[]), |snapshot| snapshot.prefix(most))
    }

    /// Opens the snapshot and the log up to it for another thread.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no snapshot, or any error of opening a segment.
    pub fn snapshot_source(&self) -> io::Result<SnapshotSource> {
        let snapshot = self.snapshots.current.clone().ok_or(io::ErrorKind::NotFound)?;
        let sources = self.log.sources(snapshot.info().index);
        let segments = sources.iter().map(|it| it.open(&*self.disk)).collect::<io::Result<_>>()?;
        Ok(SnapshotSource { snapshot, segments })
    }

    /// Returns the log entries that the snapshot refers to, in order of index.
    pub fn snapshot_references(&self) -> impl Iterator<Item = Reference> + '_ {
        let snapshots = self.snapshots.current.iter();
        snapshots.flat_map(|snapshot| (0..snapshot.references()).map(|i| snapshot.reference(i)))
    }

    /// Returns the entry that the snapshot refers to at `index`. Returns `None` if the log has none
    /// there, or another one: log and snapshot are then not of the same server. `hint` begins at 0,
    /// and spares the search while the references are asked for in order.
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn referred(&self, index: u64, hint: &mut usize) -> Result<Option<EntryRef<'_>>, Corrupt> {
        match &self.snapshots.current {
            Some(snapshot) => self.log.referred(snapshot, index, hint),
            None => self.get(index),
        }
    }

    /// Returns the number of log entries from `first` to `last` that the snapshot refers to.
    pub fn references_between(&self, first: u64, last: u64) -> usize {
        let snapshot = self.snapshots.current.as_ref();
        snapshot.map_or(0, |s| {
            s.references_below(last.saturating_add(1)).saturating_sub(s.references_below(first))
        })
    }

    /// Returns a check of the snapshot's file, if there is one and the disk has readers.
    pub fn snapshot_check(&self) -> Option<SnapshotCheck> {
        SnapshotCheck::of(self.snapshots.current.as_ref()?)
    }

    /// Records that the snapshot's file is damaged. Nothing is compacted until another one, which
    /// may have the same index, has replaced it.
    pub fn distrust_snapshot(&mut self) {
        self.snapshots.is_damaged = self.snapshots.current.is_some();
    }

    /// Returns whether the snapshot's file is known to be damaged or missing.
    pub fn is_snapshot_damaged(&self) -> bool {
        self.snapshots.is_damaged
    }

    /// Returns whether another snapshot is written and becomes durable with the next flush.
    pub fn is_snapshot_pending(&self) -> bool {
        self.snapshots.pending().is_some()
    }

    /// Gives up the whole log and the snapshot, and sets `meta().lost`: in memory now, on the disk
    /// with the flush that covers this write, the meta record first. The log is then empty and
    /// restarts at index 1. Identity, term, vote and configuration stay. The results of outstanding
    /// background work are dropped.
    ///
    /// A power cut during that flush leaves the old log and snapshot, or the new log with `lost`
    /// set.
    ///
    /// # Errors
    /// As [`Storage::append`]; nothing has changed then.
    pub fn give_up(&mut self) -> Result<(), AppendError> {
        match self.log.restart(self.log.segment_size()) {
            // The old files free their space only after the new one exists.
            Err(AppendError::Full(_)) => self.log.restart(super::MIN_SEGMENT)?,
            result => result?,
        }
        if let Some(name) = self.snapshots.give_up() {
            // Delete the file now and not with a flush: by then the name may belong to another
            // snapshot. If the file remains, the next open deletes it.
            let _ = self.disk.remove(name);
        }
        self.set_meta(Meta { lost: true, promised: 0, ..self.record.meta.clone() });
        self.sequence += 1;
        Ok(())
    }

    /// Returns a job that writes a snapshot. Returns `None` if there is one as new, while another
    /// snapshot or a compaction is in progress, and after a flush has failed.
    ///
    /// # Panics
    /// Panics if the snapshot's index is not in the log.
    pub fn take_snapshot(&mut self, snapshot: Snapshot) -> Option<SnapshotJob> {
        self.snapshot_job(snapshot.index, snapshot.time, snapshot.into())
    }

    /// Works like [`Storage::take_snapshot`] for the state at an index and a log time, whose
    /// payload is never in memory as a whole.
    pub fn take_snapshot_of(
        &mut self,
        index: u64,
        time: u64,
        state: Box<dyn SnapshotState>,
    ) -> Option<SnapshotJob> {
        self.snapshot_job(index, time, state.into())
    }

    /// Returns whether a newer snapshot can be started now.
    pub fn can_take_snapshot(&self) -> bool {
        let is_idle = self.snapshots.work == Work::Idle && self.snapshots.commit.is_none();
        is_idle && !self.has_failed() && !self.log.is_restarting()
    }

    fn snapshot_job(&mut self, index: u64, time: u64, what: Contents) -> Option<SnapshotJob> {
        let least = self.snapshots.floor() + u64::from(!self.snapshots.is_damaged);
        if !self.can_take_snapshot() || index < least {
            return None;
        }
        let term = self.log.term(index).expect("a snapshot at an index that is in the log");
        self.snapshots.work = Work::Snapshot;
        let last = self.snapshots.current.clone().filter(|_| !self.snapshots.is_damaged);
        Some(SnapshotJob::new(self.disk.clone(), &self.log, index, term, time, what, last))
    }

    /// Takes the result of the outstanding snapshot job. The next flush, which makes the log
    /// durable first, gives the snapshot its name. [`Storage::snapshot`] returns it after that.
    /// Returns whether this will happen: it does not if an install has replaced the log in the
    /// meantime.
    ///
    /// # Errors
    /// Passes on the error of the job. It is not fatal.
    pub fn snapshotted(&mut self, result: Result<Written, WorkError>) -> Result<bool, WorkError> {
        self.snapshots.work = Work::Idle;
        let written = result?;
        if written.epoch != self.log.epoch() {
            // Delete the file now and not with a flush: by then the name may belong to another
            // snapshot.
            let _ = self.disk.remove(WRITING);
            return Ok(false);
        }
        self.sequence += 1;
        self.log.expose(written.file.info().index);
        self.snapshots.commit = Some(PendingRename {
            from: WRITING,
            snapshot: Arc::new(written.file),
            in_flight: false,
            dropped: false,
        });
        Ok(true)
    }

    /// Returns the snapshot as a stream, to be sent to another server. The entries that it refers
    /// to stay in the log while the stream exists.
    pub fn stream(&mut self) -> Option<SnapshotStream> {
        // A power cut may still undo a snapshot that was installed a moment ago, but its contents
        // are true.
        self.snapshots.stream()
    }

    /// Works like [`Storage::release_memory`] for the entries from `first` to `last` and their
    /// neighbours. The reader of a stream calls it for the entries that it has copied.
    pub fn release_memory_between(&self, first: u64, last: u64) {
        self.log.release_memory_between(first, last);
    }

    /// Returns whether compaction keeps entries only for a stream, because a newer snapshot has
    /// replaced the one that is streamed. They can be dropped when the stream ends.
    pub fn is_pinned(&self) -> bool {
        self.snapshots.has_old_streams()
    }

    /// Returns whether a snapshot below an index is being streamed.
    pub fn is_pinned_below(&self, index: u64) -> bool {
        self.snapshots.keep().iter().any(|snapshot| snapshot.info().index < index)
    }

    /// Returns the highest index at which compaction has dropped an entry (or an install brought
    /// none), or 0 if there is none. A server that has everything up to it can be sent plain
    /// entries; others need the snapshot.
    pub fn highest_hole(&self) -> u64 {
        self.log.highest_hole()
    }

    /// Returns the lowest index from which on every entry up to the last one is there.
    pub fn contiguous_from(&self) -> u64 {
        self.log.first_index().max(self.log.highest_hole() + 1)
    }

    /// Returns the contents of the log at an index: an entry with a verified checksum, a hole, or
    /// nothing if the index is outside the log.
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn lookup(&self, index: u64) -> Result<Lookup<'_>, Corrupt> {
        self.log.lookup(index)
    }

    /// Marks the entry at `index` as released: the state no longer needs it. The mark is not
    /// stored. An open considers everything released that its snapshot does not refer to. Returns
    /// the space that the entry takes in bytes, or 0 if it was released before or does not exist.
    pub fn release(&mut self, index: u64) -> u64 {
        self.log.release(index) as u64
    }

    /// Plans a compaction of segments that are worth it: those with many dead entries, merged with
    /// small neighbours. Returns `None` if there are none, if there is no durable snapshot, and
    /// while another snapshot or compaction is in progress.
    pub fn plan_minor(&mut self, bounds: Bounds) -> Option<CompactionJob> {
        let bounds = self.bounded(bounds)?;
        let job = self.log.plan_minor(bounds, self.snapshots.keep())?;
        self.snapshots.work = Work::Compaction;
        Some(job)
    }

    /// Plans a compaction of every segment at or below the bounds, from the first on, which also
    /// drops tombstones. Returns `None` in the same cases as [`Storage::plan_minor`].
    pub fn plan_major(&mut self, bounds: Bounds) -> Option<CompactionJob> {
        let bounds = self.bounded(bounds)?;
        let job = self.log.plan_major(bounds, self.snapshots.keep())?;
        self.snapshots.work = Work::Compaction;
        Some(job)
    }

    /// Makes compaction drop entries above the durable snapshot too, as the original did.
    #[cfg(feature = "planted-bugs")]
    pub fn plant_compaction_above_the_snapshot(&mut self) {
        self.snapshots.ignored = true;
    }

    /// Returns the bounds, limited to the durable snapshot, or `None` if no compaction can start
    /// now.
    fn bounded(&self, bounds: Bounds) -> Option<Bounds> {
        let is_idle = self.snapshots.work == Work::Idle && self.snapshots.commit.is_none();
        if !is_idle || self.snapshots.is_damaged || self.has_failed() {
            return None;
        }
        let durable = self.snapshots.current.as_ref()?.info().index;
        #[cfg(feature = "planted-bugs")]
        if self.snapshots.ignored {
            return Some(bounds);
        }
        Some(Bounds { through: bounds.through.min(durable), ..bounds })
    }

    /// Takes the result of the outstanding compaction job, even if it failed. The new segments are
    /// in use from now on, and the next flush deletes the files that they replace.
    ///
    /// # Errors
    /// Passes on the error of the job. It is not fatal, unless [`Storage::has_failed`] returns
    /// true.
    pub fn compacted(&mut self, mut compacted: Compacted) -> Result<(), WorkError> {
        self.snapshots.work = Work::Idle;
        let error = compacted.error.take();
        if self.log.compacted(compacted) {
            self.sequence += 1;
        }
        let durable = self.snapshots.current.as_ref().map_or(0, |snapshot| snapshot.info().index);
        assert!(self.log.highest_hole() <= durable, "holes only at or below the durable snapshot");
        error.map_or(Ok(()), Err)
    }

    /// Takes the new versions of a [paused](CompactionJob::pause) compaction into use, and returns
    /// the job to go on with. Any other result comes back, for [`Storage::compacted`].
    ///
    /// # Errors
    /// The result, if the job has ended, or its log was replaced.
    #[allow(clippy::result_large_err)] // it is the usual case
    pub fn resume(&mut self, mut part: Compacted) -> Result<CompactionJob, Compacted> {
        let Some(job) = part.rest.take().filter(|_| part.epoch == self.log.epoch()) else {
            return Err(part);
        };
        self.sequence += u64::from(self.log.compacted(part));
        Ok(*job)
    }

    /// Starts to receive a snapshot. `first` is the beginning of its file, at least 128 bytes;
    /// these bytes count as received.
    ///
    /// # Errors
    /// [`InstallError::Stale`] or [`InstallError::InLog`] if the snapshot is not needed here,
    /// [`InstallError::Unusable`] if the bytes do not belong to a snapshot,
    /// [`InstallError::NoSpace`], or any I/O error.
    pub fn receive(&mut self, first: &[u8]) -> Result<Incoming, InstallError> {
        let info = Incoming::peek(first)?.info;
        self.is_wanted(&info)?;
        if self.snapshots.commit.as_ref().is_some_and(|commit| commit.from == RECEIVING) {
            return Err(InstallError::Busy);
        }
        let begun = Begun {
            segment_size: self.log.segment_size() as usize,
            salt: self.log.salt(),
            now: self.log.now(),
            epoch: self.log.epoch(),
        };
        let mut incoming = Incoming::begin(self.disk.clone(), first, begun)?;
        if let Err(error) = incoming.write(0, first) {
            self.abandon(incoming);
            return Err(error);
        }
        Ok(incoming)
    }

    fn is_wanted(&self, offered: &SnapshotInfo) -> Result<(), InstallError> {
        let own = self.snapshots.floor();
        if offered.index <= own {
            return Err(InstallError::Stale { own, offered: offered.index });
        }
        if self.log.term(offered.index) == Some(offered.term) {
            return Err(InstallError::InLog(offered.index));
        }
        Ok(())
    }

    /// Returns the entries that a snapshot being received needs from the index `first` on, up to
    /// one that is here.
    pub fn wanted(&self, incoming: &Incoming, first: u64) -> impl Iterator<Item = Reference> {
        incoming.needs(first).take_while(|reference| self.own(reference).is_none())
    }

    /// Returns an entry that a snapshot refers to, if it is intact in the log or in the damaged
    /// files.
    fn own(&self, reference: &Reference) -> Option<EntryRef<'_>> {
        // Compare the term first, which does not require reading the entry.
        let logged = (self.log.term(reference.index) == Some(reference.term)).then(|| {
            self.log.get(reference.index).ok()?.filter(|&entry| reference.describes(entry))
        });
        logged.flatten().or_else(|| self.damaged_files()?.referred(reference))
    }

    /// Takes the next entry that a snapshot being received needs.
    ///
    /// # Errors
    /// [`InstallError::Order`] if it is not the next one, [`InstallError::Unusable`] if it is not
    /// the one referred to, or any I/O error if a file had to be created.
    pub fn stage<'a>(
        &mut self,
        incoming: &mut Incoming,
        entry: impl Into<EntryRef<'a>>,
    ) -> Result<(), InstallError> {
        self.give_ids(incoming);
        incoming.push(entry.into())
    }

    /// Takes the damaged data of the next entry, of which nobody has a good copy.
    ///
    /// # Errors
    /// As [`stage`](Self::stage).
    pub fn stage_damaged(
        &mut self,
        incoming: &mut Incoming,
        data: Vec<u8>,
    ) -> Result<(), InstallError> {
        self.give_ids(incoming);
        incoming.push_damaged(data)
    }

    /// Copies up to `most` entries from the files here, as long as they have the next one needed.
    /// Returns the number of copied entries.
    ///
    /// # Errors
    /// Any I/O error if a file had to be created.
    pub fn stage_own(
        &mut self,
        incoming: &mut Incoming,
        most: usize,
    ) -> Result<usize, InstallError> {
        self.give_ids(incoming);
        let mut copied = 0;
        while copied < most
            && let Some(reference) = incoming.next()
            && let Some(entry) = self.own(&reference)
        {
            incoming.push(entry)?;
            copied += 1;
        }
        Ok(copied)
    }

    /// Returns a job that makes a completely received snapshot durable next to the log in use.
    ///
    /// # Errors
    /// [`InstallError::Order`] or [`InstallError::Offset`] if something is missing, or any I/O
    /// error. The snapshot is then discarded.
    pub fn received(&mut self, mut incoming: Incoming) -> Result<StageJob, InstallError> {
        self.give_ids(&mut incoming);
        if let Err(error) = incoming.finish() {
            self.abandon(incoming);
            return Err(error);
        }
        Ok(incoming.into_job())
    }

    fn give_ids(&mut self, incoming: &mut Incoming) {
        if let Some(count) = incoming.ids_needed() {
            incoming.set_ids(self.log.take_ids(count));
        }
    }

    /// Replaces log and snapshot by a staged snapshot and its entries: in memory now, on the disk
    /// with the flush that covers this write. The log is then empty above the snapshot, and every
    /// index below it that the snapshot does not refer to is a hole. Until that flush nothing of
    /// the new log counts as durable.
    ///
    /// # Errors
    /// [`InstallError::Stale`] or [`InstallError::InLog`] if the snapshot is no longer needed,
    /// [`InstallError::Busy`] until the next flush, or the error if no segment to continue in could
    /// be created. Nothing has changed then.
    pub fn install(&mut self, staged: Staged) -> Result<(), Box<Refused>> {
        if let Err(reason) = self.installable(&staged) {
            return Err(Box::new(Refused { staged, reason }));
        }
        let next = match self.log.next_segment() {
            Ok(next) => next,
            Err(reason) => return Err(Box::new(Refused { staged, reason: reason.into() })),
        };
        self.log.install(staged.segments, staged.snapshot.runs(), next);
        let snapshot = Arc::new(staged.snapshot);
        // The snapshot refers to every entry that came with it, so there is none to mark as
        // released.
        self.snapshots.current = Some(Arc::clone(&snapshot));
        // The rename of the new snapshot replaces the old one.
        self.snapshots.forget = false;
        self.snapshots.commit =
            Some(PendingRename { from: RECEIVING, snapshot, in_flight: false, dropped: false });
        self.sequence += 1;
        Ok(())
    }

    fn installable(&self, staged: &Staged) -> Result<(), InstallError> {
        self.is_wanted(&staged.info())?;
        if self.snapshots.commit.is_some() {
            return Err(InstallError::Busy);
        }
        if staged.epoch != self.log.epoch() {
            return Err(InstallError::Unusable(
                "another snapshot was installed meanwhile".to_owned(),
            ));
        }
        Ok(())
    }

    /// Stops receiving a snapshot and frees the space that it took.
    pub fn abandon(&mut self, incoming: Incoming) {
        for name in incoming.files() {
            // If a file remains, the next open deletes it.
            let _ = self.disk.remove(name);
        }
    }

    /// Discards a staged snapshot and frees the space that it took.
    pub fn abandon_staged(&mut self, staged: Staged) {
        for name in staged.made {
            let _ = self.disk.remove(&name);
        }
    }

    /// Puts the snapshot of the reported flush into effect, now that it is durable.
    pub(super) fn committed(&mut self) {
        let commit = self.snapshots.commit.take().expect("a snapshot was to be renamed");
        if !commit.dropped {
            self.snapshots.current = Some(commit.snapshot);
            self.snapshots.is_damaged = false;
        }
    }

    /// Returns the rename that puts the pending snapshot into effect, for the next flush job.
    pub(super) fn commit(&mut self) -> Option<(&'static str, &'static str)> {
        let commit = self.snapshots.commit.as_mut().filter(|commit| !commit.in_flight)?;
        commit.in_flight = true;
        Some((commit.from, NAME))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, MemDisk, Options, Seed};

    /// Creates a storage with this number of entries.
    fn storage(entries: u64) -> Storage {
        let (options, seed) =
            (Options { segment_size: 1 << 20 }, Seed { identity: 1, salt: 2, now_ms: 3 });
        let mut storage =
            Storage::open(Arc::new(MemDisk::new()), options, seed).expect("an empty disk");
        for index in 1..=entries {
            storage.append(&Entry { index, term: 1, ..Entry::default() }).expect("room");
        }
        storage
    }

    /// Returns the file of a snapshot that refers to this number of entries, which are the whole
    /// log.
    fn snapshot(entries: u64) -> Vec<u8> {
        snapshot_of(entries, (1..=entries).collect())
    }

    fn snapshot_of(entries: u64, references: Vec<u64>) -> Vec<u8> {
        let mut storage = storage(entries);
        let snapshot = Snapshot { index: entries, references, ..Snapshot::default() };
        let job = storage.take_snapshot(snapshot).expect("nothing else is in progress");
        assert!(storage.snapshotted(job.run()).expect("room"));
        let flushed = storage.flush().expect("a snapshot is pending").run();
        storage.persisted(flushed.expect("no faults"));
        let stream = storage.stream().expect("a snapshot");
        stream.chunk(0, usize::MAX).expect("no damage").to_vec()
    }

    #[test]
    fn only_missing_entries_are_wanted() {
        let mut storage = storage(1_400);
        let mut incoming = storage.receive(&snapshot(1_500)).expect("it is newer");
        assert!(storage.wanted(&incoming, 0).next().is_none(), "the next ones are here");
        while storage.stage_own(&mut incoming, 128).expect("room") > 0 {}
        let next = |first| storage.wanted(&incoming, first).next().map(|it| it.index);
        assert_eq!([0, 1_500, 1_501].map(next), [Some(1_401), Some(1_500), None]);
    }

    #[test]
    fn steps_of_no_bytes_finish_a_snapshot() {
        let snapshot = Snapshot { index: 3, references: vec![1, 2, 3], ..Snapshot::default() };
        let mut job = storage(3).take_snapshot(snapshot).expect("nothing else is in progress");
        assert!((0..9).any(|_| job.step(0).expect("room").is_some()));
    }

    #[test]
    fn damaged_snapshot_takes_no_space() {
        let (mut storage, mut bytes) = (storage(0), snapshot(9));
        // In the tables, behind the header.
        bytes[100] ^= 1;
        let before = storage.disk().list().expect("no faults");
        assert!(matches!(storage.receive(&bytes), Err(InstallError::Unusable(_))));
        assert_eq!(storage.disk().list().expect("no faults"), before);
    }

    #[test]
    fn snapshot_that_ends_on_a_full_disk_takes_no_space() {
        let mut storage = storage(0);
        let before = storage.disk().list().expect("no faults");
        // Its only segment has no entries, and is created at the end.
        let bytes = snapshot_of(9, Vec::new());
        let mut incoming = storage.receive(&bytes[..100]).expect("it is newer");
        incoming.write(100, &bytes[100..]).expect("no damage");
        storage.disk().downcast_ref::<MemDisk>().expect("a simulated disk").set_capacity(Some(0));
        assert!(matches!(storage.received(incoming), Err(InstallError::Io(_))));
        assert_eq!(storage.disk().list().expect("no faults"), before);
    }
}
