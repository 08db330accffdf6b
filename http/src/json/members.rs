//! Membership changes: requests and responses.

use crate::backend::MemberType;
use crate::status::ClusterView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The type of a member.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberKind {
    /// A member that votes.
    Active,
    /// A member that keeps the state and does not vote.
    Passive,
    /// A member that only knows the configuration.
    Reserve,
}

impl From<MemberKind> for MemberType {
    fn from(kind: MemberKind) -> Self {
        match kind {
            MemberKind::Active => Self::Active,
            MemberKind::Passive => Self::Passive,
            MemberKind::Reserve => Self::Reserve,
        }
    }
}

/// A request to change a member's type.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewMemberType {
    /// The new type.
    #[serde(rename = "type")]
    pub(crate) kind: MemberKind,
    /// The `configuration_index` that the change is based on.
    pub(crate) configuration: u64,
    /// True to change the type even if the remaining voters can form no majority.
    #[serde(default)]
    pub(crate) force: bool,
}

/// A request to change a member's priority.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewPriority {
    /// The new priority, 0 to 9. Members have 5 at first.
    #[schema(maximum = 9)]
    pub(crate) priority: u64,
    /// The `configuration_index` that the change is based on.
    pub(crate) configuration: u64,
}

/// The feature level of the cluster. Response of `GET /v1/cluster/level`.
#[derive(Serialize, ToSchema)]
pub(crate) struct Level {
    /// The feature level that all members support.
    pub(crate) level: u64,
    /// True if the level was set by a request, so that it does not rise after an upgrade.
    pub(crate) held: bool,
    /// The level in use, below which there is no way back. Whatever needs a higher one is refused.
    used: u64,
    /// The time at which the leader finalizes `level`, unless that is in use or held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    finalizes_at: Option<String>,
}

impl Level {
    pub(crate) fn new(cluster: &ClusterView, used: u64, finalizes_at_ms: Option<u64>) -> Self {
        let is_pending = used < cluster.level && !cluster.level_held;
        let finalizes_at = finalizes_at_ms.filter(|_| is_pending).map(super::past::rfc3339);
        Self { level: cluster.level, held: cluster.level_held, used, finalizes_at }
    }
}

/// A request to set the feature level.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewLevel {
    /// The new feature level.
    pub(crate) level: u64,
    /// Also puts the level in use, which turns its fixes on. It can then never be lowered.
    #[serde(default)]
    pub(crate) finalize: bool,
}

/// A request to transfer leadership.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewLeader {
    /// The member that should lead.
    pub(crate) member: u64,
}

/// The new leader.
#[derive(Serialize, ToSchema)]
pub(crate) struct Leading {
    /// The member that leads.
    pub(crate) leader: u64,
    /// The leader's term.
    pub(crate) term: u64,
}
