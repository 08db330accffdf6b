//! The measurements of a server as text for Prometheus.
//!
//! `docs/metrics.md` lists the metrics; a test compares that list with what is served.

use copycat_api::backups::BackupStatus;
use copycat_api::cluster::ClusterView;
use copycat_api::disks::DiskUsage;
use copycat_api::server::ServerView;
use copycat_listener::HttpConfig;
use copycat_listener::scrape::{Format, Labels, Scrape, since_epoch};
use copycat_protocol::limits::{Limit, Usage};
use copycat_runtime::meter::Meter;
use copycat_runtime::requests::{Protocol, Series, Totals};
use copycat_server::Node;
use copycat_server::node::{BudgetUse, Figures};
use std::time::{Duration, SystemTime};

/// Adds the counts and latencies of one protocol, or of all with the protocol as a label.
fn add_series(scrape: &mut Scrape, name: &str, all: &[Series], only: Option<Protocol>) {
    let mut counts = Vec::new();
    let mut times = Vec::new();
    for series in all.iter().filter(|series| only.is_none_or(|only| series.protocol == only)) {
        let (operation, consistency) = series.kind.names();
        let mut labels: Labels = vec![
            ("operation", operation.into()),
            ("consistency", consistency.unwrap_or_default().into()),
        ];
        labels.extend(only.is_none().then(|| ("protocol", series.protocol.name().into())));
        for (ending, count) in series.endings() {
            let outcome = [("outcome", ending.name().into())];
            counts.push(([&labels[..], &outcome].concat(), count));
        }
        times.extend(series.kind.is_timed().then_some((labels, series.times)));
    }
    scrape.counts(&format!("{name}s"), "Requests by the way they ended.", counts);
    let help = "Time from a request's head to its response, without requests that wait.";
    scrape.times(&format!("{name}_seconds"), help, times);
}

fn add_requests(scrape: &mut Scrape, Totals { series, errors, methods }: Totals) {
    add_series(scrape, "copycat_client_request", &series, None);
    add_series(scrape, "copycat_request", &series, Some(Protocol::Http));
    let errors = errors.into_iter().map(|(code, count)| (code.name().into(), count));
    scrape.counters("copycat_refused", "Responses that are errors.", "code", errors);
    let mut calls = Vec::new();
    let mut times = Vec::new();
    for (method, (codes, took)) in methods {
        for (code, count) in codes {
            calls.push((vec![("method", method.into()), ("code", code.into())], count));
        }
        times.extend(took.map(|took| (vec![("method", method.into())], took)));
    }
    let help = "Finished calls of the etcd API.";
    scrape.counts("copycat_etcd_requests", help, calls);
    let help = "Time from a call's head to its response, without calls that wait.";
    scrape.times("copycat_etcd_request_seconds", help, times);
}

fn add_raft(scrape: &mut Scrape, server: &ServerView, cluster: &ClusterView, figures: &Figures) {
    scrape.gauge("copycat_raft_term", "The current term.", server.term);
    let leads = u64::from(server.leader == Some(server.id));
    scrape.gauge("copycat_raft_is_leader", "1 if this server leads, else 0.", leads);
    scrape.counter(
        "copycat_raft_leader_changes",
        "New leaders that this server learned of, itself included.",
        figures.leader_changes,
    );
    let indexes = [
        ("last", server.log.last_index),
        ("durable", server.log.durable_index),
        ("commit", server.commit_index),
        ("applied", server.applied_index),
        ("snapshot", server.snapshot.as_ref().map_or(0, |snapshot| snapshot.index)),
        ("global", server.global_index),
    ];
    scrape.gauges(
        "copycat_raft_index",
        "Indexes of the log.",
        "which",
        indexes.map(|(which, index)| (which.into(), index)),
    );
    let others =
        cluster.members.iter().filter(|it| it.id != server.id && it.member_type != "reserve");
    scrape.gauges(
        "copycat_peer_lag_seconds",
        "Time for which a member has lacked an entry. Known by the leader only.",
        "peer",
        others
            .clone()
            .filter_map(|it| Some((it.id.to_string(), Duration::from_millis(it.lag_ms?)))),
    );
    scrape.gauges(
        "copycat_peer_lag_entries",
        "Entries that a member lacks. Known by the leader only.",
        "peer",
        others.filter_map(|member| Some((member.id.to_string(), member.lag?))),
    );
    scrape.gauges(
        "copycat_peer_round_trip_seconds",
        "Time from the latest ping of a connected peer to its answer.",
        "peer",
        figures.round_trips.iter().map(|&(peer, time)| (peer.to_string(), time)),
    );
}

