//! The order in which answers and events reach the program.
//!
//! # Invariants
//! - Operations complete in the order of their submission.
//! - A command's answer comes after all events at lower indexes and before those at its own. A
//!   query's answer comes after all events published in the state it read, except those of commands
//!   submitted after it: they follow the answers of their commands.
//! - Events arrive once each, in order, without gaps: each batch names the one before.
//! - A query never completes with a state older than anything completed or delivered before it: it
//!   is sent again.
//!
//! An event is held back while an operation is in progress that was sent before the event arrived:
//! the event may be that command's own. Operations that were sent later, or never, hold nothing
//! back.

use super::super::Error;
use super::Answered;
use crate::engine::Index;
use crate::engine::sessions::Batch;
use std::collections::{BTreeSet, VecDeque};

/// An operation's position in the order of submission, from 0.
pub type Ordinal = u64;

#[derive(Debug)]
struct Slot<P> {
    payload: P,
    command: bool,
    answer: Option<Result<Answered, Error>>,
}

/// A batch that was received but not delivered.
#[derive(Debug)]
struct Held {
    batch: Batch,
    /// Operations sent before the batch arrived have a lower ordinal.
    until: Ordinal,
}

/// The next step of the order.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    /// This operation is complete.
    Complete(Ordinal, Result<Answered, Error>),
    /// Hand these events to the program.
    Deliver(Batch),
    /// The answer to this query is too old: send it again.
    Again(Ordinal),
}

/// A batch does not follow the previous one: events are missing or repeated.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Gap;

#[derive(Debug)]
pub(crate) struct Order<P> {
    slots: VecDeque<Slot<P>>,
    /// The ordinal of the first slot.
    first: Ordinal,
    /// Operations that were sent and not answered: a server may be executing them.
    commands: BTreeSet<Ordinal>,
    queries: BTreeSet<Ordinal>,
    /// Every operation that was ever sent has a lower ordinal.
    sent: Ordinal,
    batches: VecDeque<Held>,
    /// The session's last received batch, or 0 if there is none.
    received: Index,
    /// The last batch received in any session.
    heard: Index,
    /// The highest index completed or delivered.
    completed: Index,
    /// The highest index seen.
    seen: Index,
}

impl<P> Default for Order<P> {
    fn default() -> Self {
        Self {
            slots: VecDeque::new(),
            first: 0,
            commands: BTreeSet::new(),
            queries: BTreeSet::new(),
            sent: 0,
            batches: VecDeque::new(),
            received: 0,
            heard: 0,
            completed: 0,
            seen: 0,
        }
    }
}

impl<P> Order<P> {
    pub(crate) fn push(&mut self, command: bool, payload: P) -> Ordinal {
        self.slots.push_back(Slot { payload, command, answer: None });
        self.first + self.slots.len() as Ordinal - 1
    }

    /// Returns the number of incomplete operations.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    fn slot(&mut self, ordinal: Ordinal) -> Option<&mut Slot<P>> {
        let at = usize::try_from(ordinal.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(at)
    }

    /// Returns the payload with this ordinal, if the operation is incomplete.
    pub(crate) fn get_mut(&mut self, ordinal: Ordinal) -> Option<&mut P> {
        self.slot(ordinal).map(|slot| &mut slot.payload)
    }

    /// Marks an operation as sent: from now on it may have an effect or an answer.
    pub(crate) fn sent(&mut self, ordinal: Ordinal) {
        let Some(command) = self.slot(ordinal).map(|slot| slot.command) else { return };
        if command {
            self.commands.insert(ordinal)
        } else {
            self.queries.insert(ordinal)
        };
        self.sent = self.sent.max(ordinal + 1);
    }

    /// Marks an operation as not sent: it has no effect until it is sent again.
    pub(crate) fn unsent(&mut self, ordinal: Ordinal) {
        self.commands.remove(&ordinal);
        self.queries.remove(&ordinal);
    }

