//! The state of this server and its cluster as of a moment ago, and whether the server is ready.
//! All ports, and a supervisor's probe, get the same answer. Nothing here waits for the driver.

use super::Node;
use crate::clock;
use crate::engine::{Configuration, LEVEL, MemberType, Role, Settings, Status};
use crate::monitor::view::View;
use copycat_api::backups::BackupStatus;
use copycat_api::cluster::{ClusterView, MemberView, SettingsView};
use copycat_api::disks::DiskUsage;
use copycat_api::notes::{Note, NoteKind};
use copycat_api::server::{LogView, ServerView, SnapshotView};
use copycat_protocol::access::{Right, Space};
use copycat_protocol::layout::Layout;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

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

/// Returns the view of a configuration, including the state of its members as known to this server.
pub(super) fn cluster(view: &View, configuration: &Configuration, layout: &Layout) -> ClusterView {
    let last = view.matched_of;
    let now = clock::monotonic();
    let members = configuration.members.iter().map(|(&id, m)| {
        let match_index = view.matched.get(&id).copied();
        let contact = view.contact.get(&id).copied();
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let placement = layout.members.get(&id);
        MemberView {
            id,
            member_type: m.member_type.name().into(),
            becoming: m.becoming.map(|kind| kind.name().into()),
            status: m.status.name().into(),
            priority: u64::from(configuration.priority_of(id)),
            identity: m.identity.map(|identity| format!("{identity:016x}")),
            http: Some(m.http.clone()).filter(|h| !h.is_empty()),
            peer: m.peer.clone(),
            match_index,
            lag: match_index.map(|m| last.saturating_sub(m)),
            lag_ms: contact.map(|(_, behind)| ms(behind)),
            heard_ms: contact.and_then(|(heard, _)| match heard {
                Some(at) => Some(ms(now.saturating_sub(at))),
                None => (id == view.status.id).then_some(0),
            }),
            disk_full: (match_index.is_some() || id == view.status.id)
                .then(|| view.full.contains(&id)),
            zone: placement.map(|placement| placement.zone.clone()).unwrap_or_default(),
            auto_promote: placement.and_then(|placement| placement.is_barred.then_some(false)),
            stands_in_for: placement.and_then(|placement| placement.stands_in_for),
        }
    });
    ClusterView {
        cluster_id: Some(view.status.cluster).filter(|&c| c != 0).map(|c| format!("{c:032x}")),
        term: view.status.term,
        leader: view.status.leader,
        configuration_index: configuration.index,
        level: u64::from(configuration.feature_level.allowed),
        level_held: configuration.feature_level.held,
        members: members.collect(),
        critical_zones: layout.critical_zones.clone(),
    }
}

/// Returns the view of the settings in the configuration with the given index.
pub(super) fn settings(settings: &Settings, configuration: u64) -> SettingsView {
    SettingsView {
        election_timeout: settings.election_timeout,
        clock_drift_permille: u64::from(settings.clock_drift_permille),
        largest_entry: settings.largest_entry,
        sessions: settings.sessions,
        session_answers: settings.session_answers,
        session_answer_bytes: settings.session_answer_bytes,
        session_events: settings.session_limits.events,
        session_event_bytes: settings.session_limits.event_bytes,
        idempotency_keys: settings.keys,
        idempotency_key_bytes: settings.key_bytes,
        idempotency_window: settings.idempotency_window,
        configuration,
        history_bytes: None,
    }
}

/// Returns the wall time minus log time, if that is known.
fn time_lag_ms((time, at): (u64, Duration)) -> Option<i64> {
    let since = u64::try_from(clock::monotonic().saturating_sub(at).as_millis()).ok()?;
    let lag = clock::wall_ms().checked_signed_diff(time.checked_add(since)?)?;
    // Coarse, so that it is not in every patch of the history.
    (time > 0).then_some(lag / 100 * 100)
}

