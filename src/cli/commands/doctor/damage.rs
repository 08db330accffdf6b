//! Damaged files and lost values.

use super::Finding;
use crate::cli::commands::cluster::disks;
use crate::cli::http::client::Client;

pub(super) fn findings(client: &Client) -> Vec<Finding> {
    let server = disks::server(client).unwrap_or_default();
    let all = disks::of(&server);
    let remedy = "start all members, so that it finds a good copy; then check its disk";
    let damaged = all.iter().flat_map(disks::damage).map(|it| Finding::fault("damage", it, remedy));
    let lost = disks::lost(&all, server.leader).map(|it| {
        Finding::fault("damage", it, "put or delete those keys: backups fail until then")
    });
    let repaired = all.iter().filter(|it| it.repairs > 0 && it.damage.is_empty()).map(|it| {
        let text = format!("server {} has repaired damage: see its log", it.server);
        Finding::advice("damage", text, "check its disk")
    });
    let found = Vec::from_iter(damaged.chain(lost).chain(repaired));
    if found.is_empty() { vec![Finding::ok("damage", "none is known")] } else { found }
}
