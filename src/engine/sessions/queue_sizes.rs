//! The sizes of all event queues. They tell the longest one, and the sum, without a walk over the
//! sessions.

use std::collections::BTreeMap;

/// The approximate memory of a queued event beside its bytes.
const OVERHEAD: u64 = 64;

/// The size of an event queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// The number of events.
    pub events: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

impl Depth {
    /// Returns the memory that the queue takes if it shares nothing, in bytes.
    #[must_use]
    pub fn weight(self) -> u64 {
        self.bytes + self.events * OVERHEAD
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct QueueSizes {
    /// The number of sessions for each length of an event queue, except 0.
    lengths: BTreeMap<u64, usize>,
    pub(super) weight: u64,
}

impl QueueSizes {
    /// Records that a queue has changed its size.
    pub(super) fn change(&mut self, from: Depth, to: Depth) {
        self.weight = (self.weight + to.weight()).saturating_sub(from.weight());
        let from = from.events;
        let to = to.events;
        if from == to {
            return;
        }
        if let Some(sessions) = self.lengths.get_mut(&from) {
            *sessions -= 1;
            if *sessions == 0 {
                self.lengths.remove(&from);
            }
        }
        if to > 0 {
            *self.lengths.entry(to).or_default() += 1;
        }
    }

    /// Returns the length of the longest queue.
    pub(super) fn longest(&self) -> u64 {
        self.lengths.last_key_value().map_or(0, |(&length, _)| length)
    }
}

#[cfg(test)]
mod tests {
    use super::{Depth, QueueSizes};

    #[test]
    fn longest_queue_and_sum_are_known_after_each_change() {
        let (mut depths, mut sum) = (QueueSizes::default(), 0);
        let depth = |events| Depth { events, bytes: events * 36 };
        for (from, to, longest) in
            [(0, 3, 3), (0, 7, 7), (0, 7, 7), (7, 0, 7), (7, 2, 3), (3, 0, 2), (2, 0, 0)]
        {
            depths.change(depth(from), depth(to));
            sum = sum + to - from;
            assert_eq!((depths.longest(), depths.weight), (longest, sum * 100), "{from} to {to}");
        }
        assert!(depths.lengths.is_empty());
    }
}
