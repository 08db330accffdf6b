//! Durable state of one server: log, snapshot, meta record and configuration.
//!
//! [`Storage`] has one owner, and its writes are durable only after a flush. Long work leaves it as
//! a job that runs on another thread, and takes effect when the job's result is passed back.

mod background;
mod examine;
mod meta_fields;
mod open;
mod reading;
mod repair;
mod space;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::damaged_files::DamagedFiles;
use crate::disk::Disk;
use crate::entry::{Entry, EntryRef};
use crate::error::{AppendError, Corrupt, OpenError};
use crate::flush_job::{FlushJob, Persisted};
use crate::log::{self, Log, Prepared, SegmentInfo};
use crate::meta::{Meta, MetaFiles, Record};
use crate::snapshot::Snapshots;

pub use examine::stored_configuration;
pub(crate) use examine::{Examined, choose_meta, examine, floor, missing_log, read_snapshot};
pub use space::Headroom;

/// Smallest segment size, in bytes.
pub const MIN_SEGMENT: u32 = 4096;
/// Largest segment size, in bytes. Offsets have 32 bits, and a whole segment is mapped at once.
pub const MAX_SEGMENT: u32 = 1 << 30;
/// Default segment size: 32 MiB.
pub const DEFAULT_SEGMENT: u32 = 32 << 20;

/// Reaction of an open to a log that was started in the directory and is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missing {
    /// Refuse to open the directory.
    Refuse,
    /// Start a new log. The old files are set aside, and the loss is recorded.
    Begin,
    /// Start a new log and delete the snapshot.
    #[cfg(feature = "planted-bugs")]
    Discard,
}

/// Options of a [`Storage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Size of new log segments, in bytes: a multiple of 4096 between [`MIN_SEGMENT`] and
    /// [`MAX_SEGMENT`]. Existing segments keep their size. It limits the size of an entry, see
    /// [`Options::max_entry`], until [`Storage::fit`] asks for larger segments.
    pub segment_size: u32,
}

impl Default for Options {
    fn default() -> Options {
        Options { segment_size: DEFAULT_SEGMENT }
    }
}

impl Options {
    /// Returns the maximum size of an entry's data in bytes: a segment minus its header, the
    /// entry's header and the entry's share of the index table.
    pub fn max_entry(&self) -> usize {
        log::max_entry(self.segment_size)
    }

    /// Returns the size of the smallest segment that fits an entry with `entry` bytes of data, or
    /// `None` if none is large enough.
    pub fn segment_for(entry: usize) -> Option<u32> {
        let overhead = MIN_SEGMENT as usize - log::max_entry(MIN_SEGMENT);
        let size = entry.checked_add(overhead)?.checked_next_multiple_of(4096)?;
        u32::try_from(size)
            .ok()
            .filter(|size| *size <= MAX_SEGMENT)
            .map(|size| size.max(MIN_SEGMENT))
    }

    fn check(&self) -> Result<(), OpenError> {
        let size = self.segment_size;
        if !(MIN_SEGMENT..=MAX_SEGMENT).contains(&size) || !size.is_multiple_of(4096) {
            return Err(OpenError::SegmentSize { size, most: MAX_SEGMENT });
        }
        Ok(())
    }
}

/// Values that an open takes from outside, since this crate has no clock and no randomness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed {
    /// Random number; becomes the identity of a directory that this open creates.
    pub identity: u64,
    /// Random number that clients do not know. It keeps them from forging the log's checksums in
    /// values.
    pub salt: u32,
    /// Wall-clock time in milliseconds, recorded in new segments.
    pub now_ms: u64,
}

/// Findings and actions of an open, for the server's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// True if the directory was new.
    pub fresh: bool,
    /// True if the log was cut after its last complete entry, as needed after a power cut.
    pub torn: bool,
    /// Names of deleted segments that were beyond the cut.
    pub beyond: Vec<String>,
    /// Names of deleted segments that were unused or replaced.
    pub dead: Vec<String>,
    /// True if a repair has restarted the log: see [`Storage::open_damaged`].
    pub log_lost: bool,
    /// Reason why the configuration file could not be read, if so. The configuration is then empty.
    /// Log and snapshot still say what it was, if there is a log.
    pub configuration_lost: Option<String>,
    /// Name of the copy of the meta file that was missing or damaged, if any. It was written anew
    /// from the other one.
    pub meta_lost: Option<&'static str>,
}

