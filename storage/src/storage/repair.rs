//! Opening a damaged directory, so that its server can recover from its peers.

use crate::damaged_files::DamagedFiles;
use crate::disk::Disk;
use crate::error::{Corrupt, OpenError};
use crate::file_names::{self, DAMAGED, KEPT, is_kept, is_leftover};
use crate::log;
use crate::meta::{self, MetaFiles};
use crate::snapshot::{self, Work};
use crate::storage::{Missing, Options, Seed, Storage, choose_meta};
use std::sync::Arc;

impl Storage {
    /// Opens a directory like [`Storage::open`], but accepts damage. From a damaged directory it
    /// keeps the identity, the term, the vote and the configuration. Log and snapshot become the
    /// [`damaged_files`](Self::damaged_files), and `meta().lost` is durable *before* anything is
    /// taken away. Nothing is deleted: the damaged file becomes `NAME.damaged` (a newer one
    /// replaces it, and only an erasure deletes it), and the others become `NAME.kept`. The latter
    /// are deleted when `meta().lost` is cleared, that is, when their replacement is durable.
    ///
    /// `known` is damage that a read found while the server ran, and that an open does not look
    /// for. The log is then given up, whatever this open finds. Returns the damage, if there was
    /// any.
    ///
    /// A power cut may interrupt this at any point. The next call, with or without `known`, then
    /// ends with a lost log. [`Storage::open`] may also find the lower part of the log, with
    /// `meta().lost` set.
    ///
    /// # Errors
    /// As [`Storage::open`], except for [`OpenError::Corrupt`].
    pub fn open_damaged(
        disk: Arc<dyn Disk>,
        options: Options,
        seed: Seed,
        known: Option<Corrupt>,
    ) -> Result<(Storage, Option<Corrupt>), OpenError> {
        options.check()?;
        let damage = match known {
            Some(damage) => damage,
            None => match Storage::open(disk.clone(), options, seed) {
                Ok(storage) => return Ok((storage, None)),
                Err(OpenError::Corrupt(damage)) => damage,
                Err(error) => return Err(error),
            },
        };
        set_aside(&*disk, seed, &damage)?;
        Ok((Storage::open_with(disk, options, seed, Missing::Begin)?, Some(damage)))
    }

    /// Does the same to an open storage. Returns false, and changes nothing, while a job runs. The
    /// sequence of writes goes on, and all of them are durable. Earlier readers find nothing.
    ///
    /// # Errors
    /// Any I/O error. The storage must not be used afterwards.
    pub fn set_aside(&mut self, damage: &Corrupt) -> Result<bool, OpenError> {
        if self.flushing || self.snapshots.work != Work::Idle || self.log.is_preparing() {
            return Ok(false);
        }
        self.flush_now().map_err(|source| OpenError::directory("flush", source))?;
        let identity = self.meta().identity;
        let salt = self.log.salt();
        let now_ms = self.log.now();
        let seed = Seed { identity, salt, now_ms };
        let known = Some(damage.clone());
        let (new, _) = Self::open_damaged(self.disk.clone(), self.options, seed, known)?;
        let sequence = self.sequence;
        *self = Self { sequence, durable: sequence, flushed: sequence, ..new };
        Ok(true)
    }

    /// Looks for files that were deleted while they were open. Writes one segment again, and
    /// returns its name. A missing snapshot counts as [damaged](Self::is_snapshot_damaged).
    ///
    /// # Errors
    /// Any I/O error.
    pub fn rewrite_missing(&mut self) -> std::io::Result<Option<String>> {
        let names = self.disk.list()?;
        if self.snapshots.commit.is_none() && !names.iter().any(|name| name == snapshot::NAME) {
            self.distrust_snapshot();
        }
        let name = self.log.rewrite_missing(&names)?;
        self.sequence += u64::from(name.is_some());
        Ok(name)
    }

    /// Lets a flush delete the damaged files that were kept for inspection, as soon as no repair is
    /// in progress.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn erase_damaged(&mut self) -> std::io::Result<()> {
        for name in self.disk.list()? {
            if file_names::is_set_aside(&name) && !self.kept.contains(&name) {
                self.kept.push(name);
                self.sequence += 1;
            }
        }
        Ok(())
    }
}

fn sync(disk: &dyn Disk) -> Result<(), OpenError> {
    disk.sync_dir().map_err(|source| OpenError::directory("sync", source))
}

fn remove(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    disk.remove(name).map_err(|source| OpenError::io("delete", name, source))
}