pub(super) fn server(view: &View, started: Duration) -> ServerView {
    let s = &view.status;
    ServerView {
        id: s.id,
        identity: format!("{:016x}", s.identity),
        member_type: s.member_type.map(|it| it.name().into()),
        role: String::from(match s.role {
            Role::Follower if s.member_type == Some(MemberType::Passive) => "passive",
            Role::Follower if s.member_type == Some(MemberType::Reserve) => "reserve",
            role => role.name(),
        }),
        version: env!("CARGO_PKG_VERSION").into(),
        level: u64::from(view.configuration.feature_level.allowed),
        supported_level: u64::from(LEVEL),
        uptime_ms: u64::try_from((clock::monotonic() - started).as_millis()).unwrap_or(u64::MAX),
        term: s.term,
        vote: Some(s.vote).filter(|&v| v != 0),
        leader: s.leader,
        commit_index: s.commit,
        applied_index: s.applied,
        time_ms: s.time,
        time_lag_ms: time_lag_ms(s.clock),
        digest: format!("{:08x}", s.digest),
        compared_index: s.compared,
        diverged_index: s.diverged,
        sessions: Some(s.sessions),
        log_lost: s.lost_log,
        global_index: view.global_index,
        snapshot: view.snapshot.map(|info| SnapshotView { index: info.index, bytes: info.size }),
        log: LogView {
            first_index: view.first_index,
            last_index: s.last_index,
            durable_index: s.durable_index,
            segments: view.segments,
            bytes: view.log_bytes,
            live: view.live,
        },
        memory_bytes: copycat_runtime::platform::resident_memory(),
        etcd: None,
        audit: None,
        backup: None,
        disks: Vec::new(),
        round_trip_us: BTreeMap::new(),
    }
}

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
    pub fn to_json(&self) -> Map<String, Value> {
        let text = |check: &Result<(), String>| check.clone().err().unwrap_or_else(|| "ok".into());
        self.0.iter().map(|(name, check)| ((*name).to_string(), text(check).into())).collect()
    }
}

impl Node {
    /// Returns the server's role and term, the leader, and the committed and applied indexes.
    #[must_use]
    pub fn status(&self) -> Status {
        self.views.read(|view, _| view.status.clone())
    }

    /// Returns the members as this server knows them.
    #[must_use]
    pub fn configuration(&self) -> Configuration {
        self.views.read(|view, _| view.configuration.clone())
    }

    /// Returns the cluster as this server knows it.
    #[must_use]
    pub fn cluster(&self) -> ClusterView {
        let view = self.view();
        cluster(&view, &view.configuration, &view.layout)
    }

    /// Returns the state of this server, without its ports, backups and disks.
    #[must_use]
    pub fn server(&self) -> ServerView {
        server(&self.view(), self.common.started)
    }

    /// Returns the settings of the cluster as this server knows them.
    pub fn settings(&self) -> SettingsView {
        let view = self.view();
        settings(&view.settings, view.configuration.index)
    }

    /// Returns the feature level in use, below which the cluster cannot go back.
    pub fn used_level(&self) -> u32 {
        self.views().read(|view, _| view.configuration.feature_level.used)
    }

    /// Returns the wall time in milliseconds at which a higher level will be finalized, if any.
    pub fn finalizes_at(&self) -> Option<u64> {
        self.views().read(|view, _| view.finalizes_at)
    }

    /// Returns the last lag of log time that this server measured as the leader: the term, the log
    /// time after which it applies, and the lag in milliseconds.
    pub fn time_lag(&self) -> Option<(u64, u64, i64)> {
        self.view().time_lag.map(|lag| (lag.term, lag.after, lag.ms))
    }

    /// Returns the status of automatic backups, if any member has a target.
    pub fn backups(&self) -> Option<BackupStatus> {
        self.monitor().backups.status()
    }

    /// Returns the URL of this server's etcd port, if it has one.
    pub fn etcd_url(&self) -> Option<String> {
        self.monitor().etcd.url(self.id())
    }

    /// Returns the use of each member's disk, as far as it is known.
    pub fn disks(&self) -> Vec<DiskUsage> {
        let may_read = |key: &[u8]| self.allows(Space::Keys, key, Right::Read);
        let reports = self.monitor().reports().clone();
        reports.iter().map(|(&id, it)| DiskUsage::new(id, it, may_read)).collect()
    }

    /// Returns the readiness checks of this server with their results.
    #[must_use]
    pub fn checks(&self) -> Checks {
        let view = self.view();
        let monitor = self.monitor();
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
        let view = self.view();
        let monitor = self.monitor();
        let unreached = self.views.unreached().by_member().into_iter();
        let unreached =
            unreached.map(|(id, line)| (NoteKind::Unreached(id), format!("cannot reach {line}")));
        let full = view.full.iter().map(|&id| match id == view.status.id {
            true => format!("the disk of this server is full: {}", monitor.disk_advice(id)),
            false => format!("the disk of server {id} is full: {}", monitor.disk_advice(id)),
        });
        let full = full.map(|text| (NoteKind::FullDisk, text));
        unreached.chain(full).chain(monitor.directory_warnings.notes()).collect()
    }
}
