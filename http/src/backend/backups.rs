//! The status of automatic backups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster's automatic backups; absent if no member has a target.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    pub every_ms: u64,
    /// True after two intervals and a minute without a good backup, or if the first one fails.
    pub overdue: bool,
    /// The member that is taking one.
    #[schema(required)]
    pub running_on: Option<u64>,
    #[schema(required)]
    pub last: Option<GoodBackup>,
    #[schema(required)]
    pub failure: Option<BackupFailure>,
}

/// The last verified backup.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GoodBackup {
    pub age_ms: u64,
    /// The member whose target has it.
    pub server: u64,
    pub index: u64,
    #[schema(required)]
    pub bytes: Option<u64>,
    pub location: String,
    /// True if it has no keys, although the cluster now has some.
    #[serde(default)]
    pub lacks_keys: bool,
}

/// The latest failure since the last verified backup.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupFailure {
    pub age_ms: u64,
    pub server: u64,
    pub count: u32,
    pub error: String,
}
