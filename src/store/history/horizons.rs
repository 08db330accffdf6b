//! The replaced values that are in the history, and that a caller does not get.
//!
//! Each key has a *horizon* for each caller: the values that were gone by that index are hidden.
//! It is the index of a [compact of that key](super::erasure). For a token that may not write the
//! key, it is at least the index at which the token was created.

use super::History;
use crate::KeyRange;
use copycat_engine::Index;
use copycat_protocol::access::{Right, Rights, Space, Visible};
use copycat_protocol::ranges::Span;
use copycat_protocol::store::etcd::Operation;

/// The values that a read takes from the history.
#[derive(Clone, Copy)]
pub(crate) enum NeededValues {
    /// The values that the keys had at its index.
    State,
    /// The values that were put after it.
    Puts,
    /// Both, as a watch with previous values does.
    Both,
}

/// A history as one caller sees it.
#[derive(Clone, Copy)]
pub(crate) struct Horizons<'a> {
    history: &'a History,
    rights: Rights<'a>,
    /// The highest horizon of the keys that the caller may only read.
    of_reader: Index,
}

impl History {
    pub(crate) fn horizons<'a>(&'a self, rights: Rights<'a>) -> Horizons<'a> {
        let of_reader = if self.is_guarded { rights.latest_past_begins() } else { 0 };
        Horizons { history: self, rights, of_reader }
    }
}

impl Horizons<'_> {
    pub(super) fn of(&self, key: &[u8]) -> Index {
        let only_reads = || self.rights.check(Space::Keys, key, Right::Write).is_err();
        let erased = self.history.erasures.of(key);
        match self.of_reader > erased && only_reads() {
            true => self.rights.past_begins(key).max(erased),
            false => erased,
        }
    }

    /// Returns whether the change at a position is hidden. The put that was current at the horizon
    /// is not.
    pub(super) fn hides_change(&self, at: usize) -> bool {
        let log = self.history.log();
        let change = &self.history.log()[at];
        let horizon = self.of(change.key());
        change.index <= horizon
            && (change.after.is_none() || log.last_through(change.key(), horizon) != Some(at))
    }

    /// Returns the horizon of a key, if a read from an index on needs a value that is hidden.
    pub(super) fn hides_key(&self, key: &[u8], from: Index, needs: NeededValues) -> Option<Index> {
        let log = self.history.log();
        let horizon = Some(self.of(key)).filter(|&horizon| horizon > from)?;
        let last = log.last_through(key, horizon).filter(|&at| log[at].index > from)?;
        let first = log.rewind(last, log.position_after(from));
        let of_state = log[first].before.is_some();
        // Of two changes in a row, one is a put.
        let of_puts =
            first != last && (log[first].after.is_some() || log.previous(last) != Some(first));
        let is_hidden = match needs {
            NeededValues::State => of_state,
            NeededValues::Puts => of_puts,
            NeededValues::Both => of_state || of_puts,
        };
        is_hidden.then_some(horizon)
    }

    /// Does the same for the visible keys in a span, and returns the highest such horizon.
    pub(crate) fn hides(
        &self,
        span: &Span,
        visible: &Visible<'_>,
        from: Index,
        needs: NeededValues,
    ) -> Option<Index> {
        let hides = |key: &[u8]| visible.has(key).then(|| self.hides_key(key, from, needs))?;
        let erased = self.history.erasures.within(span, from).filter_map(hides).max();
        let of_reader = (from < self.of_reader).then(|| {
            let changes = self.history.log().next_changes(span, from);
            changes
                .filter(|change| change.index <= self.of_reader)
                .find_map(|change| hides(change.key()))
        });
        erased.max(of_reader.flatten())
    }

    /// Works like [`hides`](Self::hides) for the state of a range.
    pub(super) fn hides_state(
        &self,
        range: &KeyRange,
        at: Index,
        visible: &Visible<'_>,
    ) -> Option<Index> {
        self.hides(&range.span(), visible, at, NeededValues::State)
    }
}

impl History {
    /// Returns the highest horizon that a past read in an operation of the etcd API comes before.
    pub(crate) fn hides_revision(&self, root: &Operation, rights: Rights<'_>) -> Option<Index> {
        let horizons = self.horizons(rights);
        let mut found = None;
        root.visit(&mut |operation| {
            if let Operation::Range(read) = operation
                && let Ok(at @ 1..) = Index::try_from(read.revision)
                && at >= self.replicated_revisions().lost
            {
                found = found.max(horizons.hides_state(&read.keys.range(), at, &Visible::ALL));
            }
        });
        found
    }
}
