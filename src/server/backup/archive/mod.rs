//! Backups in a directory or an S3 bucket. Every call blocks.

mod directory;
mod location;
mod medium;
mod name;
mod retention;
#[cfg(feature = "remote-backups")]
mod s3;
#[cfg(test)]
mod tests;
mod verdicts;

pub use location::Location;
pub use name::Name;
pub use retention::Retention;
pub use verdicts::Verdicts;

use super::BackupError;
use super::reader::{Header, Reader};
use medium::{Listing, Medium, Stamp, is_outage};
use std::io::{self, BufReader, ErrorKind, Read};
use std::time::Duration;

/// The time without progress after which an attempt at an S3 request fails, and the time for which
/// a request is retried.
const SILENCE: Duration = Duration::from_secs(30);

/// The backups at a location.
pub struct Archive {
    location: Location,
    medium: Box<dyn Medium>,
    verdicts: Verdicts,
    pause: fn(u64),
}

/// A reader that calls a function with the number of bytes of each read.
struct Paced(Box<dyn Read>, fn(u64));

impl Read for Paced {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        (self.1)(length as u64);
        Ok(length)
    }
}

fn at(place: impl std::fmt::Display, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), copycat_text::escape::field(&format!("{place}: {error}")))
}

impl Location {
    /// Reads the current credentials, if any are needed. This does not touch the location.
    pub fn open(&self) -> io::Result<Archive> {
        self.open_with(&|name| Some(std::env::var_os(name)?.to_string_lossy().into()), SILENCE)
    }

    /// Works like [`open`](Self::open), with other variables and another timeout.
    #[cfg_attr(not(feature = "remote-backups"), allow(unused_variables))]
    pub fn open_with(
        &self,
        variable: &dyn Fn(&str) -> Option<String>,
        silence: Duration,
    ) -> io::Result<Archive> {
        let medium: Box<dyn Medium> = match self {
            Self::Directory(path) => Box::new(directory::Directory(path.clone())),
            #[cfg(feature = "remote-backups")]
            Self::S3 { bucket, prefix } => {
                let folder = s3::Folder::open(bucket, prefix, variable, silence);
                Box::new(folder.map_err(|e| at(self, &e))?)
            }
            #[cfg(not(feature = "remote-backups"))]
            Self::S3 { .. } => return Err(at(self, &io::Error::other("this build lacks S3"))),
        };
        let verdicts = Verdicts::default();
        Ok(Archive { location: self.clone(), medium, verdicts, pause: |_| () })
    }
}

fn read_through(stored: impl Read) -> Result<Header, BackupError> {
    Reader::new(BufReader::with_capacity(1 << 18, stored))?.verify()
}

fn verify(name: Name, stored: &mut dyn Read) -> io::Result<()> {
    let why = match read_through(stored) {
        Ok(header) if header.index == name.index => return Ok(()),
        Ok(header) => format!("the backup has index {}", header.index),
        Err(e) => e.to_string(),
    };
    Err(io::Error::other(format!("verification failed: {why}")))
}

/// A function that is told of each step of a long call, with the bytes that the step will read.
type Progress<'a> = &'a dyn Fn(u64);

impl Archive {
    /// Uses and extends the verdicts of earlier calls at this location.
    #[must_use]
    pub fn remembering(self, verdicts: Verdicts) -> Self {
        Self { verdicts, ..self }
    }

    /// Calls `pause` with the number of bytes after each read that verifies an earlier backup.
    #[must_use]
    pub fn paced(self, pause: fn(u64)) -> Self {
        Self { pause, ..self }
    }

    /// Stores a backup, reads it back and verifies it. Returns its size in bytes. After a failure,
    /// including one of `from`, this tries to delete all that it has written.
    pub fn save(&self, name: Name, from: &mut dyn Read) -> io::Result<u64> {
        self.medium.write(name, from, &|stored| verify(name, stored)).map_err(|e| {
            // The remains of a crash may occupy the space that every further backup needs.
            if matches!(e.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
                let _ = self.medium.sweep(name);
            }
            at(&self.location, &e)
        })
    }

    /// Remembers that a backup has just been saved, so that it need not be read again.
    pub fn vouch(&self, name: Name, bytes: u64) {
        let stamp = self.listing().ok().and_then(|mut all| all.remove(&name));
        if let Some(stamp) = stamp.filter(|stamp| stamp.bytes == bytes) {
            self.verdicts.set(name, stamp, true);
        }
    }

    /// Returns whether a file can be read, and passes verification.
    fn is_good(&self, name: Name, stamp: &Stamp, progress: Progress<'_>) -> io::Result<bool> {
        if let Some(known) = self.verdicts.get(name, stamp) {
            return Ok(known);
        }
        progress(stamp.bytes);
        let (place, stored) = (self.location.of(name), self.medium.read(&name.to_string()));
        let stored = stored.map(|bytes| Paced(bytes, self.pause));
        let error = stored.map_err(BackupError::Io).and_then(read_through).err();
        match &error {
            Some(BackupError::Io(e)) if is_outage(e) => return Err(at(place, e)),
            // Another member has pruned it.
            Some(BackupError::Io(e)) if e.kind() == ErrorKind::NotFound => return Ok(false),
            Some(BackupError::Io(_)) => {}
            _ => self.verdicts.set(name, stamp.clone(), error.is_none()),
        }
        if let Some(error) = &error {
            tracing::warn!("{place} does not count as a backup: {error}; check the target");
        }
        Ok(error.is_none())
    }

