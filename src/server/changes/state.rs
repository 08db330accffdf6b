//! The state of the change feed. It has no clock and no task.
//!
//! # Invariants
//! - `window` has all changes above `floor` and up to `position`.
//! - A subscription is in `ranges`, or else in `matched` or in its subscriber's `changed`. While it
//!   is in `ranges`, no key of it has changed up to `position` since it was put there.

use super::ranges::{Name, Ranges};
use crate::engine::Index;
use crate::store::{Journal, Window};
use copycat_protocol::ranges::Span;
use copycat_protocol::store::etcd::Notice;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

/// The number of steps that it takes to move a change into the window, or out of it.
const MOVE: usize = 8;
/// A batch counts as at most this fraction of the window, so that the next write does not push a
/// huge delete out before its watchers have read it.
const BATCH_SHARE: u64 = 4;

/// The changes that follow those of the batch before.
pub(super) struct Batch {
    /// `None` if it is not known which keys have changed.
    pub(super) journal: Option<Journal>,
    /// False if the journal only names keys.
    pub(super) is_readable: bool,
    pub(super) through: Index,
    /// A revision that the store had reached by then.
    pub(super) revision: i64,
}

/// A batch in the window.
struct Size {
    through: Index,
    /// The sum of all sizes before it.
    before: u64,
    memory: u64,
}

impl Batch {
    fn memory(&self) -> u64 {
        self.journal.as_ref().map_or(0, Journal::memory)
    }
}

#[derive(Default)]
struct Subscriber {
    spans: BTreeMap<u64, Arc<Span>>,
    changed: Vec<(u64, Index)>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) position: Index,
    revision: i64,
    /// The size of the window in bytes.
    pub(super) limit: u64,
    /// The memory in bytes that the changes may really take: in the store, in the backlog, and in
    /// the window. Subscribers read larger writes from the history.
    pub(super) most_memory: u64,
    window: Window,
    floor: Index,
    sizes: VecDeque<Size>,
    passed: u64,
    /// The memory of the batches in the window.
    memory: u64,
    /// The value of `passed` when the last subscriber left. A stream has none between two pages.
    left_at: Option<u64>,
    backlog: VecDeque<Batch>,
    /// True if the first batch of the backlog is partly matched.
    is_amid: bool,
    ranges: Ranges,
    /// The subscriptions that this batch concerns, each with an index before its first change.
    matched: Vec<(Name, Index)>,
    subscribers: HashMap<u64, Subscriber>,
    /// The subscribers that have news and were not woken yet.
    pub(super) due: VecDeque<u64>,
}

impl State {
    pub(super) fn has_subscribers(&self) -> bool {
        !self.subscribers.is_empty()
    }

    /// Returns whether anybody may want to read further changes.
    pub(super) fn is_in_use(&self) -> bool {
        self.has_subscribers() || self.left_at.is_some_and(|at| self.passed <= at + self.limit)
    }

    /// Returns the index after which the next batch begins.
    pub(super) fn reach(&self) -> Index {
        self.backlog.back().map_or(self.position, |last| last.through)
    }

    /// Returns the window, if it has all changes after an index.
    pub(super) fn window(&self, after: Index) -> Option<&Window> {
        (after >= self.floor).then_some(&self.window)
    }

    pub(super) fn join(&mut self, subscriber: u64) {
        self.subscribers.insert(subscriber, Subscriber::default());
    }

    pub(super) fn leave(&mut self, subscriber: u64) {
        for (id, span) in self.subscribers.remove(&subscriber).unwrap_or_default().spans {
            self.ranges.remove(&span, (subscriber, id));
        }
        self.left_at = Some(self.passed);
    }

    pub(super) fn follow(&mut self, name: Name, span: Span) {
        if let Some(subscriber) = self.subscribers.get_mut(&name.0) {
            subscriber.spans.insert(name.1, span.into());
            self.arm(name);
        }
    }

    pub(super) fn unfollow(&mut self, name: Name) {
        if let Some(span) =
            self.subscribers.get_mut(&name.0).and_then(|it| it.spans.remove(&name.1))
        {
            self.ranges.remove(&span, name);
        }
    }

    fn arm(&mut self, name: Name) {
        match self.subscribers.get(&name.0).and_then(|it| it.spans.get(&name.1)) {
            // The part of the batch that is done may have concerned it.
            Some(_) if self.is_amid => self.matched.push((name, self.position)),
            Some(span) => self.ranges.insert(span, name),
            None => {}
        }
    }

    /// Returns the news for a subscriber.
    pub(super) fn take(&mut self, subscriber: u64) -> Notice {
        let changed =
            self.subscribers.get_mut(&subscriber).map(|it| std::mem::take(&mut it.changed));
        let changed = changed.unwrap_or_default();
        changed.iter().for_each(|&(id, _)| self.arm((subscriber, id)));
        Notice { position: self.position, revision: self.revision, changed }
    }

    fn size(&self, batch: &Batch) -> u64 {
        batch.journal.as_ref().map_or(0, Journal::bytes).min(self.limit / BATCH_SHARE)
    }

    /// Adds a batch. If matching has fallen far behind, subscribers read the history instead.
    pub(super) fn push(&mut self, mut batch: Batch) {
        let memory: u64 = self.backlog.iter().chain([&batch]).map(Batch::memory).sum();
        if self.backlog.iter().map(|it| self.size(it)).sum::<u64>() > self.limit
            || memory > self.most_memory
        {
            self.backlog.clear();
            batch.journal = None;
        }
        self.backlog.push_back(batch);
    }

    /// Does about so many steps of matching and of trimming. Returns whether work is left.
    pub(super) fn work(&mut self, steps: usize) -> bool {
        let mut left = steps;
        while let Some(mut batch) = self.backlog.pop_front() {
            while let Some(journal) = &mut batch.journal
                && let Some((key, index)) = journal.first()
                && left > 0
            {
                let examined = self.ranges.take(key, |name| self.matched.push((name, index - 1)));
                self.window.take_from(journal);
                left = left.saturating_sub(MOVE + examined);
                self.is_amid = true;
            }
            if batch.journal.as_ref().is_some_and(|it| it.first().is_some()) {
                self.backlog.push_front(batch);
                break;
            }
            self.finish(&batch);
        }
        (0..=steps / MOVE).all(|_| self.window.drop_through(self.floor)) || !self.backlog.is_empty()
    }

    fn finish(&mut self, batch: &Batch) {
        if batch.journal.is_none() {
            let position = self.position;
            self.matched.extend(self.ranges.take_all().map(|name| (name, position)));
        }
        if batch.journal.is_none() || !batch.is_readable {
            self.floor = batch.through;
            self.sizes.clear();
            self.memory = 0;
        } else if let size @ 1.. = self.size(batch) {
            let memory = batch.memory();
            self.sizes.push_back(Size { through: batch.through, before: self.passed, memory });
            self.memory += memory;
            self.passed += size;
        }
        while let Some(oldest) = self.sizes.pop_front_if(|oldest| {
            self.passed - oldest.before > self.limit || self.memory > self.most_memory
        }) {
            self.floor = oldest.through;
            self.memory -= oldest.memory;
        }
        self.position = batch.through;
        self.is_amid = false;
        self.revision = self.revision.max(batch.revision);
        for ((number, id), quiet) in self.matched.drain(..) {
            if let Some(subscriber) = self.subscribers.get_mut(&number) {
                self.due.extend(subscriber.changed.is_empty().then_some(number));
                subscriber.changed.push((id, quiet));
            }
        }
    }
}
