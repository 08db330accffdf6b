//! The directory that a recovery fills. It may be a mount point, so nothing is written beside it.

use crate::error::RestoreError;
use copycat_storage::{Disk, FileDisk, RESTORED_FROM, clear_directory, create_directory};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The name of the directory for temporary files.
const WORK: &str = "recover.part";

pub(super) fn at(path: &Path, error: impl std::fmt::Display) -> RestoreError {
    RestoreError::new(format!("{}: {error}", path.display()))
}

/// A claimed directory. Dropping it undoes an incomplete recovery.
pub(super) struct RecoveryDirectory {
    path: PathBuf,
    /// The directory itself, if it is that of the only member. No server opens it until completion.
    disk: Option<FileDisk>,
    /// The members' directories that are incomplete.
    incomplete: Vec<PathBuf>,
    /// The directories that did not exist before, innermost first.
    new: Vec<PathBuf>,
}

/// Returns true if a directory holds no data. A failed start leaves `LOCK`, and each member's
/// directory may be a volume.
fn is_empty(path: &Path, members: &[PathBuf]) -> bool {
    fs::read_dir(path).into_iter().flatten().flatten().all(|entry| {
        matches!(
            entry.file_name().to_str(),
            Some("lost+found" | "LOCK" | copycat_storage::FIRST_START)
        ) || members.contains(&entry.path()) && is_empty(&entry.path(), &[])
    })
}

impl RecoveryDirectory {
    /// Claims an empty directory for these data directories.
    pub(super) fn claim(path: &Path, members: Vec<PathBuf>) -> Result<Self, RestoreError> {
        let work = path.join(WORK);
        if work.exists() {
            return Err(at(path, "it holds an unfinished recovery: empty it, and try again"));
        }
        if !is_empty(path, &members) {
            return Err(at(path, "it is not empty: name a new directory"));
        }
        // `mkdir` refuses a final `.`.
        let path: PathBuf = path.components().collect();
        let new = members.iter().chain([&path]).filter(|it| !it.exists()).cloned().collect();
        create_directory(&path).map_err(|e| at(&path, e))?;
        let disk = (members.len() == 1).then(|| FileDisk::restore(&path));
        let disk = disk.transpose().map_err(RestoreError::new)?;
        fs::DirBuilder::new().mode(0o700).create(&work).map_err(|e| at(&work, e))?;
        Ok(Self { path, disk, incomplete: members, new })
    }

    /// Returns the directory for temporary files.
    pub(super) fn work(&self) -> PathBuf {
        self.path.join(WORK)
    }

    /// Returns the place to restore a sole member to, since a restore needs an empty directory.
    pub(super) fn staging(&self) -> Option<PathBuf> {
        self.disk.as_ref().map(|_| self.work().join("data"))
    }

    /// Moves staged files into place, and deletes the temporary ones.
    pub(super) fn complete(mut self) -> io::Result<()> {
        if let Some(staging) = self.staging() {
            let names = FileDisk::open_read_only(&staging).map_err(io::Error::other)?.list()?;
            let source = staging.join(RESTORED_FROM).exists().then(|| RESTORED_FROM.into());
            for name in names.into_iter().chain(source) {
                fs::rename(staging.join(&name), self.path.join(&name))?;
            }
        }
        fs::remove_dir_all(self.work())?;
        if let Some(disk) = &self.disk {
            disk.sync_dir()?;
            disk.complete()?;
        }
        self.incomplete.clear();
        self.new.clear();
        Ok(())
    }
}

impl Drop for RecoveryDirectory {
    /// Ignores errors: the next attempt reports the files that are left.
    fn drop(&mut self) {
        self.disk = None;
        let _ = fs::remove_dir_all(self.work());
        for member in &self.incomplete {
            let _ = clear_directory(member);
        }
        for directory in &self.new {
            let _ = fs::remove_dir(directory);
        }
    }
}