fn add_storage(scrape: &mut Scrape, figures: &Figures) {
    scrape.times(
        "copycat_flush_seconds",
        "Time of the log's flushes to the disk.",
        vec![(Vec::new(), figures.flushes)],
    );
    let entries = figures.flushed_entries;
    scrape.counter("copycat_flush_entries", "Entries that became durable.", entries);
    scrape.gauges(
        "copycat_log_bytes",
        "Size of the log's files by their contents: values that the state needs, entries that \
         a snapshot and a compaction drop, and space without entries.",
        "state",
        ["live", "released", "hole"].map(String::from).into_iter().zip(figures.log_bytes),
    );
    if let Some(free) = figures.disk_free {
        scrape.gauge("copycat_disk_free_bytes", "Free space of the data directory's disk.", free);
    }
    scrape.counters(
        "copycat_compactions",
        "Finished compactions of the log.",
        "kind",
        ["minor", "major"].map(String::from).into_iter().zip(figures.compactions),
    );
    let time = figures.snapshot.unwrap_or_default();
    scrape.gauge("copycat_snapshot_seconds", "Time that the latest snapshot took.", time);
}

fn add_state(scrape: &mut Scrape, server: &ServerView, figures: &Figures, has_keys: bool) {
    if let Some(sessions) = server.sessions {
        scrape.gauge("copycat_sessions", "Open sessions.", sessions as u64);
    }
    scrape.counters(
        "copycat_sessions_ended",
        "Sessions that have ended, by the reason.",
        "reason",
        figures.sessions_ended.iter().map(|(reason, count)| (reason.name().into(), *count)),
    );
    scrape.gauge(
        "copycat_event_queue_depth_max",
        "Unacknowledged events of the session that has the most.",
        figures.longest_event_queue,
    );
    if !has_keys {
        let figures = figures.machine.iter().map(|&(name, value)| (name.into(), value));
        let help = "Figures of the state machine.";
        return scrape.gauges("copycat_machine", help, "figure", figures);
    }
    for &(name, value) in &figures.machine {
        let help = match name {
            "keys" => "Keys.",
            "value_bytes" => "Size of all values.",
            "locks" => "Locks that are held.",
            "lock_waiters" => "Sessions that wait for a lock.",
            "stored_bytes" => "Size of all keys and values.",
            "stored_quota_bytes" => "The quota on the size of all keys and values.",
            "memory_bytes" => "Estimated memory of the keys, locks and watches.",
            "memory_quota_bytes" => "The quota that follows from the smallest voter's memory.",
            "fullest_prefix_percent" => "The highest usage of a prefix's quota.",
            "history_bytes" => "Size of the history of keys.",
            "history_memory_bytes" => "The part of the history that is in memory.",
            "history_archive_bytes" => "Size of the old versions that outlast the history.",
            "history_budget_bytes" => "The budget of the history.",
            "history_full" => "1 if the history ends where it does for lack of space.",
            "history_oldest_index" => "The oldest readable index.",
            "history_oldest_timestamp_seconds" => {
                let age = since_epoch(SystemTime::now()).as_secs().saturating_sub(value);
                scrape.gauge(
                    "copycat_history_age_seconds",
                    "The time that the history spans.",
                    age,
                );
                "Unix time since which all states are readable."
            }
            _ => "A figure of the state.",
        };
        scrape.gauge(format!("copycat_{name}"), help, value);
    }
}