fn rename(disk: &dyn Disk, name: &str, to: &str) -> Result<(), OpenError> {
    disk.rename(name, to).map_err(|source| OpenError::io("rename", name, source))
}

fn set_aside(disk: &dyn Disk, seed: Seed, damage: &Corrupt) -> Result<(), OpenError> {
    let names = file_names::list(disk)?;
    let survey = meta::survey(disk, &names)?;
    let (mut record, _) = choose_meta(&survey, &names, seed.identity)?;
    if !record.meta.lost && names.iter().any(|name| is_kept(name)) {
        // These files belong to a completed repair.
        for name in names.iter().filter(|name| is_kept(name)) {
            remove(disk, name)?;
        }
        sync(disk)?;
    }
    if !record.meta.lost {
        // A server that stops at damage renames the file.
        let is_current = |name: &&String| {
            let parsed = log::parse(file_names::stem_of_set_aside(name).unwrap_or(name));
            !is_kept(name) && parsed.is_none_or(|(id, _)| id > record.ids_before())
        };
        let former =
            DamagedFiles::read(disk, names.iter().filter(is_current))?.former(&record.meta);
        record.meta.former = Some(former);
    }
    record.counter += 1;
    record.born = true;
    record.meta.lost = true;
    record.meta.promised = 0;
    record.next_era();
    MetaFiles::settle(disk, &names, &survey, &record)
        .map_err(|source| OpenError::io("write", "the meta files", source))?;
    if names.contains(&damage.file) {
        rename(disk, &damage.file, &format!("{}{DAMAGED}", damage.file))?;
        sync(disk)?;
    }
    let given_up = |name: &&String| {
        log::parse(name).is_some() || is_leftover(name) || **name == snapshot::NAME
    };
    let mut gone: Vec<&String> =
        names.iter().filter(given_up).filter(|name| **name != damage.file).collect();
    // Set the highest aside first, and each one durably. A power cut then leaves a log without its
    // top, never one with a gap.
    gone.sort();
    for name in gone.into_iter().rev() {
        if is_leftover(name) {
            remove(disk, name)?;
        } else {
            keep(disk, name)?;
        }
        sync(disk)?;
    }
    Ok(())
}

/// Takes a file out of use. Of two snapshots, the better one stays.
fn keep(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    let aside = format!("{name}{KEPT}");
    let names = file_names::list(disk)?;
    let index_without = |other: &str| {
        let files = DamagedFiles::read(disk, names.iter().filter(|name| *name != other));
        files.map(|files| files.snapshot().map(|snapshot| snapshot.index))
    };
    if name == snapshot::NAME
        && names.contains(&aside)
        && index_without(&aside)? < index_without(name)?
    {
        remove(disk, name)
    } else {
        rename(disk, name, &aside)
    }
}

/// Sets aside the files of the abandoned log that were put back while its repair is incomplete.
/// They replace those of the same names, and may show where that log ended.
pub(crate) fn keep_returned(disk: &dyn Disk, identity: u64) -> Result<(), OpenError> {
    let names = file_names::list(disk)?;
    let survey = meta::survey(disk, &names)?;
    let (mut record, _) = choose_meta(&survey, &names, identity)?;
    let id = |name: &String| log::parse(name).map(|(id, _)| id);
    let logs = names.iter().filter(|name| id(name).is_some());
    let (old, new): (Vec<_>, Vec<_>) = logs.partition(|name| id(name) <= Some(record.ids_before()));
    let era = old.last().and_then(|name| id(name)).map(meta::era_of);
    if !record.meta.lost || era.is_none() || new.is_empty() {
        return Ok(());
    }
    if record.meta.former.is_some_and(|it| it.term.is_none()) {
        let is_of_log = |name: &&String| {
            let stem = file_names::stem_of_set_aside(name);
            let is_replaced = old.iter().any(|old_name| stem == Some(old_name.as_str()));
            let parsed = log::parse(stem.unwrap_or(name));
            !is_replaced && parsed.map(|(id, _)| meta::era_of(id)) == era
        };
        let files = DamagedFiles::read(disk, names.iter().filter(is_of_log))?;
        let found = Some(files.former(&record.meta)).filter(|it| it.term.is_some());
        record.counter += 1;
        record.meta.former = found.or(record.meta.former);
        MetaFiles::settle(disk, &names, &survey, &record)
            .map_err(|source| OpenError::io("write", "the meta files", source))?;
    }
    for name in old {
        keep(disk, name)?;
        let replaced = format!("{name}{DAMAGED}");
        if names.contains(&replaced) {
            remove(disk, &replaced)?;
        }
    }
    sync(disk)
}
