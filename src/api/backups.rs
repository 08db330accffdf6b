//! The status of automatic backups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster's automatic backups; absent if no member has a target.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    /// The time between two backups.
    pub every_ms: u64,
    /// True after two intervals and a minute without a good backup, or if the first one fails.
    pub overdue: bool,
    /// The member that is taking one.
    #[schema(required)]
    pub running_on: Option<u64>,
    /// The last good one.
    #[schema(required)]
    pub last: Option<GoodBackup>,
    /// The latest failure since then.
    #[schema(required)]
    pub failure: Option<BackupFailure>,
    /// The age of the oldest change that no target has, which a loss of all servers would cost; 0
    /// if there is none, and `null` if this member does not know.
    #[schema(required)]
    pub unsaved_ms: Option<u64>,
    /// True if that is certainly above 30 seconds.
    #[serde(default)]
    pub behind: bool,
    /// True if a target is a versioned bucket whose lifecycle keeps the pruned files.
    #[serde(default)]
    pub versioned: bool,
    /// The id of the cluster from whose state this one was restored.
    #[schema(required)]
    pub restored_from: Option<String>,
    /// The members that cannot write changes to their targets.
    #[serde(default)]
    pub shipping_failures: Vec<ShippingFailure>,
}

/// A member that cannot write changes to its target.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ShippingFailure {
    /// The member.
    pub server: u64,
    /// The cause.
    pub error: String,
    /// True if its target is encrypted, and it has no `--backup-recipient`.
    #[serde(default)]
    pub lacks_recipient: bool,
}

/// The last verified backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GoodBackup {
    /// The time since then.
    pub age_ms: u64,
    /// The member whose target has it.
    pub server: u64,
    /// The index of its state.
    pub index: u64,
    /// Its size, if that is known.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// Its path or URL.
    pub location: String,
    /// True if it has no keys, although the cluster now has some.
    #[serde(default)]
    pub lacks_keys: bool,
}

/// The latest failure since the last verified backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupFailure {
    /// The time since then.
    pub age_ms: u64,
    /// The member at which it failed.
    pub server: u64,
    /// The number of failures in a row.
    pub count: u32,
    /// The cause.
    pub error: String,
}
