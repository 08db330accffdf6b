//! Roles, and the rights that several of them give together.
//!
//! Within a role, the rule with the longest matching prefix decides. A token has the highest right
//! that any of its roles gives.

use super::error::{AccessError, ClusterRight, Right};
use crate::ranges::{KeyRange, Span, behind};
use bincode::{Decode, Encode};
use std::sync::Arc;

/// The kind of names that a right applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// Keys.
    Keys,
    /// Names of locks.
    Locks,
}

impl Space {
    fn lacks(self, right: Right) -> AccessError {
        match self {
            Self::Keys => AccessError::Keys(right),
            Self::Locks => AccessError::Locks(right),
        }
    }
}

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

    fn right(&self, space: Space, name: &[u8]) -> Right {
        let matching = self.rules.iter().filter(|rule| name.starts_with(&rule.prefix));
        let rights = matching.filter_map(|rule| {
            Some((rule.prefix.len(), if space == Space::Keys { rule.keys } else { rule.locks }?))
        });
        rights.max().map_or(Right::None, |(_, right)| right)
    }

    /// Returns the empty name and those at which the right changes, in order, each with the right
    /// from there on.
    fn steps(&self, space: Space) -> Vec<(Vec<u8>, Right)> {
        let bounds = |rule: &Rule| [Some(rule.prefix.clone()), behind(&rule.prefix)];
        let mut names: Vec<_> = self.rules.iter().flat_map(bounds).flatten().collect();
        names.sort();
        let mut steps: Vec<_> =
            names.iter().map(|name| (name.clone(), self.right(space, name))).collect();
        steps.insert(0, (Vec::new(), self.right(space, &[])));
        steps.dedup_by_key(|(_, right)| *right);
        steps
    }
}

/// A role in which a name is found by binary search: one command may have very many names.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct IndexedRole {
    pub(super) role: Role,
    steps: [Vec<(Vec<u8>, Right)>; 2],
}

impl IndexedRole {
    pub(super) fn new(role: Role) -> Arc<Self> {
        Arc::new(Self { steps: [Space::Keys, Space::Locks].map(|space| role.steps(space)), role })
    }

    /// Returns the right to a name, and the names around it that have the same right.
    fn at(&self, space: Space, name: &[u8]) -> (Right, Names<'_>) {
        let steps = &self.steps[space as usize];
        let next = steps.partition_point(|(from, _)| from.as_slice() <= name);
        let (first, right) = &steps[next - 1];
        (*right, Names { first, behind: steps.get(next).map(|(from, _)| from.as_slice()) })
    }
}

/// All names between two bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Names<'a> {
    /// The first name.
    pub first: &'a [u8],
    /// The first name behind them, if there is one.
    pub behind: Option<&'a [u8]>,
}

/// The rights of one caller.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'a>(pub(super) Option<&'a [Arc<IndexedRole>]>);

impl<'a> Rights<'a> {
    /// All rights, which every caller has while tokens are off.
    pub const ALL: Self = Self(None);

    /// Returns the right to the cluster.
    #[must_use]
    pub fn cluster(self) -> ClusterRight {
        let Some(roles) = self.0 else { return ClusterRight::Admin };
        roles.iter().map(|one| one.role.cluster).max().unwrap_or_default()
    }

    /// Returns whether the caller may have sessions.
    #[must_use]
    pub fn sessions(self) -> bool {
        self.0.is_none_or(|roles| roles.iter().any(|one| one.role.sessions))
    }

    /// Returns the names around this one to which a role gives a right, by the role that reaches
    /// furthest. Returns `None` if the caller lacks the right to this name.
    fn granted(self, space: Space, name: &[u8], right: Right) -> Option<Names<'a>> {
        let Some(roles) = self.0.filter(|_| right > Right::None) else {
            return Some(Names::default());
        };
        let giving = roles.iter().map(|one| one.at(space, name)).filter(|&(has, _)| has >= right);
        giving.map(|(_, names)| names).max_by_key(|names| (names.behind.is_none(), names.behind))
    }

    /// Returns whether the caller has a right to all names in a span.
    fn covers(self, space: Space, span: &Span, right: Right) -> bool {
        let mut name = span.first.as_slice();
        while let Some(granted) = self.granted(space, name, right) {
            let Some(next) = granted.behind.filter(|next| span.contains(next)) else { return true };
            name = next;
        }
        false
    }

    /// Checks the right to the cluster.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_cluster(self, right: ClusterRight) -> Result<(), AccessError> {
        if self.cluster() >= right { Ok(()) } else { Err(AccessError::Cluster(right)) }
    }

    /// Checks the right to one key or lock.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check(self, space: Space, name: &[u8], right: Right) -> Result<(), AccessError> {
        self.granted(space, name, right).map(drop).ok_or(space.lacks(right))
    }

    /// Checks the right to all possible keys in a range.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_range(self, range: &KeyRange, right: Right) -> Result<(), AccessError> {
        let has = self.covers(Space::Keys, &range.span(), right);
        if has { Ok(()) } else { Err(AccessError::Keys(right)) }
    }

    /// Returns the names in a range that the caller may read.
    ///
    /// # Errors
    /// Returns the missing right if there are none.
    pub fn visible(self, space: Space, range: &KeyRange) -> Result<Visible<'a>, AccessError> {
        if self.0.is_none() {
            return Ok(Visible::ALL);
        }
        let (span, visible) = (range.span(), Visible { rights: self, space });
        match visible.hides(&span.first) {
            None if self.covers(space, &span, Right::Read) => Ok(Visible::ALL),
            Some(hidden) if !hidden.behind.is_some_and(|next| span.contains(next)) => {
                Err(space.lacks(Right::Read))
            }
            _ => Ok(visible),
        }
    }
}

/// The names in a range that a caller may read. Each question costs one search in each role, so a
/// short list does not pay for all rules.
#[derive(Clone, Copy, Debug)]
pub struct Visible<'a> {
    rights: Rights<'a>,
    space: Space,
}

impl<'a> Visible<'a> {
    /// All names.
    pub const ALL: Self = Self { rights: Rights::ALL, space: Space::Keys };

    /// Returns whether no name in the range is hidden.
    #[must_use]
    pub fn is_all(&self) -> bool {
        self.rights.0.is_none()
    }

    /// Returns all hidden names around this one, or `None` if it is visible.
    #[must_use]
    pub fn hides(&self, name: &[u8]) -> Option<Names<'a>> {
        self.rights.0?.iter().try_fold(Names::default(), |all, role| {
            let (right, Names { first, behind }) = role.at(self.space, name);
            let behind = all.behind.into_iter().chain(behind).min();
            (right == Right::None).then(|| Names { first: all.first.max(first), behind })
        })
    }

    /// Returns visible names around this one, or `None` if it is hidden.
    #[must_use]
    pub fn shows(&self, name: &[u8]) -> Option<Names<'a>> {
        self.rights.granted(self.space, name, Right::Read)
    }

    /// Returns whether a name is visible.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        self.hides(name).is_none()
    }
}
