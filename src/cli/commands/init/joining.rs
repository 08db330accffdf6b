//! The servers that `--add` and `--replace` give a running cluster. Nothing here writes a file.
//!
//! A new server's file has `join`. The files with `bootstrap` always list exactly their own
//! servers, and there is at least one. So a restore makes a cluster of those, which the others join
//! again.

use super::options::Options;
use super::plan::{self, Member, line};
use super::server_file::ServerFile;
use crate::cli::config::addresses::are_same;
use crate::cli::config::values::CONFIG_DIR;
use serde_json::json;
use std::path::Path;

/// The settings that a new server does not take over from another.
const OWN: [&str; 15] = [
    "id",
    "zone",
    "data",
    "http",
    "peer",
    "etcd",
    "client",
    "etcd-metrics",
    "advertise-http",
    "advertise-peer",
    "advertise-etcd",
    "bootstrap",
    "join",
    "trust-copy",
    "admin-token-file",
];

/// A server that is to join.
pub(super) struct Joiner {
    pub(super) member: Member,
    /// Its data directory, as its file names it.
    pub(super) data: String,
    pub(super) config: String,
    /// The names in its certificate.
    pub(super) names: Vec<String>,
}

/// The changes to the directory of a cluster.
pub(super) struct Growth {
    pub(super) joiners: Vec<Joiner>,
    pub(super) replaces: bool,
    /// The files of other servers whose `bootstrap` changes, by id.
    pub(super) rewritten: Vec<(u64, String)>,
    /// The URLs of all members afterwards.
    pub(super) urls: Vec<String>,
}

/// Returns the first port from `first` on that is free on a host, and takes it. A port that the
/// user has chosen for this server must be free itself.
fn take_port(
    used: &mut Vec<String>,
    host: &str,
    first: u16,
    is_fixed: bool,
) -> Result<u16, String> {
    let is_free = |port: &u16| {
        let address = plan::address(host, *port);
        !used.iter().any(|other| are_same(other, &address))
    };
    let last = if is_fixed { first } else { u16::MAX };
    let port = (first..=last)
        .find(is_free)
        .ok_or_else(|| plan::used_twice(&plan::address(host, first)))?;
    used.push(plan::address(host, port));
    Ok(port)
}

/// Returns the members for the new hosts, each of which comes with its id.
fn new_members(
    options: &Options,
    hosts: &[(u64, String)],
    model: &Member,
    staying: &[&ServerFile],
) -> Result<Vec<Member>, String> {
    let count = hosts.len();
    let keeps_zone = options.replace.is_some() || model.zone.is_none();
    if options.zone.len() != count && !(options.zone.is_empty() && keeps_zone) {
        return Err(format!("--zone: give one zone for each new host ({count})"));
    }
    let mut used = Vec::from_iter(staying.iter().flat_map(|file| file.member.addresses()));
    let mut members = Vec::new();
    for (at, (id, host)) in hosts.iter().enumerate() {
        plan::check_reachable([host, &model.host].into_iter())?;
        let mut port = |name: &str, given: &[u16], usual: u16| match *given {
            [] => take_port(&mut used, host, usual, false),
            _ if given.len() == count => take_port(&mut used, host, given[at], true),
            [first] => take_port(&mut used, host, first, false),
            _ => Err(format!("--{name}-port: give one port, or one for each new host ({count})")),
        };
        let http = port("http", &options.http_port, model.http)?;
        let peer = port("peer", &options.peer_port, model.peer)?;
        let usual_etcd = model.etcd.or(options.etcd_port.first().copied());
        let etcd = usual_etcd.map(|usual| port("etcd", &options.etcd_port, usual)).transpose()?;
        let zone = options.zone.get(at).or(model.zone.as_ref()).cloned();
        members.push(Member { id: *id, host: host.clone(), zone, http, peer, etcd });
    }
    Ok(members)
}

/// Returns the new text of each file whose `bootstrap` must change when a server is replaced.
fn without_replaced(staying: &[&ServerFile]) -> Vec<(u64, String)> {
    let mut founders = Vec::from_iter(staying.iter().filter(|file| file.has("bootstrap")));
    if founders.is_empty() {
        founders.extend(staying.first());
    }
    let setting = plan::bootstrap_line(founders.iter().map(|file| &file.member));
    let rewrite = |file: &&ServerFile| Some((file.member.id, file.with_members(&setting)?));
    founders.into_iter().filter_map(rewrite).collect()
}

impl Growth {
    /// `is_taken` tells whether a data directory in a server's folder has files already.
    pub(super) fn new(
        options: &Options,
        files: &[ServerFile],
        is_taken: impl Fn(u64, &str) -> bool,
    ) -> Result<Self, String> {
        let last =
            files.last().ok_or("it has no servers/ID/copycat.toml: name the directory of init")?;
        let replaced = options.replace.as_ref().map(|(id, _)| *id);
        let staying = Vec::from_iter(files.iter().filter(|file| Some(file.member.id) != replaced));
        let (model, hosts) = match options.replace.clone() {
            Some((id, host)) => {
                let old = files.iter().find(|file| file.member.id == id);
                (old.ok_or(format!("--replace: there is no servers/{id}"))?, vec![(id, host)])
            }
            None => (&files[0], (last.member.id + 1..).zip(options.add.clone()).collect()),
        };
        if staying.is_empty() {
            return Err("--replace: no other server has the data: restore a backup instead".into());
        }
        let members = new_members(options, &hosts, &model.member, &staying)?;
        let mut all = Vec::from_iter(staying.iter().map(|file| &file.member).chain(&members));
        all.sort_by_key(|member| member.id);
        let mut joiners = Vec::new();
        for member in &members {
            let is_shared = plan::is_loopback(&member.host)
                || all.iter().any(|other| other.id != member.id && other.host == member.host);
            let usual = match model.get("data") {
                Some(data) if !is_shared || data.starts_with(CONFIG_DIR) => data,
                _ => "data",
            };
            let given = options.data.as_deref().unwrap_or(Path::new(usual));
            let first = plan::in_folder("--data", given, is_shared)?;
            // The directory of the old server stays as it is.
            let numbered = (2..).map(|number| format!("{first}-{number}"));
            let mut candidates = [first.clone()].into_iter().chain(numbered);
            let data = candidates.find(|data| !is_taken(member.id, data)).unwrap_or_default();

            let others = staying.iter().map(|file| file.member.peer_address());
            let mut config = member.own_lines(&data) + &line("join", &others.collect());
            config += &model.lines_without(&OWN);
            if model.has("admin-token-file") && !model.has("auth") {
                config += &line("auth", &json!(true));
            }
            let names = member.names(&model.hosts("allow-host"));
            joiners.push(Joiner { member: member.clone(), data, config, names });
        }
        let rewritten = if replaced.is_some() { without_replaced(&staying) } else { Vec::new() };
        let urls = all.iter().map(|member| member.url()).collect();
        Ok(Self { joiners, replaces: replaced.is_some(), rewritten, urls })
    }
}
