//! The event queue of a session. Events are kept until they are acknowledged.

use super::depths::Depth;
use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::entries::Limits;
use copycat_protocol::sessions::Batch;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of bytes at the start of an event that are not shared. Sessions often get the same
/// event except for a number near its start, such as that of their watch.
const HEAD: usize = 15;
/// The capacity of a queue that is kept while the queue is empty, in events.
const SPARE: usize = 64;

/// The distinct tails of the events of one entry, or of one snapshot.
#[derive(Debug, Default)]
pub(crate) struct Tails(BTreeSet<Arc<[u8]>>);

impl Tails {
    fn share(&mut self, tail: &[u8]) -> Arc<[u8]> {
        if let Some(known) = self.0.get(tail) {
            return Arc::clone(known);
        }
        let new = Arc::<[u8]>::from(tail);
        self.0.insert(Arc::clone(&new));
        new
    }
}

/// An event, with the indexes of its batch.
#[derive(Clone, Debug)]
struct Queued {
    index: Index,
    previous: Index,
    head: [u8; HEAD],
    head_bytes: u8,
    tail: Arc<[u8]>,
}

impl Queued {
    fn len(&self) -> u64 {
        u64::from(self.head_bytes) + self.tail.len() as u64
    }

    fn to_vec(&self) -> Vec<u8> {
        [&self.head[..usize::from(self.head_bytes)], &self.tail].concat()
    }
}