/// Log, snapshot, meta record and configuration of one directory.
///
/// Every write goes to memory at once. [`Storage::flush`] returns a job that makes all pending
/// writes durable and runs on any thread; [`Storage::persisted`] takes its result. Nothing here
/// blocks on the disk except [`Storage::open`] and the creation of a segment that was not prepared.
/// Writes to the system's cache happen on the caller's thread.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Storage {
    disk: Arc<dyn Disk>,
    options: Options,
    log: Log,
    snapshots: Snapshots,
    record: Record,
    /// `None` while the outstanding flush job has them.
    meta_files: Option<MetaFiles>,
    meta_dirty: bool,
    configuration: Vec<u8>,
    configuration_dirty: bool,
    /// Set while the outstanding flush job writes the configuration.
    configuration_out: bool,
    /// Reason why the configuration file could not be written last time.
    unsaved: Option<String>,
    /// Files that a repair has set aside until it is complete.
    kept: Vec<String>,
    /// Their contents.
    damaged_files: Option<Arc<DamagedFiles>>,
    /// Sequence number of the last write.
    sequence: u64,
    /// Sequence number of the last write that counts as durable.
    durable: u64,
    /// Sequence number of the last write that a flush of everything has covered. It is below
    /// `durable` only after [`Storage::flush_promises`].
    flushed: u64,
    /// Set while a flush job is outstanding.
    flushing: bool,
    /// See [`Storage::is_denied`].
    is_denied: bool,
    failed: Arc<AtomicBool>,
    opened: Opened,
}

impl std::fmt::Debug for Storage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Storage")
            .field("last_index", &self.last_index())
            .field("durable_index", &self.durable_index())
            .field("meta", &self.record.meta)
            .finish_non_exhaustive()
    }
}

impl Storage {
    /// Returns the findings and actions of the open.
    pub fn opened(&self) -> &Opened {
        &self.opened
    }

    /// Returns whether the log was restarted because it was damaged or missing. `meta().lost` is
    /// then set, durably.
    pub fn log_lost(&self) -> bool {
        self.opened.log_lost
    }

    /// Returns whether a flush has failed. Nothing is then appended, flushed or reported as durable
    /// any more.
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Returns the options of the open, with the segment size that [`Storage::fit`] may have
    /// raised.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Makes sure that an entry with `entry` bytes of data fits into new segments. Returns false
    /// and changes nothing if no segment is large enough.
    pub fn fit(&mut self, entry: usize) -> bool {
        let Some(size) = Options::segment_for(entry) else { return false };
        if size > self.options.segment_size {
            self.options.segment_size = size;
            self.log.grow(size);
        }
        true
    }

