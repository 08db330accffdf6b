//! The age of a member's changes and the time of its leader, from samples of its state. There are
//! no clocks or I/O.

use crate::backup_schedule::note::Millis;
use crate::engine::Index;
use crate::engine::machine::Executor;
use crate::store::{Store, shipping};
use std::collections::VecDeque;

/// The number of samples that stay although a target has their changes. This member's may not.
const LEAST: usize = 64;
/// The number of samples from which the last one takes in all later changes.
const MOST: usize = 1024;

/// A look at a member's state. Its times are the leader's, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    applied: Index,
    time_ms: u64,
    changed: Index,
    /// The highest index that any target has.
    saved: Index,
    /// The time of the first change after that, if the history has it.
    unsaved_since_ms: Option<u64>,
}

impl Sample {
    pub(super) fn of(state: &Executor<Store>, saved: Index) -> Self {
        Self {
            applied: state.applied(),
            time_ms: shipping::leader_time(state),
            changed: shipping::changed(state),
            saved,
            unsaved_since_ms: shipping::time_after(state, saved),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The index of the last change at each sample, with the time of the first change that it adds.
    changes: VecDeque<(Index, Millis)>,
    /// The index after which those have the time of every change.
    complete_after: Index,
    /// The last sample, and the time at which its entry was first seen.
    last: Option<(Sample, Millis)>,
}

impl Unsaved {
    pub(super) fn note(&mut self, now: Millis, sample @ Sample { changed, saved, .. }: Sample) {
        if self.last.is_none() {
            self.complete_after = changed;
        }
        let same = self.last.filter(|(last, _)| last.applied == sample.applied);
        self.last = Some((sample, same.map_or(now, |(_, seen)| seen)));
        while self.changes.len() > LEAST
            && let Some((dropped, _)) = self.changes.pop_front_if(|it| it.0 <= saved)
        {
            self.complete_after = dropped;
        }
        let is_full = self.changes.len() >= MOST;
        match self.changes.back_mut() {
            Some(last) if last.0 >= changed || is_full => last.0 = last.0.max(changed),
            _ => self.changes.push_back((changed, now)),
        }
    }

    /// Returns the present by the leader's clock, and never a time before the last sample's entry.
    /// It dates the files, so that no follower's clock matters.
    pub(super) fn leader_time(&self, now: Millis) -> Option<u64> {
        let (sample, seen) = self.last?;
        Some(sample.time_ms.saturating_add_signed(now - seen))
    }

    /// Returns the time for which this member has seen a change after an index, if there is one.
    pub(super) fn age(&self, now: Millis, after: Index) -> Option<Millis> {
        self.changes.get(self.changes.partition_point(|it| it.0 <= after)).map(|it| now - it.1)
    }

    /// Returns the age in milliseconds of the first change after an index, or 0 if there is none.
    /// Returns `None` if that is from before this member's start, and the history lacks it.
    pub(super) fn loss(&self, now: Millis, saved: Index) -> Option<u64> {
        let (sample, _) = self.last?;
        let Some(seen) = self.age(now, saved) else { return Some(0) };
        let since = sample.unsaved_since_ms.filter(|_| sample.saved == saved);
        let dated = since.zip(self.leader_time(now)).map(|(since, now)| now.saturating_sub(since));
        let is_known = dated.is_some() || saved >= self.complete_after;
        is_known.then(|| seen.unsigned_abs().max(dated.unwrap_or(0)).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_from_before_a_restart_is_dated_by_the_history_or_unknown() {
        for (unsaved_since_ms, loss) in [(Some(31_000), Some(73_000)), (None, None)] {
            let mut unsaved = Unsaved::default();
            assert_eq!(unsaved.loss(0, 5), None);
            let sample =
                Sample { applied: 9, time_ms: 100_000, changed: 8, saved: 5, unsaved_since_ms };
            [0, 3000].into_iter().for_each(|now| unsaved.note(now, sample));
            assert_eq!([5, 8].map(|saved| unsaved.loss(4000, saved)), [loss, Some(0)]);
        }
    }
}
