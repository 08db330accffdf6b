//! Membership changes: requests and responses.

use copycat_protocol::MemberType;
use serde::Deserialize;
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
