//! `copycat server`

use super::pod_restore::{self, restore};
use crate::cli::config::addresses::{self, Addresses, Members, bootstrap};
use crate::cli::config::backups::Backups;
use crate::cli::config::pods::Pod;
use crate::cli::config::ports::{self, Ports};
use crate::cli::config::tokens::Tokens;
use crate::cli::config::{self, first_start};
use crate::cli::config::{data_directory, limits};
use crate::cli::output::logging::Logs;
use crate::cli::output::out;
use crate::cli::reload::Reload;
use crate::cli::{Failure, allocator, duration, signals, size_in, systemd};
use clap::{Args, ValueEnum};
use copycat::Builder;
use copycat::Tls;
use copycat_engine::{MEMBERS, MemberType, NamedSettings, Setting, Settings};
use copycat_listener::{HttpConfig, PublicUrl};
use copycat_server::{Durability, Storage};
use copycat_store::Store;
use std::io::{IsTerminal, stdout};
use std::path::PathBuf;
use std::time::Duration;

/// The heading of the options that few servers need. Clap gives an option without a heading that of
/// the group before it.
const ADVANCED: &str = "Advanced";

#[derive(Args)]
#[command(after_help = "Example, the first of three servers:\n  copycat server --id 1 --data \
                        /var/lib/copycat \\\n    --http 127.0.0.1:8700 --peer 127.0.0.1:9700 \
                        \\\n    --bootstrap \
                        1=127.0.0.1:9700,2=127.0.0.1:9701,3=127.0.0.1:9702\n\nA fourth, which \
                        joins them:\n  copycat server --id 4 --data /var/lib/copycat \\\n    \
                        --http 127.0.0.1:8703 --peer 127.0.0.1:9703 --join \
                        127.0.0.1:9700,127.0.0.1:9701")]
