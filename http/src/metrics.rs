//! The measurements of a server as text for Prometheus.
//!
//! `docs/metrics.md` lists the metrics; a test compares that list with what is served.

use crate::backend::{Backend, BackupStatus, BudgetUse, DiskUsage, Distribution, Figures, Process};
use crate::config::HttpConfig;
use crate::status::{ClusterView, ServerView};
use copycat_protocol::limits::{Limit, Usage};
use copycat_runtime::meter::Meter;
use copycat_runtime::requests::{Protocol, Series, Totals};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text, text as open};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The media type of the OpenMetrics text format.
pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text";

/// The powers of two of microseconds that are buckets of histograms: 64 µs to 34 s.
const BUCKETS: std::ops::RangeInclusive<usize> = 6..=25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Prometheus's own, version 0.0.4.
    Prometheus,
    OpenMetrics,
}

impl Format {
    /// Returns the media type with its parameters.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Number {
    Whole(u64),
    Real(f64),
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self::Whole(number)
    }
}

impl From<Duration> for Number {
    fn from(time: Duration) -> Self {
        Self::Real(time.as_secs_f64())
    }
}

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
enum Values {
    Gauge(Vec<(Labels, Number)>),
    /// The name of a counter gets the suffix `_total`.
    Counter(Vec<(Labels, Number)>),
    Histogram(Vec<(Labels, Distribution)>),
}

#[derive(Debug)]
struct Family {
    name: String,
    help: &'static str,
    values: Values,
}

impl Family {
    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (kind, count) = match &self.values {
            Values::Gauge(values) => (MetricType::Gauge, values.len()),
            Values::Counter(values) => (MetricType::Counter, values.len()),
            Values::Histogram(values) => (MetricType::Histogram, values.len()),
        };
        if count == 0 {
            return Ok(());
        }
        let mut metric = encoder.encode_descriptor(&self.name, self.help, None, kind)?;
        match &self.values {
            Values::Gauge(values) => {
                for (labels, value) in values {
                    let mut one = metric.encode_family(labels)?;
                    match value {
                        Number::Whole(number) => one.encode_gauge(number)?,
                        Number::Real(number) => one.encode_gauge(number)?,
                    }
                }
            }
            Values::Counter(values) => {
                for (labels, value) in values {
                    let mut one = metric.encode_family(labels)?;
                    match value {
                        Number::Whole(n) => one.encode_counter::<NoLabelSet, _, f64>(n, None)?,
                        Number::Real(n) => one.encode_counter::<NoLabelSet, _, f64>(n, None)?,
                    }
                }
            }
            Values::Histogram(values) => {
                for (labels, times) in values {
                    let (count, buckets) = buckets(times);
                    let sum = times.sum.as_secs_f64();
                    let mut one = metric.encode_family(labels)?;
                    one.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the number of durations, and the numbers in each bucket by its upper bound in seconds.
fn buckets(times: &Distribution) -> (u64, Vec<(f64, u64)>) {
    let mut buckets = Vec::with_capacity(BUCKETS.count() + 1);
    let mut from = 0;
    for doubling in BUCKETS {
        let bound = Duration::from_micros(1 << doubling).as_secs_f64();
        buckets.push((bound, times.counts[from..=doubling].iter().sum()));
        from = doubling + 1;
    }
    buckets.push((f64::INFINITY, times.counts[from..].iter().sum()));
    (times.counts.iter().sum(), buckets)
}

/// All metrics of one scrape.
#[derive(Debug, Default)]
pub struct Scrape(Vec<Family>);

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.encode(&mut encoder))
    }
}

impl Process {
    /// Begins a scrape with the `process_*` metrics. The etcd port adds its own to them.
    #[must_use]
    pub fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        scrape.process(self);
        scrape
    }
}

impl Scrape {
    /// Returns the media type and the text of Prometheus's format.
    pub fn for_prometheus(self) -> (&'static str, String) {
        (Format::Prometheus.kind(), self.text(Format::Prometheus))
    }

