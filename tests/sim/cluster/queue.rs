//! The events of a simulation, in the order of their time.

use std::collections::BTreeMap;

/// The place of an event in a [`Queue`]: its time in microseconds, and its number.
pub type Ticket = (u64, u64);

/// Future events. Those with the same time keep the order in which they were added.
pub struct Queue<E> {
    events: BTreeMap<Ticket, Box<E>>,
    added: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { events: BTreeMap::new(), added: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds an event.
    pub fn push(&mut self, time: u64, event: E) -> Ticket {
        self.added += 1;
        self.events.insert((time, self.added), Box::new(event));
        (time, self.added)
    }

    /// Removes an event, unless it was taken already.
    pub fn cancel(&mut self, ticket: Ticket) {
        self.events.remove(&ticket);
    }

    /// Takes the next event and its time, unless that is after `end`.
    pub fn pop(&mut self, end: u64) -> Option<(u64, E)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= end)?;
        Some((first.key().0, *first.remove()))
    }
}