/// The event queue of a session.
///
/// Invariant: `acknowledged <= last`, and `queue` contains exactly the events above `acknowledged`,
/// without those that the state machine has withdrawn.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    /// Pointers, because the queues of all watchers of a key double at the same entry.
    queue: VecDeque<Arc<Queued>>,
    last: Index,
    acknowledged: Index,
    bytes: u64,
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

    /// Writes the queue into a snapshot.
    pub(super) fn save(&self, to: &mut Encoder) {
        to.put(&(self.last, self.acknowledged));
        to.put_all(self.behind(0, usize::MAX).iter());
    }

    pub(super) fn load(from: &mut Decoder<'_>, tails: &mut Tails) -> Result<Self, DecodeError> {
        let (last, acknowledged) = from.take()?;
        let mut events = Self { last, acknowledged, ..Self::default() };
        for _ in 0..from.take::<u64>()? {
            events.add(&from.take()?, tails);
        }
        Ok(events)
    }

    /// Returns the number of unacknowledged events.
    pub(crate) fn queued(&self) -> u64 {
        self.queue.len() as u64
    }

    pub(super) fn depth(&self) -> Depth {
        Depth { events: self.queued(), bytes: self.bytes }
    }

    /// Returns whether there are events that came after the last withdrawal.
    pub(super) fn has_grown(&self) -> bool {
        self.queue.back().is_some_and(|event| event.index > self.withdrawn)
    }

    /// Returns whether a batch of `events`, with `bytes` in total, keeps the queue within its
    /// limits.
    pub(super) fn fit(&self, events: u64, bytes: u64, limits: Limits) -> bool {
        self.queued() + events <= limits.events && self.bytes + bytes <= limits.event_bytes
    }

    /// Adds a batch. Returns false, and adds nothing, if the queue would exceed its limits.
    /// `exempt` is the number and size of those of the events that do not count.
    pub(super) fn push(
        &mut self,
        index: Index,
        events: Vec<Vec<u8>>,
        exempt: (u64, u64),
        limits: Limits,
        tails: &mut Tails,
    ) -> bool {
        assert!(index > self.last, "events at {index} behind those at {}", self.last);
        let previous = self.queue.back().map_or(self.acknowledged, |event| event.index);
        let batch = Batch { index, previous, events };
        if !self.fit(batch.events.len() as u64 - exempt.0, batch.bytes() - exempt.1, limits) {
            return false;
        }
        self.last = index;
        self.add(&batch, tails);
        true
    }

    fn add(&mut self, batch: &Batch, tails: &mut Tails) {
        for event in &batch.events {
            let head_bytes = u8::try_from(event.len().min(HEAD)).expect("a head is short");
            let ((own, tail), mut head) = (event.split_at(head_bytes.into()), [0; HEAD]);
            head[..own.len()].copy_from_slice(own);
            let (index, previous, tail) = (batch.index, batch.previous, tails.share(tail));
            self.queue.push_back(Arc::new(Queued { index, previous, head, head_bytes, tail }));
        }
        self.bytes += batch.bytes();
    }

    /// Removes events, and the batches that are left empty, by the entry at `at`. The chain leads
    /// through the others.
    pub(super) fn withdraw(&mut self, at: Index, mut unwanted: impl FnMut(&[u8]) -> bool) {
        self.queue.retain(|event| !unwanted(&event.to_vec()));
        self.queue.shrink_to(SPARE);
        let (mut previous, mut index) = (self.acknowledged, self.acknowledged);
        for event in &mut self.queue {
            if event.index != index {
                (previous, index) = (index, event.index);
            }
            Arc::make_mut(event).previous = previous;
        }
        (self.bytes, self.withdrawn) = (self.queue.iter().map(|event| event.len()).sum(), at);
    }

    /// Drops all batches up to this index. Events that do not exist yet cannot be acknowledged.
    pub(super) fn acknowledge(&mut self, through: Index) {
        self.acknowledged = self.acknowledged.max(through.min(self.last));
        self.drop_through(self.acknowledged);
    }

    fn drop_through(&mut self, index: Index) {
        while let Some(event) = self.queue.pop_front_if(|event| event.index <= index) {
            self.bytes -= event.len();
        }
        if self.queue.is_empty() {
            self.queue.shrink_to(SPARE);
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn trim(&mut self, most: usize) {
        if let Some(batch) = self.behind(0, usize::MAX).iter().nth_back(most) {
            self.drop_through(batch.index);
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn forget_queued(&mut self) {
        self.drop_through(Index::MAX);
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn forget_last(&mut self) {
        if self.queue.is_empty() {
            (self.last, self.acknowledged) = (0, 0);
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn break_pointer(&mut self) {
        for event in self.queue.iter_mut().filter(|e| e.index == self.last && e.previous != 0) {
            Arc::make_mut(event).previous = event.index - 1;
        }
    }

    /// Returns the batches after an index, up to `bytes` in total but at least one.
    pub(super) fn behind(&self, after: Index, bytes: usize) -> Vec<Batch> {
        let mut first = self.queue.partition_point(|event| event.index <= after);
        let (mut left, mut found) = (bytes as u64, Vec::new());
        while let Some(&Queued { index, previous, .. }) = self.queue.get(first).map(Arc::as_ref) {
            let events = self.queue.range(first..).take_while(|event| event.index == index);
            let size: u64 = events.clone().map(|event| event.len()).sum();
            if !found.is_empty() && size > left {
                break;
            }
            left = left.saturating_sub(size);
            let events: Vec<_> = events.map(|event| event.to_vec()).collect();
            first += events.len();
            found.push(Batch { index, previous, events });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_share_all_but_the_head_of_an_event() {
        let limits = Limits { events: 9, event_bytes: 9999 };
        let event = |session: u8| [vec![0, session], vec![7; 1000]].concat();
        let (mut tails, mut saved) = (Tails::default(), Encoder::default());
        let published = [1, 2].map(|session| {
            let mut queue = Events::default();
            assert!(queue.push(5, vec![event(session), vec![9]], (0, 0), limits, &mut tails));
            queue.save(&mut saved);
            queue
        });
        let (saved, mut tails) = (saved.finish(), Tails::default());
        let mut from = Decoder::new(&saved);
        let loaded = [1, 2].map(|_| Events::load(&mut from, &mut tails).expect("it was saved"));
        for [one, two] in [published, loaded] {
            assert!(Arc::ptr_eq(&one.queue[0].tail, &two.queue[0].tail));
            let batch = Batch { index: 5, previous: 0, events: vec![event(2), vec![9]] };
            assert_eq!(two.behind(0, 1), [batch]);
            assert_eq!(one.depth(), Depth { events: 2, bytes: 1003 });
        }
    }
}
