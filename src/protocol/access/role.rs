//! A role and its rules.

use super::error::{ClusterRight, Right};
use bincode::{Decode, Encode};

/// The rights below a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Rule {
    /// The prefix; empty for all names.
    pub prefix: Vec<u8>,
    /// The right to keys. With `None`, a rule with a shorter prefix decides.
    pub keys: Option<Right>,
    /// The right to locks. With `None`, a rule with a shorter prefix decides.
    pub locks: Option<Right>,
}

/// A set of rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Role {
    /// The rights to keys and locks.
    pub rules: Vec<Rule>,
    /// True if sessions may be registered and used.
    pub sessions: bool,
    /// The right to the cluster.
    pub cluster: ClusterRight,
}

impl Role {
    /// Returns the role that has all rights.
    #[must_use]
    pub fn admin() -> Self {
        let all = Some(Right::Write);
        let rules = vec![Rule { prefix: Vec::new(), keys: all, locks: all }];
        Self { rules, sessions: true, cluster: ClusterRight::Admin }
    }
}
