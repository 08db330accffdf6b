//! The operations that directories and buckets share.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};

/// The facts about a file that change whenever it is written.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) bytes: u64,
    pub(super) version: String,
}

/// Files by their names.
pub(super) type Files = BTreeMap<String, Stamp>;

/// Returns true for a failure of the network, a server or memory, which says nothing about a file.
pub(super) fn is_outage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Other | ErrorKind::TimedOut | ErrorKind::OutOfMemory)
}

/// A check of the stored bytes.
pub(super) type Verify<'a> = &'a dyn Fn(&mut dyn Read) -> io::Result<()>;

pub(super) trait Medium: Send + Sync {
    /// Stores a file of `at_most` about so many bytes, and keeps it only if it passes the check.
    /// Returns its size in bytes.
    fn write(
        &self,
        file: &str,
        from: &mut dyn Read,
        at_most: u64,
        verify: Verify<'_>,
    ) -> io::Result<u64>;

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>>;

    /// Returns the files whose names begin with `stem`, and sort after `after`.
    fn list(&self, stem: &str, after: &str) -> io::Result<Files>;

    fn delete(&self, file: &str) -> io::Result<()>;

    /// Deletes the unfinished writes of those files with a stem that are stale.
    fn sweep(&self, stem: &str, is_stale: &dyn Fn(&str) -> bool) -> io::Result<()>;
}