fn add_damage(scrape: &mut Scrape, own: Option<&DiskUsage>) {
    let of = |figure: fn(&DiskUsage) -> u64| own.map_or(0, figure);
    let help = "Places in this server's files that are damaged, and not repaired yet.";
    scrape.gauge("copycat_damaged", help, of(|it| it.damage.len() as u64));
    scrape.counter("copycat_repairs", "Repairs of damaged files.", of(|it| it.repairs));
    let help = "Keys whose values were damaged on all members.";
    scrape.gauge("copycat_lost_values", help, of(|it| it.lost_values));
}

fn add_backups(scrape: &mut Scrape, status: &BackupStatus) {
    if let Some(last) = &status.last {
        let age = Duration::from_millis(last.age_ms);
        scrape.gauge("copycat_backup_age_seconds", "Age of the last verified backup.", age);
    }
    let help = "1 if the last verified backup is too old, or the first has failed, else 0.";
    scrape.gauge("copycat_backup_overdue", help, u64::from(status.overdue));
    let failures = status.failure.as_ref().map_or(0, |failure| u64::from(failure.count));
    scrape.gauge("copycat_backup_failures", "Failures since the last verified backup.", failures);
    let help = "1 if a change has certainly not been saved for 30 seconds, else 0.";
    scrape.gauge("copycat_backup_behind", help, u64::from(status.behind));
    if let Some(ms) = status.unsaved_ms {
        let help = "Age of the oldest change that no backup target has.";
        scrape.gauge("copycat_backup_unsaved_seconds", help, Duration::from_millis(ms));
    }
}

fn add_limits(scrape: &mut Scrape, meter: &Meter, all: &[Usage]) {
    let name = |limit: Limit| limit.row().name.to_string();
    let each =
        |value: fn(&Usage) -> u64| all.iter().map(move |usage| (name(usage.limit), value(usage)));
    scrape.gauges("copycat_limit_used", "Usage of a limit.", "limit", each(|it| it.used));
    scrape.gauges("copycat_limit_bound", "Bound of a limit.", "limit", each(|it| it.bound));
    let hits = Limit::ALL.iter().map(|&limit| (name(limit), meter.hits(limit)));
    let help = "Times that a limit refused or delayed clients.";
    scrape.counters("copycat_limit_reached", help, "limit", hits);
}

fn add_connections(scrape: &mut Scrape, meter: &Meter, figures: &Figures) {
    let used = |limit| meter.usage(limit).map(|usage| usage.used);
    if let Some((streams, watches)) = used(Limit::EtcdStreams).zip(used(Limit::EtcdWatches)) {
        scrape.gauge("copycat_etcd_streams", "Open streams, and calls that wait.", streams);
        scrape.gauge("copycat_etcd_watches", "Watches of the etcd API.", watches);
    }
    let [peers, clients] = figures.connections.map(Some);
    let [http, etcd] = [Limit::HttpConnections, Limit::EtcdConnections].map(used);
    let ports = [("http", http), ("peer", peers), ("client", clients), ("etcd", etcd)];
    let ports = ports.into_iter().filter_map(|(port, count)| Some((port.into(), count?)));
    scrape.gauges("copycat_connections", "Open connections that others have made.", "port", ports);
    scrape.gauges(
        "copycat_tls_not_after_seconds",
        "Unix time at which a TLS certificate in use ends.",
        "file",
        figures.certificates.iter().map(|(file, end)| (file.clone(), since_epoch(*end))),
    );
    scrape.gauges(
        "copycat_token_expires_in_seconds",
        "Time left of each token in use that expires within a week.",
        "token",
        figures.expiring_tokens.iter().map(|(name, ms)| (name.clone(), ms / 1000)),
    );
}

