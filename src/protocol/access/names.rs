//! Sets of keys or of the names of locks, as rules describe them.

use crate::ranges::Span;
use std::sync::Arc;

/// All names between two bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Names<'a> {
    /// The first name.
    pub first: &'a [u8],
    /// The first name behind them, if there is one.
    pub behind: Option<&'a [u8]>,
}

/// A set of names. It has those from its first bound to the second, from the third to the fourth,
/// and so on.
///
/// Invariant: the bounds rise. So no span is empty, and no two touch each other.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NameSet(Vec<Arc<[u8]>>);

impl NameSet {
    /// Creates a set of steps in order. Each says whether the names from there on belong to it.
    /// Steps at the same name must agree.
    pub(super) fn of_steps<'a>(steps: impl Iterator<Item = (&'a Arc<[u8]>, bool)>) -> Self {
        let mut was_in = false;
        let changes = steps.filter(|&(_, is_in)| std::mem::replace(&mut was_in, is_in) != is_in);
        Self(changes.map(|(name, _)| name.clone()).collect())
    }

    /// Returns the names that any of these sets has.
    pub(super) fn union<'a>(sets: impl Iterator<Item = &'a Self>) -> Self {
        let mut bounds: Vec<_> =
            sets.flat_map(|set| set.0.iter().zip([1, -1].into_iter().cycle())).collect();
        bounds.sort_by_key(|&(name, _)| name);
        let mut depth = 0;
        Self::of_steps(bounds.chunk_by(|a, b| a.0 == b.0).map(|same| {
            depth += same.iter().map(|(_, change)| change).sum::<i32>();
            (same[0].0, depth > 0)
        }))
    }

    /// Returns the number of bounds that are not above a name.
    fn through(&self, name: &[u8]) -> usize {
        self.0.partition_point(|bound| **bound <= *name)
    }

    /// Returns whether the set has a name, and all names around it of which the same holds.
    pub(super) fn around(&self, name: &[u8]) -> (bool, Names<'_>) {
        let next = self.through(name);
        let first = self.0[..next].last().map_or(&[][..], |bound| bound);
        (next % 2 == 1, Names { first, behind: self.0.get(next).map(|bound| &**bound) })
    }

    /// Returns whether the set has the first name of a span, and how often that changes in it.
    pub(super) fn within(&self, span: &Span) -> (bool, usize) {
        let next = self.through(&span.first);
        (next % 2 == 1, self.0[next..].partition_point(|bound| span.contains(bound)))
    }
}