    fn text(self, format: Format) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = match format {
            Format::Prometheus => prometheus_text::encode(&mut text, &registry),
            Format::OpenMetrics => open::encode(&mut text, &registry),
        };
        text
    }

    fn add(&mut self, name: impl Into<String>, help: &'static str, values: Values) {
        self.0.push(Family { name: name.into(), help, values });
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: impl Into<String>, help: &'static str, value: impl Into<Number>) {
        self.add(name, help, Values::Gauge(vec![(Vec::new(), value.into())]));
    }

    /// Adds a gauge with one label.
    pub fn gauges<N: Into<Number>>(
        &mut self,
        name: &str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, N)>,
    ) {
        self.add(name, help, Values::Gauge(labelled(label, values)));
    }

    /// Adds a counter without labels. Its name gets the suffix `_total`.
    pub fn counter(&mut self, name: &str, help: &'static str, value: impl Into<Number>) {
        self.add(name, help, Values::Counter(vec![(Vec::new(), value.into())]));
    }

    /// Adds a counter with one label.
    fn counters(
        &mut self,
        name: &str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, u64)>,
    ) {
        self.add(name, help, Values::Counter(labelled(label, values)));
    }

    /// Adds a counter with any labels.
    pub fn counts(&mut self, name: &str, help: &'static str, values: Vec<(Labels, u64)>) {
        let values = values.into_iter().map(|(labels, count)| (labels, count.into()));
        self.add(name, help, Values::Counter(values.collect()));
    }

    /// Adds a histogram with any labels.
    pub fn times(&mut self, name: &str, help: &'static str, values: Vec<(Labels, Distribution)>) {
        self.add(name, help, Values::Histogram(values));
    }

    /// Adds the counts and latencies of one protocol, or of all with the protocol as a label.
    fn series(&mut self, name: &str, all: &[Series], only: Option<Protocol>) {
        let (mut counts, mut times) = (Vec::new(), Vec::new());
        for series in all.iter().filter(|it| only.is_none_or(|only| it.protocol == only)) {
            let (operation, consistency) = series.kind.names();
            let mut labels: Labels = vec![
                ("operation", operation.into()),
                ("consistency", consistency.unwrap_or_default().into()),
            ];
            labels.extend(only.is_none().then(|| ("protocol", series.protocol.name().into())));
            for (ending, count) in series.endings() {
                let outcome = [("outcome", ending.name().into())];
                counts.push(([&labels[..], &outcome].concat(), count.into()));
            }
            times.extend(series.kind.is_timed().then(|| (labels, series.times.into())));
        }
        self.add(format!("{name}s"), "Requests by the way they ended.", Values::Counter(counts));
        let help = "Time from a request's head to its response, without requests that wait.";
        self.add(format!("{name}_seconds"), help, Values::Histogram(times));
    }

    fn requests(&mut self, Totals { series, errors, methods }: Totals) {
        self.series("copycat_client_request", &series, None);
        self.series("copycat_request", &series, Some(Protocol::Http));
        let errors = errors.into_iter().map(|(code, count)| (code.name().into(), count));
        self.counters("copycat_refused", "Responses that are errors.", "code", errors);
        let (mut calls, mut times) = (Vec::new(), Vec::new());
        for (method, (codes, took)) in methods {
            for (code, count) in codes {
                calls.push((vec![("method", method.into()), ("code", code.into())], count.into()));
            }
            times.extend(took.map(|took| (vec![("method", method.into())], took.into())));
        }
        let help = "Finished calls of the etcd API.";
        self.add("copycat_etcd_requests", help, Values::Counter(calls));
        let help = "Time from a call's head to its response, without calls that wait.";
        self.add("copycat_etcd_request_seconds", help, Values::Histogram(times));
    }

    fn raft(&mut self, server: &ServerView, cluster: &ClusterView, figures: &Figures) {
        self.gauge("copycat_raft_term", "The current term.", server.term);
        let leads = u64::from(server.leader == Some(server.id));
        self.gauge("copycat_raft_is_leader", "1 if this server leads, else 0.", leads);
        self.counter(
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
        self.gauges(
            "copycat_raft_index",
            "Indexes of the log.",
            "which",
            indexes.map(|(which, index)| (which.into(), index)),
        );
        let others =
            cluster.members.iter().filter(|it| it.id != server.id && it.member_type != "reserve");
        self.gauges(
            "copycat_peer_lag_seconds",
            "Time for which a member has lacked an entry. Known by the leader only.",
            "peer",
            others
                .clone()
                .filter_map(|it| Some((it.id.to_string(), Duration::from_millis(it.lag_ms?)))),
        );
        self.gauges(
            "copycat_peer_lag_entries",
            "Entries that a member lacks. Known by the leader only.",
            "peer",
            others.filter_map(|member| Some((member.id.to_string(), member.lag?))),
        );
        self.gauges(
            "copycat_peer_round_trip_seconds",
            "Time from the latest ping of a connected peer to its answer.",
            "peer",
            figures.round_trips.iter().map(|&(peer, time)| (peer.to_string(), time)),
        );
    }

    fn storage(&mut self, figures: &Figures) {
        self.add(
            "copycat_flush_seconds",
            "Time of the log's flushes to the disk.",
            Values::Histogram(vec![(Vec::new(), figures.flushes)]),
        );
        let entries = figures.flushed_entries;
        self.counter("copycat_flush_entries", "Entries that became durable.", entries);
        self.gauges(
            "copycat_log_bytes",
            "Size of the log's files by their contents: values that the state needs, entries that \
             a snapshot and a compaction drop, and space without entries.",
            "state",
            ["live", "released", "hole"].map(String::from).into_iter().zip(figures.log_bytes),
        );
        if let Some(free) = figures.disk_free {
            self.gauge("copycat_disk_free_bytes", "Free space of the data directory's disk.", free);
        }
        self.counters(
            "copycat_compactions",
            "Finished compactions of the log.",
            "kind",
            ["minor", "major"].map(String::from).into_iter().zip(figures.compactions),
        );
        let time = figures.snapshot.unwrap_or_default();
        self.gauge("copycat_snapshot_seconds", "Time that the latest snapshot took.", time);
    }

    fn state(&mut self, server: &ServerView, figures: &Figures, has_keys: bool) {
        self.gauge("copycat_sessions", "Open sessions.", server.sessions as u64);
        self.counters(
            "copycat_sessions_ended",
            "Sessions that have ended, by the reason.",
            "reason",
            figures.sessions_ended.iter().map(|(reason, count)| (reason.name().into(), *count)),
        );
        self.gauge(
            "copycat_event_queue_depth_max",
            "Unacknowledged events of the session that has the most.",
            figures.longest_event_queue,
        );
        if !has_keys {
            let figures = figures.machine.iter().map(|&(name, value)| (name.into(), value));
            let help = "Figures of the state machine.";
            return self.gauges("copycat_machine", help, "figure", figures);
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
                    self.gauge(
                        "copycat_history_age_seconds",
                        "The time that the history spans.",
                        age,
                    );
                    "Unix time since which all states are readable."
                }
                _ => "A figure of the state.",
            };
            self.gauge(format!("copycat_{name}"), help, value);
        }
    }

    fn damage(&mut self, own: Option<&DiskUsage>) {
        let of = |figure: fn(&DiskUsage) -> u64| own.map_or(0, figure);
        let help = "Places in this server's files that are damaged, and not repaired yet.";
        self.gauge("copycat_damaged", help, of(|it| it.damage.len() as u64));
        self.counter("copycat_repairs", "Repairs of damaged files.", of(|it| it.repairs));
        let help = "Keys whose values were damaged on all members.";
        self.gauge("copycat_lost_values", help, of(|it| it.lost_values));
    }

    fn backups(&mut self, status: &BackupStatus) {
        if let Some(last) = &status.last {
            let age = Duration::from_millis(last.age_ms);
            self.gauge("copycat_backup_age_seconds", "Age of the last verified backup.", age);
        }
        let help = "1 if the last verified backup is too old, or the first has failed, else 0.";
        self.gauge("copycat_backup_overdue", help, u64::from(status.overdue));
        let failures = status.failure.as_ref().map_or(0, |failure| u64::from(failure.count));
        self.gauge("copycat_backup_failures", "Failures since the last verified backup.", failures);
        let help = "1 if a change has certainly not been saved for 30 seconds, else 0.";
        self.gauge("copycat_backup_behind", help, u64::from(status.behind));
        if let Some(ms) = status.unsaved_ms {
            let help = "Age of the oldest change that no backup target has.";
            self.gauge("copycat_backup_unsaved_seconds", help, Duration::from_millis(ms));
        }
    }

    fn limits(&mut self, meter: &Meter, all: &[Usage]) {
        let name = |limit: Limit| limit.row().name.to_string();
        let each = |value: fn(&Usage) -> u64| all.iter().map(move |it| (name(it.limit), value(it)));
        self.gauges("copycat_limit_used", "Usage of a limit.", "limit", each(|it| it.used));
        self.gauges("copycat_limit_bound", "Bound of a limit.", "limit", each(|it| it.bound));
        let hits = Limit::ALL.iter().map(|&limit| (name(limit), meter.hits(limit)));
        let help = "Times that a limit refused or delayed clients.";
        self.counters("copycat_limit_reached", help, "limit", hits);
    }

    fn connections(&mut self, meter: &Meter, figures: &Figures) {
        let used = |limit| meter.usage(limit).map(|it| it.used);
        if let Some((streams, watches)) = used(Limit::EtcdStreams).zip(used(Limit::EtcdWatches)) {
            self.gauge("copycat_etcd_streams", "Open streams, and calls that wait.", streams);
            self.gauge("copycat_etcd_watches", "Watches of the etcd API.", watches);
        }
        let [peers, clients] = figures.connections.map(Some);
        let [http, etcd] = [Limit::HttpConnections, Limit::EtcdConnections].map(used);
        let ports = [("http", http), ("peer", peers), ("client", clients), ("etcd", etcd)];
        let ports = ports.into_iter().filter_map(|(port, count)| Some((port.into(), count?)));
        self.gauges(
            "copycat_connections",
            "Open connections that others have made.",
            "port",
            ports,
        );
        self.gauges(
            "copycat_tls_not_after_seconds",
            "Unix time at which a TLS certificate in use ends.",
            "file",
            figures.certificates.iter().map(|(file, end)| (file.clone(), since_epoch(*end))),
        );
        self.gauges(
            "copycat_token_expires_in_seconds",
            "Time left of each token in use that expires within a week.",
            "token",
            figures.expiring_tokens.iter().map(|(name, ms)| (name.clone(), ms / 1000)),
        );
    }

    fn budgets(&mut self, meter: &Meter, mut budgets: Vec<BudgetUse>) {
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
            budgets.iter().map(|budget| (labels(budget), value(budget).into())).collect()
        };
        let help = "Bytes under way on all connections of a port.";
        self.add("copycat_budget_bytes", help, Values::Gauge(each(|b| b.held as u64)));
        let help = "Limit of the bytes under way.";
        self.add("copycat_budget_limit_bytes", help, Values::Gauge(each(|b| b.limit as u64)));
        let help = "Requests and answers that found no room, and were refused or had to wait.";
        self.add("copycat_budget_full", help, Values::Counter(each(|b| b.full)));
    }

    fn process(&mut self, process: &Process) {
        if let Some(cpu) = process.cpu {
            self.counter("process_cpu_seconds", "User and system CPU time.", cpu);
        }
        if let Some(started) = process.started {
            let help = "Unix time at which the process started.";
            self.gauge("process_start_time_seconds", help, since_epoch(started));
        }
        if let Some([resident, virtual_]) = process.memory {
            self.gauge("process_resident_memory_bytes", "Resident memory.", resident);
            self.gauge("process_virtual_memory_bytes", "Virtual memory.", virtual_);
        }
        if let Some(threads) = process.threads {
            self.gauge("process_threads", "Threads.", threads);
        }
        if let Some([open, most]) = process.descriptors {
            self.gauge("process_open_fds", "Open file descriptors.", open);
            self.gauge("process_max_fds", "Maximum number of open file descriptors.", most);
        }
    }
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns values with their label.
fn labelled<N: Into<Number>>(
    label: &'static str,
    values: impl IntoIterator<Item = (String, N)>,
) -> Vec<(Labels, Number)> {
    values.into_iter().map(|(value, number)| (vec![(label, value)], number.into())).collect()
}

