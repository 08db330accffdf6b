//! Text about the zones of a cluster, from the answer of `/v1/cluster`.

use super::view::cell;
use copycat_api::cluster::ClusterView;

/// Returns the members' zones in the order of their ids, unless none has one.
pub(in crate::cli) fn of(cluster: &ClusterView) -> Option<Vec<String>> {
    let zones = || cluster.members.iter().map(|member| &member.zone);
    zones().any(|zone| !zone.is_empty()).then(|| zones().map(cell).collect())
}

/// Names the zones whose loss would stop the cluster, if there are any.
pub(in crate::cli) fn risk(cluster: &ClusterView) -> Option<String> {
    let zones: Vec<String> = cluster.critical_zones.iter().map(cell).collect();
    (!zones.is_empty())
        .then(|| format!("the loss of zone {} would stop the cluster", zones.join(" or ")))
}
