//! The clusters at a target, and the restores that have led from one to the next. There is no I/O.
//!
//! A restored cluster *continues* the cluster that was the newest of its source's line, unless that
//! has saved anything since. Then both have run, as in a drill, and the line has forked.

use super::chain::Chain;
use super::name::{Name, Restoration, Source};
use std::collections::BTreeMap;

/// The time after its successor began for which a cluster's files stay, in milliseconds.
const KEPT_MS: u64 = 7 * 24 * 3600 * 1000;

/// The clusters at a target.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Those that have backups. Each has all of them, and the pieces from the last one on.
    pub tails: BTreeMap<u128, Chain>,
    /// The beginnings of those that were restored.
    pub restorations: BTreeMap<u128, Restoration>,
}

impl Timeline {
    fn end(&self, cluster: u128) -> Option<Name> {
        let Chain { backups, pieces } = self.tails.get(&cluster)?;
        backups.last().copied().max(pieces.last().map(|piece| piece.end))
    }

    /// Returns the cluster that this one continues.
    fn continued(&self, cluster: u128) -> Option<u128> {
        let last = self.restorations.get(&cluster)?.predecessor?;
        (self.end(last.cluster) <= Some(last)).then_some(last.cluster)
    }

    /// Returns a cluster after all that it continues.
    #[must_use]
    pub fn line_to(&self, cluster: u128) -> Vec<u128> {
        let back = std::iter::successors(Some(cluster), |&later| self.continued(later));
        // Made-up names could form a circle.
        let mut line = Vec::from_iter(back.take(self.restorations.len() + 1));
        line.reverse();
        line
    }

    /// Returns the clusters with backups that no other one with backups continues.
    #[must_use]
    pub fn heads(&self) -> Vec<u128> {
        let is_continued = |cluster: &u128| {
            self.tails
                .keys()
                .any(|other| other != cluster && self.line_to(*other).contains(cluster))
        };
        self.tails.keys().copied().filter(|cluster| !is_continued(cluster)).collect()
    }

    /// Returns the newest cluster of a cluster's line, unless that has forked since.
    #[must_use]
    pub fn head_of(&self, cluster: u128) -> Option<u128> {
        let mut heads = self.heads();
        heads.retain(|&head| self.line_to(head).contains(&cluster));
        heads.pop().filter(|_| heads.is_empty())
    }

    /// Returns the record of a restored cluster that begins to save here.
    pub(super) fn restoration(&self, first: Name, source: Source) -> Restoration {
        let predecessor = self.end(self.head_of(source.cluster).unwrap_or(source.cluster));
        Restoration { cluster: first.cluster, time_ms: first.time_ms, source, predecessor }
    }

    /// Returns whether a cluster of another line has come from this one, or the reverse.
    fn has_forked(&self, line: &[u128]) -> bool {
        self.restorations.values().any(|restored| {
            let is_inside = line.contains(&restored.cluster);
            restored.predecessor.is_some_and(|before| match is_inside {
                true => !line.contains(&before.cluster),
                false => {
                    line.contains(&before.cluster) && self.tails.contains_key(&restored.cluster)
                }
            })
        })
    }

    /// Returns the earlier clusters whose files may go, since a cluster has a good backup. Its last
    /// two backups must both be late enough, so that a step of a clock deletes nothing.
    pub(super) fn outlived(&self, cluster: u128) -> Vec<u128> {
        let line = self.line_to(cluster);
        let now_ms = match self.tails.get(&cluster).map(|tail| &tail.backups[..]) {
            Some([.., previous, last]) if !self.has_forked(&line) => {
                previous.time_ms.min(last.time_ms)
            }
            _ => return Vec::new(),
        };
        let has_passed = |successor| now_ms >= self.restorations[successor].time_ms + KEPT_MS;
        let outlived = line.array_windows().filter(|[_, successor]| has_passed(successor));
        outlived.map(|&[earlier, _]| earlier).filter(|it| self.tails.contains_key(it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Timeline {
        fn back_up(&mut self, cluster: u128, time_ms: u64) {
            let name = Name { cluster, index: time_ms, time_ms };
            self.tails.entry(cluster).or_default().backups.push(name);
        }

        fn restore(&mut self, from: u128, cluster: u128, time_ms: u64) {
            let first = Name { cluster, index: time_ms, time_ms };
            let restored = self.restoration(first, Source { cluster: from, index: 1 });
            assert_eq!(Restoration::parse(&restored.to_string()), Some(restored));
            self.restorations.insert(cluster, restored);
            self.back_up(cluster, time_ms);
        }
    }

    fn restored_twice() -> Timeline {
        let mut target = Timeline::default();
        target.back_up(9, 10);
        target.restore(9, 5, 20);
        target.restore(9, 7, 30);
        target
    }

    #[test]
    fn second_restore_of_a_source_continues_the_first() {
        let mut target = restored_twice();
        assert_eq!((target.heads(), target.line_to(7)), (vec![7], vec![9, 5, 7]));
        target.back_up(1, 40);
        assert_eq!((target.heads(), target.head_of(9)), (vec![1, 7], Some(7)));
    }

    #[test]
    fn predecessors_go_a_week_after_their_successors_began() {
        let mut target = restored_twice();
        for (time_ms, outlived) in [(25, vec![]), (30, vec![9]), (31, vec![9, 5])] {
            target.back_up(7, KEPT_MS + time_ms);
            assert_eq!(target.outlived(7), outlived);
        }
        target.tails.remove(&5);
        assert_eq!((target.heads(), target.outlived(7)), (vec![7], vec![9]));
    }

    #[test]
    fn cluster_that_goes_on_beside_its_successor_forks_the_line() {
        let mut target = restored_twice();
        for cluster in [5, 7] {
            [1, 2].into_iter().for_each(|n| target.back_up(cluster, 2 * KEPT_MS + n));
        }
        assert_eq!((target.heads(), target.head_of(9)), (vec![5, 7], Some(5)));
        assert_eq!([5, 7].map(|cluster| target.outlived(cluster)), [[], []]);
    }
}
