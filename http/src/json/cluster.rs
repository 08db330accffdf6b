//! The response of `GET /v1/cluster`: the released view, with the zones of its members.

use crate::status::{ClusterView, MemberView};
use copycat_protocol::layout::Layout;
use serde::Serialize;
use utoipa::ToSchema;

/// The fields that a member has only if they are set.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Placement {
    /// The member's `--zone`. Left out if it has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    zone: String,
    /// False if automatic replacement never promotes the member. Left out otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    auto_promote: Option<bool>,
    /// The voter in whose place automatic replacement has promoted it, until that one returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    stands_in_for: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Member {
    #[serde(flatten)]
    view: MemberView,
    #[serde(flatten)]
    placement: Option<Placement>,
}

/// The fields of a [`ClusterView`], with the zones.
#[derive(Debug, Serialize)]
pub struct Cluster {
    cluster_id: Option<String>,
    term: u64,
    leader: Option<u64>,
    configuration_index: u64,
    level: u64,
    level_held: bool,
    members: Vec<Member>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    critical_zones: Vec<String>,
}

impl Cluster {
    /// Adds the zones to a view.
    #[must_use]
    pub fn new(view: ClusterView, layout: &Layout) -> Self {
        let ClusterView {
            cluster_id,
            term,
            leader,
            configuration_index,
            level,
            level_held,
            members,
        } = view;
        let member = |view: MemberView| {
            let placement = layout.members.get(&view.id).map(|it| Placement {
                zone: it.zone.clone(),
                auto_promote: it.is_barred.then_some(false),
                stands_in_for: it.stands_in_for,
            });
            Member { view, placement }
        };
        let members = members.into_iter().map(member).collect();
        let critical_zones = layout.critical_zones.clone();
        Self {
            cluster_id,
            term,
            leader,
            configuration_index,
            level,
            level_held,
            members,
            critical_zones,
        }
    }
}
