//! The use of the members' disks as text.

use super::cell;
use crate::cli::http::client::{Call, Client};
use copycat_http::DiskUsage;
use copycat_text::escape;
use serde::Deserialize;
use serde_json::Value;

/// Asks a server for them. One of an earlier release reports none.
pub(in crate::cli) fn read(client: &Client) -> Vec<DiskUsage> {
    let server = client.call(&Call::new("GET", "/v1/server")).ok().and_then(|it| it.json().ok());
    of(&server.unwrap_or_default())
}

/// Returns those in the description of a server or a cluster.
pub(in crate::cli) fn of(description: &Value) -> Vec<DiskUsage> {
    let mut all = Vec::<DiskUsage>::deserialize(&description["disks"]).unwrap_or_default();
    for disk in &mut all {
        (disk.summary, disk.remedy) = (escape::field(&disk.summary), escape::field(&disk.remedy));
    }
    all
}

/// Describes the fullest disk.
pub(in crate::cli) fn summary(all: &[DiskUsage]) -> Option<String> {
    DiskUsage::fullest(all).map(|it| format!("{} (server {}, the fullest)", it.summary, it.server))
}

/// Returns a line about each server whose disk is full.
pub(super) fn full(cluster: &Value) -> String {
    let (disks, members) = (of(cluster), cluster["members"].as_array().into_iter().flatten());
    let line = |member: &Value| match disks.iter().find(|it| member["id"] == it.server) {
        Some(disk) => format!("\n{}", disk.complaint()),
        None => {
            format!("\nthe disk of server {} is full: free up space there", cell(&member["id"]))
        }
    };
    members.filter(|member| member["disk_full"] == true).map(line).collect()
}
