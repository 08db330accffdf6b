//! Events of sessions and of servers.

use super::locks::Mode;
use super::text::{self, Encoding};
use crate::backend::{self, ClusterEvent, Told};
use serde::Serialize;
use serde_json::Value;
use std::borrow::Cow;
use utoipa::ToSchema;

/// An event of a session.
#[derive(Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Event<'a> {
    /// A key was set.
    Put(PutEvent<'a>),
    /// A key was deleted.
    Delete(GoneEvent<'a>),
    /// A key expired.
    Expire(GoneEvent<'a>),
    /// The session acquired a lock that it was queued for.
    LockAcquired(AcquiredEvent<'a>),
    /// The session lost a lock, or its place in the lock's queue.
    LockLost(LostEvent<'a>),
    /// Events of a watch were left out, because the session's queue was full. Read its keys again,
    /// at the index of this batch or later.
    Resync(ResyncEvent),
    /// An event of a state machine other than that of keys and locks.
    Machine(MachineEvent<'a>),
}

/// Event that stands for other events of a watch.
#[derive(Serialize, ToSchema)]
pub(crate) struct ResyncEvent {
    watch: u64,
}

/// An event that a state machine published.
#[derive(Serialize, ToSchema)]
pub(crate) struct MachineEvent<'a> {
    /// The event in the state machine's own JSON.
    #[schema(value_type = Object)]
    event: &'a Value,
}

/// Event of a key that was set.
#[derive(Serialize, ToSchema)]
pub(crate) struct PutEvent<'a> {
    /// The watch that caused the event.
    watch: u64,
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The key's new version.
    version: u64,
    /// True if the key did not exist before.
    created: bool,
    /// The value. Left out if the watch asked for no values, and once the events of this index, of
    /// all sessions together, have more than 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    encoding: Option<Encoding>,
    content_type: &'a str,
}

/// Event of a key that was deleted or expired.
#[derive(Serialize, ToSchema)]
pub(crate) struct GoneEvent<'a> {
    /// The watch that caused the event.
    watch: u64,
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The version that the key had.
    version: u64,
}

/// Event of a lock that the session was queued for and acquired.
#[derive(Serialize, ToSchema)]
pub(crate) struct AcquiredEvent<'a> {
    lock: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
    token: u64,
    mode: Mode,
}

/// Event of a lock that was taken away from the session.
#[derive(Serialize, ToSchema)]
pub(crate) struct LostEvent<'a> {
    lock: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
    /// The token that is no longer valid. Left out if the session only waited for the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    token: Option<u64>,
}

impl<'a> From<&'a Told<backend::Event>> for Event<'a> {
    fn from(event: &'a Told<backend::Event>) -> Self {
        let event = match event {
            Told::Keys(event) => event,
            Told::Other(event) => return Self::Machine(MachineEvent { event }),
        };
        let gone = |watch: u64, key: &'a [u8], version: u64| {
            let (key, key_encoding) = text::key(key);
            GoneEvent { watch, key, key_encoding, version }
        };
        match event {
            backend::Event::Put { watch, key, value, content_type, version, created } => {
                let (key, key_encoding) = text::key(key);
                let (value, encoding) = value.as_ref().map(|value| text::text(value)).unzip();
                let (watch, version, created) = (*watch, *version, *created);
                Self::Put(PutEvent {
                    watch,
                    key,
                    key_encoding,
                    version,
                    created,
                    value,
                    encoding,
                    content_type,
                })
            }
            backend::Event::Delete { watch, key, version } => {
                Self::Delete(gone(*watch, key, *version))
            }
            backend::Event::Expire { watch, key, version } => {
                Self::Expire(gone(*watch, key, *version))
            }
            backend::Event::Resync { watch } => Self::Resync(ResyncEvent { watch: *watch }),
            backend::Event::LockAcquired { lock, token, mode } => {
                let (lock, lock_encoding) = text::key(lock);
                Self::LockAcquired(AcquiredEvent {
                    lock,
                    lock_encoding,
                    token: *token,
                    mode: (*mode).into(),
                })
            }
            backend::Event::LockLost { lock, token } => {
                let (lock, lock_encoding) = text::key(lock);
                Self::LockLost(LostEvent {
                    lock,
                    lock_encoding,
                    token: Some(*token).filter(|&token| token != 0),
                })
            }
        }
    }
}