pub(in crate::cli) struct Server {
    /// Id of this server in the cluster, from 1; it can be reused once this server is removed
    #[arg(long, env = "COPYCAT_ID", value_parser = clap::value_parser!(u64).range(1..),
        required_unless_present = "replicas")]
    id: Option<u64>,
    /// Data directory of this server
    #[arg(long, env = "COPYCAT_DATA")]
    data: PathBuf,
    /// Address to listen on for HTTP
    #[arg(long, env = "COPYCAT_HTTP", value_name = "ADDR")]
    http: String,
    /// Address to listen on for the other servers
    #[arg(long, env = "COPYCAT_PEER", value_name = "ADDR")]
    peer: String,
    /// Address to listen on for native clients [default: that of --peer]
    #[arg(long, env = "COPYCAT_CLIENT", value_name = "ADDR")]
    client: Option<String>,
    /// Address to listen on for etcd v3 clients, over gRPC and JSON [default: none]
    #[arg(long, value_name = "ADDR", value_parser = addresses::etcd)]
    etcd: Option<String>,
    /// Address to listen on for etcd's probes and metrics, without TLS or tokens [default: none]
    #[arg(long, value_name = "ADDR", requires = "etcd")]
    etcd_metrics: Option<String>,
    /// All initial members and their peer addresses; the same list on each server
    #[arg(long, env = "COPYCAT_BOOTSTRAP", value_name = "1=ADDR,2=ADDR,…", value_parser = bootstrap,
          required_unless_present_any = ["join", "replicas"], conflicts_with = "join")]
    bootstrap: Option<Members>,
    /// The configuration file that has that list, if it comes from one.
    #[arg(skip)]
    bootstrap_file: Option<PathBuf>,
    /// Start nothing, but prepare the data directory for a new cluster. A `bootstrap` in a file
    /// needs that, and so do signs of an earlier cluster, such as backups. Run it once on each
    /// initial server
    #[arg(long)]
    new_cluster: bool,
    /// Join a running cluster: peer addresses of members, tried in turn
    #[arg(long, env = "COPYCAT_JOIN", value_name = "ADDR,ADDR,…", value_delimiter = ',',
        value_parser = addresses::reachable)]
    join: Vec<String>,
    /// Run as one of N pods of a StatefulSet, which found, join and replace members by themselves.
    /// The id is 1 plus the ordinal in --advertise-peer NAME-ORDINAL.DOMAIN:PORT
    #[arg(long, value_name = "N", conflicts_with_all = ["id", "bootstrap", "join", "member_type"],
        value_parser = clap::value_parser!(u64).range(1..=MEMBERS as u64))]
    replicas: Option<u64>,
    /// With --replicas, the backup that a new cluster begins with if all pods are empty: a file, or
    /// the newest state in a directory or at s3://BUCKET/PREFIX
    #[arg(long, value_name = "SOURCE", requires = "replicas",
        conflicts_with_all = ["id", "bootstrap", "join"])]
    restore_from: Option<PathBuf>,
    #[command(flatten)]
    restore: pod_restore::Options,
    /// Type of a server that joins; an active one votes as soon as it has caught up
    #[arg(
        long = "type",
        env = "COPYCAT_TYPE",
        value_enum,
        default_value = "active",
        requires = "join",
        conflicts_with = "bootstrap"
    )]
    member_type: Type,
    /// Zone of this server, such as its data centre; `doctor` and the dashboard then name a zone
    /// whose loss would stop the cluster [default: none]
    #[arg(long, env = "COPYCAT_ZONE", value_name = "NAME", value_parser = addresses::zone)]
    zone: Option<String>,
    /// With --replicas, the zone of each pod by its ordinal, in place of --zone
    #[arg(long, value_name = "NAME,NAME,…", value_delimiter = ',', requires = "replicas",
        value_parser = addresses::zone)]
    pod_zones: Vec<String>,
    /// Keep --auto-replace from promoting this server, as for a standby at a distant site
    #[arg(long, env = "COPYCAT_NO_AUTO_PROMOTE")]
    no_auto_promote: bool,
    /// HTTP address that other servers tell clients [default: that of --http]
    #[arg(long, env = "COPYCAT_ADVERTISE_HTTP", value_name = "ADDR",
        value_parser = addresses::reachable)]
    advertise_http: Option<String>,
    /// Address that etcd clients find in the member list [default: that of --etcd]
    #[arg(long, value_name = "ADDR", requires = "etcd",
        value_parser = |text: &str| addresses::reachable(&addresses::etcd(text)?))]
    advertise_etcd: Option<String>,
    /// Peer address that other servers are given [default: that of --peer]
    #[arg(long, env = "COPYCAT_ADVERTISE_PEER", value_name = "ADDR",
        value_parser = addresses::reachable)]
    advertise_peer: Option<String>,
    #[command(flatten)]
    ports: Box<Ports>,
    #[command(flatten)]
    logs: Logs,
    #[command(flatten)]
    tuning: Tuning,
}

