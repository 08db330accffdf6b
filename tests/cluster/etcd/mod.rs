//! The etcd v3 port, on real processes.

mod chaos;
pub mod client;
mod differential;
mod erasure;
mod etcdctl;
mod load;
mod monitoring;
mod probes;
mod protection;
mod real;
mod restarts;
mod services;
mod switch;

use crate::harness::Cluster;
use crate::retrying_client::{STEADY, set_election_timeout};
use std::process::Command;

/// The flags that give each server of a [`Cluster`] an etcd port.
const FLAGS: [&str; 2] = ["--etcd", "{free}"];

/// Starts servers with an etcd port and more flags, and waits until they are ready. They keep their
/// leader through stalls, because etcd's writes cannot be retried.
fn start(count: u16, more: &[&str]) -> Cluster {
    let cluster = Cluster::start_some(count, &[&FLAGS, more].concat(), |_, _, _| {});
    set_election_timeout(&cluster.addresses(), STEADY);
    cluster
}

/// Returns whether a tool is installed, and reports a skip if it is not.
fn is_installed(tool: &str) -> bool {
    let is_found = Command::new(tool).arg("--help").output().is_ok();
    if !is_found {
        copycat_testkit::skip(&format!("{tool} is not installed"));
    }
    is_found
}
