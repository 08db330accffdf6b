//! Sessions.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::text::Encoding;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// A newly registered session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Begun {
    /// The session's id, which the cluster never uses again.
    pub session: u64,
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    pub keep_alive_ms: u64,
    pub index: u64,
}

/// Result of a keep-alive.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Alive {
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    pub keep_alive_ms: u64,
    /// The index of the session's last event; 0 before the first.
    pub event_index: u64,
}

/// Result of ending a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Ended {
    pub session: u64,
    pub index: u64,
}

/// The name of a lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LockName<'a> {
    pub lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
}

/// The name of a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeyOf<'a> {
    pub key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
}

/// A session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Session<'a> {
    /// The session's id, which the cluster never uses again.
    pub session: u64,
    /// The name that the client gave the session.
    pub name: Cow<'a, str>,
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    pub keep_alive_ms: u64,
    /// Time of the last keep-alive in milliseconds of log time since the Unix epoch.
    pub last_keep_alive_ms: u64,
    /// Milliseconds since the last keep-alive.
    pub keep_alive_age_ms: u64,
    /// The sequence number of the session's last command.
    pub sequence: u64,
    /// The sequence number up to which the client has acknowledged replies.
    pub acknowledged_sequence: u64,
    /// The index of the session's last event.
    pub event_index: u64,
    /// The index up to which the client has acknowledged events.
    pub acknowledged_index: u64,
    /// Number of events that the client has not acknowledged.
    pub queue_depth: u64,
    /// The server that the client contacted last.
    #[schema(required)]
    pub server: Option<u64>,
    /// The name of the token that registered the session. Left out while tokens are off, if that
    /// token is gone, and by a reserve member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub principal: Option<String>,
    /// The name of the person who registered it. Left out unless their issuer has a name claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub person: Option<String>,
    /// Locks that the session holds, at most 100 of them. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub locks: Option<Vec<LockName<'a>>>,
    /// The session's ephemeral keys, at most 100 of them. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ephemeral_keys: Option<Vec<KeyOf<'a>>>,
    /// True if the session has more locks or keys than are shown. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub more: Option<bool>,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds. Left
    /// out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_delay_ms: Option<u64>,
    /// The lock that was requested with `ttl`, if that opened the session. The session ends when it
    /// leaves this lock. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ends_with: Option<LockName<'a>>,
}

impl Session<'_> {
    /// Adds the names of the token and the person that registered it.
    pub fn of(self, principal: Option<String>, person: Option<String>) -> Self {
        Self { principal, person, ..self }
    }
}

/// A page of sessions, in the order of their ids.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Sessions<'a> {
    pub sessions: Vec<Session<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub next: Option<String>,
    pub index: u64,
}
