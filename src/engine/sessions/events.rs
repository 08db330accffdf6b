//! The event queue of a session. Events are kept until they are acknowledged.

use super::event_sharing::{Queued, Tails};
use super::published::Published;
use super::queue_sizes::Depth;
use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::entries::Limits;
use copycat_protocol::sessions::Batch;
use std::collections::VecDeque;
use std::sync::Arc;

/// The capacity of a queue that is kept while the queue is empty, in batches.
const SPARE: usize = 64;

/// A [`Batch`] in a queue.
#[derive(Clone, Debug)]
struct Link {
    index: Index,
    previous: Index,
    events: Queued,
}

/// The event queue of a session.
///
/// Invariant: `acknowledged <= last`, and `queue` contains exactly the events above `acknowledged`,
/// without those that the state machine has withdrawn. `depth` is their size.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    /// Pointers, because the queues of all watchers of a key double at the same entry.
    queue: VecDeque<Arc<Link>>,
    last: Index,
    acknowledged: Index,
    depth: Depth,
    /// The index at which events were last withdrawn. No snapshot contains it.
    withdrawn: Index,
}

impl Events {
    /// Returns the index of the last batch, or 0 if there was none.
    pub(crate) fn last(&self) -> Index {
        self.last
    }

    pub(crate) fn acknowledged(&self) -> Index {
        self.acknowledged
    }

    /// Returns the events that are not acknowledged.
    pub(super) fn all(&self) -> impl Iterator<Item = Vec<u8>> {
        self.queue.iter().flat_map(|link| link.events.copies())
    }

    /// Writes the queue into a snapshot.
    pub(super) fn save(&self, to: &mut Encoder) {
        to.put(&(self.last, self.acknowledged));
        to.put_all(self.behind(0, usize::MAX).iter());
    }

    pub(super) fn load(from: &mut Decoder<'_>, tails: &mut Tails) -> Result<Self, DecodeError> {
        let (last, acknowledged) = from.take()?;
        let mut events = Self { last, acknowledged, ..Self::default() };
        for _ in 0..from.take::<u64>()? {
            let batch: Batch = from.take()?;
            let queued = Queued::new(batch.events.iter().map(Vec::as_slice), tails);
            events.add(batch.index, batch.previous, queued);
        }
        Ok(events)
    }

    /// Returns the number of unacknowledged events.
    pub(crate) fn queued(&self) -> u64 {
        self.depth.events
    }

    pub(super) fn depth(&self) -> Depth {
        self.depth
    }

    /// Returns whether there are events that came after the last withdrawal.
    pub(super) fn has_grown(&self) -> bool {
        self.queue.back().is_some_and(|link| link.index > self.withdrawn)
    }

    /// Returns whether a batch of `events`, with `bytes` in total, keeps the queue within its
    /// limits.
    pub(super) fn fit(&self, events: u64, bytes: u64, limits: Limits) -> bool {
        self.queued() + events <= limits.events && self.depth.bytes + bytes <= limits.event_bytes
    }

    /// Adds a batch. Returns false, and adds nothing, if the queue would exceed its limits.
    pub(super) fn push(
        &mut self,
        index: Index,
        events: &Published,
        limits: Limits,
        tails: &mut Tails,
    ) -> bool {
        assert!(index > self.last, "events at {index} behind those at {}", self.last);
        let (count, bytes) = events.counted();
        if !self.fit(count, bytes, limits) {
            return false;
        }
        self.last = index;
        self.add(index, self.end(), Queued::new(events.iter(), tails));
        true
    }

    /// Returns the index that the next batch refers to.
    fn end(&self) -> Index {
        self.queue.back().map_or(self.acknowledged, |link| link.index)
    }

    fn add(&mut self, index: Index, previous: Index, events: Option<Queued>) {
        let Some(events) = events else { return };
        let added = events.depth();
        self.depth.events += added.events;
        self.depth.bytes += added.bytes;
        self.queue.push_back(Arc::new(Link { index, previous, events }));
    }

    /// Removes events, and the batches that are left empty, by the entry at `at`. The chain leads
    /// through the others.
    pub(super) fn withdraw(&mut self, at: Index, mut unwanted: impl FnMut(&[u8]) -> bool) {
        self.depth = Depth::default();
        self.withdrawn = at;
        for link in std::mem::take(&mut self.queue) {
            self.add(link.index, self.end(), link.events.without(&mut unwanted));
        }
    }

