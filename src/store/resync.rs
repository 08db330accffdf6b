//! Full queues of events. The writes of others must not end a session, so the events of its watches
//! give way to one [`Event::Resync`] per watch. Events of locks stay. Each of those follows a
//! request of the session itself, so only they can still fill the queue.
//!
//! The queues of all sessions together have a bound, too. The leader keeps it by
//! [`Command::Resync`].

use super::removed::Local;
use super::{Command, Context, Event, Output, Part, SessionId, Store};
use copycat_engine::machine::Upkeep;
#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use copycat_engine::planted_here;
use copycat_protocol::limited;
use imbl::OrdMap;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The weight in bytes of the queues after which a command takes no further one. They take a few
/// milliseconds.
const COMMAND_WEIGHT: u64 = 2 << 20;
/// The maximum size of a session's id in a command, in bytes.
const ID_BYTES: u64 = 16;

pub(super) type Parts = OrdMap<SessionId, Part>;

/// Returns the watch of an encoded event, without decoding its key and value.
fn watch_of(event: &[u8]) -> Option<u64> {
    match limited::take::<(u32, u64)>(event) {
        Ok(((0 | 1 | 2 | 5, watch), _)) => Some(watch),
        _ => None,
    }
}

/// An index, and the watches that get a resync at it. That covers their later events of the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Resyncs(Local<(u64, BTreeSet<u64>)>);

impl Resyncs {
    /// Sends an event of a watch, or of a lock if `watch` is `None`.
    pub(super) fn send(
        &mut self,
        parts: &Parts,
        (session, watch): (SessionId, Option<u64>),
        event: impl FnOnce() -> Event,
        context: &mut Context<Event>,
    ) {
        let Some(part) = parts.get(&session).filter(|part| part.resyncs) else {
            return context.publish_with(session, event);
        };
        let Local((index, covered)) = &mut self.0;
        if *index != context.index() {
            *index = context.index();
            covered.clear();
        }
        if !context.is_open(session) || watch.is_some_and(|watch| covered.contains(&watch)) {
            return;
        }
        let event = event();
        if context.try_publish(session, &event) {
            return;
        }
        if planted_here!(context, FullQueueEnds) {
            return context.publish(session, event);
        }
        if planted_here!(context, ResyncForgotten) {
            return;
        }
        let of_locks = watch.filter(|_| planted_here!(context, ResyncDropsLocks));
        let subject = |event: &[u8]| watch_of(event).or(of_locks);
        context.condense(session, watch, subject, |watch| {
            covered.insert(watch);
            part.watches.contains_key(&watch).then_some(Event::Resync { watch })
        });
        if watch.is_none() {
            context.publish(session, event);
        }
    }
}

impl Store {
    /// Returns the commands that condense the largest queues, if all queues together are above
    /// their bound. They free a quarter of it, so that they are not needed again at once.
    pub(super) fn wanted_resyncs(&self, upkeep: &Upkeep<'_>) -> Vec<Command> {
        if upkeep.sessions.queued_weight() <= upkeep.event_bytes {
            return Vec::new();
        }
        let resyncs = |session| self.parts.get(&session).is_some_and(|part| part.resyncs);
        let queues = upkeep.sessions.grown_queues().filter(|&(session, _)| resyncs(session));
        let mut queues: Vec<_> = queues.map(|(session, depth)| (depth.weight(), session)).collect();
        // The other queues cannot be condensed, and are no reason to take these.
        let mut left: u64 = queues.iter().map(|(weight, _)| weight).sum();
        if left <= upkeep.event_bytes {
            return Vec::new();
        }
        queues.sort_unstable_by_key(|&queue| Reverse(queue));
        let (mut commands, mut taken) = (Vec::new(), 0);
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
            (left, taken) = (left - weight, taken + weight);
        }
        commands
    }

    /// Replaces the events of these sessions' watches.
    pub(super) fn resync(&self, sessions: &[SessionId], context: &mut Context<Event>) -> Output {
        let tells = !planted_here!(context, UpkeepWithoutResync);
        for &session in sessions {
            let Some(part) = self.parts.get(&session).filter(|part| part.resyncs) else { continue };
            // Events of removed watches stay. Nothing would take their place, and a client may wait
            // for the last of them.
            let subject = |event: &[u8]| watch_of(event).filter(|it| part.watches.contains_key(it));
            context
                .condense(session, None, subject, |watch| tells.then_some(Event::Resync { watch }));
        }
        Output::Done
    }
}

#[cfg(test)]
mod tests {
    use super::{Event, watch_of};
    use crate::{LockMode, encode_operation};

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