/// All events of a session at one index.
#[derive(Serialize, ToSchema)]
pub(crate) struct Batch<'a> {
    index: u64,
    /// The index of the session's previous batch; 0 if there was none. It skips batches that a
    /// `resync` has replaced: only a `previous` above the last index received is a gap.
    previous: u64,
    /// The events, in order.
    events: Vec<Event<'a>>,
}

impl<'a> From<&'a backend::Batch<Told<backend::Event>>> for Batch<'a> {
    fn from(
        backend::Batch { index, previous, events }: &'a backend::Batch<Told<backend::Event>>,
    ) -> Self {
        Self {
            index: *index,
            previous: *previous,
            events: events.iter().map(Event::from).collect(),
        }
    }
}

/// A page of a session's events.
#[derive(Serialize, ToSchema)]
pub(crate) struct Events<'a> {
    /// One batch per index, in order. Empty if the wait timed out.
    pub(crate) batches: Vec<Batch<'a>>,
    /// The index up to which you now have all events. Pass it as the next `after`.
    pub(crate) event_index: u64,
    /// True if the page is full, and further events are already queued.
    pub(crate) more: bool,
    pub(crate) session: u64,
}

/// An event of a server or of the cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct FeedEvent<'a> {
    /// The event's number at this server. Each is one more than the last, but a restarted server
    /// continues at a higher one.
    id: u64,
    /// Time of the event in milliseconds since the Unix epoch, by this server's clock.
    time_ms: u64,
    /// `role`, `leader`, `vote_granted`, `vote_refused`, `poll_granted` and `poll_refused` report
    /// elections; a poll asks whether a vote would be granted, and changes nothing. `transfer`: the
    /// leader hands over to `member`. `join`, `leave`, `type` and `status` report changes of
    /// members. `settings`: settings of the cluster changed; `reason` says which. `disk`: a
    /// member's disk is full, or has room again. Events of this server itself are `removed`,
    /// `snapshot` (a snapshot is durable), `compaction` (a compaction ended), `install` (it
    /// received a peer's snapshot) and `trouble` (something failed in the background, at the cost
    /// of time or space only).
    #[serde(rename = "type")]
    kind: &'static str,
    term: u64,
    /// The member that the event is about.
    member: u64,
    /// The member that granted or refused a vote, for vote and poll events.
    #[schema(required)]
    voter: Option<u64>,
    /// This server's new role, for `role`.
    #[schema(required)]
    role: Option<&'static str>,
    /// The member's new type, for `join` and `type`.
    #[schema(required)]
    member_type: Option<&'static str>,
    /// The member's new status, for `status`.
    #[schema(required)]
    status: Option<&'static str>,
    /// The reason of the event. For `snapshot` and `install`, the entry that the snapshot covers;
    /// for `disk` and `trouble`, a description.
    #[schema(required)]
    reason: Option<&'a str>,
}

impl<'a> From<&'a ClusterEvent> for FeedEvent<'a> {
    fn from(event: &'a ClusterEvent) -> Self {
        Self {
            id: event.id,
            time_ms: event.time_ms,
            kind: event.kind,
            term: event.term,
            member: event.member,
            voter: event.voter,
            role: event.role,
            member_type: event.member_type,
            status: event.status,
            reason: event.reason.as_deref(),
        }
    }
}

/// Response of `GET /v1/cluster/events`.
#[derive(Serialize, ToSchema)]
pub(crate) struct FeedPage<'a> {
    /// The events, in order.
    pub(crate) events: Vec<FeedEvent<'a>>,
    /// The last number assigned so far.
    pub(crate) last: u64,
}
