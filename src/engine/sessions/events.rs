//! The event queue of a session. Events are kept until they are acknowledged.

use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::entries::Limits;
use copycat_protocol::sessions::Batch;
use std::collections::VecDeque;
use std::sync::Arc;

/// The event queue of a session.
///
/// Invariant: `acknowledged <= last`, and `batches` contains exactly the batches above
/// `acknowledged`, without the events that the state machine has withdrawn.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    /// Shared, so that freezing a session for a snapshot is cheap.
    batches: VecDeque<Arc<Batch>>,
    last: Index,
    acknowledged: Index,
    queued: u64,
    bytes: u64,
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
        to.put_all(self.batches.iter().map(AsRef::as_ref));
    }

    pub(super) fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (last, acknowledged) = from.take()?;
        let batches: VecDeque<Arc<Batch>> = from.take_all(Arc::new)?;
        let queued = batches.iter().map(|batch| batch.events.len() as u64).sum();
        let bytes = batches.iter().map(|batch| batch.bytes()).sum();
        Ok(Self { batches, last, acknowledged, queued, bytes })
    }

    /// Returns the number of unacknowledged events.
    pub(crate) fn queued(&self) -> u64 {
        self.queued
    }

    /// Returns whether a batch of `events`, with `bytes` in total, keeps the queue within its
    /// limits.
    pub(super) fn fit(&self, events: u64, bytes: u64, limits: Limits) -> bool {
        self.queued + events <= limits.events && self.bytes + bytes <= limits.event_bytes
    }

    /// Adds a batch. Returns false, and adds nothing, if the queue would exceed its limits.
    /// `exempt` is the number and size of those of the events that do not count.
    pub(super) fn push(
        &mut self,
        index: Index,
        events: Vec<Vec<u8>>,
        exempt: (u64, u64),
        limits: Limits,
    ) -> bool {
        assert!(index > self.last, "events at {index} behind those at {}", self.last);
        let previous = self.batches.back().map_or(self.acknowledged, |batch| batch.index);
        let batch = Batch { index, previous, events };
        let (events, bytes) = (batch.events.len() as u64, batch.bytes());
        if !self.fit(events - exempt.0, bytes - exempt.1, limits) {
            return false;
        }
        (self.queued, self.bytes, self.last) = (self.queued + events, self.bytes + bytes, index);
        self.batches.push_back(Arc::new(batch));
        true
    }

    /// Removes events, and the batches that are left empty. The chain leads through the others.
    pub(super) fn withdraw(&mut self, mut unwanted: impl FnMut(&[u8]) -> bool) {
        let mut previous = self.acknowledged;
        (self.queued, self.bytes) = (0, 0);
        for batch in std::mem::take(&mut self.batches) {
            let events: Vec<_> = batch.events.iter().filter(|e| !unwanted(e)).cloned().collect();
            if !events.is_empty() {
                let batch = Batch { index: batch.index, previous, events };
                self.queued += batch.events.len() as u64;
                self.bytes += batch.bytes();
                previous = batch.index;
                self.batches.push_back(Arc::new(batch));
            }
        }
    }

    /// Drops all batches up to this index. Events that do not exist yet cannot be acknowledged.
    pub(super) fn acknowledge(&mut self, through: Index) {
        self.acknowledged = self.acknowledged.max(through.min(self.last));
        while let Some(batch) = self.batches.front()
            && batch.index <= self.acknowledged
        {
            self.queued -= batch.events.len() as u64;
            self.bytes -= batch.bytes();
            self.batches.pop_front();
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn trim(&mut self, most: usize) {
        while self.batches.len() > most {
            if let Some(batch) = self.batches.pop_front() {
                self.queued -= batch.events.len() as u64;
                self.bytes -= batch.bytes();
            }
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn forget_queued(&mut self) {
        (self.queued, self.bytes) = (0, 0);
        self.batches.clear();
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn forget_last(&mut self) {
        if self.batches.is_empty() {
            (self.last, self.acknowledged) = (0, 0);
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn break_pointer(&mut self) {
        if let Some(batch) = self.batches.back_mut()
            && batch.previous != 0
        {
            let batch = Arc::make_mut(batch);
            batch.previous = batch.index - 1;
        }
    }

    /// Returns the batches after an index, up to `bytes` in total but at least one.
    pub(super) fn behind(&self, after: Index, bytes: usize) -> Vec<Batch> {
        let first = self.batches.partition_point(|batch| batch.index <= after);
        let mut left = bytes as u64;
        let mut found = Vec::new();
        for batch in self.batches.range(first..) {
            let size = batch.bytes();
            if !found.is_empty() && size > left {
                break;
            }
            left = left.saturating_sub(size);
            found.push(Batch::clone(batch));
        }
        found
    }
}
