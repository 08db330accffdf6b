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

/// The names that begin with `stem`, and sort between two others.
#[derive(Clone, Copy)]
pub(super) struct Window<'a> {
    pub(super) stem: &'a str,
    pub(super) after: &'a str,
    pub(super) before: Option<&'a str>,
}

impl<'a> Window<'a> {
    pub(super) fn of(stem: &'a str) -> Self {
        Self { stem, after: "", before: None }
    }

    pub(super) fn ends_at(&self, name: &str) -> bool {
        self.before.is_some_and(|before| name >= before)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        name.starts_with(self.stem) && name > self.after && !self.ends_at(name)
    }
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

    fn list(&self, window: Window<'_>) -> io::Result<Files>;

    fn delete(&self, file: &str) -> io::Result<()>;

    /// Deletes the unfinished writes of those files with a stem that are stale.
    fn sweep(&self, stem: &str, is_stale: &dyn Fn(&str) -> bool) -> io::Result<()>;

    /// Returns whether the files that it has written would stay after their deletion.
    fn keeps_deleted_files(&self) -> bool {
        false
    }
}