/// The options that `server` and `dev` share.
#[derive(Args)]
#[command(next_help_heading = None)]
pub(in crate::cli) struct Tuning {
    /// Memory that this process may use, such as 2GiB; keys and small values may take a quarter of
    /// the smallest voter's [default: the lowest of the cgroup's limit, the resource limits and the
    /// RAM]
    #[arg(long, value_name = "SIZE", value_parser = limits::memory)]
    available_memory: Option<u64>,
    /// Host name that HTTP requests may use, in addition to this server's addresses
    #[arg(long, env = "COPYCAT_ALLOW_HOST", value_delimiter = ',',
        value_parser = addresses::host_name)]
    allow_host: Vec<String>,
    /// Site whose pages may use the API from a browser (CORS), such as `https://app.example.com`
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = ports::origin)]
    allow_origin: Vec<String>,
    /// URL at which a proxy offers the cluster, such as `https://example.com/copycat`
    #[arg(long, value_name = "URL")]
    public_url: Option<PublicUrl>,
    #[command(flatten)]
    pub(in crate::cli) tokens: Tokens,
    #[command(flatten)]
    backups: Backups,
    #[command(flatten)]
    cluster: OfCluster,
    #[command(flatten)]
    requests: limits::Requests,
    /// Flushing of writes to disk: always (before they are acknowledged), interval=100ms, never
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_DURABILITY", default_value = "always", value_parser = durability)]
    durability: Durability,
    /// Size of a log file in bytes; larger if the largest entry would not fit
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_SEGMENT_SIZE",
        default_value_t = copycat_storage::Options::default().segment_size,
          value_parser = size_in::<u32>(2 * 1024 * 1024..=1024 * 1024 * 1024))]
    segment_size: u32,
    /// Size of the history in bytes, which serves past reads, undo and watches. The leader's value
    /// applies to all servers, unless `cluster settings --history-bytes` sets one [default: it
    /// follows the data and the traffic, within the voters' memory and disks]
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_CHANGES", value_name = "BYTES",
        value_parser = size_in::<u64>(64 * 1024..))]
    changes: Option<u64>,
    /// Longest time that a client may wait for a change; longer waits are shortened to this
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_LONGEST_WAIT", default_value = "5m", value_parser = longest_wait)]
    longest_wait: Duration,
    /// Bytes of log entries after which a snapshot is taken and the log that it covers is compacted
    /// [default: half a segment]; after a snapshot of 16 MiB or more, at least its size, or an
    /// eighth of that while the server is quiet. Above 16 MiB a second, it may be a second late
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_SNAPSHOT_BYTES",
        value_parser = size_in::<u64>(64 * 1024..))]
    snapshot_bytes: Option<u64>,
    /// While this server leads, replace members that are silent for 60 election timeouts with
    /// available passive and reserve ones, until they return
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_AUTO_REPLACE")]
    auto_replace: bool,
    /// Feature level at which the cluster stays after an upgrade, so that it can go back [default:
    /// the newest, finalized a day after the last member was upgraded]
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_HOLD_LEVEL", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..))]
    hold_level: Option<u32>,
    /// Vote at once although the data directory is a copy; this can lose acknowledged writes if the
    /// original has run since the copy was made
    #[arg(long, help_heading = ADVANCED,
        env = "COPYCAT_TRUST_COPY")]
    trust_copy: bool,
}

/// The settings that all members share. They are given for a cluster's first start only, on all of
/// its servers, and changed later with `copycat cluster settings`. A server refuses to start with a
/// value that differs from the one in force. An option that is left out means the value in force.
#[derive(Args)]
#[command(next_help_heading = "Settings of the cluster, for its first start")]
struct OfCluster {
    /// Time that a follower waits for its leader before it asks for votes: one to two times this
    /// value [default: 500ms]
    #[arg(long, env = "COPYCAT_ELECTION_TIMEOUT", value_name = "TIME",
        value_parser = election_timeout)]
    election_timeout: Option<Duration>,
    /// Maximum size of a log entry in bytes [default: 8 MiB]
    #[arg(long, env = "COPYCAT_LARGEST_ENTRY", value_name = "BYTES",
          value_parser = size_in::<u64>(Setting::LargestEntry.range()))]
    largest_entry: Option<u64>,
    /// Maximum number of unacknowledged answers of a session; beyond it, new commands are refused
    /// [default: 1024]
    #[arg(long, env = "COPYCAT_SESSION_ANSWERS", value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    session_answers: Option<u32>,
    /// Maximum number of unacknowledged events of a session; beyond it, its watches get `resync`
    /// [default: 16384]
    #[arg(long, env = "COPYCAT_SESSION_EVENTS", value_name = "N",
          value_parser = clap::value_parser!(u64).range(Setting::SessionEvents.range()))]
    session_events: Option<u64>,
    /// Maximum size of the unacknowledged events of a session in bytes [default: 8 MiB]
    #[arg(long, env = "COPYCAT_SESSION_EVENT_BYTES", value_name = "BYTES",
          value_parser = size_in::<u64>(Setting::SessionEventBytes.range()))]
    session_event_bytes: Option<u64>,
    /// Time for which a retry is recognised by its Idempotency-Key [default: 10m]
    #[arg(long, env = "COPYCAT_IDEMPOTENCY_WINDOW", value_name = "TIME",
        value_parser = idempotency_window)]
    idempotency_window: Option<Duration>,
}

