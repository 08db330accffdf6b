//! The backup that a command reads: a file, an S3 object, or the newest one at a target.
//!
//! Every server of a restore must read the same backup. So there is no fallback from a damaged one
//! to an older one, and no guess between clusters: the newest may be an empty one that was started
//! by mistake.

use crate::cli::{Failure, input};
use copycat::backup::archive::{Archive, Location, Name};
use std::io::{ErrorKind, Read};
use std::path::Path;

pub(super) struct Source {
    /// The path or the URL.
    pub(super) name: String,
    bytes: Box<dyn Read>,
    /// The backup before this one, if this one was chosen as the newest.
    previous: Option<String>,
}

impl Source {
    pub(super) fn open(given: &Path) -> Result<Self, Failure> {
        let is_standard = given == Path::new("-");
        if !is_standard && given.is_dir() {
            return Self::newest(&Location::Directory(given.into()));
        }
        let text = given.to_string_lossy();
        if !given.exists() {
            let location = text.parse().map_err(|why| Failure::with_code(why, 2))?;
            if let Location::S3 { bucket, prefix } = &location {
                let object = if text.ends_with('/') { None } else { Self::object(bucket, prefix)? };
                return object.map_or_else(|| Self::newest(&location), Ok);
            }
        }
        let name = if is_standard { "standard input".into() } else { text.into() };
        Ok(Self { name, bytes: Box::new(input::open(given, "the backup")?), previous: None })
    }

    /// Opens an object whose name ends in `.backup`, if it exists. Other names are folders.
    fn object(bucket: &str, key: &str) -> Result<Option<Self>, Failure> {
        if !key.ends_with(".backup") {
            return Ok(None);
        }
        let (prefix, file) = key.rsplit_once('/').unwrap_or(("", key));
        let folder = Location::S3 { bucket: bucket.into(), prefix: prefix.into() };
        match folder.open().map_err(Failure::new)?.read(file) {
            Ok(bytes) => Ok(Some(Self { name: folder.of(file), bytes, previous: None })),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Failure::new(e)),
        }
    }

    fn newest(location: &Location) -> Result<Self, Failure> {
        let archive = location.open().map_err(Failure::new)?;
        let mut names = archive.list().map_err(Failure::new)?;
        require_one_cluster(location, &archive, &names)?;
        let newest = names.pop().ok_or_else(|| {
            Failure::new(format!("{location} is no .backup file, and has no automatic backup"))
        })?;
        let bytes = archive.read(&newest.to_string()).map_err(Failure::new)?;
        let previous = names.pop().map(|name| location.of(name));
        Ok(Self { name: location.of(newest), bytes, previous })
    }

    /// Passes the bytes to `read`. If it reports damage, the error also names the previous backup.
    pub(super) fn read<T>(
        self,
        read: impl FnOnce(Box<dyn Read>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        read(self.bytes).map_err(|mut failure| {
            if let Some(previous) = self.previous.filter(|_| failure.text.contains("is damaged")) {
                failure.text += &format!("; the backup before it is {previous}");
            }
            failure
        })
    }
}

fn require_one_cluster(at: &Location, archive: &Archive, sorted: &[Name]) -> Result<(), Failure> {
    let clusters = sorted.chunk_by(|a, b| a.cluster == b.cluster).count();
    if clusters < 2 {
        return Ok(());
    }
    let good = archive.newest_of_each(|_| true).map_err(Failure::new)?;
    Err(Failure::new(format!(
        "{at} has backups of {clusters} clusters: name one file, the same for all servers; the \
         newest good one of each, latest first: {}",
        at.describe(&good)
    )))
}
