//! The use of the members' disks as text.

use crate::cli::http::client::{Call, Client};
use copycat_api::cluster::ClusterView;
use copycat_api::disks::{DamagedKey, DiskUsage};
use copycat_api::server::ServerView;
use copycat_text::escape;
use std::fmt::Write;

/// Asks a server for its description, which has them.
pub(in crate::cli) fn server(client: &Client) -> Option<ServerView> {
    client.call(&Call::new("GET", "/v1/server")).ok()?.parse().ok()
}

/// Asks a server for them.
pub(in crate::cli) fn read(client: &Client) -> Vec<DiskUsage> {
    server(client).as_ref().map(of).unwrap_or_default()
}

/// Returns those in the description of a server, with their texts escaped.
pub(in crate::cli) fn of(server: &ServerView) -> Vec<DiskUsage> {
    let mut all = server.disks.clone();
    for disk in &mut all {
        disk.summary = escape::field(&disk.summary);
        disk.remedy = escape::field(&disk.remedy);
    }
    all
}

fn naming(keys: &[DamagedKey]) -> String {
    let base64 = |it: &DamagedKey| if it.is_encoded() { " (base64)" } else { "" };
    let names = keys.iter().map(|it| format!("\"{}\"{}", escape::field(&it.key), base64(it)));
    let names = Vec::from_iter(names).join(", ");
    if keys.is_empty() { names } else { format!("; keys: {names}") }
}

/// Describes each damage of a member that is not repaired yet.
pub(in crate::cli) fn damage(disk: &DiskUsage) -> impl Iterator<Item = String> {
    disk.damage.iter().map(|it| {
        format!("server {}: {}{}", disk.server, escape::field(&it.text), naming(&it.keys))
    })
}

/// Describes the lost values, as the leader counts them if there is one.
pub(in crate::cli) fn lost(all: &[DiskUsage], leader: Option<u64>) -> Option<String> {
    let own = all.iter().max_by_key(|it| (Some(it.server) == leader, it.lost_values))?;
    (own.lost_values > 0).then(|| {
        let count = own.lost_values;
        let keys = naming(&own.lost_keys);
        format!("values that are lost, because they were damaged on every member: {count}{keys}")
    })
}

/// Describes the fullest disk.
pub(in crate::cli) fn summary(all: &[DiskUsage]) -> Option<String> {
    DiskUsage::fullest(all).map(|it| format!("{} (server {}, the fullest)", it.summary, it.server))
}

/// Returns a line that names the servers whose disks are full, and one with the remedy for each.
/// The chart's `pre-stop.sh` parses the first.
pub(super) fn full(cluster: &ClusterView, all: &[DiskUsage]) -> String {
    let full = cluster.members.iter().filter(|it| it.disk_full == Some(true));
    let ids: Vec<String> = full.map(|it| it.id.to_string()).collect();
    let mut text = match ids.as_slice() {
        [] => return String::new(),
        [id] => format!("\nthe disk of server {id} is full: free up space there"),
        _ => format!("\nthe disks of servers {} are full: free up space there", ids.join(", ")),
    };
    for DiskUsage { server, summary, remedy, .. } in all {
        if ids.contains(&server.to_string()) {
            let _ = write!(text, "\n  server {server} ({summary}): {remedy}");
        }
    }
    text
}
