//! Views of a server and its cluster for the HTTP API.

use crate::clock;
use crate::engine::machine::CompactionMode;
use crate::engine::sessions::Keyed;
use crate::engine::{Configuration, Kind, LEVEL, MemberType, Role, Settings};
use crate::inbox::Segment;
use crate::monitor::Monitor;
use crate::monitor::view::View;
use copycat_http::{
    Checks, ClusterView, Command, EntryView, LogView, MemberView, SegmentView, ServerView,
    SettingsView, SnapshotView, Told,
};
use copycat_storage::Entry;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) fn cluster(view: &View) -> ClusterView {
    cluster_of(view, &view.configuration)
}

/// Returns the view of a configuration, including the state of its members as known to this server.
pub(super) fn cluster_of(view: &View, configuration: &Configuration) -> ClusterView {
    let (last, now) = (view.matched_of, clock::monotonic());
    let members = configuration.members.iter().map(|(&id, m)| {
        let match_index = view.matched.get(&id).copied();
        let contact = view.contact.get(&id).copied();
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        MemberView {
            id,
            member_type: m.member_type.name(),
            becoming: m.becoming.map(MemberType::name),
            status: m.status.name(),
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
        member_type: s.member_type.map(MemberType::name),
        role: match s.role {
            Role::Follower if s.member_type == Some(MemberType::Passive) => "passive",
            Role::Follower if s.member_type == Some(MemberType::Reserve) => "reserve",
            role => role.name(),
        },
        version: env!("CARGO_PKG_VERSION"),
        level: u64::from(view.configuration.feature_level.allowed),
        supported_level: u64::from(LEVEL),
        uptime_ms: u64::try_from((clock::monotonic() - started).as_millis()).unwrap_or(u64::MAX),
        term: s.term,
        vote: Some(s.vote).filter(|&v| v != 0),
        leader: s.leader,
        commit_index: s.commit,
        applied_index: s.applied,
        time_ms: s.time,
        time_lag_ms: time_lag_ms(s.clock).unwrap_or(0),
        digest: format!("{:08x}", s.digest),
        compared_index: s.compared,
        diverged_index: s.diverged,
        sessions: s.sessions,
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
        memory_bytes: crate::platform::resident_memory(),
    }
}

/// Returns problems that operators should know about but that do not make the server unready.
pub(super) fn notes(view: &View, monitor: &crate::monitor::Monitor) -> Vec<String> {
    let full = view.full.iter().map(|&id| match id == view.status.id {
        true => format!("the disk of this server is full: {}", monitor.disk_advice(id)),
        false => format!("the disk of server {id} is full: {}", monitor.disk_advice(id)),
    });
    view.unreached.iter().map(|one| format!("cannot reach {one}")).chain(full).collect()
}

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

pub(super) fn checks(view: &View, monitor: &Monitor) -> Checks {
    let s = &view.status;
    let check = |ok: bool, why: &str| if ok { Ok(()) } else { Err(why.to_string()) };
    let mut leaderless =
        "no leader is known: a majority of the servers must run and reach each other".to_string();
    if !view.unreached.is_empty() {
        leaderless += &format!("; this server cannot reach {}", view.unreached.join("; "));
    }
    let log = check(!s.lost_log, LOST).and(check(!s.is_disputed, DISPUTED));
    // A Service must not send writes to a founder that would store them on one disk only.
    let is_founding = monitor.has_siblings.load(Ordering::Relaxed)
        && view.configuration.removed.is_empty()
        && view.configuration.voters().count() == 1;
    let founded = check(!is_founding, "only the founder votes: wait for the other pods to join");
    let migrated = check(!view.configuration.needs_migration(), UNMIGRATED);
    Checks(vec![
        ("leader", check(s.leader.is_some(), &leaderless).and(founded)),
        ("log", log.and(check(!s.is_hung, "a flush hangs: check the disk"))),
        ("caught_up", migrated.and(check(s.ready, UNAPPLIED))),
    ])
}

/// Returns the view of a log entry. `command` decodes a command.
pub(super) fn entry(entry: &Entry, command: fn(&[u8]) -> Option<Told<Command>>) -> EntryView {
    let kind = Kind::from_byte(entry.kind);
    let operation = match kind {
        Some(Kind::Command) => Some(entry.data.clone()),
        Some(Kind::KeyedCommand) => Keyed::decode(&entry.data).ok().map(|keyed| keyed.operation),
        _ => None,
    };
    EntryView {
        index: entry.index,
        term: entry.term,
        time_ms: entry.time,
        kind: kind.map_or("unknown", Kind::name),
        mode: CompactionMode::from_byte(entry.mode).name(),
        bytes: entry.data.len() as u64,
        session: Some(entry.session).filter(|&session| session != 0),
        token_id: Some(entry.sequence).filter(|&token| entry.session == 0 && token != 0),
        command: operation.and_then(|bytes| command(&bytes)),
    }
}

/// Returns the view of a log segment.
pub(super) fn segment(segment: &Segment) -> SegmentView {
    let Segment { info, live, pinned_by } = segment;
    SegmentView {
        file: info.file_name(),
        first_index: info.first,
        last_index: info.last,
        bytes: u64::from(info.bytes),
        sealed: info.sealed,
        live: *live as u64,
        released: info.released,
        tombstones: info.tombstones,
        holes: info.holes,
        generation: u64::from(info.version),
        pinned_by: *pinned_by,
    }
}
