//! Backups and their pieces in a directory or an S3 bucket. Every call blocks.
//!
//! A file appears under its name only when it is complete. `chain`, `choice`, `retention`, `spans`
//! and `timeline` decide by the names of files, and only a `Medium` touches the target.

mod chain;
mod checked_write;
mod choice;
mod clusters;
mod directory;
mod location;
mod medium;
mod memory;
mod name;
mod pieces;
mod retention;
#[cfg(feature = "s3")]
mod s3;
mod spans;
mod survey;
#[cfg(test)]
mod tests;
mod timeline;
mod verdicts;

pub use chain::{Chain, Link, Route};
pub use checked_write::{Cipher, is_encrypted, is_leak};
pub use choice::{Among, Choice, NoChoice, Until};
pub use clusters::Newest;
pub use location::Location;
pub use memory::MemoryTarget;
pub use name::{Name, Piece, Restoration, Source};
pub use retention::Retention;
pub use spans::{Span, spans};
pub use survey::{Health, Survey};
pub use timeline::Timeline;
pub use verdicts::Verdicts;

use super::BackupError;
use super::reader::{Header, Reader};
use medium::{Medium, Stamp, Window, is_outage};
use name::{ENCRYPTED, STEM};
use std::collections::BTreeMap;
use std::io::{self, BufReader, ErrorKind, Read};
use std::sync::Arc;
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
    cipher: Option<Arc<dyn Cipher>>,
    /// An estimate in bytes that the next file does not exceed by much.
    at_most: u64,
}

/// A backup in a listing.
struct Listed {
    stamp: Stamp,
    /// The checksum of its bytes, which is known if they are encrypted.
    checksum: Option<u32>,
}

/// All files but the pieces.
struct Overview {
    backups: BTreeMap<Name, Listed>,
    restorations: BTreeMap<u128, Restoration>,
    /// True if a member encrypts what it writes here, or has done so.
    is_encrypted: bool,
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

fn at(location: impl std::fmt::Display, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), copycat_text::escape::field(&format!("{location}: {error}")))
}

impl Location {
    /// Reads the current credentials, if any are needed. This does not touch the location.
    pub fn open(&self) -> io::Result<Archive> {
        self.open_with(&|name| Some(std::env::var_os(name)?.to_string_lossy().into()), SILENCE)
    }

    /// Works like [`open`](Self::open), with other variables and another timeout.
    #[cfg_attr(not(feature = "s3"), allow(unused_variables))]
    pub fn open_with(
        &self,
        variable: &dyn Fn(&str) -> Option<String>,
        silence: Duration,
    ) -> io::Result<Archive> {
        let medium: Box<dyn Medium> = match self {
            Self::Directory(path) => Box::new(directory::Directory(path.clone())),
            #[cfg(feature = "s3")]
            Self::S3 { bucket, prefix } => {
                let folder = s3::Folder::open(bucket, prefix, variable, silence);
                Box::new(folder.map_err(|e| at(self, &e))?)
            }
            #[cfg(not(feature = "s3"))]
            Self::S3 { .. } => return Err(at(self, &io::Error::other("this build lacks S3"))),
        };
        let location = self.clone();
        Ok(Archive {
            location,
            medium,
            verdicts: Verdicts::default(),
            pause: |_| (),
            cipher: None,
            at_most: 0,
        })
    }
}

fn read_through(stored: impl Read) -> Result<Header, BackupError> {
    Reader::new(BufReader::with_capacity(1 << 18, stored))?.verify()
}

/// Checks a backup that was saved earlier.
fn check(stored: impl Read, checksum: Option<u32>) -> Result<(), BackupError> {
    let damaged = |reason: &str| Err(BackupError::Damaged { offset: 0, reason: reason.into() });
    match (is_encrypted(stored)?, checksum) {
        ((false, stored), _) => read_through(stored).map(drop),
        ((true, _), None) => {
            damaged("the file with the checksum of its encrypted bytes is missing")
        }
        ((true, stored), Some(checksum)) => match checked_write::checksum(stored)? == checksum {
            true => Ok(()),
            false => damaged("the checksum of its encrypted bytes is wrong"),
        },
    }
}

