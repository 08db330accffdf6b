//! The addresses and the configuration files of a cluster. Nothing here writes to the disk.

use super::options::Options;
use crate::cli::config::addresses::are_same;
use crate::cli::config::values::{CONFIG_DIR, expanded};
use copycat_server::is_in_data;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::Path;

/// The name of the file with the first admin token.
pub(super) const TOKEN: &str = "admin.token";
/// The only directory to which the systemd unit lets a server write.
pub(super) const STATE: &str = "/var/lib/copycat";

/// The name of a server's configuration file.
pub(super) const CONFIG: &str = "copycat.toml";

/// One server of the cluster.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) host: String,
    pub(super) zone: Option<String>,
    pub(super) http: u16,
    pub(super) peer: u16,
    pub(super) etcd: Option<u16>,
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Fails if only some of these hosts are on loopback.
pub(super) fn check_reachable<'a>(hosts: impl Iterator<Item = &'a String>) -> Result<(), String> {
    let (local, others): (Vec<_>, Vec<_>) = hosts.partition(|host| is_loopback(host));
    match others.first().filter(|_| !local.is_empty()) {
        Some(other) => Err(format!("{other} cannot reach a server on loopback")),
        None => Ok(()),
    }
}

/// Puts an IPv6 address into brackets.
fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.into() }
}

pub(super) fn address(host: &str, port: u16) -> String {
    format!("{}:{port}", bracketed(host))
}

pub(super) fn used_twice(address: &str) -> String {
    format!("{address} would be used twice: change --http-port, --peer-port or --etcd-port")
}

/// Returns a line of a configuration file. The strings and lists of JSON are also those of TOML.
pub(super) fn line(key: &str, value: &Value) -> String {
    format!("{key} = {value}\n")
}

pub(super) fn bootstrap_line<'a>(members: impl Iterator<Item = &'a Member>) -> String {
    let peers = members.map(|member| format!("{}={}", member.id, member.peer_address()));
    line("bootstrap", &peers.collect())
}

/// Returns a path as a server's file names it. `is_shared` is true if others run on its machine.
pub(super) fn in_folder(flag: &str, path: &Path, is_shared: bool) -> Result<String, String> {
    let path = path.strip_prefix(CONFIG_DIR).unwrap_or(path);
    let whole = text(&Path::new(CONFIG_DIR).join(path))?;
    if is_shared && inside(&whole).is_none() {
        return Err(format!("{flag}: servers on one machine need a path inside their folders"));
    }
    Ok(whole)
}

/// Returns the way from a server's folder to a path of its file, if that is inside.
pub(super) fn inside(path: &str) -> Option<&Path> {
    let way = Path::new(path).strip_prefix(CONFIG_DIR).ok()?;
    way.iter().all(|part| part != "..").then_some(way)
}

impl Member {
    fn new(options: &Options, at: usize) -> Result<Self, String> {
        let host = options.host[at].clone();
        let count = options.host.len();
        let earlier = options.host[..at].iter().filter(|other| **other == host).count();
        let port = |name: &str, ports: &[u16]| match *ports {
            [first] => u16::try_from(usize::from(first) + earlier)
                .map_err(|_| format!("--{name}-port {first} leaves no port for server {}", at + 1)),
            _ if ports.len() == count => Ok(ports[at]),
            _ => Err(format!("--{name}-port: give one port, or one for each host ({count})")),
        };
        let etcd = (!options.etcd_port.is_empty()).then(|| port("etcd", &options.etcd_port));
        let http = port("http", &options.http_port)?;
        let peer = port("peer", &options.peer_port)?;
        if ![0, count].contains(&options.zone.len()) {
            return Err(format!("--zone: give one zone for each host ({count})"));
        }
        let zone = options.zone.get(at).cloned();
        Ok(Self { id: at as u64 + 1, host, zone, http, peer, etcd: etcd.transpose()? })
    }