    /// Drops all batches up to this index. Events that do not exist yet cannot be acknowledged.
    pub(super) fn acknowledge(&mut self, through: Index) {
        self.acknowledged = self.acknowledged.max(through.min(self.last));
        self.drop_through(self.acknowledged);
    }

    fn drop_through(&mut self, index: Index) {
        while let Some(link) = self.queue.pop_front_if(|link| link.index <= index) {
            let dropped = link.events.depth();
            self.depth.events -= dropped.events;
            self.depth.bytes -= dropped.bytes;
        }
        if self.queue.is_empty() {
            self.queue.shrink_to(SPARE);
        }
    }

    /// Returns the batches after an index, up to `bytes` in total but at least one.
    pub(super) fn behind(&self, after: Index, bytes: usize) -> Vec<Batch> {
        let first = self.queue.partition_point(|link| link.index <= after);
        let mut left = bytes as u64;
        let mut found = Vec::new();
        for link in self.queue.range(first..) {
            let size = link.events.depth().bytes;
            if !found.is_empty() && size > left {
                break;
            }
            left = left.saturating_sub(size);
            let events = link.events.copies().collect();
            found.push(Batch { index: link.index, previous: link.previous, events });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const LIMITS: Limits = Limits { events: 999, event_bytes: 9999 };

    fn reloaded(queue: &Events, tails: &mut Tails) -> Events {
        let mut saved = Encoder::default();
        queue.save(&mut saved);
        Events::load(&mut Decoder::new(&saved.finish()), tails).expect("it was saved")
    }

    #[test]
    fn sessions_share_the_tails_of_events_and_equal_lists_of_them() {
        let mut tails = Tails::default();
        let published = [(1, 2), (2, 2), (3, 3), (4, 1)].map(|(session, count)| {
            let events = (0..count).map(|byte| [vec![0, session], vec![byte; 1000]].concat());
            let mut queue = Events::default();
            assert!(queue.push(5, &events.collect(), LIMITS, &mut tails));
            queue
        });
        let mut tails = Tails::default();
        let loaded = published.each_ref().map(|queue| reloaded(queue, &mut tails));
        for mut queues in [published, loaded] {
            queues[1].withdraw(6, |_| false);
            let all = queues.each_ref().map(|queue| queue.queue[0].events.addresses());
            assert_eq!(all.map(|(list, _)| list == all[0].0), [true, true, false, false]);
            assert!(all.iter().all(|(_, tail)| *tail == all[0].1));
        }
    }

    #[test]
    fn batch_of_one_event_takes_64_bytes_with_its_reference_counts() {
        assert!(size_of::<Link>() <= 48);
    }

    /// Few events, around the size of a head, so that lists often begin alike.
    fn event() -> impl Strategy<Value = Vec<u8>> {
        (0..3_u8, 0..4_usize)
            .prop_map(|(first, size)| (first..).take([0, 15, 16, 17][size]).collect())
    }

    proptest! {
        #[test]
        fn queue_agrees_with_a_list_of_batches(steps in vec((0..7, vec(event(), 1..4)), 1..40)) {
            let (mut queue, mut tails) = (Events::default(), Tails::default());
            let mut model: Vec<Batch> = Vec::new();
            for (index, (step, events)) in (1..).zip(steps) {
                match step {
                    0 => {
                        queue.acknowledge(index / 2);
                        model.retain(|batch| batch.index > index / 2);
                    }
                    1 => {
                        queue.withdraw(index, |event| events.iter().any(|it| it == event));
                        let mut previous = queue.acknowledged();
                        model.retain_mut(|batch| {
                            batch.events.retain(|event| !events.contains(event));
                            !batch.events.is_empty()
                        });
                        for batch in &mut model {
                            batch.previous = std::mem::replace(&mut previous, batch.index);
                        }
                    }
                    2 => queue = reloaded(&queue, &mut tails),
                    _ => {
                        let published = events.iter().cloned().collect();
                        prop_assert!(queue.push(index, &published, LIMITS, &mut tails));
                        let previous = model.last().map_or(queue.acknowledged(), |it| it.index);
                        model.push(Batch { index, previous, events });
                    }
                }
                let events = model.iter().map(|batch| batch.events.len() as u64).sum();
                let bytes = model.iter().map(Batch::bytes).sum();
                prop_assert_eq!(queue.depth(), Depth { events, bytes });
                prop_assert_eq!(&queue.behind(0, usize::MAX), &model);
            }
        }
    }
}