fn verify(name: Name, stored: &mut dyn Read) -> io::Result<()> {
    let why = match read_through(stored) {
        Ok(header) if header.index == name.index => return Ok(()),
        Ok(header) => format!("the backup has index {}", header.index),
        Err(e) => e.to_string(),
    };
    Err(io::Error::other(format!("verification failed: {why}")))
}

/// Returns whether an error says that a target has no space.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// The files that were deleted for lack of space, before their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Early {
    /// This backup.
    Backup(Name),
    /// The pieces between two backups.
    Pieces,
}

impl std::fmt::Display for Early {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Backup(name) => name.fmt(f),
            Self::Pieces => f.write_str("a run of pieces"),
        }
    }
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

    /// Encrypts all files that it writes.
    #[must_use]
    pub fn encrypting(self, cipher: Option<Arc<dyn Cipher>>) -> Self {
        Self { cipher, ..self }
    }

    /// Prepares for a file of at most about so many bytes.
    #[must_use]
    pub fn expecting(self, at_most: u64) -> Self {
        Self { at_most, ..self }
    }

    /// Returns its location.
    #[must_use]
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// Stores a backup, reads it back and verifies it. Returns its size in bytes. After a failure,
    /// including one of `from`, this tries to delete all that it has written.
    pub fn save(&self, name: Name, from: &mut dyn Read) -> io::Result<u64> {
        let file = name.to_string();
        // The name of an upload is fixed before its checksum is known, and nothing may follow the
        // bytes that `age` reads. So an empty file has the checksum in its name.
        let note = |sum| self.write_empty(&name.with_checksum(sum));
        let saved = match self.cipher {
            Some(_) => self.write_checked(&file, from, &note),
            None => self.medium.write(&file, from, self.at_most, &|stored| verify(name, stored)),
        };
        saved.map_err(|e| {
            // The remains of a crash may occupy the space that every further backup needs.
            if is_full(&e) {
                let _ = self.sweep(name);
            }
            at(&self.location, &e)
        })
    }

    /// Deletes the partial backups that `newer` supersedes.
    fn sweep(&self, newer: Name) -> io::Result<()> {
        let name =
            |file: &str| Name::parse(file).or(Name::parse_with_checksum(file).map(|name| name.0));
        let is_stale = |file: &str| name(file).is_some_and(|name| newer.supersedes(name));
        self.medium.sweep(&format!("{STEM}{:032x}", newer.cluster), &is_stale)
    }

    /// Deletes a backup with its checksum.
    fn delete(&self, name: Name, listed: &Listed) -> io::Result<()> {
        let deleted = self.medium.delete(&name.to_string());
        if let Some(checksum) = listed.checksum.filter(|_| deleted.is_ok()) {
            let _ = self.medium.delete(&name.with_checksum(checksum));
        }
        deleted.map_err(|e| at(self.location.of(name), &e))
    }

    /// Remembers that a backup has just been saved, so that it need not be read again.
    pub fn mark_verified(&self, name: Name, bytes: u64) {
        let listed = self.listing().ok().and_then(|mut all| all.remove(&name));
        if let Some(Listed { stamp, .. }) = listed.filter(|it| it.stamp.bytes == bytes) {
            self.verdicts.set(name, stamp, true);
        }
    }

    /// Returns whether a file can be read, and passes verification.
    fn is_good(&self, name: Name, listed: &Listed, progress: Progress<'_>) -> io::Result<bool> {
        let Listed { stamp, checksum } = listed;
        if let Some(known) = self.verdicts.get(name, stamp) {
            return Ok(known);
        }
        progress(stamp.bytes);
        let location = self.location.of(name);
        let stored = self.medium.read(&name.to_string());
        let stored = stored.map(|bytes| Paced(bytes, self.pause)).map_err(BackupError::Io);
        let error = stored.and_then(|stored| check(stored, *checksum)).err();
        match &error {
            Some(BackupError::Io(e)) if is_outage(e) => return Err(at(location, e)),
            // Another member has pruned it.
            Some(BackupError::Io(e)) if e.kind() == ErrorKind::NotFound => return Ok(false),
            Some(BackupError::Io(_)) => {}
            _ => self.verdicts.set(name, stamp.clone(), error.is_none()),
        }
        if let Some(error) = &error {
            tracing::warn!("{location} does not count as a backup: {error}; check the target");
        }
        Ok(error.is_none())
    }

    /// Returns the cluster's newest backup that passes verification, and its size in bytes.
    pub fn last_good(
        &self,
        cluster: u128,
        progress: Progress<'_>,
    ) -> io::Result<Option<(Name, u64)>> {
        for (name, listed) in self.listing()?.into_iter().rev() {
            if name.cluster == cluster && self.is_good(name, &listed, progress)? {
                return Ok(Some((name, listed.stamp.bytes)));
            }
        }
        Ok(None)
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
            match self.delete(name, &all[&name]) {
                Err(e) if is_outage(&e) => return Err(e),
                Err(e) if e.kind() != ErrorKind::NotFound => result = Err(e),
                _ => {}
            }
        }
        self.sweep(made).map_err(|e| at(&self.location, &e))?;
        result
    }

    /// Prunes a full target. If that deletes nothing, the oldest pieces go. If there are none and
    /// daily backups are kept, the oldest other backup goes. Half of the newest ones always stay,
    /// because something else may be filling the disk. Returns what went early.
    pub fn free_space(
        &self,
        cluster: u128,
        keep: Retention,
        progress: Progress<'_>,
    ) -> io::Result<Option<Early>> {
        let Some((last, _)) = self.last_good(cluster, progress)? else { return Ok(None) };
        if self.retain(last, keep, progress)? > 0 {
            return Ok(None);
        }
        if self.give_up_old_pieces(last)? > 0 {
            return Ok(Some(Early::Pieces));
        }
        let all = self.listing()?;
        let is_good = |name| self.is_good(name, &all[&name], progress);
        let floor = Retention { newest: keep.newest / if keep.days > 0 { 2 } else { 1 }, ..keep };
        match floor.obsolete(all.keys().copied().collect(), last, is_good)?.first() {
            Some(&oldest) => {
                self.delete(oldest, &all[&oldest]).map(|()| Some(Early::Backup(oldest)))
            }
            None => Ok(None),
        }
    }

    /// Deletes the least valuable of the cluster's files, but never its last good backup or the
    /// pieces after it. Returns what went, and its size in bytes.
    pub fn give_up_one(&self, cluster: u128) -> io::Result<Option<(Early, u64)>> {
        let Some((last, _)) = self.last_good(cluster, &|_| ())? else { return Ok(None) };
        if let freed @ 1.. = self.give_up_old_pieces(last)? {
            return Ok(Some((Early::Pieces, freed)));
        }
        let all = self.listing()?;
        let Some(name) = retention::least_valuable(all.keys().copied(), last) else {
            return Ok(None);
        };
        match self.delete(name, &all[&name]) {
            // Another member has deleted it.
            Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
            _ => Ok(Some((Early::Backup(name), all[&name].stamp.bytes))),
        }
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

    fn listing(&self) -> io::Result<BTreeMap<Name, Listed>> {
        Ok(self.overview()?.backups)
    }

    fn overview(&self) -> io::Result<Overview> {
        let files = self.medium.list(Window::of(STEM)).map_err(|e| at(&self.location, &e))?;
        // Of several members' records of one restore, the first counts.
        let restorations = files.keys().rev().filter_map(|file| Restoration::parse(file));
        let restorations = restorations.map(|restored| (restored.cluster, restored)).collect();
        let is_marked = files.keys().any(|file| file.ends_with(ENCRYPTED));
        let sums = BTreeMap::from_iter(files.keys().filter_map(|it| Name::parse_with_checksum(it)));
        let all = BTreeMap::from_iter(files.into_iter().filter_map(|(file, mut stamp)| {
            let name = Name::parse(&file)?;
            let checksum = sums.get(&name).copied();
            // A verdict does not outlast the arrival of the checksum.
            stamp.version.extend(checksum.map(|checksum| checksum.to_string()));
            Some((name, Listed { stamp, checksum }))
        }));
        self.verdicts.retain(|name| all.contains_key(name));
        Ok(Overview { backups: all, restorations, is_encrypted: is_marked || !sums.is_empty() })
    }

    /// Returns whether the files that it has written would stay after their deletion.
    pub fn keeps_deleted_files(&self) -> bool {
        self.medium.keeps_deleted_files()
    }

    /// Opens a file of any name.
    pub fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        self.medium.read(file).map_err(|e| at(self.location.of(file), &e))
    }
}