    /// Returns the ports, each with its key in the file.
    fn ports(&self) -> impl Iterator<Item = (&'static str, u16)> {
        let etcd = self.etcd.map(|port| ("etcd", port));
        [("http", self.http), ("peer", self.peer)].into_iter().chain(etcd)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = String> {
        self.ports().map(|(_, port)| address(&self.host, port))
    }

    pub(super) fn peer_address(&self) -> String {
        address(&self.host, self.peer)
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", address(&self.host, self.http))
    }

    /// Returns the names in its certificate.
    pub(super) fn names(&self, allowed_hosts: &[String]) -> Vec<String> {
        let mut names = vec![self.host.clone(), "localhost".into(), "127.0.0.1".into()];
        names.extend_from_slice(allowed_hosts);
        names.sort();
        names.dedup();
        names
    }

    /// Returns the beginning of its file, with the settings that differ between servers.
    pub(super) fn own_lines(&self, data: &str) -> String {
        let mut text = format!(
            "# The keys are the flags of `copycat server`. {CONFIG_DIR} is this file's folder.\n"
        );
        text += &line("id", &json!(self.id));
        text.extend(self.zone.as_ref().map(|zone| line("zone", &json!(zone))));
        text += &line("data", &json!(data));
        for (key, port) in self.ports() {
            let address = json!(address(&self.host, port));
            if is_loopback(&self.host) || self.host.parse::<IpAddr>().is_ok() {
                text += &line(key, &address);
            } else {
                // Many machines resolve their own name to loopback, which no other can reach.
                text += &line(key, &json!(format!("0.0.0.0:{port}")));
                text += &line(&format!("advertise-{key}"), &address);
            }
        }
        text
    }
}

/// A new cluster whose options fit together.
pub(super) struct Plan {
    pub(super) options: Options,
    pub(super) members: Vec<Member>,
    /// The data directory and the audit log, as the files name them.
    pub(super) data: String,
    pub(super) audit: Option<String>,
    /// The absolute path of the backups, unless they go to S3.
    pub(super) backups: Option<String>,
}

/// Returns a path as text that a file and a printed command can hold.
fn text(path: &Path) -> Result<String, String> {
    let text = path.to_str().filter(|text| !text.contains(copycat_text::escape::is_control));
    let wrong = || format!("{}: give a path in UTF-8, without control characters", path.display());
    text.map(Into::into).ok_or_else(wrong)
}

/// Returns the [`text`] of an absolute path.
pub(super) fn absolute(path: &Path) -> Result<String, String> {
    let whole = std::path::absolute(path).map_err(|e| format!("{}: {e}", path.display()))?;
    text(whole.components().as_path())
}

impl Plan {
    pub(super) fn new(options: Options) -> Result<Self, String> {
        let hosts = &options.host;
        check_reachable(hosts.iter()).map_err(|why| format!("--host: {why}"))?;
        let members = (0..hosts.len()).map(|at| Member::new(&options, at));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let mut used: Vec<String> = Vec::new();
        for address in members.iter().flat_map(Member::addresses) {
            if used.iter().any(|other| are_same(other, &address)) {
                return Err(used_twice(&address));
            }
            used.push(address);
        }
        let is_local = hosts.iter().any(|host| is_loopback(host));
        let is_shared = (1..hosts.len()).any(|at| is_local || hosts[..at].contains(&hosts[at]));
        let usual = Path::new(if is_shared || is_local { "data" } else { STATE });
        let data = in_folder("--data", options.data.as_deref().unwrap_or(usual), is_shared)?;
        let audit = options.audit.as_deref().map(|file| in_folder("--audit", file, is_shared));
        let audit = audit.transpose()?;
        let backups = options.backup_to.as_ref().filter(|target| !target.contains("://"));
        let backups = backups.map(|target| absolute(&expanded(target.into()))).transpose()?;
        Ok(Self { options, members, data, audit, backups })
    }

    /// Fails if a server whose folder is in `dir` would have other files in its data directory.
    pub(super) fn check_paths(&self, dir: &str) -> Result<(), String> {
        for member in &self.members {
            let folder = format!("{dir}/servers/{}", member.id);
            let located = |path: &String| path.replacen(CONFIG_DIR, &folder, 1);
            let data = located(&self.data);
            let is_inside = |path: &String| is_in_data(located(path).as_ref(), data.as_ref());
            for (flag, path) in [("--backup-to", &self.backups), ("--audit", &self.audit)] {
                if path.iter().any(is_inside) {
                    return Err(format!("{flag}: give a place outside the data directory {data}"));
                }
            }
            if is_inside(&folder) {
                return Err(format!("--data: {data} would hold other files: name another place"));
            }
        }
        Ok(())
    }

    /// Returns the configuration file of a member.
    pub(super) fn config(&self, member: &Member) -> String {
        let options = &self.options;
        let mut text = member.own_lines(&self.data) + &bootstrap_line(self.members.iter());
        let hosts = options.allow_host.iter().map(|host| bracketed(host));
        let recipients = options.backup_recipient.iter().map(|it| it.text.clone());
        for (key, value) in [
            ("allow-host", hosts.collect()),
            ("allow-origin", json!(options.allow_origin)),
            ("audit", json!(self.audit)),
            ("audit-reads", json!(options.audit_reads)),
            ("backup-to", json!(self.backups.as_ref().or(options.backup_to.as_ref()))),
            ("backup-every", json!(options.backup_every)),
            ("backup-keep", json!(options.backup_keep)),
            ("backup-recipient", recipients.collect()),
            ("tls", json!(CONFIG_DIR)),
            ("auth", json!(true)),
        ] {
            if !value.is_null() && value != json!([]) {
                text += &line(key, &value);
            }
        }
        text += "\n# Once the cluster has run, you can delete this setting and then its file.\n";
        text + &line("admin-token-file", &json!(format!("{CONFIG_DIR}/{TOKEN}")))
    }
}
