//! The flush job, which runs on another thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::configuration;
use crate::disk::Disk;
use crate::log::PendingFlush;
use crate::meta::{MetaFiles, Record};
use crate::snapshot;

/// Makes everything durable that was written before [`Storage::flush`](crate::Storage::flush)
/// returned this job. Dropping it without running it leaves the storage waiting forever, so drop it
/// only together with the storage.
pub struct FlushJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) sequence: u64,
    pub(crate) log: PendingFlush,
    pub(crate) whole: bool,
    /// Set if log and snapshot were given up, so that the old snapshot must be deleted.
    pub(crate) forget: bool,
    /// Rename (from, to) that puts a new snapshot into effect.
    pub(crate) rename: Option<(&'static str, &'static str)>,
    pub(crate) meta: Option<(MetaFiles, Record)>,
    pub(crate) configuration: Option<Vec<u8>>,
    /// Files to delete last. They may remain.
    pub(crate) tidy: Vec<String>,
    pub(crate) failed: Arc<AtomicBool>,
}

/// Result of a successful flush; pass it to [`Storage::persisted`](crate::Storage::persisted).
#[must_use = "the storage does not know of the flush before `persisted` is called"]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Persisted {
    pub(crate) sequence: u64,
    pub(crate) whole: bool,
    pub(crate) renamed: bool,
    pub(crate) meta: Option<MetaFiles>,
    /// Result of writing the configuration file, with the reason for a failure; `None` if it was
    /// not to be written.
    pub(crate) configuration: Option<Result<(), String>>,
}

impl Persisted {
    /// Returns the sequence number up to which every write is durable.
    /// [`Storage::unsaved`](crate::Storage::unsaved) describes an exception.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}

impl std::fmt::Debug for Persisted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Persisted").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for FlushJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FlushJob").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}

impl FlushJob {
    /// Returns the sequence number up to which every write will be durable after this job.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns whether running this job needs no disk operation.
    pub fn is_instant(&self) -> bool {
        let log = &self.log;
        self.meta.is_none()
            && !self.forget
            && self.rename.is_none()
            && self.configuration.is_none()
            && log.flushers.is_empty()
            && !log.sync_dir
            && log.remove.is_empty()
            && self.tidy.is_empty()
    }

    /// Returns the number of fsyncs that this job waits for, one after the other.
    pub fn fsyncs(&self) -> u32 {
        let log = &self.log;
        let once = [log.sync_dir, self.forget, self.rename.is_some(), !log.remove.is_empty()];
        let twice = [self.meta.is_some(), self.configuration.is_some()];
        let others = once.into_iter().chain(twice).chain(twice).filter(|&runs| runs).count();
        u32::try_from(log.flushers.len() + others).unwrap_or(u32::MAX)
    }

    /// Runs the job and blocks until it is done. It may run on any thread. Failure to write the
    /// configuration file is not an error; [`Storage::unsaved`](crate::Storage::unsaved) reports it
    /// afterwards.
    ///
    /// # Errors
    /// Any other I/O error. The storage that created the job then refuses to append and to flush,
    /// and reports nothing more as durable. The process must end, because the system may have
    /// dropped the pages.
    pub fn run(self) -> io::Result<Persisted> {
        let failed = Arc::clone(&self.failed);
        let result = self.steps();
        if result.is_err() {
            failed.store(true, Ordering::Release);
        }
        result
    }

    fn steps(self) -> io::Result<Persisted> {
        // Meta before log: a power cut between the two leaves a term that is newer than the log's
        // last one, as after any election. (The system may still write log pages earlier on its
        // own, so a reader of both must take the higher term.)
        let mut meta = None;
        if let Some((mut files, record)) = self.meta {
            files.save(&record)?;
            meta = Some(files);
        }
        for flusher in &self.log.flushers {
            flusher.run()?;
        }
        if let Some((from, to)) = &self.log.rename {
            self.disk.rename(from, to)?;
        }
        if self.log.sync_dir {
            self.disk.sync_dir()?;
        }
        // Delete the old snapshot once the log that replaces the old one is durable, and before the
        // old log is deleted.
        if self.forget && self.disk.list()?.iter().any(|name| name == snapshot::NAME) {
            self.disk.remove(snapshot::NAME)?;
            self.disk.sync_dir()?;
        }
        // Rename a snapshot only after the log that it covers is durable. The rename puts it into
        // effect, and an install too.
        if let Some((from, to)) = self.rename {
            self.disk.rename(from, to)?;
            self.disk.sync_dir()?;
        }
        // Write the configuration after the log, so that it never refers to an entry that is not
        // durable. It only repeats the log, so a disk without space for it is no reason to stop.
        let configuration = self
            .configuration
            .as_deref()
            .map(|data| configuration::save(&*self.disk, data))
            .transpose()?;
        // Delete files last: everything that replaces them is durable only now.
        if !self.log.remove.is_empty() {
            for name in &self.log.remove {
                crate::log::compaction::remove_leftover(&*self.disk, name)?;
            }
            self.disk.sync_dir()?;
        }
        for name in &self.tidy {
            // The file may already be gone. If it remains, the next open deletes it.
            let _ = self.disk.remove(name);
        }
        let renamed = self.rename.is_some();
        let configuration = configuration.map(|written| written.map_err(|error| error.to_string()));
        Ok(Persisted { sequence: self.sequence, whole: self.whole, renamed, meta, configuration })
    }
}
