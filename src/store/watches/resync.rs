//! Full queues of events. The writes of others must not end a session, so the events of its watches
//! give way to one [`Event::Resync`] per watch. Events of locks stay. Each of those follows a
//! request of the session itself, so only they can still fill the queue.
//!
//! The queues of all sessions together have a bound, too. The leader keeps it by
//! [`Command::Resync`]. That comes too late for one entry that changes many keys of many watchers.
//! So the leader logs [`Command::BoundEvents`] as soon as there are many watches.

use super::{BySession, Watches};
use crate::local::Local;
use crate::{Command, Event, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, Upkeep};
use copycat_protocol::bounded_decoder;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The weight in bytes of the queues after which a command takes no further one. They take a few
/// milliseconds.
const COMMAND_WEIGHT: u64 = 2 << 20;
/// The maximum size of a session's id in a command, in bytes.
const ID_BYTES: u64 = 16;
/// The bytes that an event counts beside its own. Part of the replicated state.
const EVENT_BYTES: u64 = 64;
/// The weight in bytes of a queue that is full of short events, with the default settings.
const FULL_QUEUE: u64 = 1 << 20;

/// Returns the watch of an encoded event, without decoding its key and value.
fn watch_of(event: &[u8]) -> Option<u64> {
    match bounded_decoder::take::<(u32, u64)>(event) {
        Ok(((0 | 1 | 2 | 5, watch), _)) => Some(watch),
        _ => None,
    }
}

/// The events of one entry for sessions that have subscribed.
#[derive(Clone, Debug, Default)]
struct EntryEvents {
    index: u64,
    events: u64,
    /// The watches that get a resync, which covers their later events of this entry.
    covered: BTreeSet<u64>,
    /// The first watch of each key or prefix whose watches are all covered.
    finished: BTreeSet<u64>,
}

impl EntryEvents {
    /// Starts again if the index is that of another entry.
    fn at(&mut self, index: u64) -> &mut Self {
        if self.index != index {
            *self = Self { index, ..Self::default() };
        }
        self
    }
}

/// The state that decides between an event and a resync.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Resyncs {
    /// See [`Command::BoundEvents`].
    pub(super) bound: Option<u64>,
    sent: Local<EntryEvents>,
}

impl Resyncs {
    /// Returns whether all watches of a key or prefix get a resync at this index. A yes is
    /// remembered, so that further keys cost nothing for each watch.
    pub(super) fn cover(&mut self, mut watches: impl Iterator<Item = u64>, at: u64) -> bool {
        let EntryEvents { index, covered, finished, .. } = &mut *self.sent;
        let Some(first) = watches.next() else { return false };
        if *index != at || !covered.contains(&first) {
            return false;
        }
        if !finished.contains(&first) && watches.all(|other| covered.contains(&other)) {
            finished.insert(first);
        }
        finished.contains(&first)
    }

    /// Returns those watches of a key or prefix that get no resync at this index.
    pub(super) fn uncovered(
        &self,
        watches: impl Iterator<Item = (SessionId, u64)>,
        at: u64,
    ) -> impl Iterator<Item = (SessionId, u64)> {
        let EntryEvents { index, covered, finished, .. } = &*self.sent;
        watches
            .take_while(move |(_, watch)| *index != at || !finished.contains(watch))
            .filter(move |(_, watch)| *index != at || !covered.contains(watch))
    }

    /// Returns whether further events, with `bytes` in total, keep the entry within its bound.
    pub(super) fn fits(&mut self, events: u64, bytes: u64, context: &Context<Event>) -> bool {
        let events = self.sent.at(context.index()).events + events;
        self.bound.is_none_or(|bound| context.event_bytes() + bytes + events * EVENT_BYTES < bound)
    }

    /// Counts events that a subscribed session got without [`send`](Self::send).
    pub(super) fn count(&mut self, events: u64, at: u64) {
        self.sent.at(at).events += events;
    }

    /// Must be called when a watch is added.
    pub(super) fn note_watch(&mut self) {
        self.sent.finished.clear();
    }