    /// Returns the cluster's newest backup that passes verification, and its size in bytes.
    pub fn last_good(
        &self,
        cluster: u128,
        progress: Progress<'_>,
    ) -> io::Result<Option<(Name, u64)>> {
        for (name, stamp) in self.listing()?.into_iter().rev() {
            if name.cluster == cluster && self.is_good(name, &stamp, progress)? {
                return Ok(Some((name, stamp.bytes)));
            }
        }
        Ok(None)
    }

    /// Returns each cluster's newest good backup among the wanted ones, and its size in bytes. The
    /// latest comes first.
    pub fn newest_of_each(&self, is_wanted: impl Fn(Name) -> bool) -> io::Result<Vec<(Name, u64)>> {
        let mut found: Vec<(Name, u64)> = Vec::new();
        for (name, stamp) in self.listing()?.into_iter().rev() {
            let has_newer = found.last().is_some_and(|it| it.0.cluster == name.cluster);
            if !has_newer && is_wanted(name) && self.is_good(name, &stamp, &|_| ())? {
                found.push((name, stamp.bytes));
            }
        }
        found.sort_by_key(|it| std::cmp::Reverse(it.0.time_ms));
        Ok(found)
    }

    /// Works like [`retain`](Self::retain), for the newest `keep` backups.
    pub fn prune(&self, made: Name, keep: usize) -> io::Result<usize> {
        self.retain(made, Retention { newest: keep, days: 0 }, &|_| ())
    }

    /// Deletes the cluster's backups from before `made` that are not to be kept, and its partial
    /// ones. Returns the number of deleted backups. One file's failure does not stop the others.
    pub fn retain(&self, made: Name, keep: Retention, progress: Progress<'_>) -> io::Result<usize> {
        let all = self.listing()?;
        let is_good = |name| self.is_good(name, &all[&name], progress);
        let obsolete = keep.obsolete(all.keys().copied().collect(), made, is_good)?;
        let mut result = Ok(obsolete.len());
        for name in obsolete {
            progress(0);
            match self.medium.delete(name).map_err(|e| at(self.location.of(name), &e)) {
                Err(e) if is_outage(&e) => return Err(e),
                Err(e) if e.kind() != ErrorKind::NotFound => result = Err(e),
                _ => {}
            }
        }
        self.medium.sweep(made).map_err(|e| at(&self.location, &e))?;
        result
    }

    /// Prunes a full target. If that deletes nothing and daily backups are kept, this deletes the
    /// oldest other one, and returns it. Half of the newest ones always stay, because something
    /// else may be filling the disk.
    pub fn free_space(
        &self,
        cluster: u128,
        keep: Retention,
        progress: Progress<'_>,
    ) -> io::Result<Option<Name>> {
        let Some((last, _)) = self.last_good(cluster, progress)? else { return Ok(None) };
        if self.retain(last, keep, progress)? > 0 || keep.days == 0 {
            return Ok(None);
        }
        let all = self.listing()?;
        let is_good = |name| self.is_good(name, &all[&name], progress);
        let floor = Retention { newest: keep.newest / 2, ..keep };
        let spare = floor.obsolete(all.keys().copied().collect(), last, is_good)?;
        let Some(&oldest) = spare.first() else { return Ok(None) };
        self.medium.delete(oldest).map_err(|e| at(self.location.of(oldest), &e))?;
        Ok(Some(oldest))
    }

    /// Deletes the cluster's least valuable backup before its last good one. Returns it and its
    /// size in bytes.
    pub fn give_up_one(&self, cluster: u128) -> io::Result<Option<(Name, u64)>> {
        let Some((last, _)) = self.last_good(cluster, &|_| ())? else { return Ok(None) };
        let all = self.listing()?;
        let Some(name) = retention::least_valuable(all.keys().copied(), last) else {
            return Ok(None);
        };
        match self.medium.delete(name) {
            // Another member has deleted it.
            Err(e) if e.kind() != ErrorKind::NotFound => Err(at(self.location.of(name), &e)),
            _ => Ok(Some((name, all[&name].bytes))),
        }
    }

    /// Returns the size of all backups in bytes.
    pub fn bytes(&self) -> io::Result<u64> {
        Ok(self.listing()?.values().map(|stamp| stamp.bytes).sum())
    }

    /// Returns whether a backup can be read, and has no keys.
    #[must_use]
    pub fn is_empty(&self, name: Name) -> bool {
        let count = |file| Reader::new(BufReader::new(file)).and_then(Reader::count).ok()?.1;
        self.read(&name.to_string()).ok().and_then(count).is_some_and(|it| it.keys == 0)
    }

    /// Returns the complete backups by cluster, and within each from the oldest to the newest.
    pub fn list(&self) -> io::Result<Vec<Name>> {
        Ok(self.listing()?.into_keys().collect())
    }

    fn listing(&self) -> io::Result<Listing> {
        let all = self.medium.list().map_err(|e| at(&self.location, &e))?;
        self.verdicts.retain(|name| all.contains_key(name));
        Ok(all)
    }

    /// Opens a file of any name.
    pub fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        self.medium.read(file).map_err(|e| at(self.location.of(file), &e))
    }
}
