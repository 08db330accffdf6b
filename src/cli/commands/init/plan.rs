//! The addresses and the configuration files of a new cluster. Nothing here writes to the disk.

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

/// One server of the new cluster.
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) host: String,
    zone: Option<String>,
    http: u16,
    peer: u16,
    etcd: Option<u16>,
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Puts an IPv6 address into brackets.
fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.into() }
}

impl Member {
    fn new(options: &Options, at: usize) -> Result<Self, String> {
        let (host, count) = (options.host[at].clone(), options.host.len());
        let earlier = options.host[..at].iter().filter(|other| **other == host).count();
        let port = |name: &str, ports: &[u16]| match *ports {
            [first] => u16::try_from(usize::from(first) + earlier)
                .map_err(|_| format!("--{name}-port {first} leaves no port for server {}", at + 1)),
            _ if ports.len() == count => Ok(ports[at]),
            _ => Err(format!("--{name}-port: give one port, or one for each host ({count})")),
        };
        let etcd = (!options.etcd_port.is_empty()).then(|| port("etcd", &options.etcd_port));
        let (http, peer) = (port("http", &options.http_port)?, port("peer", &options.peer_port)?);
        if ![0, count].contains(&options.zone.len()) {
            return Err(format!("--zone: give one zone for each host ({count})"));
        }
        let zone = options.zone.get(at).cloned();
        Ok(Self { id: at as u64 + 1, host, zone, http, peer, etcd: etcd.transpose()? })
    }

    fn address(&self, port: u16) -> String {
        format!("{}:{port}", bracketed(&self.host))
    }

    /// Returns the ports, each with its key in the file.
    fn ports(&self) -> impl Iterator<Item = (&'static str, u16)> {
        let etcd = self.etcd.map(|port| ("etcd", port));
        [("http", self.http), ("peer", self.peer)].into_iter().chain(etcd)
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.address(self.http))
    }
}

/// A new cluster whose options fit together.
pub(super) struct Plan {
    pub(super) options: Options,
    pub(super) members: Vec<Member>,
    /// The data directory, as the files name it.
    pub(super) data: String,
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
        let is_local = hosts.iter().any(|host| is_loopback(host));
        if let Some(other) = hosts.iter().find(|host| is_local && !is_loopback(host)) {
            return Err(format!("--host: {other} cannot reach a server on loopback"));
        }
        let members = (0..hosts.len()).map(|at| Member::new(&options, at));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let mut used: Vec<String> = Vec::new();
        for address in members.iter().flat_map(|it| it.ports().map(|(_, port)| it.address(port))) {
            if used.iter().any(|other| are_same(other, &address)) {
                let flags = "--http-port, --peer-port or --etcd-port";
                return Err(format!("{address} would be used twice: change {flags}"));
            }
            used.push(address);
        }
        let is_shared = (1..hosts.len()).any(|at| is_local || hosts[..at].contains(&hosts[at]));
        let usual = Path::new(if is_shared || is_local { "data" } else { STATE });
        let data = options.data.as_deref().unwrap_or(usual);
        if is_shared && (data.is_absolute() || data.iter().any(|part| part == "..")) {
            return Err("--data: servers on one machine need a path inside their folders".into());
        }
        let data = text(&Path::new(CONFIG_DIR).join(data))?;
        let backups = options.backup_to.as_ref().filter(|target| !target.contains("://"));
        let backups = backups.map(|target| absolute(&expanded(target.into()))).transpose()?;
        Ok(Self { options, members, data, backups })
    }

    /// Returns whether each server's data directory is inside its folder.
    pub(super) fn has_data_inside(&self) -> bool {
        self.data.starts_with(CONFIG_DIR) && !Path::new(&self.data).iter().any(|part| part == "..")
    }

    /// Fails if a server whose folder is in `dir` would have other files in its data directory.
    pub(super) fn check_places(&self, dir: &str) -> Result<(), String> {
        for member in &self.members {
            let folder = format!("{dir}/servers/{}", member.id);
            let data = self.data.replacen(CONFIG_DIR, &folder, 1);
            let is_inside = |path: &String| is_in_data(path.as_ref(), data.as_ref());
            if self.backups.iter().any(is_inside) {
                return Err(format!("--backup-to: give a place outside the data directory {data}"));
            }
            if is_inside(&folder) {
                return Err(format!("--data: {data} would hold other files: name another place"));
            }
        }
        Ok(())
    }

    /// Returns the names in a member's certificate.
    pub(super) fn names(&self, member: &Member) -> Vec<String> {
        let mut names = vec![member.host.clone(), "localhost".into(), "127.0.0.1".into()];
        names.extend_from_slice(&self.options.allow_host);
        names.sort();
        names.dedup();
        names
    }

    /// Returns the configuration file of a member.
    pub(super) fn config(&self, member: &Member) -> String {
        // The strings and lists of JSON are also those of TOML.
        let line = |key: &str, value: Value| format!("{key} = {value}\n");
        let mut text = format!(
            "# The keys are the flags of `copycat server`. {CONFIG_DIR} is this file's folder.\n"
        );
        text += &line("id", json!(member.id));
        text.extend(member.zone.as_ref().map(|zone| line("zone", json!(zone))));
        text += &line("data", json!(self.data));
        for (key, port) in member.ports() {
            let address = json!(member.address(port));
            if is_loopback(&member.host) || member.host.parse::<IpAddr>().is_ok() {
                text += &line(key, address);
            } else {
                // Many machines resolve their own name to loopback, which no other can reach.
                text += &line(key, json!(format!("0.0.0.0:{port}")));
                text += &line(&format!("advertise-{key}"), address);
            }
        }
        let Options { allow_host, backup_to, backup_every, backup_keep, .. } = &self.options;
        if !allow_host.is_empty() {
            text += &line("allow-host", allow_host.iter().map(|host| bracketed(host)).collect());
        }
        let peers = self.members.iter().map(|it| format!("{}={}", it.id, it.address(it.peer)));
        text += &line("bootstrap", peers.collect());
        for (key, value) in [
            ("backup-to", self.backups.as_ref().or(backup_to.as_ref())),
            ("backup-every", backup_every.as_ref()),
            ("backup-keep", backup_keep.as_ref()),
        ] {
            text.extend(value.map(|value| line(key, json!(value))));
        }
        text += &line("tls", json!(CONFIG_DIR));
        text += &line("auth", json!(true));
        text += "\n# Once the cluster has run, you can delete this setting and then its file.\n";
        text + &line("admin-token-file", json!(format!("{CONFIG_DIR}/{TOKEN}")))
    }
}
