//! Offline access to the entries of a log.

use crate::disk::Disk;
use crate::entry::{self, EntryRef};
use crate::file_names;
use crate::log;
use crate::storage::{floor, read_snapshot};

/// Calls `visit` for every readable entry of a directory's log, in order. Unreadable entries are
/// skipped; [`check`](crate::check()) reports them.
pub fn each_entry(disk: &dyn Disk, mut visit: impl FnMut(EntryRef<'_>)) {
    let Ok(names) = file_names::list(disk) else { return };
    let snapshot = read_snapshot(disk, &names).ok().flatten();
    let Ok(plan) = log::inspect(disk, &names, floor(snapshot.as_ref())) else { return };
    for part in &plan.parts {
        let bytes = part.file.file.bytes();
        let salt = part.file.header.salt;
        for &offset in &log::verify(part).0.offsets {
            if let Ok((_, entry)) = entry::read(bytes, offset, salt) {
                visit(entry);
            }
        }
    }
}
