//! The operations that directories and buckets share.

use super::name::Name;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};

/// The facts about a file that change whenever it is written.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) bytes: u64,
    pub(super) version: String,
}

pub(super) type Listing = BTreeMap<Name, Stamp>;

/// Returns true for a failure of the network, a server or memory, which says nothing about a file.
pub(super) fn is_outage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Other | ErrorKind::TimedOut | ErrorKind::OutOfMemory)
}

/// A check of the stored bytes.
pub(super) type Verify<'a> = &'a dyn Fn(&mut dyn Read) -> io::Result<()>;

pub(super) trait Medium: Send + Sync {
    /// Stores a backup, and keeps it only if it passes the check. Returns its size in bytes.
    fn write(&self, name: Name, from: &mut dyn Read, verify: Verify<'_>) -> io::Result<u64>;

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>>;

    /// Returns the files that are named like complete backups.
    fn list(&self) -> io::Result<Listing>;

    fn delete(&self, name: Name) -> io::Result<()>;

    /// Deletes the partial backups that `newer` supersedes.
    fn sweep(&self, newer: Name) -> io::Result<()>;
}