    /// Sends an event of a watch, or of a lock if `watch` is `None`.
    pub(super) fn send(
        &mut self,
        by_session: &BySession,
        session: SessionId,
        watch: Option<u64>,
        event: impl FnOnce() -> Event,
        context: &mut Context<Event>,
    ) {
        let Some(own) = by_session.get(&session).filter(|own| own.resyncs) else {
            return context.publish_with(session, event);
        };
        let EntryEvents { events, covered, .. } = self.sent.at(context.index());
        if watch.is_some_and(|watch| covered.contains(&watch)) || !context.is_open(session) {
            return;
        }
        let event = event();
        let weight = context.event_bytes() + *events * EVENT_BYTES;
        let fits = watch.is_none() || self.bound.is_none_or(|bound| weight < bound);
        if fits && context.try_publish(session, &event) {
            *events += 1;
            return;
        }
        context.condense(session, watch, watch_of, |watch| {
            covered.insert(watch);
            own.watches.contains_key(&watch).then_some(Event::Resync { watch })
        });
        if watch.is_none() {
            context.publish(session, event);
        }
    }
}

impl Watches {
    /// Returns the command that bounds the events of an entry, once the watches could pass that.
    pub(crate) fn wanted_bound(&self, upkeep: &Upkeep<'_>) -> Option<Command> {
        let bytes = upkeep.event_bytes;
        let is_wanted = self.resyncs.bound != Some(bytes) && self.exceed(bytes / FULL_QUEUE);
        is_wanted.then_some(Command::BoundEvents { bytes })
    }

    /// Returns the commands that condense the largest queues, if all queues together are above
    /// their bound. They free a quarter of it, so that they are not needed again at once.
    pub(crate) fn wanted_resyncs(&self, upkeep: &Upkeep<'_>) -> Vec<Command> {
        if upkeep.sessions.queued_weight() <= upkeep.event_bytes {
            return Vec::new();
        }
        let resyncs = |session| self.by_session.get(&session).is_some_and(|own| own.resyncs);
        let queues = upkeep.sessions.grown_queues().filter(|&(session, _)| resyncs(session));
        let mut queues: Vec<_> = queues.map(|(session, depth)| (depth.weight(), session)).collect();
        // The other queues cannot be condensed, and are no reason to take these.
        let mut left: u64 = queues.iter().map(|(weight, _)| weight).sum();
        if left <= upkeep.event_bytes {
            return Vec::new();
        }
        queues.sort_unstable_by_key(|&queue| Reverse(queue));
        let mut commands = Vec::new();
        let mut taken = 0;
        for (weight, session) in queues {
            if left <= upkeep.event_bytes / 4 * 3 {
                break;
            }
            match commands.last_mut() {
                Some(Command::Resync { sessions })
                    if taken < COMMAND_WEIGHT
                        && (sessions.len() as u64) < upkeep.largest_command / ID_BYTES =>
                {
                    sessions.push(session);
                }
                _ => {
                    commands.push(Command::Resync { sessions: vec![session] });
                    taken = 0;
                }
            }
            left -= weight;
            taken += weight;
        }
        commands
    }

    /// Replaces the events of these sessions' watches.
    pub(crate) fn resync(&self, sessions: &[SessionId], context: &mut Context<Event>) -> Output {
        for &session in sessions {
            let Some(own) = self.by_session.get(&session).filter(|own| own.resyncs) else {
                continue;
            };
            // Events of removed watches stay. Nothing would take their place, and a client may wait
            // for the last of them.
            let subject =
                |event: &[u8]| watch_of(event).filter(|watch| own.watches.contains_key(watch));
            context.condense(session, None, subject, |watch| Some(Event::Resync { watch }));
        }
        Output::UpkeepDone
    }
}

#[cfg(test)]
mod tests {
    use super::{Event, watch_of};
    use crate::LockMode;
    use copycat_engine::machine::encode_operation;

    #[test]
    fn watch_is_found_in_the_bytes_of_each_event() {
        let (watch, version, token, key) = (300, 1, 2, || b"k".to_vec());
        let (value, content_type, created) = (None, String::new(), true);
        for (event, expected) in [
            (Event::Put { watch, key: key(), value, content_type, version, created }, Some(watch)),
            (Event::Delete { watch, key: key(), version }, Some(watch)),
            (Event::Expire { watch, key: key(), version }, Some(watch)),
            (Event::Resync { watch }, Some(watch)),
            (Event::LockAcquired { lock: key(), token, mode: LockMode::Shared }, None),
            (Event::LockLost { lock: key(), token }, None),
        ] {
            assert_eq!(watch_of(&encode_operation(&event)), expected, "{event:?}");
        }
    }
}
