//! Whether a server is ready. All ports, and a supervisor's probe, get this one answer.

use super::Node;
use copycat_api::notes::{Note, NoteKind};
use serde_json::{Map, Value};
use std::sync::atomic::Ordering;

/// The message of a server that is not ready because its log is lost.
const LOST: &str = "this server lost its log, or counts as one that did (a power failure under a \
                    durability below always), and has not yet got from its leader what it may lack";
/// The message of a server that is not ready because its log is disputed.
const DISPUTED: &str = "the log of a voter lacks entries that are committed here: see the warning \
                        in this server's output";
const UNAPPLIED: &str = "some committed entries are not yet applied on this server";
const UNMIGRATED: &str = "the cluster is below feature level 8: start a majority of its servers \
                          with this release, or run `copycat cluster level --finalize` at one of \
                          0.6.0";

/// The conditions for a server to be ready, by name.
#[derive(Clone, Debug, Default)]
pub struct Checks(pub Vec<(&'static str, Result<(), String>)>);

impl Checks {
    /// Returns true if all checks pass.
    #[must_use]
    pub fn pass(&self) -> bool {
        self.0.iter().all(|(_, check)| check.is_ok())
    }

    /// Returns the result of each check by name: `ok`, or why it fails.
    #[must_use]
    pub fn told(&self) -> Map<String, Value> {
        let told = |check: &Result<(), String>| check.clone().err().unwrap_or_else(|| "ok".into());
        self.0.iter().map(|(name, check)| ((*name).to_string(), told(check).into())).collect()
    }
}

impl Node {
    /// Returns the readiness checks of this server with their results.
    #[must_use]
    pub fn checks(&self) -> Checks {
        let (view, monitor) = (self.view(), self.monitor());
        let s = &view.status;
        let check = |ok: bool, why: &str| if ok { Ok(()) } else { Err(why.to_string()) };
        let mut leaderless =
            "no leader is known: a majority of the servers must run and reach each other"
                .to_string();
        if !view.unreached.is_empty() {
            leaderless += &format!("; this server cannot reach {}", view.unreached.join("; "));
        }
        let log = check(!s.lost_log, LOST).and(check(!s.is_disputed, DISPUTED));
        // A Service must not send writes to a founder that would store them on one disk only.
        let is_founding = monitor.has_siblings.load(Ordering::Relaxed)
            && view.configuration.removed.is_empty()
            && view.configuration.voters().count() == 1;
        let founded =
            check(!is_founding, "only the founder votes: wait for the other pods to join");
        let migrated = check(!view.configuration.needs_migration(), UNMIGRATED);
        let mut checks = vec![
            ("leader", check(s.leader.is_some(), &leaderless).and(founded)),
            ("log", log.and(check(!s.is_hung, "a flush hangs: check the disk"))),
            ("caught_up", migrated.and(check(s.ready, UNAPPLIED))),
        ];
        if self.is_stopping() {
            checks.insert(0, ("running", Err("this server is stopping: use another".into())));
        }
        Checks(checks)
    }

    /// Returns whether the server is ready: all of its [checks](Self::checks) pass.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.checks().pass()
    }

    /// Returns whether the server has begun to stop. Its waits then end early, and so do streams.
    pub fn is_stopping(&self) -> bool {
        self.stop().has_begun()
    }

    /// Returns a channel that closes when it begins to stop.
    #[must_use]
    pub fn stopping(&self) -> async_channel::Receiver<()> {
        self.stop().signal()
    }

    /// Returns whether the server has been unready for longer than an election takes.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.views.read(|_, is_cut_off| is_cut_off)
    }

    /// Waits until that is so.
    pub async fn outage(&self) {
        self.views.outage().await;
    }

    /// Returns a channel that closes when the server has first caught up with a leader.
    #[must_use]
    pub fn started(&self) -> async_channel::Receiver<()> {
        self.views.started()
    }

    /// Returns the problems that do not affect readiness, such as members that this server cannot
    /// reach, and why.
    #[must_use]
    pub fn notes(&self) -> Vec<Note> {
        let (view, monitor) = (self.view(), self.monitor());
        let unreached = self.views.unreached().by_member().into_iter();
        let unreached =
            unreached.map(|(id, line)| (NoteKind::Unreached(id), format!("cannot reach {line}")));
        let full = view.full.iter().map(|&id| match id == view.status.id {
            true => format!("the disk of this server is full: {}", monitor.disk_advice(id)),
            false => format!("the disk of server {id} is full: {}", monitor.disk_advice(id)),
        });
        let full = full.map(|text| (NoteKind::FullDisk, text));
        unreached.chain(full).chain(monitor.copies.notes()).collect()
    }
}
