//! Shapes of `GET /v1/cluster/view`.

use crate::backend::BackupStatus;
use crate::status::ServerView;
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// The cluster as its leader knows it. It has the fields of `GET /v1/cluster`, and these.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterReport {
    /// The leader's response to `GET /v1/cluster`. It is passed on as it is, because the leader may
    /// run another release.
    #[serde(flatten)]
    #[schema(ignore)]
    pub(crate) cluster: Map<String, Value>,
    /// Maximum age of the leader's view in milliseconds.
    pub(crate) age_ms: u64,
    /// With `all`: the members, in the order of their ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) servers: Option<Vec<ServerReport>>,
}

/// What a member says about itself.
#[derive(Serialize, ToSchema)]
pub(crate) struct ServerReport {
    /// The member's id.
    pub(crate) id: u64,
    /// Maximum age of its answer in milliseconds; `null` if there is none.
    #[schema(required)]
    pub(crate) age_ms: Option<u64>,
    /// The member's response to `GET /v1/server`; `null` if there is none.
    #[schema(required, value_type = Option<ServerView>)]
    pub(crate) server: Option<Value>,
    /// The reason why there is none; `null` if there is one.
    #[schema(required)]
    pub(crate) error: Option<String>,
}

/// Returns the schema of a report from those of its parts.
pub(crate) fn with_fields_of_cluster(mut report: Value, cluster: &Value) -> Value {
    let mut add = |part: &str| match (&mut report[part], &cluster[part]) {
        (Value::Object(all), Value::Object(more)) => {
            let own = std::mem::replace(all, more.clone());
            all.extend(own);
        }
        (Value::Array(all), Value::Array(more)) => all.splice(0..0, more.clone()).for_each(drop),
        _ => {}
    };
    add("properties");
    add("required");
    report
}

/// A server with the URL of its etcd port, and the status of backups.
#[derive(Serialize)]
pub(crate) struct Server<'a> {
    #[serde(flatten)]
    pub(crate) view: &'a ServerView,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) etcd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<BackupStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) disks: Vec<crate::backend::DiskUsage>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub(crate) round_trip_us: Map<String, Value>,
}
