//! Backups in a directory or an S3 bucket. Every call blocks.

mod directory;
mod location;
mod medium;
mod name;
#[cfg(feature = "cli")]
mod s3;

pub use location::Location;
pub use name::Name;

use super::reader::Reader;
use medium::Medium;
use std::io::{self, BufReader, ErrorKind, Read};
use std::time::Duration;

/// The time without progress after which an attempt at an S3 request fails.
const SILENCE: Duration = Duration::from_secs(30);

/// The backups at a location.
pub struct Archive {
    location: Location,
    medium: Box<dyn Medium>,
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
    #[cfg_attr(not(feature = "cli"), allow(unused_variables))]
    pub fn open_with(
        &self,
        variable: &dyn Fn(&str) -> Option<String>,
        silence: Duration,
    ) -> io::Result<Archive> {
        let medium: Box<dyn Medium> = match self {
            Self::Directory(path) => Box::new(directory::Directory(path.clone())),
            #[cfg(feature = "cli")]
            Self::S3 { bucket, prefix } => {
                let folder = s3::Folder::open(bucket, prefix, variable, silence);
                Box::new(folder.map_err(|e| at(self, &e))?)
            }
            #[cfg(not(feature = "cli"))]
            Self::S3 { .. } => return Err(at(self, &io::Error::other("this build lacks S3"))),
        };
        Ok(Archive { location: self.clone(), medium })
    }
}

fn verify(name: Name, stored: &mut dyn Read) -> io::Result<()> {
    let why = match Reader::new(BufReader::with_capacity(1 << 18, stored)).and_then(Reader::verify)
    {
        Ok(header) if header.index == name.index => return Ok(()),
        Ok(header) => format!("the backup has index {}", header.index),
        Err(e) => e.to_string(),
    };
    Err(io::Error::other(format!("verification failed: {why}")))
}

impl Archive {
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

    /// Deletes the cluster's backups from before `made` except for `keep - 1`, and its partial
    /// ones. Returns the number of deleted backups. One failure does not stop the others.
    pub fn prune(&self, made: Name, keep: usize) -> io::Result<usize> {
        let obsolete = name::obsolete(self.list()?, made, keep);
        let mut result = Ok(obsolete.len());
        for name in obsolete {
            match self.medium.delete(name).map_err(|e| at(self.location.of(name), &e)) {
                Err(e) if e.kind() == ErrorKind::TimedOut => return Err(e),
                Err(e) if e.kind() != ErrorKind::NotFound => result = Err(e),
                _ => {}
            }
        }
        self.medium.sweep(made).map_err(|e| at(&self.location, &e))?;
        result
    }

    /// Returns the complete backups by cluster, and within each from the oldest to the newest.
    pub fn list(&self) -> io::Result<Vec<Name>> {
        let mut names = self.medium.list().map_err(|e| at(&self.location, &e))?;
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Opens a file of any name.
    pub fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        self.medium.read(file).map_err(|e| at(self.location.of(file), &e))
    }
}
