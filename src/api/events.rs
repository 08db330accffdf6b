//! Events of sessions and of servers.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::locks::Mode;
use crate::text::Encoding;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use utoipa::ToSchema;

/// An event of a session.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event<'a> {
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
    /// An event of a later release. It is only read.
    #[serde(other, skip_serializing)]
    Other,
}

/// Event that stands for other events of a watch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ResyncEvent {
    pub watch: u64,
}

/// An event that a state machine published.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MachineEvent<'a> {
    /// The event in the state machine's own JSON.
    #[schema(value_type = Object)]
    pub event: Cow<'a, Value>,
}

/// Event of a key that was set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PutEvent<'a> {
    /// The watch that caused the event.
    pub watch: u64,
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The key's new version.
    pub version: u64,
    /// True if the key did not exist before.
    pub created: bool,
    /// The value. Left out if the watch asked for no values, and once the events of this index, of
    /// all sessions together, have more than 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    pub content_type: Cow<'a, str>,
}

/// Event of a key that was deleted or expired.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GoneEvent<'a> {
    /// The watch that caused the event.
    pub watch: u64,
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The version that the key had.
    pub version: u64,
}

/// Event of a lock that the session was queued for and acquired.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AcquiredEvent<'a> {
    pub lock: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
    pub token: u64,
    #[schema(value_type = Mode)]
    pub mode: Name<Mode>,
}

/// Event of a lock that was taken away from the session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LostEvent<'a> {
    pub lock: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
    /// The token that is no longer valid. Left out if the session only waited for the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<u64>,
}

/// All events of a session at one index.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Batch<'a> {
    pub index: u64,
    /// The index of the session's previous batch; 0 if there was none. It skips batches that a
    /// `resync` has replaced: only a `previous` above the last index received is a gap.
    pub previous: u64,
    /// The events, in order.
    pub events: Vec<Event<'a>>,
}

/// A page of a session's events.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Events<'a> {
    /// One batch per index, in order. Empty if the wait timed out.
    pub batches: Vec<Batch<'a>>,
    /// The index up to which you now have all events. Pass it as the next `after`.
    pub event_index: u64,
    /// True if the page is full, and further events are already queued.
    pub more: bool,
    pub session: u64,
}

/// An event of a server or of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FeedEvent<'a> {
    /// The event's number at this server. Each is one more than the last, but a restarted server
    /// continues at a higher one.
    pub id: u64,
    /// Time of the event in milliseconds since the Unix epoch, by this server's clock.
    pub time_ms: u64,
    /// `role`, `leader`, `vote_granted`, `vote_refused`, `poll_granted` and `poll_refused` report
    /// elections; a poll asks whether a vote would be granted, and changes nothing. `transfer`: the
    /// leader hands over to `member`. `join`, `leave`, `type` and `status` report changes of
    /// members. `settings`: settings of the cluster changed; `reason` says which. `disk`: a
    /// member's disk is full, or has room again. Events of this server itself are `removed`,
    /// `snapshot` (a snapshot is durable), `compaction` (a compaction ended), `install` (it
    /// received a peer's snapshot) and `trouble` (something failed in the background, at the cost
    /// of time or space only).
    #[serde(rename = "type")]
    pub kind: Cow<'static, str>,
    pub term: u64,
    /// The member that the event is about.
    pub member: u64,
    /// The member that granted or refused a vote, for vote and poll events.
    #[schema(required)]
    pub voter: Option<u64>,
    /// This server's new role, for `role`.
    #[schema(required)]
    pub role: Option<Cow<'static, str>>,
    /// The member's new type, for `join` and `type`.
    #[schema(required)]
    pub member_type: Option<Cow<'static, str>>,
    /// The member's new status, for `status`.
    #[schema(required)]
    pub status: Option<Cow<'static, str>>,
    /// The reason of the event. For `snapshot` and `install`, the entry that the snapshot covers;
    /// for `disk` and `trouble`, a description.
    #[schema(required)]
    pub reason: Option<Cow<'a, str>>,
}

/// Response of `GET /v1/cluster/events`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FeedPage<'a> {
    /// The events, in order.
    pub events: Vec<FeedEvent<'a>>,
    /// The last number assigned so far.
    pub last: u64,
}
