//! The rights that several roles give together.
//!
//! Within a role, the rule with the longest matching prefix decides. A token has the highest right
//! that any of its roles gives, and a JWT the highest that any of its tokens has.

use super::TokenId;
use super::error::{AccessError, ClusterRight, Right};
use super::names::{NameSet, Names};
use super::role::{Role, Rule};
use crate::ids::Index;
use crate::ranges::{KeyRange, behind};
use std::sync::{Arc, OnceLock};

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

impl Role {
    fn right(&self, space: Space, name: &[u8]) -> Right {
        let matching = self.rules.iter().filter(|rule| name.starts_with(&rule.prefix));
        let rights = matching.filter_map(|rule| {
            Some((rule.prefix.len(), if space == Space::Keys { rule.keys } else { rule.locks }?))
        });
        rights.max().map_or(Right::None, |(_, right)| right)
    }

    /// Returns the names that may be read, and those that may be written.
    fn names(&self, space: Space) -> [NameSet; 2] {
        let bounds = |rule: &Rule| [Some(rule.prefix.clone()), behind(&rule.prefix)];
        let mut names: Vec<Arc<[u8]>> =
            self.rules.iter().flat_map(bounds).flatten().map(Arc::from).collect();
        names.sort();
        let steps: Vec<_> = names.iter().map(|name| (name, self.right(space, name))).collect();
        [Right::Read, Right::Write]
            .map(|right| NameSet::of_steps(steps.iter().map(|&(name, has)| (name, has >= right))))
    }
}

/// For each [`Space`], the names that may be read and those that may be written.
type Granted = [[NameSet; 2]; 2];

/// A role with the names that it grants.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct IndexedRole {
    pub(super) role: Role,
    granted: Granted,
}

impl IndexedRole {
    pub(super) fn new(role: Role) -> Arc<Self> {
        let granted = [Space::Keys, Space::Locks].map(|it| role.names(it));
        Arc::new(Self { granted, role })
    }
}

/// The roles of a token. A name or a range is checked by one binary search, however many roles and
/// rules there are: one command may have very many of either.
#[derive(Debug)]
pub(super) struct RoleSet {
    roles: Vec<Arc<IndexedRole>>,
    /// The tokens of a JWT that has several, with their own sets. Otherwise there are none.
    tokens: Vec<(TokenId, Arc<RoleSet>)>,
    /// Made at the first use, because a change of one role may concern thousands of sets.
    granted: OnceLock<Granted>,
}

impl PartialEq for RoleSet {
    fn eq(&self, other: &Self) -> bool {
        self.roles == other.roles
    }
}

impl Eq for RoleSet {}

impl RoleSet {
    pub(super) fn new(roles: Vec<Arc<IndexedRole>>) -> Arc<Self> {
        Arc::new(Self { roles, tokens: Vec::new(), granted: OnceLock::new() })
    }

    /// Returns the roles of several tokens together.
    pub(super) fn union(tokens: Vec<(TokenId, Arc<Self>)>) -> Arc<Self> {
        let mut roles = Vec::from_iter(tokens.iter().flat_map(|(_, set)| &set.roles).cloned());
        roles.sort_by_key(Arc::as_ptr);
        roles.dedup_by(|a, b| Arc::ptr_eq(a, b));
        Arc::new(Self { roles, tokens, granted: OnceLock::new() })
    }

    fn granted(&self) -> &Granted {
        self.granted.get_or_init(|| {
            let union = |space: usize, right: usize| {
                NameSet::union(self.roles.iter().map(|one| &one.granted[space][right]))
            };
            std::array::from_fn(|space| std::array::from_fn(|right| union(space, right)))
        })
    }
}

/// The rights of one caller: its roles, and the id of its oldest token.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'a>(pub(super) Option<&'a RoleSet>, pub(super) TokenId);

impl<'a> Rights<'a> {
    /// All rights, which every caller has while tokens are off.
    pub const ALL: Self = Self(None, 0);

    /// Returns the right to the cluster.
    #[must_use]
    pub fn cluster(self) -> ClusterRight {
        let Some(set) = self.0 else { return ClusterRight::Admin };
        set.roles.iter().map(|one| one.role.cluster).max().unwrap_or_default()
    }

    /// Returns each of the caller's tokens with its own rights, the oldest first.
    pub fn by_token(self) -> impl Iterator<Item = (TokenId, Self)> {
        let several = self.0.map_or(&[][..], |set| &set.tokens);
        let only = several.is_empty().then_some((self.1, self));
        several.iter().map(|(id, set)| (*id, Self(Some(&**set), *id))).chain(only)
    }

