//! Opening a damaged directory, so that its server can recover from its peers.

use crate::disk::Disk;
use crate::error::{Corrupt, OpenError};
use crate::log;
use crate::meta::{self, MetaFiles};
use crate::names::{self, DAMAGED, KEPT, is_kept, is_leftover};
use crate::remnants::Remnants;
use crate::snapshot::{self, Work};
use crate::storage::{Missing, Options, Seed, Storage, choose_meta};

impl<D: Disk> Storage<D> {
    /// Opens a directory like [`Storage::open`], but accepts damage. From a damaged directory it
    /// keeps the identity, the term, the vote and the configuration. Log and snapshot become the
    /// [`remnants`](Self::remnants), and `meta().lost` is durable *before* anything is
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
        disk: D,
        options: Options,
        seed: Seed,
        known: Option<Corrupt>,
    ) -> Result<(Storage<D>, Option<Corrupt>), OpenError> {
        options.check()?;
        let damage = match known {
            Some(damage) => damage,
            None => match Storage::open(disk.clone(), options, seed) {
                Ok(storage) => return Ok((storage, None)),
                Err(OpenError::Corrupt(damage)) => damage,
                Err(error) => return Err(error),
            },
        };
        set_aside(&disk, seed, &damage)?;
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
        let (identity, salt, now_ms) = (self.meta().identity, self.log.salt(), self.log.now());
        let (seed, known) = (Seed { identity, salt, now_ms }, Some(damage.clone()));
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
            if names::is_set_aside(&name) && !self.kept.contains(&name) {
                self.kept.push(name);
                self.sequence += 1;
            }
        }
        Ok(())
    }
}

fn sync<D: Disk>(disk: &D) -> Result<(), OpenError> {
    disk.sync_dir().map_err(|source| OpenError::directory("sync", source))
}

fn remove<D: Disk>(disk: &D, name: &str) -> Result<(), OpenError> {
    disk.remove(name).map_err(|source| OpenError::io("delete", name, source))
}

fn rename<D: Disk>(disk: &D, name: &str, to: &str) -> Result<(), OpenError> {
    disk.rename(name, to).map_err(|source| OpenError::io("rename", name, source))
}

fn set_aside<D: Disk>(disk: &D, seed: Seed, damage: &Corrupt) -> Result<(), OpenError> {
    let names = names::list(disk)?;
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
            let parsed = log::parse(names::stem_of_set_aside(name).unwrap_or(name));
            !is_kept(name) && parsed.is_none_or(|(id, _)| id > record.ids_before())
        };
        let former = Remnants::read(disk, names.iter().filter(is_current))?.former(&record.meta);
        record.meta.former = Some(former);
    }
    record.counter += 1;
    record.born = true;
    (record.meta.lost, record.meta.promised) = (true, 0);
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

/// Takes a file out of use. If an earlier, incomplete repair has already taken a file of this name
/// out of use, that file is what the server had, and the present one is only what that repair has
/// brought so far. It is then deleted.
fn keep<D: Disk>(disk: &D, name: &str) -> Result<(), OpenError> {
    let aside = format!("{name}{KEPT}");
    if names::list(disk)?.contains(&aside) {
        remove(disk, name)
    } else {
        rename(disk, name, &aside)
    }
}

/// Sets aside files of the abandoned log that were put back while its repair is incomplete, like
/// the other files of that log. Removes them from `dead`, the list of files that the open deletes.
pub(crate) fn keep_returned<D: Disk>(
    disk: &D,
    dead: &mut Vec<String>,
    ids_before: u32,
) -> Result<(), OpenError> {
    let (returned, rest) = std::mem::take(dead)
        .into_iter()
        .partition(|name| log::parse(name).is_some_and(|(id, _)| id <= ids_before));
    *dead = rest;
    let returned: Vec<String> = returned;
    for name in &returned {
        keep(disk, name)?;
    }
    if returned.is_empty() { Ok(()) } else { sync(disk) }
}
