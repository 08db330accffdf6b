//! The building of a log from a snapshot. One sort finds the neighbours of all changes, where each
//! push would search the tree.

use super::{BLOCK, ChangeLog, LastChange, LinkedEntry};
use crate::ChangeKind;
use crate::history::entry::HistoryEntry;
use crate::history::recent::chunks::Chunks;
use crate::keys::tree::{RecordTree, Tree};
use copycat_engine::machine::SnapshotReader;

/// The number of keys that cost less to compare than to split by their next bytes.
const FEW: usize = 8;

/// Sorts positions by their keys and then by themselves. The first number of each is scratch space
/// for eight bytes of its key, so that most comparisons follow no pointer.
fn sort(all: &mut [(u64, usize)], keys: &[&[u8]]) {
    let mut open = vec![(all, 0)];
    while let Some((some, depth)) = open.pop() {
        let mut goes_on = false;
        for (head, at) in &mut *some {
            let rest = keys[*at].get(depth..).unwrap_or_default();
            let filled = || std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
            *head = u64::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(filled));
            goes_on |= rest.len() > 8;
        }
        some.sort_unstable();
        for same in some.chunk_by_mut(|(head, _), (next_head, _)| head == next_head) {
            if goes_on && same.len() > FEW {
                open.push((same, depth + 8));
            } else {
                same.sort_unstable_by_key(|&(_, at)| (keys[at], at));
            }
        }
    }
}

/// Changes that lack their new records and their links.
#[derive(Default)]
pub(in crate::history) struct Unlinked<'a> {
    changes: Chunks<LinkedEntry>,
    keys: Vec<&'a [u8]>,
}

impl<'a> Unlinked<'a> {
    pub(in crate::history) fn push(&mut self, key: &'a [u8], change: HistoryEntry) {
        self.keys.push(key);
        self.changes.push(LinkedEntry { change, previous: 0, far: 0 });
    }

    /// Gives each change the next replaced record of its key, or else the `live` one. Returns the
    /// log and the growth of the data, or `None` if there is no such record.
    pub(in crate::history) fn link(
        self,
        live: &RecordTree,
        reader: &SnapshotReader<'_>,
    ) -> Option<(ChangeLog, i64)> {
        let Self { mut changes, keys } = self;
        let mut order = Vec::from_iter((0..keys.len()).map(|at| (0, at)));
        sort(&mut order, &keys);
        let mut latest = Vec::new();
        let mut growth = 0;
        for same in
            order.chunk_by(|&(head, a), &(next_head, b)| head == next_head && keys[a] == keys[b])
        {
            let mut previous = 0;
            let mut far = 0;
            let mut created_or_removed = 0;
            for (position, &(_, at)) in same.iter().enumerate() {
                let after = match (changes[at].change.kind, same.get(position + 1)) {
                    (ChangeKind::Created | ChangeKind::Replaced, Some(&(_, next))) => {
                        Some(changes[next].change.before.clone()?)
                    }
                    (ChangeKind::Created | ChangeKind::Replaced, None) => {
                        Some(live.get(keys[at])?.clone())
                    }
                    _ => None,
                };
                let number = at as u64 + 1;
                let linked = &mut changes[at];
                if previous / BLOCK != number / BLOCK {
                    far = previous;
                }
                if linked.change.before.is_some() != after.is_some() {
                    created_or_removed = number;
                }
                linked.change.after = after;
                linked.previous = previous;
                linked.far = far;
                previous = number;
                growth += linked.change.growth();
            }
            let &(_, last) = same.last()?;
            let record = changes[last].change.record().clone();
            latest.push(LastChange { record, stamps: [previous, created_or_removed] });
        }
        let keys = Tree::of_sorted(latest, reader);
        Some((ChangeLog { changes, keys, ..ChangeLog::default() }, growth))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn positions_are_sorted_by_key(parts in vec((0..20_usize, vec(0..2_u8, 0..4)), 0..300)) {
            let keys: Vec<_> =
                parts.into_iter().map(|(n, end)| [vec![0; n], end].concat()).collect();
            let keys: Vec<_> = keys.iter().map(Vec::as_slice).collect();
            let mut order: Vec<_> = (0..keys.len()).map(|at| (0, at)).collect();
            super::sort(&mut order, &keys);
            prop_assert!(order.is_sorted_by_key(|&(_, at)| (keys[at], at)));
        }
    }
}
