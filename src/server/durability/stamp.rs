//! The stamp in `LOCK`, by which a server notices that its directory is a copy.
//!
//! The files of an older copy agree with each other, so only something that a copy does not keep
//! can tell: the inode and the times of `LOCK`. If `LOCK` stayed and the other files were replaced,
//! the counter of the meta file is below the one in the stamp. An image of the whole file system
//! keeps all of this, and is not noticed.
//!
//! A directory that was moved to another machine is a copy, too, so the server goes on. The
//! meta record keeps the finding, and the engine restricts its votes until it has caught up.

use copycat_storage::Storage;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The text in place of a stamp after a flush has failed.
const FAILED: &str = "failed\n";

/// The stamp of a running server's directory.
#[derive(Clone, Debug)]
pub(crate) struct Stamp {
    path: PathBuf,
    /// The counter of the meta file at the start, until a higher one is in the stamp.
    opened: Option<u64>,
    /// True if the server has started on a copy.
    pub(crate) is_of_copy: bool,
}

/// Returns whether a data directory is a copy on which no server has started yet.
#[must_use]
pub fn is_copy(directory: &Path) -> bool {
    Stamp::read(directory, u64::MAX).1
}

/// Returns whether a server has run on a directory. A failed start leaves an empty `LOCK` at most.
pub(crate) fn exists(directory: &Path) -> bool {
    fs::metadata(directory.join("LOCK")).is_ok_and(|file| file.len() > 0)
}

/// Removes the stamp of files that are gone, so that new ones do not count as an older copy.
pub(crate) fn clear(directory: &Path) -> io::Result<()> {
    fs::write(directory.join("LOCK"), "")
}

/// Returns whether the last server on a directory ended because a flush failed.
pub(crate) fn has_failed(directory: &Path) -> bool {
    fs::read_to_string(directory.join("LOCK")).is_ok_and(|text| text == FAILED)
}

fn nanos(time: io::Result<SystemTime>) -> u128 {
    time.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).map_or(0, |d| d.as_nanos())
}

fn identity(file: &Metadata, modified: io::Result<SystemTime>) -> String {
    format!("{} {} {}", file.ino(), nanos(file.created()), nanos(modified))
}

impl Stamp {
    /// Reads the stamp of a directory whose meta file has this counter. Also returns whether the
    /// directory is a copy. Nothing is known of one without a stamp.
    pub(crate) fn read(directory: &Path, counter: u64) -> (Self, bool) {
        let path = directory.join("LOCK");
        let differs = || {
            let text = fs::read_to_string(&path).ok()?;
            let file = fs::metadata(&path).ok()?;
            let (stamped, of) = text.strip_suffix('\n')?.split_once(' ')?;
            Some(stamped.parse::<u64>().ok()? > counter || of != identity(&file, file.modified()))
        };
        let is_copy = differs().unwrap_or(false);
        (Self { path, opened: Some(counter), is_of_copy: false }, is_copy)
    }

    /// Writes the stamp once, when this start has changed the meta file durably.
    pub(crate) fn update(&mut self, storage: &Storage) {
        let is_due = |opened: &mut u64| storage.meta_counter() > *opened && storage.is_flushed();
        if self.opened.take_if(is_due).is_some() {
            self.write(storage.meta_counter());
            let stamp = self.clone();
            let _ = std::thread::Builder::new().spawn(move || stamp.flush());
        }
    }

    /// Waits until the stamp is durable. A power failure could otherwise keep its text without its
    /// time, which looks like a copy.
    pub(crate) fn flush(&self) {
        let _ = File::open(&self.path).and_then(|file| file.sync_all());
    }

    /// Records that a flush has failed. A file system that refuses this must be mounted anew, which
    /// the next start notices, too.
    pub(crate) fn fail(&self) {
        let _ = fs::write(&self.path, FAILED);
    }

    /// Writes the stamp for a counter that is durable. The server does not depend on it.
    pub(crate) fn write(&self, counter: u64) {
        let write = || {
            let file = File::options().write(true).open(&self.path)?;
            // Whole seconds, which all file systems keep.
            let now = UNIX_EPOCH + Duration::from_secs(crate::clock::wall_ms() / 1000);
            let text = format!("{counter} {}\n", identity(&file.metadata()?, Ok(now)));
            let written = file.write_all_at(text.as_bytes(), 0).and_then(|()| {
                file.set_len(text.len() as u64)?;
                file.set_modified(now)
            });
            written.inspect_err(|_| drop(file.set_len(0)))
        };
        if let Err(e) = write() {
            tracing::debug!("{} has no stamp: {e}", self.path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_noticed_and_renames_are_not() {
        let root = std::env::temp_dir().join(format!("copycat-stamp-{}", std::process::id()));
        let [first, renamed, copy] = ["first", "renamed", "copy"].map(|name| root.join(name));
        [&first, &copy].into_iter().try_for_each(fs::create_dir_all).unwrap();
        File::create(first.join("LOCK")).unwrap();
        let (stamp, is_copy) = Stamp::read(&first, 1);
        assert!(!is_copy, "older releases leave the file empty");
        stamp.fail();
        assert!(has_failed(&first) && !Stamp::read(&first, 1).1);
        stamp.write(5);
        assert!(!has_failed(&first));
        fs::rename(&first, &renamed).unwrap();
        assert_eq!([4, 5, 6].map(|counter| Stamp::read(&renamed, counter).1), [true, false, false]);
        let (original, copied) = (renamed.join("LOCK"), copy.join("LOCK"));
        fs::copy(&original, &copied).unwrap();
        let modified = fs::metadata(&original).unwrap().modified().unwrap();
        File::open(&copied).unwrap().set_modified(modified).unwrap();
        assert!(Stamp::read(&copy, 5).1, "a copy that keeps times");
        fs::copy(&copied, &original).unwrap();
        assert!(Stamp::read(&renamed, 5).1, "a copy over the files");
        fs::remove_dir_all(root).unwrap();
    }
}
