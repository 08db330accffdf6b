//! The repair of damaged files. It needs no leader, since all members may have damage at once, and
//! together still be whole.
//!
//! - [`damage`]: the list of what is damaged, to which every part that reads the log adds.
//! - [`scrub`]: the background check that finds damage before anybody needs the data.
//! - [`entries`]: another member's copy is written over a damaged entry. If no member has one, the
//!   leader logs that the values in it are lost.
//! - [`rebuild`]: after any other damage, a server sets its files aside, and builds a new log from
//!   them and from the other members.
//! - [`search`]: the requests for copies that both make.
//!
//! A repair may write the log, ask for a snapshot, and fetch one. It only reads the state.
//!
//! # Invariants
//! - A server deletes no file that it has set aside before its new log is as good as the old one.
//!   Until then, it answers the other members from those files too.
//! - A value is given up only after every member that holds data has said that it lacks it.

mod damage;
mod entries;
mod rebuild;
mod scrub;
mod search;

pub(crate) use damage::{KnownDamage, Stall};
pub(crate) use scrub::Scrub;

use crate::apply::Applier;
use crate::fatal::Fatal;
use crate::raft::Raft;
use crate::snapshots::{Receiver, Snapshots};
use copycat_protocol::Now;
use copycat_protocol::report::Damage;
use std::time::Duration;

/// The progress of one server's repairs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Repairs {
    pub(crate) search: search::Search,
    pub(crate) rebuild: rebuild::Rebuild,
    /// True if files were set aside at the last poll.
    had_files_aside: bool,
    /// The time of the next look for deleted files, and the error of the last one.
    look_at: Duration,
    look_error: Option<String>,
}

impl Repairs {
    /// Describes the damage that is not repaired yet.
    pub(crate) fn describe(&self, raft: &Raft, damage: &KnownDamage) -> Vec<Damage> {
        let log = self.rebuild.describe(raft, &self.search);
        let snapshot = raft.log.is_snapshot_damaged().then(|| "its snapshot is damaged".into());
        let deleted = self.look_error.as_ref();
        let deleted = deleted.map(|why| format!("a deleted file was not written again: {why}"));
        let files = [log, snapshot, deleted].into_iter().flatten();
        let files = files.map(|text| Damage { text, keys: Vec::new() });
        files.chain(entries::describe(raft, damage, &self.search)).collect()
    }
}

/// Returns whether any other member could have a copy.
pub(crate) fn has_peers(raft: &Raft) -> bool {
    raft.configuration().members.len() > 1
}

/// The [`Repairs`], with the parts that they need.
pub(crate) struct Repairer<'a> {
    pub(crate) repairs: &'a mut Repairs,
    pub(crate) damage: &'a mut KnownDamage,
    pub(crate) raft: &'a mut Raft,
    pub(crate) applier: &'a mut Applier,
    pub(crate) snapshots: &'a mut Snapshots,
    pub(crate) receiver: &'a mut Receiver,
    pub(crate) now: Now,
}

impl Repairer<'_> {
    /// Advances the repairs of whole files, and asks for the copies that any repair needs. Returns
    /// whether there is more to do at once.
    pub(crate) fn repair_files(&mut self) -> Result<bool, Fatal> {
        self.rewrite_deleted_files();
        let has_more = self.rebuild_log()?;
        let has_files_aside = self.raft.log.meta().former.is_some();
        if self.repairs.had_files_aside && !has_files_aside {
            let how = format!("the log is back through entry {}", self.raft.log.last_index());
            self.damage.note_repair(self.raft, "damage was repaired", how);
        }
        self.repairs.had_files_aside = has_files_aside;
        self.repairs.search.send_requests(self.raft, self.now.monotonic);
        Ok(has_more)
    }

    /// Writes the files again that were deleted while this server had them open.
    fn rewrite_deleted_files(&mut self) {
        let Self { repairs, damage, raft, snapshots, now, .. } = self;
        if now.monotonic < repairs.look_at || raft.log.job_reader().is_none() {
            return;
        }
        repairs.look_at = now.monotonic + raft.election_timeout();
        let was_damaged = raft.log.is_snapshot_damaged();
        let result = raft.log.rewrite_missing().map_err(|error| error.to_string());
        let last_error = std::mem::replace(&mut repairs.look_error, result.clone().err());
        let deleted = "a file was deleted while this server ran, and is written again";
        match result {
            Ok(Some(name)) => {
                repairs.look_at = now.monotonic;
                damage.note_repair(raft, deleted, name);
            }
            Err(why) if last_error.is_none() => {
                raft.outbox.warn_of("a deleted file was not written", why);
            }
            _ => {}
        }
        if raft.log.is_snapshot_damaged() && !snapshots.is_working(raft) {
            snapshots.request_snapshot(raft);
        }
        if raft.log.is_snapshot_damaged() && !was_damaged {
            damage.note_repair(raft, deleted, "snapshot");
        }
    }
}
