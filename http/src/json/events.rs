//! Events of sessions and of servers.

use crate::machine::Decoded;
use copycat_api::events::{
    AcquiredEvent, Batch, Event, FeedEvent, GoneEvent, LostEvent, MachineEvent, PutEvent,
    ResyncEvent,
};
use copycat_api::text;
use copycat_protocol::{sessions, store};
use copycat_server::node::ClusterEvent;
use std::borrow::Cow;

fn event<'a>(event: &'a Decoded<store::Event>) -> Event<'a> {
    let event = match event {
        Decoded::Keys(event) => event,
        Decoded::Other(event) => {
            return Event::Machine(MachineEvent { event: Cow::Borrowed(event) });
        }
    };
    let gone = |watch: u64, key: &'a [u8], version: u64| {
        let (key, key_encoding) = text::key(key);
        GoneEvent { watch, key, key_encoding, version }
    };
    match event {
        store::Event::Put { watch, key, value, content_type, version, created } => {
            let (key, key_encoding) = text::key(key);
            let (value, encoding) = value.as_ref().map(|value| text::text(value)).unzip();
            let watch = *watch;
            let version = *version;
            let created = *created;
            Event::Put(PutEvent {
                watch,
                key,
                key_encoding,
                version,
                created,
                value,
                encoding,
                content_type: content_type.as_str().into(),
            })
        }
        store::Event::Delete { watch, key, version } => Event::Delete(gone(*watch, key, *version)),
        store::Event::Expire { watch, key, version } => Event::Expire(gone(*watch, key, *version)),
        store::Event::Resync { watch } => Event::Resync(ResyncEvent { watch: *watch }),
        store::Event::LockAcquired { lock, token, mode } => {
            let (lock, lock_encoding) = text::key(lock);
            Event::LockAcquired(AcquiredEvent {
                lock,
                lock_encoding,
                token: *token,
                mode: (*mode).into(),
            })
        }
        store::Event::LockLost { lock, token } => {
            let (lock, lock_encoding) = text::key(lock);
            Event::LockLost(LostEvent {
                lock,
                lock_encoding,
                token: Some(*token).filter(|&token| token != 0),
            })
        }
    }
}

/// Describes the events of a session at one index.
pub(crate) fn batch(batch: &sessions::Batch<Decoded<store::Event>>) -> Batch<'_> {
    Batch {
        index: batch.index,
        previous: batch.previous,
        events: batch.events.iter().map(event).collect(),
    }
}

/// Describes an event of a server or of the cluster.
pub(crate) fn feed_event(event: &ClusterEvent) -> FeedEvent<'_> {
    FeedEvent {
        id: event.id,
        time_ms: event.time_ms,
        kind: event.kind.into(),
        term: event.term,
        member: event.member,
        voter: event.voter,
        role: event.role.map(Into::into),
        member_type: event.member_type.map(Into::into),
        status: event.status.map(Into::into),
        reason: event.reason.as_deref().map(Into::into),
    }
}
