//! Finding the log after a crash while log and snapshot were being given up.
//!
//! The flush first makes a new log durable, then deletes the snapshot, and then the old log. While
//! the snapshot exists, the old log is therefore whole, and the flush has not been reported. So
//! the new log can be dropped like a torn tail.

use crate::disk::Disk;
use crate::error::OpenError;
use crate::log::header;
use crate::log::scan::{Floor, Plan, scan};

/// Decides which segments form the log that belongs to the snapshot.
pub(crate) fn inspect(
    disk: &dyn Disk,
    names: &[String],
    snapshot: Floor,
) -> Result<Plan, OpenError> {
    match scan(disk, names, snapshot) {
        Err(damage @ OpenError::Corrupt(_)) if snapshot.index > 0 => {
            old_log(disk, names, snapshot).ok_or(damage)
        }
        found => found,
    }
}

/// Returns the log below a new one, if it fits the snapshot and the new one records no flush.
fn old_log(disk: &dyn Disk, names: &[String], snapshot: Floor) -> Option<Plan> {
    let new = scan(disk, names, Floor { base: snapshot.base, ..Floor::default() }).ok()?;
    if new.parts.iter().any(|part| part.file.marks(0) > 0) {
        return None;
    }
    let first = new.parts.first()?.file.header.id;
    let is_new = |name: &String| header::parse(name).is_some_and(|(id, _)| id >= first);
    let (mut beyond, rest): (Vec<String>, Vec<String>) = names.iter().cloned().partition(is_new);
    let old = scan(disk, &rest, snapshot).ok().filter(|old| !old.parts.is_empty())?;
    beyond.sort_by(|a, b| b.cmp(a));
    beyond.extend(old.beyond);
    Some(Plan { beyond, next_id: new.next_id, ..old })
}
