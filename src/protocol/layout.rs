//! The zones of a cluster's members.

use crate::ServerId;
use std::collections::BTreeMap;

/// The location of a member, and its part in automatic replacement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Its zone, or nothing.
    pub zone: String,
    /// True if automatic replacement leaves its type alone.
    pub is_barred: bool,
    /// The member whose place it has taken until that one returns.
    pub stands_in_for: Option<ServerId>,
}

/// The placements of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// The members whose placement is not the default.
    pub members: BTreeMap<ServerId, Placement>,
    /// The zones whose loss would stop the cluster, if it spans several.
    pub critical_zones: Vec<String>,
}

/// Checks the name of a zone. Every value of a Kubernetes label passes.
///
/// # Errors
/// Returns the rule for names if this one breaks it.
pub fn check_zone(name: &str) -> Result<(), &'static str> {
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    (is_plain && name.len() <= 63)
        .then_some(())
        .ok_or("a zone has up to 63 letters, digits, dots, dashes and underscores")
}
