//! The use of the members' disks.

use copycat_protocol::report::Report;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The use of a member's disk, as it has last reported it. The sizes are estimates.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DiskUsage {
    /// The member's id.
    pub server: u64,
    /// True if the disk counts as full.
    pub full: bool,
    /// The bytes of the live data.
    pub keys_bytes: u64,
    /// The bytes of the history.
    pub history_bytes: u64,
    /// The bytes of the uncompacted log.
    pub log_bytes: u64,
    /// The bytes of the automatic backups on the same file system.
    pub backup_bytes: u64,
    /// The free bytes.
    pub free_bytes: u64,
    /// These sizes as text.
    pub summary: String,
    /// The way to free the most space.
    pub remedy: String,
}

impl DiskUsage {
    /// Describes a member's report.
    #[must_use]
    pub fn new(server: u64, report: &Report) -> Self {
        Self {
            server,
            full: report.is_full,
            keys_bytes: report.keys,
            history_bytes: report.history,
            log_bytes: report.log,
            backup_bytes: report.backups,
            free_bytes: report.free,
            summary: report.usage(),
            remedy: report.remedy().into(),
        }
    }

    /// Returns the fullest of some disks.
    #[must_use]
    pub fn fullest(all: &[Self]) -> Option<&Self> {
        all.iter().min_by_key(|it| (!it.full, it.free_bytes))
    }

    /// Says that the disk is full, with what, and what to do.
    #[must_use]
    pub fn complaint(&self) -> String {
        let Self { server, summary, remedy, .. } = self;
        format!("the disk of server {server} is full ({summary}): {remedy}")
    }
}