    /// Returns the index through which the replaced values of a key are hidden from the caller,
    /// unless it may write the key: that at which its oldest token that may read the key was
    /// created. A right to the cluster makes it 0.
    #[must_use]
    pub fn past_begins(self, key: &[u8]) -> Index {
        let readers =
            self.by_token().filter(|(_, own)| own.check(Space::Keys, key, Right::Read).is_ok());
        let earliest = readers.map(|(_, own)| own.past_of_token_begins()).min();
        earliest.unwrap_or_else(|| self.latest_past_begins())
    }

    /// Returns the highest such index of any key.
    #[must_use]
    pub fn latest_past_begins(self) -> Index {
        self.by_token().map(|(_, own)| own.past_of_token_begins()).max().unwrap_or(0)
    }

    fn past_of_token_begins(self) -> Index {
        if self.cluster() > ClusterRight::None || self.backup() { 0 } else { self.1 }
    }

    /// Returns whether the caller may have sessions.
    #[must_use]
    pub fn sessions(self) -> bool {
        self.0.is_none_or(|set| set.roles.iter().any(|one| one.role.sessions))
    }

    /// Returns the names to which the caller has a right, or `None` if nothing restricts it.
    fn granted(self, space: Space, right: Right) -> Option<&'a NameSet> {
        let [read, write] = &self.0?.granted()[space as usize];
        match right {
            Right::None => None,
            Right::Read => Some(read),
            Right::Write => Some(write),
        }
    }

    /// Checks the right to the cluster.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_cluster(self, right: ClusterRight) -> Result<(), AccessError> {
        if self.cluster() >= right { Ok(()) } else { Err(AccessError::Cluster(right)) }
    }

    /// Returns whether the caller may take and download backups.
    #[must_use]
    pub fn backup(self) -> bool {
        self.cluster() == ClusterRight::Admin
            || self.0.is_some_and(|set| set.roles.iter().any(|one| one.role.backup))
    }

    /// Returns whether that is the caller's only right.
    #[must_use]
    pub fn is_backup_only(self) -> bool {
        let sees = |space| self.visible(space, &KeyRange::default()).is_ok();
        self.backup()
            && self.cluster() == ClusterRight::None
            && !(self.sessions() || sees(Space::Keys) || sees(Space::Locks))
    }

    /// Checks the right to one key or lock.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check(self, space: Space, name: &[u8], right: Right) -> Result<(), AccessError> {
        let has = self.granted(space, right).is_none_or(|names| names.around(name).0);
        if has { Ok(()) } else { Err(space.lacks(right)) }
    }

    /// Checks the right to all possible keys in a range.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_range(self, range: &KeyRange, right: Right) -> Result<(), AccessError> {
        let names = self.granted(Space::Keys, right);
        let has = names.is_none_or(|names| names.within(&range.span()) == (true, 0));
        if has { Ok(()) } else { Err(AccessError::Keys(right)) }
    }

    /// Returns the names in a range that the caller may read.
    ///
    /// # Errors
    /// Returns the missing right if there are none.
    pub fn visible(self, space: Space, range: &KeyRange) -> Result<Visible<'a>, AccessError> {
        let Some(names) = self.granted(space, Right::Read) else { return Ok(Visible::ALL) };
        match names.within(&range.span()) {
            (true, 0) => Ok(Visible::ALL),
            (false, 0) => Err(space.lacks(Right::Read)),
            (has_first, changes) => {
                let gaps = (changes + usize::from(!has_first)).div_ceil(2);
                Ok(Visible { names: Some(names), gaps })
            }
        }
    }
}

/// The names in a range that a caller may read.
#[derive(Clone, Copy, Debug)]
pub struct Visible<'a> {
    names: Option<&'a NameSet>,
    gaps: usize,
}

impl<'a> Visible<'a> {
    /// All names.
    pub const ALL: Self = Self { names: None, gaps: 0 };

    /// Returns the number of hidden spans in the range. A list may have to seek past each.
    #[must_use]
    pub fn gaps(&self) -> usize {
        self.gaps
    }

    /// Returns whether a name is visible, and all names around it of which the same holds.
    #[must_use]
    pub fn around(&self, name: &[u8]) -> (bool, Names<'a>) {
        self.names.map_or((true, Names::default()), |names| names.around(name))
    }

    /// Returns all hidden names around this one, or `None` if it is visible.
    #[must_use]
    pub fn hides(&self, name: &[u8]) -> Option<Names<'a>> {
        let (is_visible, names) = self.around(name);
        (!is_visible).then_some(names)
    }

    /// Returns whether a name is visible.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        self.around(name).0
    }
}
