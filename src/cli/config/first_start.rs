//! The permission for a `bootstrap` in a configuration file to create a cluster.
//!
//! Such a file stays in place for good. If all machines boot without their data disks, nothing in
//! the empty directories tells of the earlier cluster. So a new cluster needs a sign of its own,
//! which is lost with the disk.

use crate::cli::Failure;
use copycat_storage::FIRST_START;
use std::fs;
use std::path::Path;

/// Returns whether no server has used a directory. One that cannot be read counts as used, so that
/// the start reports why.
pub(in crate::cli) fn is_unused(data: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(data) else { return !data.exists() };
    let is_beside = |entry: fs::DirEntry| {
        matches!(entry.file_name().to_str(), Some("lost+found" | "LOCK" | FIRST_START))
    };
    entries.all(|entry| entry.is_ok_and(is_beside))
}

/// Fails if the `bootstrap` of this file would create a cluster in a directory that nobody has
/// prepared for that.
pub(in crate::cli) fn require_prepared(data: &Path, file: &Path) -> Result<(), Failure> {
    if !is_unused(data) || data.join(FIRST_START).exists() {
        return Ok(());
    }
    let text = format!(
        "{data} is empty, and `bootstrap` in {file} creates a cluster only in a directory that was \
         prepared for that. If this server has run before, mount its disk, replace it or restore a \
         backup. For a new cluster, run `copycat server --config {file} --new-cluster` once on \
         each server, as its user",
        data = data.display(),
        file = file.display()
    );
    Err(Failure::with_code(text, 2))
}

/// Removes the mark of `init` from a directory in which a server has started.
pub(in crate::cli) fn unmark(data: &Path) {
    // Most directories have none, and one that stays is harmless beside the data.
    let _ = fs::remove_file(data.join(FIRST_START));
}