impl OfCluster {
    /// Returns the settings that were given, and no others.
    fn given(&self) -> NamedSettings {
        let millis = |time: Option<Duration>| time?.as_millis().try_into().ok();
        let all = [
            (Setting::ElectionTimeout, millis(self.election_timeout)),
            (Setting::LargestEntry, self.largest_entry),
            (Setting::SessionAnswers, self.session_answers.map(u64::from)),
            (Setting::SessionEvents, self.session_events),
            (Setting::SessionEventBytes, self.session_event_bytes),
            (Setting::IdempotencyWindow, millis(self.idempotency_window)),
        ];
        all.into_iter().filter_map(|(setting, value)| Some((setting, value?))).collect()
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub(in crate::cli) enum Type {
    /// Votes
    Active,
    /// Keeps the state, but does not vote
    Passive,
    /// Knows only the configuration
    Reserve,
}

impl From<Type> for MemberType {
    fn from(given: Type) -> Self {
        match given {
            Type::Active => Self::Active,
            Type::Passive => Self::Passive,
            Type::Reserve => Self::Reserve,
        }
    }
}

fn durability(text: &str) -> Result<Durability, String> {
    match text.split_once('=') {
        None if text == "always" => Ok(Durability::Always),
        None if text == "never" => Ok(Durability::Never),
        Some(("interval", interval)) => duration(interval).map(Durability::Interval),
        _ => Err("write always, interval=100ms or never".into()),
    }
}

fn longest_wait(text: &str) -> Result<Duration, String> {
    duration(text).and_then(|t| {
        if t <= Duration::from_secs(300) { Ok(t) } else { Err("give at most 5m".into()) }
    })
}

fn idempotency_window(text: &str) -> Result<Duration, String> {
    let sane = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
    duration(text)
        .and_then(|t| if sane.contains(&t) { Ok(t) } else { Err("give 1s to 24h".into()) })
}

fn election_timeout(text: &str) -> Result<Duration, String> {
    duration(text).and_then(|t| {
        let sane = Duration::from_millis(50)..=Duration::from_secs(60);
        if sane.contains(&t) { Ok(t) } else { Err("give 50ms to 60s".into()) }
    })
}

impl Tuning {
    /// Applies these options to one of `count` servers of this process.
    pub(in crate::cli) fn apply(
        &self,
        mut server: Builder<Store>,
        count: u64,
    ) -> Result<Builder<Store>, Failure> {
        if let Some(bytes) = self.available_memory {
            server = server.available_memory(bytes / count);
        }
        if let Some(bytes) = self.changes {
            server = server.changes(bytes);
        }
        let memory = self.available_memory.or_else(copycat_runtime::memory::process_memory);
        let buffer = limits::buffer(memory.map(|bytes| bytes / count));
        let allow_hosts = self.allow_host.clone();
        let mut limits =
            HttpConfig { allow_hosts, wait: self.longest_wait, ..HttpConfig::default() };
        self.requests.apply(&mut limits, buffer);
        limits.public_url.clone_from(&self.public_url);
        limits.allow_origins.clone_from(&self.allow_origin);
        let server = self
            .requests
            .apply_others(self.tokens.apply(server), buffer)
            .cluster_settings(self.cluster.given())
            .durability(self.durability)
            .segment_size(self.segment_size.next_multiple_of(4096))
            .auto_replace(self.auto_replace)
            .trust_copy(self.trust_copy)
            .http_limits(limits);
        let server = self.backups.apply(server)?;
        let server = match self.hold_level {
            Some(level) => server.hold_level(level),
            None => server,
        };
        Ok(match self.snapshot_bytes {
            Some(bytes) => server.snapshot_bytes(bytes),
            None => server,
        })
    }
}

impl Server {
    fn id(&self) -> Result<u64, Failure> {
        let of_pod = || Ok(Pod::at(self.advertise_peer.as_ref().unwrap_or(&self.peer))?.id);
        self.id.map_or_else(of_pod, Ok)
    }

    fn zone(&self) -> Result<&str, Failure> {
        if self.pod_zones.is_empty() {
            return Ok(self.zone.as_deref().unwrap_or_default());
        }
        let own = usize::try_from(self.id()? - 1).ok().and_then(|at| self.pod_zones.get(at));
        own.map(String::as_str).ok_or_else(|| Failure::with_code("--pod-zones lacks this pod", 2))
    }

    /// Returns whether a start may create a cluster.
    fn is_founder(&self) -> bool {
        self.bootstrap.is_some() && first_start::is_unused(&self.data)
    }

    /// Takes note of where the options come from.
    pub(in crate::cli) fn note_sources(&mut self, settings: &[config::Setting]) {
        let bootstrap = settings.iter().find(|setting| setting.key == "bootstrap");
        if let Some(config::Source::File(file, _)) = bootstrap.map(|setting| &setting.source) {
            self.bootstrap_file = Some(file.clone());
        }
    }

    /// Returns the options of the log.
    pub(in crate::cli) fn logs(&self) -> &Logs {
        &self.logs
    }

    /// Makes the checks of a start without one, also while the server runs.
    pub(in crate::cli) fn check_next_start(&self) -> Result<(), Failure> {
        self.check()?;
        let given = self.tuning.cluster.given();
        let in_force = data_directory::check(&self.data, self.id()?, &given)?;
        let is_founder = self.is_founder();
        // Only a start can tell whether an existing cluster has tokens.
        let client = self.client.as_deref();
        let etcd = self.etcd.as_deref();
        if is_founder
            && !self.tuning.tokens.are_required()
            && self.ports.need_tokens(&self.http, &self.peer, client, etcd)
        {
            return Err(copycat_server::exposed().into());
        }
        let settings = in_force.or(is_founder.then(|| Settings::default().with(&given)));
        match self.tuning.requests.etcd_request_bytes.zip(settings) {
            Some((bytes, Settings { largest_entry, .. })) if u64::from(bytes) > largest_entry => {
                let why = format!("--etcd-request-bytes is above --largest-entry {largest_entry}");
                Err(Failure::with_code(why, 2))
            }
            _ => Ok(()),
        }
    }

    /// Checks the addresses and the certificates. Returns the peer address that other servers are
    /// given, and the certificates.
    fn check(&self) -> Result<(String, Option<Tls>), Failure> {
        self.tuning.tokens.check()?;
        self.tuning.backups.recipients()?;
        let tls = self.ports.protect(
            &self.http,
            &self.peer,
            self.client.as_deref(),
            self.etcd.as_deref(),
        )?;
        let advertised = Addresses {
            id: self.id()?,
            http: &self.http,
            peer: &self.peer,
            client: self.client.as_deref(),
            etcd: self.etcd.as_deref(),
            etcd_metrics: self.etcd_metrics.as_deref(),
            advertise_etcd: self.advertise_etcd.as_deref(),
            advertise_http: self.advertise_http.as_deref(),
            advertise_peer: self.advertise_peer.as_deref(),
            bootstrap: self.bootstrap.as_ref(),
            join: &self.join,
        }
        .advertised()?;
        if let Some(tls) = &tls {
            tls.require_member(self.id()?, &advertised).map_err(|e| Failure::with_code(e, 2))?;
        }
        Ok((advertised, tls))
    }

    fn allow_new_cluster(&self) -> Result<(), Failure> {
        if self.bootstrap.is_none() {
            return Err(Failure::with_code("--new-cluster is only for --bootstrap", 2));
        }
        self.check()?;
        copycat_server::allow_new_cluster(&self.data)?;
        out::line(format_args!(
            "{} may found a new cluster. Do the same on the other initial servers, and then start \
             all without --new-cluster.",
            self.data.display()
        ))
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        if self.new_cluster {
            return self.allow_new_cluster();
        }
        let hangups = signals::Hangups::defer()?;
        self.logs.start()?;
        limits::raise_open_files();
        let (advertised, tls) = self.check()?;
        if let Some(file) = &self.bootstrap_file {
            first_start::require_prepared(&self.data, file)?;
        }
        if self.is_founder() {
            self.tuning.tokens.check_first_token()?;
        }
        let id = self.id()?;
        // Made first, so that signals are handled as soon as a server runs.
        let reload = Reload::new(tls.clone());
        let server = copycat::Server::<Store>::builder(id)
            .storage(Storage::Mapped(self.data.clone()))
            .http_address(&self.http)
            .keys_and_locks()
            .peer_address(&self.peer)
            .advertise_peer(&advertised)
            .zone(self.zone()?)
            .auto_promote(!self.no_auto_promote)
            .member_type(self.member_type.into());
        let mut server = self.tuning.apply(server, 1)?;
        if let Some(tls) = &tls {
            server = server.tls(tls.clone());
        }
        if self.ports.are_allowed(
            &self.http,
            &self.peer,
            self.client.as_deref(),
            self.etcd.as_deref(),
        ) {
            server = server.insecure();
        }
        if let Some(client) = &self.client {
            server = server.client_address(client);
        }
        if let Some(advertised) = self.advertise_http {
            server = server.advertise_http(advertised);
        }
        if let Some(etcd) = &self.etcd {
            server = server.etcd_address(etcd);
        }
        if let Some(metrics) = self.etcd_metrics {
            server = server.etcd_metrics_address(metrics);
        }
        if let Some(advertised) = self.advertise_etcd {
            server = server.advertise_etcd(advertised);
        }
        let server = match (self.bootstrap, self.replicas) {
            (Some(Members(members)), _) => server.bootstrap(members)?,
            (None, Some(replicas)) => {
                let others = Pod::at(&advertised)?.others(replicas);
                let data = self.data.clone();
                let restorer = self.restore_from.map(|from| {
                    let to = self.tuning.backups.backup_to.clone();
                    let etcd_limits = super::from_etcd::EtcdLimits {
                        available_memory: self.tuning.available_memory,
                        largest_entry: self.tuning.cluster.largest_entry,
                    };
                    move || {
                        restore(
                            &from,
                            &self.restore,
                            to.as_ref(),
                            &data,
                            id,
                            &advertised,
                            etcd_limits,
                        )
                        .map_err(|failure| failure.text)
                    }
                });
                server.among_pods(others, restorer)?
            }
            (None, None) => server.join(self.join)?,
        };
        first_start::unmark(&self.data);
        allocator::purge_now_and_then();
        signals::serve(hangups, vec![server.stopper()], reload.on_hangup())?;
        self.ports.warn(&self.http, &self.peer, self.client.as_deref(), self.etcd.as_deref());
        if let Some(warning) = crate::cli::build_warning::warning() {
            tracing::warn!("{warning}");
        }
        self.tuning.tokens.enable(&server, stdout().is_terminal());
        systemd::report_to_manager(&server);
        server.wait()?;
        self.tuning.tokens.check_end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durability_is_spelled_as_documented() {
        assert_eq!(durability("always"), Ok(Durability::Always));
        assert_eq!(
            durability("interval=100ms"),
            Ok(Durability::Interval(Duration::from_millis(100)))
        );
        assert_eq!(durability("never"), Ok(Durability::Never));
        assert!(durability("sometimes").is_err() && durability("interval").is_err());
    }
}
