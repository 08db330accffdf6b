//! The routes on the cluster and on this server, and the pages.

use super::Needs;
use super::Shape;
use super::errors::{
    API, BY_PATH, FEED, JSON_BODY, LEVELLED, MEMBERS, NODE, READY, SETTINGS, TIMED,
};
use super::{HTML, JSON, ONCE, Route, STREAM, TEXT, bytes, shape, text};
use crate::json;
use crate::routes::dashboard;
use crate::routes::settings;
use crate::routes::{cluster, cluster_events, health, log, monitoring, recording, snapshots};
use axum::http::Method;
use copycat_api::cluster::{ClusterReport, ClusterView, SettingsView};
use copycat_api::server::ServerView;
use serde_json::json;

pub(super) fn all() -> Vec<Route> {
    vec![
        Route::new(
            Method::GET,
            "/v1/cluster",
            "get_cluster",
            "The cluster, as this server knows it",
        )
        .to(cluster::cluster, Needs::ClusterRead)
        .takes(cluster::READ, &[])
        .answers(200, "The cluster.", vec![(JSON, shape::<ClusterView>())])
        .fails(&[TIMED]),
        Route::new(
            Method::GET,
            "/v1/cluster/view",
            "get_view",
            "The cluster, as its leader knows it",
        )
        .to(monitoring::view, Needs::ClusterRead)
        .about(
            "Any server asks the leader. Only the leader knows how far each member is, and when \
                 it was last heard. With `all`, each member also says what `GET /v1/server` \
                 answers there. Without a leader: 503 `no_leader`.",
        )
        .takes(monitoring::VIEW, &[])
        .answers(200, "The cluster.", vec![(JSON, shape::<ClusterReport>())])
        .fails(&[NODE, TIMED]),
        Route::new(
            Method::GET,
            "/v1/server/slow",
            "get_slow",
            "The latest requests that were slow or failed",
        )
        .to(monitoring::slow, Needs::Admin)
        .about(
            "This server's last 1,000 requests that took 100 ms or longer, or were answered with \
             429 or 5xx. Requests that wait for something are never slow.",
        )
        .takes(monitoring::SLOW, &[])
        .answers(200, "The requests, latest first.", vec![(JSON, shape::<json::SlowRequests>())])
        .fails(&[TIMED]),
        Route::new(Method::GET, "/v1/server/limits", "get_limits", "The usage of limits")
            .to(monitoring::limits, Needs::ClusterRead)
            .about("The limits of the cluster and of this server, as this server knows them.")
            .takes(cluster::READ, &[])
            .answers(200, "The limits.", vec![(JSON, shape::<json::limits::Limits>())])
            .fails(&[TIMED]),
        Route::new(
            Method::POST,
            "/v1/cluster/members/{member}",
            "change_member",
            "Promotes or demotes a member",
        )
        .to(cluster::change, Needs::Admin)
        .about(
            "Between any two of `active`, `passive` and `reserve`. A new voter catches up first. \
             Until then it is passive, with `becoming` set to `active`. A change that would leave \
             too few reachable voters is refused, unless forced.",
        )
        .takes(cluster::CHANGE, ONCE)
        .body(JSON, shape::<json::NewMemberType>())
        .answers(200, "The cluster after it.", vec![(JSON, shape::<ClusterView>())])
        .fails(&[NODE, TIMED, JSON_BODY, MEMBERS]),
        Route::new(
            Method::PATCH,
            "/v1/cluster/members/{member}",
            "prefer_member",
            "Sets the priority of a member as a leader",
        )
        .to(cluster::prefer, Needs::Admin)
        .about(
            "Leadership goes to the voter with the highest priority as soon as that is in step. A \
             member with priority 0 leads only while no other can.",
        )
        .takes(cluster::CHANGE, ONCE)
        .body(JSON, shape::<json::NewPriority>())
        .answers(200, "The cluster after it.", vec![(JSON, shape::<ClusterView>())])
        .fails(&[NODE, TIMED, JSON_BODY, MEMBERS, LEVELLED]),
        Route::new(
            Method::GET,
            "/v1/cluster/level",
            "get_level",
            "The feature level, as this server knows it",
        )
        .to(cluster::level, Needs::ClusterRead)
        .takes(cluster::READ, &[])
        .answers(200, "The feature level.", vec![(JSON, shape::<json::Level>())])
        .fails(&[TIMED]),
        Route::new(Method::PUT, "/v1/cluster/level", "set_level", "Sets the feature level")
            .to(cluster::set_level, Needs::Admin)
            .about(
                "It is raised without a request when all members support a higher one, and \
                 finalized a day later. Until then, you can set a lower one, with which servers of \
                 the release before can be members again. The cluster then does not raise it by \
                 itself until you set the highest one. `finalize` turns the fixes of the level on \
                 at once, and closes the way back.",
            )
            .takes(cluster::CHANGE, &[])
            .body(JSON, shape::<json::NewLevel>())
            .answers(200, "The feature level after it.", vec![(JSON, shape::<json::Level>())])
            .fails(&[NODE, TIMED, JSON_BODY, SETTINGS, LEVELLED]),
        Route::new(
            Method::DELETE,
            "/v1/cluster/members/{member}",
            "remove_member",
            "Removes a member",
        )
        .to(cluster::remove, Needs::Admin)
        .about(
            "The removed server stops, and can rejoin only with an empty directory. A server can \
             also remove itself.",
        )
        .takes(cluster::REMOVE, ONCE)
        .answers(200, "The cluster after it.", vec![(JSON, shape::<ClusterView>())])
        .fails(&[NODE, TIMED, MEMBERS]),
        Route::new(
            Method::GET,
            "/v1/cluster/settings",
            "get_settings",
            "The cluster settings, as this server knows them",
        )
        .to(settings::settings, Needs::ClusterRead)
        .takes(cluster::READ, &[])
        .answers(200, "The settings.", vec![(JSON, shape::<SettingsView>())])
        .fails(&[TIMED]),
        Route::new(
            Method::PUT,
            "/v1/cluster/settings",
            "change_settings",
            "Changes the cluster settings",
        )
        .to(settings::set, Needs::Admin)
        .about(
            "Omitted settings keep their values. Like a membership change, it applies only if the \
             `configuration` that it names is still current. Running servers use the new values at \
             once. A server refuses to start with a flag that contradicts them.",
        )
        .takes(cluster::CHANGE, ONCE)
        .body(JSON, shape::<json::NewSettings>())
        .answers(200, "The settings after it.", vec![(JSON, shape::<SettingsView>())])
        .fails(&[NODE, TIMED, JSON_BODY, SETTINGS]),
        Route::new(
            Method::POST,
            "/v1/cluster/leader",
            "transfer_leadership",
            "Transfers the leadership",
        )
        .to(cluster::transfer, Needs::Admin)
        .takes(cluster::CHANGE, &[])
        .body(JSON, shape::<json::NewLeader>())
        .answers(200, "Another leads.", vec![(JSON, shape::<json::Leading>())])
        .fails(&[NODE, TIMED, JSON_BODY, MEMBERS]),
        Route::new(
            Method::GET,
            "/v1/cluster/events",
            "poll_feed",
            "What this server saw happen, to itself and the cluster",
        )
        .to(cluster_events::feed, Needs::ClusterRead)
        .about(
            "The request waits until there are events after the number `after`, or until `wait` \
             ends. Each server numbers its own events, and keeps the numbers across restarts. With \
             `Accept: text/event-stream`, Server-Sent Events: each event is one message with \
             `event: event` and its number as `id`; `Last-Event-ID` resumes; a comment while \
             nothing happens; an error is the last message, `event: feed_trimmed` or `event: \
             error`, with a problem. An `EventSource` resumes past a gap.",
        )
        .takes(cluster_events::PARAMS, &["Last-Event-ID"])
        .answers(
            200,
            "What happened, perhaps nothing.",
            vec![(JSON, shape::<json::FeedPage<'_>>()), (STREAM, text())],
        )
        .stamped(&["Copycat-Wait"])
        .fails(&[NODE, TIMED, FEED]),
        Route::new(Method::GET, "/v1/server", "get_server", "This server")
            .to(cluster::server, Needs::ClusterRead)
            .takes(cluster::READ, &[])
            .answers(200, "The server.", vec![(JSON, shape::<ServerView>())])
            .fails(&[TIMED]),
        Route::new(
            Method::GET,
            "/v1/server/history",
            "get_history",
            "What this server did, second by second",
        )
        .to(recording::history, Needs::ClusterRead)
        .about(
            "The last hour: how many requests it answered and how fast, by operation \
                 and, for reads, by the consistency that they were served with. Requests that only \
                 look at the server are not counted. Points older than ten minutes are rolled up \
                 into ten seconds each. They outlast a restart.",
        )
        .takes(recording::PARAMS, &[])
        .answers(200, "The points, in order of time.", vec![(JSON, shape::<json::HistoryPage>())])
        .fails(&[TIMED]),
        Route::new(Method::GET, "/v1/cluster/history", "get_frames", "The cluster's last hour")
            .to(recording::frames, Needs::ClusterRead)
            .about(
                "Once a second, this server asks the members about themselves and records a \
                 frame. It needs no leader. Frames older than ten minutes are rolled up into ten \
                 seconds each. They outlast a restart.",
            )
            .takes(recording::PARAMS, &[])
            .answers(200, "The frames, in order of time.", vec![(JSON, shape::<json::FramePage>())])
            .fails(&[TIMED]),
        Route::new(
            Method::GET,
            "/v1/dashboard",
            "get_dashboard",
            "All that a page about this server shows",
        )
        .to(dashboard::dashboard, Needs::ClusterRead)
        .about(
            "As this server knows it, without asking anybody. With `Accept: \
                 text/event-stream`, Server-Sent Events: first `event: snapshot`, the same as \
                 without; then, as soon as something changes and at least once a second, `event: \
                 delta` with at least one of `patch`, a JSON merge patch (RFC 7396) of `state`, in \
                 which arrays are whole; `events` that follow, as of `/v1/cluster/events`; `gap`, \
                 true when some of them are missing; and `points` that follow, as of \
                 `/v1/server/history`, with their `frames`. \
                 The last message is `event: error` with a problem. A stream \
                 that is opened again begins anew.",
        )
        .takes(cluster::READ, &["Last-Event-ID"])
        .answers(
            200,
            "The snapshot.",
            vec![(JSON, shape::<json::Dashboard>()), (STREAM, messages())],
        )
        .fails(&[NODE, TIMED]),
        Route::new(Method::GET, "/v1/log", "get_log", "This server's log, file by file")
            .to(log::log, Needs::Admin)
            .takes(cluster::READ, &[])
            .answers(200, "The log.", vec![(JSON, shape::<json::Log>())])
            .fails(&[NODE, TIMED]),
        Route::new(Method::GET, log::ENTRIES_PATH, "list_entries", "Entries of this server's log")
            .to(log::entries, Needs::Admin)
            .about(
                "Also those that are not yet committed. A page has at most 1 MiB, or one entry. \
                 With `key`, a page ends after 100 ms of searching, so it may be empty and still \
                 have a `next`. The log has commands, not outcomes: a condition may have failed.",
            )
            .takes(log::ENTRIES, &[])
            .answers(200, "Entries in order.", vec![(JSON, shape::<json::Entries>())])
            .fails(&[NODE, TIMED]),
        Route::new(
            Method::POST,
            "/v1/log/compactions",
            "compact_log",
            "Compacts this server's log",
        )
        .to(snapshots::compact, Needs::Admin)
        .about(
            "Answered when it is done, or there was nothing to do. What is compacted lies at \
                 or below the server's latest snapshot. 503 `overloaded` while a snapshot or \
                 another compaction is under way. The work continues if the request times out.",
        )
        .takes(snapshots::PARAMS, ONCE)
        .body(JSON, shape::<json::NewCompaction>())
        .answers(200, "What was done.", vec![(JSON, shape::<json::Compaction>())])
        .fails(&[NODE, TIMED, JSON_BODY]),
        Route::new(
            Method::POST,
            "/v1/snapshots",
            "take_snapshot",
            "Takes a snapshot of this server's state",
        )
        .to(snapshots::take, Needs::Backup)
        .about(
            "The work continues if the request times out. 503 `not_ready` on a reserve member, \
             which keeps no state.",
        )
        .takes(snapshots::PARAMS, ONCE)
        .answers(201, "It was taken, and is durable.", vec![(JSON, shape::<json::Snapshot>())])
        .answers(200, "There is one as new.", vec![(JSON, shape::<json::Snapshot>())])
        .stamped(&["Location"])
        .fails(&[NODE, TIMED, READY]),
        Route::new(
            Method::GET,
            snapshots::LATEST,
            "get_backup",
            "Downloads a backup with all acknowledged writes",
        )
        .to(snapshots::latest, Needs::Backup)
        .about(
            "The server catches up with the leader and takes a snapshot, or answers 503. The \
             backup has that snapshot and every entry that it refers to, each with a checksum. \
             `copycat snapshot verify` checks that the file is whole, and `copycat snapshot \
             restore` makes a new cluster of it.",
        )
        .takes(snapshots::BACKUP, &[])
        .answers(200, "The backup.", vec![(snapshots::KIND, bytes())])
        .fails(&[NODE, TIMED, BY_PATH, READY]),
    ]
}

/// Returns the schema of the messages in the dashboard's stream.
fn messages() -> Shape {
    let [first, later] = [shape::<json::Dashboard>(), shape::<json::DashboardDelta<'_>>()];
    let data = json!({ "oneOf": [first.schema, later.schema] });
    let schema =
        json!({ "type": "string", "contentMediaType": "application/json", "contentSchema": data });
    Shape { schema, types: [first.types, later.types].concat() }
}

pub(super) fn pages() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/livez", "get_liveness", "Whether this server runs")
            .to(health::live, Needs::Nothing)
            .about("It never depends on the others.")
            .answers(200, "It does.", vec![(TEXT, text())]),
        Route::new(Method::GET, "/readyz", "get_readiness", "Whether this server can serve")
            .to(health::ready, Needs::Nothing)
            .takes(health::READY, &[])
            .answers(200, "It can.", vec![(TEXT, text())])
            .stamped(&["Copycat-Notes"])
            .fails(&[READY, TIMED]),
        Route::new(Method::GET, "/metrics", "get_metrics", "Measurements for Prometheus")
            .to(monitoring::metrics, Needs::ClusterRead)
            .about("`docs/metrics.md` lists them.")
            .answers(
                200,
                "The measurements.",
                vec![(TEXT, text()), ("application/openmetrics-text", text())],
            )
            .fails(&[API]),
        Route::new(Method::GET, "/openapi.json", "get_openapi", "This document")
            .to(health::openapi, Needs::Nothing)
            .answers(200, "The document.", vec![(JSON, json!({ "type": "object" }).into())]),
        Route::new(Method::GET, "/", "get_home", "The dashboard, or the way in")
            .to(health::home, Needs::Nothing)
            .about(
                "With `Accept: text/html`, as browsers send it, the dashboard; else what this \
                    is, as text.",
            )
            .answers(200, "What this is.", vec![(TEXT, text()), (HTML, text())])
            .stamped(&["ETag"]),
    ]
}
