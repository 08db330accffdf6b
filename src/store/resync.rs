//! Full queues of events. The writes of others must not end a session, so the events of its watches
//! give way to one [`Event::Resync`] per watch. Events of locks stay. Each of those follows a
//! request of the session itself, so only they can still fill the queue.

use super::removed::Local;
use super::{Context, Event, Part, SessionId};
#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use copycat_engine::planted_here;
use copycat_protocol::limited;
use imbl::OrdMap;
use std::collections::BTreeSet;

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
