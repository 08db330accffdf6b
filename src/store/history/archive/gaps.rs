//! The parts of the key space in which the archive lacks a removal.
//!
//! The archive proves a past state of a range only if it has every key that has gone from there
//! since. It keeps no version with a TTL or a session, and evicts others. Those removals are noted
//! here. When the notes get too many, close neighbours are joined, so that a flood of expiries
//! leaves one gap around itself, and none elsewhere.
//!
//! Invariant: the gaps do not overlap.

use crate::ChangeKind;
use crate::keys::record::Record;
use copycat_engine::Index;
use copycat_protocol::ranges::Span;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The number of gaps that are left when there have been twice as many.
const GAPS: usize = 512;
/// The number of bytes at the beginning of a key that decide where it belongs.
const PREFIX_BYTES: usize = 64;

fn prefix_of(key: &[u8]) -> &[u8] {
    &key[..key.len().min(PREFIX_BYTES)]
}

/// The indexes of the latest removals that are missing somewhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::history) struct MissingRemovals {
    pub(in crate::history) removal: Index,
    /// Only those that an undo of their index would revert: no expiries, and no ephemeral keys.
    pub(in crate::history) delete: Index,
}

impl MissingRemovals {
    fn join(self, other: Self) -> Self {
        Self { removal: self.removal.max(other.removal), delete: self.delete.max(other.delete) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Gap {
    /// The prefix of its last key.
    last: Vec<u8>,
    missing: MissingRemovals,
}

/// Cloning is cheap. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gaps {
    /// Through this index, any removal may be missing.
    floor: Index,
    /// The gaps by the prefixes of their first keys.
    by_first: Arc<BTreeMap<Vec<u8>, Gap>>,
}

impl Gaps {
    /// Creates the notes of an archive that may lack any removal through an index.
    pub(crate) fn through(floor: Index) -> Self {
        Self { floor, ..Self::default() }
    }

    /// Notes that any removal through an index may be missing.
    pub(crate) fn raise_floor(&mut self, index: Index) {
        self.floor = self.floor.max(index);
    }

    /// Notes that the archive lacks a record which a change at an index has ended.
    pub(super) fn note(&mut self, record: &Record, kind: ChangeKind, index: Index) {
        if kind == ChangeKind::Replaced {
            return;
        }
        let is_undoable = kind == ChangeKind::Deleted && record.meta().session == 0;
        let missing =
            MissingRemovals { removal: index, delete: if is_undoable { index } else { 0 } };
        let key = prefix_of(record.key());
        let gaps = Arc::make_mut(&mut self.by_first);
        let mut before = gaps.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        match before.next_back().filter(|(_, gap)| *key <= *gap.last) {
            Some((_, gap)) => gap.missing = gap.missing.join(missing),
            None => {
                gaps.insert(key.into(), Gap { last: key.into(), missing });
            }
        }
        if gaps.len() >= 2 * GAPS {
            self.join_closest();
        }
    }

    /// Joins the neighbours that begin most alike.
    fn join_closest(&mut self) {
        let gaps = Vec::from_iter(std::mem::take(Arc::make_mut(&mut self.by_first)));
        let shared = |at: &usize| {
            let (_, Gap { last: before, .. }) = &gaps[at - 1];
            let (after, _) = &gaps[*at];
            before.iter().zip(after).take_while(|(a, b)| a == b).count()
        };
        let mut starts = Vec::from_iter(1..gaps.len());
        starts.sort_by_cached_key(shared);
        starts.truncate(GAPS - 1);
        starts.sort_unstable();
        let mut joined: Vec<(Vec<u8>, Gap)> = Vec::new();
        for (at, (first, gap)) in gaps.into_iter().enumerate() {
            match joined.last_mut().filter(|_| starts.binary_search(&at).is_err()) {
                Some((_, open)) => *open = Gap { missing: open.missing.join(gap.missing), ..gap },
                None => joined.push((first, gap)),
            }
        }
        self.by_first = Arc::new(joined.into_iter().collect());
    }

    /// Returns upper bounds for what is missing in a span.
    pub(in crate::history) fn within(&self, span: &Span) -> MissingRemovals {
        let overlaps = |(first, gap): &(&Vec<u8>, &Gap)| {
            *gap.last >= *prefix_of(&span.first)
                && span.behind.as_ref().is_none_or(|behind| *first < behind)
        };
        let anywhere = MissingRemovals { removal: self.floor, delete: self.floor };
        self.by_first.iter().filter(overlaps).fold(anywhere, |all, (_, gap)| all.join(gap.missing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyRange;

    #[test]
    fn flood_leaves_no_gap_beside_itself_and_none_of_its_removals_is_forgotten() {
        let (mut gaps, long) = (Gaps::default(), "x".repeat(100));
        let name = |n: u64| {
            format!(
                "{}/{:x}{long}",
                ["a", "shop", "z"][usize::try_from(n % 3).expect("small")],
                n * 7919
            )
        };
        gaps.note(&Record::bare(b"pay/lock", &[]), ChangeKind::Deleted, 1);
        for index in 2..20_000 {
            gaps.note(&Record::bare(name(index).as_bytes(), &[]), ChangeKind::Expired, index);
            assert!(gaps.by_first.len() < 2 * GAPS);
        }
        let within = |prefix: &str| gaps.within(&KeyRange::of_prefix(prefix.into()).span());
        assert_eq!(within("pay/"), MissingRemovals { removal: 1, delete: 1 });
        assert_eq!(within("pay/config/"), MissingRemovals::default());
        assert_eq!(within(""), MissingRemovals { removal: 19_999, delete: 1 });
        assert!((2..20_000).step_by(7).all(|index| within(&name(index)).removal >= index));
    }
}
