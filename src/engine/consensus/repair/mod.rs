//! The repair of damaged files. It needs no leader, since all members may have damage at once, and
//! together still be whole.
//!
//! - [`entries`]: another member's copy is written over a damaged entry. If no member has one, the
//!   leader logs that the values in it are lost.
//! - [`rebuild`]: after any other damage, a server sets its files aside, and builds a new log from
//!   them and from the other members.
//! - [`search`]: the requests for copies that both make.
//!
//! # Invariants
//! - A server deletes no file that it has set aside before its new log is as good as the old one.
//!   Until then, it answers the other members from those files too.
//! - A value is given up only after every member that holds data has said that it lacks it.

mod entries;
mod rebuild;
mod search;

use super::{Engine, Fatal};
use copycat_protocol::report::Damage;
use copycat_protocol::{Index, Now};
use copycat_storage::Corrupt;
use std::collections::BTreeMap;
use std::time::Duration;

/// The repairs of one server.
#[derive(Clone, Debug, Default)]
pub(super) struct Repairs {
    entries: BTreeMap<Index, entries::Repair>,
    /// The entry that was not applied because it may need one of them, and that one.
    pub(super) stalled: Option<(Index, Index)>,
    /// The highest entry that could not be read for a member; 0 if there is none.
    pub(super) withheld: Index,
    /// The damage for which the files are about to be set aside.
    incurable: Option<Corrupt>,
    pub(super) search: search::Search,
    rebuild: rebuild::Rebuild,
    /// True if files were set aside at the last look.
    had_files_aside: bool,
    /// The time of the next look for deleted files, and the error of the last one.
    look_at: Duration,
    look_error: Option<String>,
    /// The number of repairs since the start.
    pub(super) count: u64,
}

impl Repairs {
    /// Ends the repairs of a log that was replaced.
    pub(super) fn forget_log(&mut self) {
        self.entries.clear();
        (self.stalled, self.withheld, self.incurable) = (None, 0, None);
    }
}

impl Engine {
    /// Advances all repairs. Returns whether there is more to do at once.
    pub(super) fn repair(&mut self, now: Now) -> Result<bool, Fatal> {
        self.note_damage();
        self.repair_entries(now)?;
        self.set_files_aside(now)?;
        self.look_for_deleted_files(now.monotonic);
        let has_more = self.rebuild(now)?;
        let has_files_aside = self.storage.meta().former.is_some();
        if std::mem::replace(&mut self.repairs.had_files_aside, has_files_aside) && !has_files_aside
        {
            let last = self.storage.last_index();
            self.note_repair(
                "damage was repaired",
                format!("the log is back through entry {last}"),
            );
        }
        self.send_seeks(now.monotonic);
        Ok(has_more)
    }

    /// Returns the time at which a repair goes on without any input.
    pub(super) fn repair_at(&self) -> Option<Duration> {
        let is_busy = !self.repairs.entries.is_empty() || self.storage.meta().former.is_some();
        is_busy.then(|| self.background.now + self.heartbeat_interval())
    }

    fn has_peers(&self) -> bool {
        self.configuration().members.len() > 1
    }

    /// Handles damage that a read of the log or of the snapshot has found.
    pub(super) fn found_damage(&mut self, damage: Corrupt) {
        if damage.is_in_snapshot() {
            self.replace_snapshot(damage);
        } else {
            self.begin_repair(damage);
        }
    }

    /// Has the snapshot's file written again from the state.
    pub(super) fn replace_snapshot(&mut self, why: impl std::fmt::Display) {
        if !self.storage.is_snapshot_damaged() {
            self.storage.distrust_snapshot();
            self.note_repair("the snapshot is damaged, and is written again", why);
        }
    }

    fn note_repair(&mut self, what: &'static str, why: impl std::fmt::Display) {
        self.repairs.count += 1;
        self.complain(what, why);
    }

    /// Writes the files again that were deleted while this server had them open.
    fn look_for_deleted_files(&mut self, now: Duration) {
        if now < self.repairs.look_at || self.cold.elsewhere().is_none() {
            return;
        }
        self.repairs.look_at = now + self.election_timeout();
        let was_damaged = self.storage.is_snapshot_damaged();
        let result = self.storage.rewrite_missing().map_err(|e| e.to_string());
        let error = std::mem::replace(&mut self.repairs.look_error, result.clone().err());
        let deleted = "a file was deleted while this server ran, and is written again";
        match result {
            Ok(Some(name)) => {
                self.repairs.look_at = now;
                self.note_repair(deleted, name);
            }
            Err(why) if error.is_none() => self.complain("a deleted file was not written", why),
            _ => {}
        }
        if self.storage.is_snapshot_damaged() && !self.is_working() {
            self.request_snapshot();
        }
        if self.storage.is_snapshot_damaged() && !was_damaged {
            self.note_repair(deleted, "snapshot");
        }
    }

    /// Returns the damage that is not repaired yet.
    pub fn damage(&self) -> Vec<Damage> {
        let snapshot = self.storage.is_snapshot_damaged().then(|| "its snapshot is damaged".into());
        let deleted = self.repairs.look_error.as_ref();
        let deleted = deleted.map(|why| format!("a deleted file was not written again: {why}"));
        let files = [self.describe_rebuild(), snapshot, deleted].into_iter().flatten();
        files.map(|text| Damage { text, keys: Vec::new() }).chain(self.describe_entries()).collect()
    }
}
