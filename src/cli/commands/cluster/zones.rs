//! Text about the zones of a cluster, from the answer of `/v1/cluster`.

use super::view::cell;
use serde_json::Value;

/// Returns the members' zones in the order of their ids, unless none has one.
pub(in crate::cli) fn of(cluster: &Value) -> Option<Vec<String>> {
    let zones = || cluster["members"].as_array().into_iter().flatten().map(|it| &it["zone"]);
    zones().any(Value::is_string).then(|| zones().map(cell).collect())
}

/// Names the zones whose loss would stop the cluster, if there are any.
pub(in crate::cli) fn risk(cluster: &Value) -> Option<String> {
    let zones: Vec<String> = cluster["critical_zones"].as_array()?.iter().map(cell).collect();
    Some(format!("the loss of zone {} would stop the cluster", zones.join(" or ")))
}