/// Returns the usage of all limits that are in force at a server.
pub(crate) async fn limits(
    backend: &dyn Backend,
    meter: &Meter,
    config: &HttpConfig,
    figures: &Figures,
) -> Vec<Usage> {
    let mut all = backend.limits().await;
    all.extend(Limit::ALL.iter().filter_map(|&limit| meter.usage(limit)));
    if let Some([open, most]) = figures.process.descriptors {
        all.push(Limit::Descriptors.at(open, config.descriptors.min(most)));
    }
    Usage::fullest(all)
}

/// Returns all metrics of a server.
pub(crate) fn text(
    backend: &dyn Backend,
    figures: &Figures,
    (meter, limits): (&Meter, &[Usage]),
    format: Format,
) -> String {
    let server = backend.server();
    let mut scrape = Scrape::default();
    scrape.requests(meter.requests.totals());
    scrape.limits(meter, limits);
    scrape.raft(&server, &backend.cluster(), figures);
    let critical =
        Vec::from_iter(backend.layout().critical_zones.iter().map(|it| (it.clone(), 1_u64)));
    scrape.gauges(
        "copycat_zone_critical",
        "1 for each zone whose loss would stop the cluster.",
        "zone",
        critical,
    );
    let is_ready = backend.checks().0.iter().all(|(_, check)| check.is_ok());
    scrape.gauge("copycat_ready", "1 if /readyz answers 200, else 0.", u64::from(is_ready));
    scrape.storage(figures);
    scrape.damage(backend.disks().iter().find(|it| it.server == server.id));
    if let Some(status) = backend.backups() {
        scrape.backups(&status);
    }
    scrape.state(&server, figures, backend.keys().is_some());
    scrape.connections(meter, figures);
    scrape.budgets(meter, figures.budgets.clone());
    let commit = figures.commit.unwrap_or("unknown").to_string();
    let build = vec![("version", server.version.to_string()), ("commit", commit)];
    let help = "The program's version, and the commit that it was built from.";
    scrape.add("copycat_build_info", help, Values::Gauge(vec![(build, Number::Whole(1))]));
    let dropped = copycat_runtime::DROPPED_LINES.load(std::sync::atomic::Ordering::Relaxed);
    let help = "Lines of the log and the audit log that could not be written.";
    scrape.counter("copycat_log_lines_dropped", help, dropped);
    scrape.process(&figures.process);
    scrape.text(format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_counts_each_duration_once() {
        let mut times = Distribution::default();
        times.counts[0] = 1; // 0 µs
        times.counts[6] = 2; // below 64 µs
        times.counts[7] = 4; // below 128 µs
        times.counts[31] = 8;
        let (count, buckets) = buckets(&times);
        assert_eq!((count, buckets.len()), (15, 21));
        assert_eq!(buckets[..2], [(0.000_064, 3), (0.000_128, 4)]);
        assert_eq!(buckets[20], (f64::INFINITY, 8));
    }
}
