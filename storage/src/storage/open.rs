//! Opening a directory, based on its examination.

use std::sync::Arc;

use crate::configuration;
use crate::damaged_files::DamagedFiles;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::file_names::{self, is_kept, is_leftover};
use crate::log::{self, SegmentOptions};
use crate::meta::MetaFiles;
use crate::snapshot::{self, Snapshots};
use crate::storage::{Missing, Opened, Options, Seed, Storage, examine, missing_log, repair};

impl Storage {
    /// Opens a directory. Creates its files if it is empty, repairs what a power cut leaves, and
    /// refuses everything that only damage explains, including a missing log. On return everything
    /// found is durable.
    ///
    /// # Errors
    /// See [`OpenError`]. Everything is examined before anything is changed.
    pub fn open(disk: Arc<dyn Disk>, options: Options, seed: Seed) -> Result<Storage, OpenError> {
        Storage::open_with(disk, options, seed, Missing::Refuse)
    }

    /// Opens a directory like [`Storage::open`], but if the log is missing it deletes the snapshot
    /// and starts a new log, as version 0.1.0 did.
    ///
    /// # Errors
    /// As [`Storage::open`].
    #[cfg(feature = "planted-bugs")]
    pub fn open_discarding_snapshot(
        disk: Arc<dyn Disk>,
        options: Options,
        seed: Seed,
    ) -> Result<Storage, OpenError> {
        Storage::open_with(disk, options, seed, Missing::Discard)
    }

    pub(super) fn open_with(
        disk: Arc<dyn Disk>,
        options: Options,
        seed: Seed,
        missing: Missing,
    ) -> Result<Storage, OpenError> {
        options.check()?;
        repair::keep_returned(&*disk, seed.identity)?;
        let found = examine(&*disk, seed.identity)?;
        let lost = missing_log(&found.record, found.snapshot.as_ref(), &found.plan);
        let log_lost = lost.is_some();
        if let Some(lost) = lost.filter(|_| missing == Missing::Refuse) {
            return Err(lost.into());
        }
        let examine::Examined {
            names,
            survey,
            mut record,
            fresh,
            configuration,
            cache,
            mut snapshot,
            mut plan,
        } = found;
        let mut opened = Opened {
            fresh,
            torn: plan.torn,
            log_lost,
            configuration_lost: cache,
            meta_lost: survey.lost(),
            ..Opened::default()
        };
        if log_lost {
            // Record the loss before a new log is started, which would hide it.
            record.counter += 1;
            record.meta.lost = true;
            plan.next_id = plan.next_id.max(record.ids_before().saturating_add(1));
        }
        let io = |source| OpenError::io("write", "the meta files", source);
        let mut files = MetaFiles::settle(&*disk, &names, &survey, &record).map_err(io)?;
        if names.iter().any(|name| name == configuration::TEMPORARY) {
            disk.remove(configuration::TEMPORARY)
                .map_err(|source| OpenError::io("delete", configuration::TEMPORARY, source))?;
        }
        for name in names.iter().filter(|name| is_leftover(name)) {
            disk.remove(name).map_err(|source| OpenError::io("delete", name, source))?;
        }
        if log_lost && snapshot.take().is_some() {
            // Only the open with the planted bug gets here: a repair has already set the snapshot
            // aside.
            let delete = |source| OpenError::io("delete", snapshot::NAME, source);
            disk.remove(snapshot::NAME).map_err(delete)?;
        }
        let mut kept = Vec::new();
        let mut damaged_files = None;
        if record.meta.lost {
            kept = file_names::list(&*disk)?.into_iter().filter(|name| is_kept(name)).collect();
            damaged_files = Some(Arc::new(DamagedFiles::set_aside(&*disk)?));
        } else {
            // These files belong to a completed repair. If one remains it does no harm, and a later
            // open deletes it.
            names.iter().filter(|name| is_kept(name)).for_each(|name| drop(disk.remove(name)));
        }
        opened.beyond = plan.beyond.clone();
        opened.dead = plan.dead.clone();
        let make = SegmentOptions { size: options.segment_size, salt: seed.salt, now: seed.now_ms };
        let mut log = if plan.parts.is_empty() {
            log::fresh(&disk, make, &plan)?
        } else {
            log::open_planned(&disk, make, plan)?
        };
        if let Some(snapshot) = &mut snapshot {
            log.release_unreferred(snapshot);
            log.expose(snapshot.info().index);
            snapshot.count_below(log.segments().iter().map(|segment| segment.first));
        }
        if !record.born {
            record.counter += 1;
            record.born = true;
            files.save(&record).map_err(io)?;
        }
        Ok(Storage {
            failed: log.failed(),
            disk,
            options,
            log,
            snapshots: Snapshots::new(snapshot),
            record,
            meta_files: Some(files),
            meta_dirty: false,
            configuration,
            configuration_dirty: false,
            configuration_out: false,
            unsaved: None,
            kept,
            damaged_files,
            sequence: 0,
            durable: 0,
            flushed: 0,
            flushing: false,
            is_denied: false,
            opened,
        })
    }
}
