//! The use of the members' disks.

use crate::text::{Encoding, owned};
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
    /// The damage that is not repaired yet.
    #[serde(default)]
    pub damage: Vec<Damage>,
    /// The number of repairs since the member's start.
    #[serde(default)]
    pub repairs: u64,
    /// The number of keys whose values are lost.
    #[serde(default)]
    pub lost_values: u64,
    /// The first of those keys, as far as the caller may read them.
    #[serde(default)]
    pub lost_keys: Vec<DamagedKey>,
    /// The member's files have nothing that a `POST /v1/compact` up to this index has removed.
    #[serde(deserialize_with = "crate::fields::or_default")]
    pub erased_index: u64,
}

/// Damage in a member's files.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Damage {
    /// A description of the damage, and of what its repair waits for.
    pub text: String,
    /// The first keys whose values it concerns, as far as the caller may read them.
    pub keys: Vec<DamagedKey>,
}

/// A key whose value is damaged or lost.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DamagedKey {
    /// The key.
    pub key: String,
    /// `base64`, unless it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_encoding: Option<Encoding>,
}

impl DamagedKey {
    /// Returns whether the key is in base64.
    #[must_use]
    pub fn is_encoded(&self) -> bool {
        self.key_encoding.is_some()
    }
}

impl DiskUsage {
    /// Describes a member's report. It names only the keys that the caller may read.
    #[must_use]
    pub fn new(server: u64, report: &Report, may_read: impl Fn(&[u8]) -> bool) -> Self {
        let named = |keys: &[Vec<u8>]| {
            let readable = keys.iter().filter(|key| may_read(key)).map(|key| owned(key));
            readable.map(|(key, key_encoding)| DamagedKey { key, key_encoding }).collect()
        };
        let damage = report.damage.iter();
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
            damage: damage
                .map(|it| Damage { text: it.text.clone(), keys: named(&it.keys) })
                .collect(),
            repairs: report.repairs,
            lost_values: report.lost_values,
            lost_keys: named(&report.lost_keys),
            erased_index: report.erased.unwrap_or(0),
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
