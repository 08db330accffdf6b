//! The checks of a server's files and directories. They create nothing.

use super::layers::Setting;
use super::values::expanded;
use crate::cli::Failure;
use copycat_server::is_in_data;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The options for files to which a server appends, and for other paths besides its data.
const LOGS: [&str; 2] = ["audit", "log-file"];
const OTHERS: [&str; 9] = [
    "admin-token-file",
    "backup-to",
    "config",
    "restore-from",
    "restore-identity",
    "tls",
    "tls-ca",
    "tls-cert",
    "tls-key",
];

/// Options by their keys, read as paths.
pub(in crate::cli) struct Paths<'a>(Vec<(&'a str, PathBuf)>);

fn wrong(key: &str, path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::with_code(format!("--{key} {}: {why}", path.display()), 2)
}

fn can_append(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let no_file = || Err(io::Error::other("name a file"));
    match path.metadata() {
        Ok(found) if found.is_dir() => no_file(),
        // The server's standard streams are not those of this process.
        Ok(_) if path.starts_with("/dev") && !path.is_file() => Ok(()),
        Ok(found) if found.file_type().is_socket() => no_file(),
        Ok(_) => Ok(access(path, Access::WRITE_OK)?),
        Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
        Err(_) if path.to_string_lossy().ends_with('/') => no_file(),
        Err(_) if path.is_symlink() => can_append(&parent.join(path.read_link()?)),
        Err(_) if !parent.exists() => {
            Err(io::Error::other(format!("create the directory {} first", parent.display())))
        }
        Err(_) => Ok(access(parent, Access::WRITE_OK)?),
    }
}

/// Returns whether an error only says that a user has no access to another user's path.
fn is_of_other_user(error: &io::Error, path: &Path, user: u32) -> bool {
    let Ok(path) = std::path::absolute(path) else { return false };
    let nearest = path.ancestors().find_map(|it| it.metadata().ok());
    error.kind() == ErrorKind::PermissionDenied && nearest.is_some_and(|it| it.uid() != user)
}

fn can_hold_data(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let nearest = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or(&path);
    let found = nearest.metadata()?;
    if !found.is_dir() {
        return Err(io::Error::other(format!("{} is not a directory", nearest.display())));
    }
    // A service manager may provide the directory, and run the server as another user.
    let is_own = found.uid() == rustix::process::getuid().as_raw();
    match access(nearest, Access::WRITE_OK) {
        Err(Errno::ACCESS) if !is_own => Ok(()),
        result => Ok(result?),
    }
}

impl<'a> Paths<'a> {
    pub(super) fn new(
        values: impl Iterator<Item = (&'a str, &'a str)>,
        file: Option<&Path>,
    ) -> Self {
        let local = values.filter(|(_, value)| !value.to_lowercase().starts_with("s3://"));
        let paths = local.map(|(key, value)| (key, expanded(value.into())));
        Self(paths.chain(file.map(|file| ("config", file.into()))).collect())
    }

    pub(in crate::cli) fn of(settings: &'a [Setting]) -> Self {
        let values = settings.iter().filter_map(|it| Some((&*it.key, it.value.as_deref()?)));
        Self::new(values, super::layers::file_of(settings))
    }

    fn named<'s>(&'s self, keys: &'s [&str]) -> impl Iterator<Item = &'s (&'a str, PathBuf)> {
        self.0.iter().filter(|(key, _)| keys.contains(key))
    }

    /// Returns the data directories. `dev` has up to nine in its `--data`.
    pub(in crate::cli) fn data(&self, is_dev: bool) -> Vec<PathBuf> {
        match self.named(&["data"]).next() {
            Some((_, data)) if is_dev => {
                (1..=9).map(|id| data.join(format!("server-{id}"))).collect()
            }
            data => data.into_iter().map(|(_, data)| data.clone()).collect(),
        }
    }

    /// Fails if a path is in one of these data directories, or if a log would spoil another file.
    pub(in crate::cli) fn require_apart(&self, data: &[PathBuf]) -> Result<(), Failure> {
        for (key, path) in self.named(&LOGS).chain(self.named(&OTHERS)) {
            if let Some(data) = data.iter().find(|data| is_in_data(path, data)) {
                let why = format!("give a place outside the data directory {}", data.display());
                return Err(wrong(key, path, why));
            }
        }
        let file = |path: &Path| path.canonicalize().ok().filter(|target| target.is_file());
        for (key, path) in self.named(&LOGS).filter(|(_, path)| file(path).is_some()) {
            if let Some((other, _)) = self.named(&OTHERS).find(|it| file(&it.1) == file(path)) {
                return Err(wrong(key, path, format!("that is the file of --{other}")));
            }
        }
        Ok(())
    }

    /// Fails if a start could not write to its logs or its data directory. Unless this process
    /// is the server, it may run as another user, so it need not have access to others' paths.
    pub(in crate::cli) fn require_writable(&self, is_server: bool) -> Result<(), Failure> {
        let user = rustix::process::getuid().as_raw();
        for (key, path) in self.named(&LOGS).chain(self.named(&["data"])) {
            let result = if *key == "data" { can_hold_data(path) } else { can_append(path) };
            match result {
                Err(e) if !is_server && is_of_other_user(&e, path, user) => {}
                result => result.map_err(|e| wrong(key, path, e))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_denied_access_to_another_users_path_is_excused() {
        let directory = tempfile::tempdir().unwrap();
        let owner = directory.path().metadata().unwrap().uid();
        let log = directory.path().join("hidden/audit");
        assert!(is_of_other_user(&Errno::ACCESS.into(), &log, owner + 1));
        assert!(!is_of_other_user(&Errno::ACCESS.into(), &log, owner));
        assert!(!is_of_other_user(&Errno::ROFS.into(), &log, owner + 1));
    }
}