    /// Returns the disk that holds the storage.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the number of bytes that can still be allocated on the disk.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn available(&self) -> io::Result<u64> {
        self.disk.available()
    }

    /// Returns the meta record as last set.
    pub fn meta(&self) -> &Meta {
        &self.record.meta
    }

    /// Replaces the meta record: in memory now, on the disk with the flush that covers this write.
    pub fn set_meta(&mut self, mut meta: Meta) {
        if !meta.lost {
            meta.former = None;
            self.damaged_files = None;
        }
        if self.record.meta != meta {
            self.record.meta = meta;
            self.note_record_changed();
        }
    }

    /// Returns the configuration as last set, empty if there never was one.
    pub fn configuration(&self) -> &[u8] {
        &self.configuration
    }

    /// Replaces the configuration: in memory now, on the disk with the flush that covers this
    /// write. The caller limits its size.
    pub fn set_configuration(&mut self, configuration: Vec<u8>) {
        self.configuration = configuration;
        self.configuration_dirty = true;
        self.sequence += 1;
    }

    /// Returns whether the configuration as last set is durable in its file. This server may tell
    /// others that it has the configuration only if this is true, or if the configuration is in the
    /// log.
    pub fn is_configuration_durable(&self) -> bool {
        !self.configuration_dirty && !self.configuration_out && self.unsaved.is_none()
    }

    /// Returns the reason why the configuration file could not be written last time. Such a failure
    /// does not make a flush fail, because the file repeats what log and snapshot say (except on
    /// members without a log). [`Storage::save_again`] and the next [`Storage::set_configuration`]
    /// retry the write.
    pub fn unsaved(&self) -> Option<&str> {
        self.unsaved.as_deref()
    }

    /// Makes the next flush write the configuration file again, if that failed. Call this now and
    /// then while [`Storage::unsaved`] returns a reason.
    pub fn save_again(&mut self) {
        if self.unsaved.is_some() && !self.configuration_dirty && !self.configuration_out {
            self.configuration_dirty = true;
            self.sequence += 1;
        }
    }

    /// Returns the lowest index in the log, or 1 if it is empty.
    pub fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    /// Returns the highest index in the log, or 0 if it is empty.
    pub fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    /// Returns the term of the last entry, or 0 if there is none.
    pub fn last_term(&self) -> u64 {
        self.log.last_term()
    }

    /// Returns the term of the entry at `index`: 0 for index 0, `None` outside the log.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }

    /// Returns the first index in the log of the run of equal terms that contains `index`, or 0 if
    /// `index` is not in the log.
    pub fn term_start(&self, index: u64) -> u64 {
        self.log.term_start(index).unwrap_or(0)
    }

    /// Appends an entry, in memory. A killed process may lose it until a flush job is handed out.
    ///
    /// # Errors
    /// [`AppendError::TooLarge`]; [`AppendError::Full`] or [`AppendError::Disk`] if the next
    /// segment was needed and could not be created; [`AppendError::Failed`]. Nothing has changed
    /// then.
    ///
    /// # Panics
    /// Panics if the entry's index is not the last one plus 1, or if its term is below the last
    /// one. Such an entry would break the log.
    pub fn append<'a>(&mut self, entry: impl Into<EntryRef<'a>>) -> Result<(), AppendError> {
        self.log.append(entry.into()).inspect_err(|error| self.note_failure(error))?;
        self.sequence += 1;
        Ok(())
    }

    /// Continues in a new segment, so that the entries so far can be compacted after a flush.
    ///
    /// # Errors
    /// As [`Storage::append`]; nothing has changed then.
    pub fn end_segment(&mut self) -> Result<(), AppendError> {
        self.log.roll().inspect_err(|error| self.note_failure(error))?;
        self.sequence += 1;
        Ok(())
    }

    /// Drops every entry above `last`, in memory. The log continues in a new segment. Does nothing
    /// if there is no such entry.
    ///
    /// # Errors
    /// As [`Storage::append`]; nothing has changed then.
    ///
    /// # Panics
    /// Panics if `last` is below the snapshot, because the entries that it covers were committed.
    pub fn truncate(&mut self, last: u64) -> Result<(), AppendError> {
        let floor = self.snapshots.floor();
        assert!(last >= floor, "truncated to {last}, below the snapshot at {floor}");
        if self.log.truncate(last).inspect_err(|error| self.note_failure(error))? {
            self.sequence += 1;
        }
        Ok(())
    }

    /// Returns the entry at `index` after verifying its checksum. Returns `None` outside the log
    /// and at a hole, see [`Storage::lookup`].
    ///
    /// # Errors
    /// [`Corrupt`] if its bytes have changed since they were written.
    pub fn get(&self, index: u64) -> Result<Option<EntryRef<'_>>, Corrupt> {
        self.log.get(index)
    }

    /// Returns the lowest index at or above `index` that has an entry. There may be millions of
    /// holes before it; the time does not depend on their number.
    pub fn next_entry(&self, index: u64) -> Option<u64> {
        self.log.next_entry(index)
    }

    /// Returns consecutive entries from `from` on, which end before the first hole: at most
    /// `max_count` entries and at most `max_bytes` of data and headers (64 bytes each), but at
    /// least one if there is one and `max_count` is not 0.
    ///
    /// # Errors
    /// [`Corrupt`] if the bytes of one have changed since they were written.
    pub fn entries(
        &self,
        from: u64,
        max_count: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, Corrupt> {
        let mut out = Vec::new();
        let mut bytes = 0_usize;
        let mut index = from;
        while out.len() < max_count {
            let Some(entry) = self.get(index)? else {
                break;
            };
            bytes = bytes.saturating_add(crate::entry::HEADER + entry.data.len());
            if bytes > max_bytes && !out.is_empty() {
                break;
            }
            out.push(entry.to_owned());
            index += 1;
        }
        Ok(out)
    }

    /// Returns the counter of the meta file, which rises with each change of it.
    pub fn meta_counter(&self) -> u64 {
        self.record.counter
    }

    /// Returns the sequence number of the last write. Every append, truncation, and change of meta
    /// record or configuration has its own number, for the life of this value.
    pub fn write_sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the sequence number up to which every write counts as durable. Everything that the
    /// open found has number 0.
    pub fn durable_sequence(&self) -> u64 {
        self.durable
    }

    /// Returns the index up to which every entry now in the log counts as durable. These entries
    /// are durable, unless [`Storage::flush_promises`] is used.
    pub fn durable_index(&self) -> u64 {
        self.log.durable_index()
    }

    /// Returns whether every write so far is really durable, and does not just count as such.
    pub fn is_flushed(&self) -> bool {
        self.flushed == self.sequence
    }

    /// Makes flushes leave the entries in the write buffer.
    #[cfg(feature = "planted-bugs")]
    pub fn plant_flush_without_buffer(&mut self) {
        self.log.skips_buffer = true;
    }

    /// Returns the memory of the log's pages to the system, which may keep them cached. Otherwise a
    /// log that was read from end to end would count as this process's memory. Up to 128 KiB
    /// of each file stay.
    pub fn release_memory(&self) {
        self.log.release_memory();
        for snapshot in self.snapshots.keep() {
            snapshot.file.release(0..snapshot.file.len());
        }
    }

    /// Returns a job that makes every write so far durable. Returns `None` if all are durable,
    /// while another job is outstanding, and after a flush has failed.
    pub fn flush(&mut self) -> Option<FlushJob> {
        if self.flushed == self.sequence {
            return None;
        }
        self.job(true)
    }

    /// Makes every write so far durable, on this thread. No flush job may be outstanding.
    ///
    /// # Errors
    /// See [`FlushJob::run`].
    pub fn flush_now(&mut self) -> io::Result<()> {
        while let Some(job) = self.flush() {
            self.persisted(job.run()?);
        }
        Ok(())
    }

    /// Returns a job like [`Storage::flush`], but entries count as durable while they are only in
    /// the system's cache. This trades safety in a power loss for speed. Meta record and
    /// configuration are flushed all the same, and so is everything if the job writes the latter or
    /// deletes files that were replaced. Only real flushes change what the log itself records about
    /// its durability.
    pub fn flush_promises(&mut self) -> Option<FlushJob> {
        if self.durable == self.sequence {
            return None;
        }
        self.job(false)
    }

    fn job(&mut self, log: bool) -> Option<FlushJob> {
        if self.flushing || self.has_failed() {
            return None;
        }
        let meta = if self.meta_dirty {
            let files = self.meta_files.take()?;
            self.meta_dirty = false;
            Some((files, self.record.clone()))
        } else {
            None
        };
        let rename = self.commit();
        let forget = std::mem::take(&mut self.snapshots.forget);
        // A snapshot may take effect only after the log that it covers is really durable, and a
        // file may be deleted only after the one that replaces it is. Without a flush, a full disk
        // would keep both.
        let log = log || rename.is_some() || self.log.is_restarting() || self.log.has_replaced();
        // The configuration must not be ahead of the log either.
        let log = log || self.configuration_dirty || self.log.has_failed_write();
        let configuration =
            std::mem::take(&mut self.configuration_dirty).then(|| self.configuration.clone());
        self.configuration_out = configuration.is_some();
        // A repair is complete when `lost` is cleared. This job makes that durable before it
        // deletes anything.
        let tidy = if self.record.meta.lost { Vec::new() } else { std::mem::take(&mut self.kept) };
        self.flushing = true;
        Some(FlushJob {
            disk: self.disk.clone(),
            sequence: self.sequence,
            log: if log { self.log.capture() } else { self.log.promise() },
            whole: log,
            forget,
            rename,
            meta,
            configuration,
            tidy,
            failed: Arc::clone(&self.failed),
        })
    }

    /// Takes the result of the outstanding flush job, which has succeeded.
    ///
    /// # Panics
    /// Panics if no job is outstanding.
    pub fn persisted(&mut self, persisted: Persisted) {
        assert!(self.flushing, "a flush that nobody asked for");
        self.flushing = false;
        self.durable = persisted.sequence;
        if persisted.meta.is_some() {
            self.meta_files = persisted.meta;
        }
        self.configuration_out = false;
        if let Some(written) = persisted.configuration {
            self.unsaved = written.err();
        }
        if persisted.renamed {
            self.committed();
        }
        if persisted.whole {
            self.flushed = persisted.sequence;
            self.log.persisted();
        } else {
            self.log.promised();
        }
    }

    /// Takes the result of the outstanding prepare job. An error is not fatal: the next segment is
    /// tried again later, at the latest by the append that needs it.
    pub fn prepared(&mut self, result: io::Result<Prepared>) {
        match result.as_ref().map_err(io::Error::kind) {
            Ok(_) => self.is_denied = false,
            Err(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                self.note_no_segment();
            }
            Err(_) => {}
        }
        self.log.prepared(result);
    }

    /// Records that everything is durable, if it is and nothing on the disk says so yet. Returns
    /// whether there is now something to flush. Call this when there is nothing else to do.
    pub fn mark_idle(&mut self) -> bool {
        let idle = !self.flushing && self.sequence == self.flushed && !self.has_failed();
        if idle && self.log.mark_idle() {
            self.sequence += 1;
            return true;
        }
        false
    }

    /// Returns the segments of the log, oldest first.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        self.log.segments()
    }
}