fn add_budgets(scrape: &mut Scrape, meter: &Meter, mut budgets: Vec<BudgetUse>) {
    for (port, direction, which) in [
        ("http", "in", Limit::HttpBytesIn),
        ("http", "out", Limit::HttpBytesOut),
        ("etcd", "in", Limit::EtcdBytesIn),
        ("etcd", "out", Limit::EtcdBytesOut),
    ] {
        let Some(Usage { used, bound, .. }) = meter.usage(which) else { continue };
        let [held, limit] = [used, bound].map(|it| it.try_into().unwrap_or(usize::MAX));
        budgets.push(BudgetUse { port, direction, held, limit, full: meter.hits(which) });
    }
    let each = |value: fn(&BudgetUse) -> u64| {
        let labels =
            |b: &BudgetUse| vec![("port", b.port.into()), ("direction", b.direction.into())];
        budgets.iter().map(|budget| (labels(budget), value(budget))).collect()
    };
    let help = "Bytes under way on all connections of a port.";
    scrape.levels("copycat_budget_bytes", help, each(|b| b.held as u64));
    let help = "Limit of the bytes under way.";
    scrape.levels("copycat_budget_limit_bytes", help, each(|b| b.limit as u64));
    let help = "Requests and answers that found no room, and were refused or had to wait.";
    scrape.counts("copycat_budget_full", help, each(|b| b.full));
}

/// Returns the usage of all limits that are in force at a server.
pub(crate) async fn limits(
    node: &Node,
    meter: &Meter,
    config: &HttpConfig,
    figures: &Figures,
) -> Vec<Usage> {
    let mut all = node.limits().await;
    all.extend(Limit::ALL.iter().filter_map(|&limit| meter.usage(limit)));
    if let Some([open, most]) = figures.process.descriptors {
        all.push(Limit::Descriptors.at(open, config.descriptors.min(most)));
    }
    Usage::fullest(all)
}

/// Returns all metrics of a server.
pub(crate) fn text(
    node: &Node,
    has_keys: bool,
    figures: &Figures,
    meter: &Meter,
    limits: &[Usage],
    format: Format,
) -> String {
    let server = node.server();
    let mut scrape = Scrape::default();
    add_requests(&mut scrape, meter.requests.totals());
    add_limits(&mut scrape, meter, limits);
    add_raft(&mut scrape, &server, &node.cluster(), figures);
    let critical =
        Vec::from_iter(node.cluster().critical_zones.iter().map(|it| (it.clone(), 1_u64)));
    scrape.gauges(
        "copycat_zone_critical",
        "1 for each zone whose loss would stop the cluster.",
        "zone",
        critical,
    );
    let is_ready = node.is_ready();
    scrape.gauge("copycat_ready", "1 if /readyz answers 200, else 0.", u64::from(is_ready));
    add_storage(&mut scrape, figures);
    add_damage(&mut scrape, node.disks().iter().find(|it| it.server == server.id));
    if let Some(status) = node.backups() {
        add_backups(&mut scrape, &status);
    }
    add_state(&mut scrape, &server, figures, has_keys);
    add_connections(&mut scrape, meter, figures);
    add_budgets(&mut scrape, meter, figures.budgets.clone());
    let commit = figures.commit.unwrap_or("unknown").to_string();
    let build = vec![("version", server.version.to_string()), ("commit", commit)];
    let help = "The program's version, and the commit that it was built from.";
    scrape.levels("copycat_build_info", help, vec![(build, 1)]);
    let dropped = copycat_runtime::DROPPED_LINES.load(std::sync::atomic::Ordering::Relaxed);
    let help = "Lines of the log and the audit log that could not be written.";
    scrape.counter("copycat_log_lines_dropped", help, dropped);
    scrape.process(&figures.process);
    scrape.text(format)
}
