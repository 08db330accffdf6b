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

    /// Returns the names at which the right changes, in order, each with the right from there on.
    fn steps(&self, space: Space) -> Vec<(Vec<u8>, Right)> {
        let bounds = |rule: &Rule| [Some(rule.prefix.clone()), behind(&rule.prefix)];
        let mut names: Vec<_> = self.rules.iter().flat_map(bounds).flatten().collect();
        names.sort();
        let mut steps: Vec<_> =
            names.iter().map(|name| (name.clone(), self.right(space, name))).collect();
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

    /// Returns the right to a name, and the next name that may have another one.
    fn at(&self, space: Space, name: &[u8]) -> (Right, Option<&[u8]>) {
        let steps = &self.steps[space as usize];
        let next = steps.partition_point(|(from, _)| from.as_slice() <= name);
        let right = next.checked_sub(1).map_or(Right::None, |at| steps[at].1);
        (right, steps.get(next).map(|(from, _)| from.as_slice()))
    }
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

    /// Returns the right to a name, and the next name that may have another one.
    fn at(self, space: Space, name: &[u8]) -> (Right, Option<&'a [u8]>) {
        let Some(roles) = self.0 else { return (Right::Write, None) };
        roles.iter().map(|one| one.at(space, name)).fold((Right::None, None), |all, one| {
            (all.0.max(one.0), all.1.into_iter().chain(one.1).min())
        })
    }

    /// Returns the parts of a span in order, each with its first name and its right.
    fn parts<'s>(self, space: Space, span: &'s Span) -> impl Iterator<Item = (&'s [u8], Right)>
    where
        'a: 's,
    {
        let mut next = Some(span.first.as_slice());
        std::iter::from_fn(move || {
            let first = next?;
            let (right, then) = self.at(space, first);
            next = then.filter(|then| span.contains(then));
            Some((first, right))
        })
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
        if self.at(space, name).0 >= right { Ok(()) } else { Err(space.lacks(right)) }
    }

    /// Checks the right to all possible keys in a range.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_range(self, range: &KeyRange, right: Right) -> Result<(), AccessError> {
        let has = self.parts(Space::Keys, &range.span()).all(|(_, has)| has >= right);
        if has { Ok(()) } else { Err(AccessError::Keys(right)) }
    }

    /// Returns the names in a range that the caller may read.
    ///
    /// # Errors
    /// Returns the missing right if there are none.
    pub fn visible(self, space: Space, range: &KeyRange) -> Result<Visible, AccessError> {
        if self.0.is_none() {
            return Ok(Visible::ALL);
        }
        let (whole, mut hidden, mut any) = (range.span(), Vec::<Span>::new(), false);
        for (first, right) in self.parts(space, &whole) {
            any |= right >= Right::Read;
            match (hidden.last_mut().filter(|last| last.behind.is_none()), right) {
                (None, Right::None) => hidden.push(Span { first: first.to_vec(), behind: None }),
                (Some(last), Right::Read | Right::Write) => last.behind = Some(first.to_vec()),
                _ => {}
            }
        }
        if any { Ok(Visible { hidden }) } else { Err(space.lacks(Right::Read)) }
    }
}

/// The names in a range that a caller may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visible {
    /// The spans of all other names, in order.
    hidden: Vec<Span>,
}

impl Visible {
    /// All names.
    pub const ALL: Self = Self { hidden: Vec::new() };

    /// Returns the hidden span that contains a name, or `None` if the name is visible.
    #[must_use]
    pub fn hides(&self, name: &[u8]) -> Option<&Span> {
        let next = self.hidden.partition_point(|span| span.first.as_slice() <= name);
        self.hidden.get(next.checked_sub(1)?).filter(|span| span.contains(name))
    }

    /// Returns whether a name is visible.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        self.hides(name).is_none()
    }
}