    pub(crate) fn answer(&mut self, ordinal: Ordinal, answer: Result<Answered, Error>) {
        let Some(slot) = self.slot(ordinal) else { return };
        if slot.answer.is_some() {
            return;
        }
        let index = answer.as_ref().map_or(0, |answered| answered.index);
        slot.answer = Some(answer);
        self.unsent(ordinal);
        self.seen = self.seen.max(index);
    }

    /// Adds received events.
    pub(crate) fn events(&mut self, batches: Vec<Batch>) -> Result<(), Gap> {
        for batch in batches {
            // The chain skips batches that were replaced by a summary, even if they have arrived.
            if batch.previous > self.received || batch.index <= self.received {
                return Err(Gap);
            }
            self.received = batch.index;
            self.heard = batch.index;
            self.seen = self.seen.max(batch.index);
            self.batches.push_back(Held { batch, until: self.sent });
        }
        Ok(())
    }

    /// Returns the index of the last received batch, or 0 if there is none.
    pub(crate) fn received(&self) -> Index {
        self.received
    }

    /// Returns the highest index seen. A query must be answered from a state at or above it.
    pub(crate) fn seen(&self) -> Index {
        self.seen
    }

    /// Returns true if the first answer waits for announced events that have not arrived.
    pub(crate) fn lacks_events(&self) -> bool {
        let front = self.slots.front().and_then(|slot| slot.answer.as_ref());
        matches!(front, Some(Ok(answered))
            if answered.event_index.is_some_and(|index| index > self.heard))
    }

    /// Ends the session: no more of its events will arrive.
    pub(crate) fn end_session(&mut self) {
        for slot in &mut self.slots {
            if let Some(Ok(answered)) = &mut slot.answer {
                answered.event_index = answered.event_index.map(|index| index.min(self.heard));
            }
        }
        self.received = 0;
    }

    /// Delivers the first batch if its index is below `limit` and no answered command comes before
    /// it.
    fn deliver(&mut self, limit: Index) -> Option<Next> {
        let index =
            self.batches.front().map(|held| held.batch.index).filter(|&index| index < limit)?;
        let commands = self.slots.iter().filter(|slot| slot.command);
        let first = commands.filter_map(|slot| slot.answer.as_ref()?.as_ref().ok()).next();
        if first.is_some_and(|answered| answered.index <= index) {
            return None;
        }
        let Held { batch, .. } = self.batches.pop_front()?;
        self.completed = self.completed.max(batch.index);
        Some(Next::Deliver(batch))
    }

    /// Returns true if the first batch may belong to a command in progress. With `queries`, also
    /// returns true if a query is in progress that may not have seen it.
    fn is_held(&self, queries: bool) -> bool {
        let Some(held) = self.batches.front() else { return false };
        let before =
            |sent: &BTreeSet<Ordinal>| sent.first().is_some_and(|&ordinal| ordinal < held.until);
        before(&self.commands) || queries && before(&self.queries)
    }

    /// Returns the next step, if it is known.
    pub(crate) fn next(&mut self) -> Option<Next> {
        let Some(Slot { answer: Some(answer), command, .. }) = self.slots.front() else {
            return if self.is_held(true) { None } else { self.deliver(Index::MAX) };
        };
        if let Ok(Answered { index, event_index, .. }) = answer {
            let index = *index;
            let event_index = event_index.unwrap_or(0);
            let command = *command;
            if event_index > self.heard {
                return None;
            }
            if !command && index < self.completed {
                self.slots.front_mut()?.answer = None;
                return Some(Next::Again(self.first));
            }
            if self.batches.front().is_some_and(|held| held.batch.index <= event_index) {
                // Some of the events that a query has seen may belong to a command submitted after
                // it.
                if !command && self.is_held(false) {
                    return None;
                }
                if let Some(next) = self.deliver(event_index + 1) {
                    return Some(next);
                }
            }
            self.completed = self.completed.max(index);
        }
        let ordinal = self.first;
        self.first += 1;
        let answer = self.slots.pop_front()?.answer?;
        Some(Next::Complete(ordinal, answer))
    }
}
