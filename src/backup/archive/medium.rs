//! The operations that directories and buckets share.

use super::name::Name;
use std::io::{self, Read};

/// A check of the stored bytes.
pub(super) type Verify<'a> = &'a dyn Fn(&mut dyn Read) -> io::Result<()>;

pub(super) trait Medium: Send + Sync {
    /// Stores a backup, and keeps it only if it passes the check. Returns its size in bytes.
    fn write(&self, name: Name, from: &mut dyn Read, verify: Verify<'_>) -> io::Result<u64>;

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>>;

    /// Returns the complete backups in any order.
    fn list(&self) -> io::Result<Vec<Name>>;

    fn delete(&self, name: Name) -> io::Result<()>;

    /// Deletes the partial backups that `newer` supersedes.
    fn sweep(&self, newer: Name) -> io::Result<()>;
}
