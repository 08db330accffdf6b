//! Sessions: requests and responses.

use super::text::{self, Encoding};
use crate::backend::{KeptAlive, Registered, SessionView};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// The maximum number of locks, and of keys, that are shown of a session.
const SHOWN: usize = SessionView::SHOWN;

/// The parameters of a new session.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSession {
    /// Time after which the session ends without a keep-alive: 1s to 24h; 30s by default.
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(crate) timeout: Option<String>,
    /// A name for people to read, at most 255 bytes.
    #[schema(max_length = 255)]
    pub(crate) name: Option<String>,
    /// If the session expires, its locks are given to nobody for this long: at most 24h; 0s by
    /// default. Its client may not know yet that it has lost them. A lock that is released, or
    /// whose session is ended, is free at once.
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(crate) lock_delay: Option<String>,
}

/// Returns the recommended interval between keep-alives.
fn keep_alive_ms(timeout_ms: u64) -> u64 {
    timeout_ms / 3
}

/// A newly registered session.
#[derive(Serialize, ToSchema)]
pub(crate) struct Begun {
    /// The session's id, which the cluster never uses again.
    session: u64,
    /// Time in milliseconds after which the session ends without a keep-alive.
    timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    keep_alive_ms: u64,
    index: u64,
}

impl Begun {
    pub(crate) fn new(registered: &Registered, index: u64) -> Self {
        let Registered { session, timeout_ms } = *registered;
        Self { session, timeout_ms, keep_alive_ms: keep_alive_ms(timeout_ms), index }
    }
}

/// The replies and events that a client acknowledges.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Acknowledged {
    /// Acknowledges the replies to commands up to this sequence number.
    pub(crate) sequence: Option<u64>,
    /// Acknowledges the events up to this index.
    pub(crate) event_index: Option<u64>,
}

/// Result of a keep-alive.
#[derive(Serialize, ToSchema)]
pub(crate) struct Alive {
    /// Time in milliseconds after which the session ends without a keep-alive.
    timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    keep_alive_ms: u64,
    /// The index of the session's last event; 0 before the first.
    event_index: u64,
}

impl From<KeptAlive> for Alive {
    fn from(KeptAlive { timeout_ms, event_index }: KeptAlive) -> Self {
        Self { timeout_ms, keep_alive_ms: keep_alive_ms(timeout_ms), event_index }
    }
}

/// Result of ending a session.
#[derive(Serialize, ToSchema)]
pub(crate) struct Ended {
    pub(crate) session: u64,
    pub(crate) index: u64,
}

/// The name of a lock.
#[derive(Serialize, ToSchema)]
pub(crate) struct LockName<'a> {
    lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
}

/// The name of a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct KeyOf<'a> {
    key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
}

/// A session.
#[derive(Serialize, ToSchema)]
pub(crate) struct Session<'a> {
    /// The session's id, which the cluster never uses again.
    session: u64,
    /// The name that the client gave the session.
    name: &'a str,
    /// Time in milliseconds after which the session ends without a keep-alive.
    timeout_ms: u64,
    /// Recommended interval between keep-alives in milliseconds.
    keep_alive_ms: u64,
    /// Time of the last keep-alive in milliseconds of log time since the Unix epoch.
    last_keep_alive_ms: u64,
    /// Milliseconds since the last keep-alive.
    keep_alive_age_ms: u64,
    /// The sequence number of the session's last command.
    sequence: u64,
    /// The sequence number up to which the client has acknowledged replies.
    acknowledged_sequence: u64,
    /// The index of the session's last event.
    event_index: u64,
    /// The index up to which the client has acknowledged events.
    acknowledged_index: u64,
    /// Number of events that the client has not acknowledged.
    queue_depth: u64,
    /// The server that the client contacted last.
    #[schema(required)]
    server: Option<u64>,
    /// The name of the token that registered the session. Left out while tokens are off, if that
    /// token is gone, and by a reserve member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    principal: Option<String>,
    /// Locks that the session holds, at most 100 of them. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    locks: Option<Vec<LockName<'a>>>,
    /// The session's ephemeral keys, at most 100 of them. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ephemeral_keys: Option<Vec<KeyOf<'a>>>,
    /// True if the session has more locks or keys than are shown. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    more: Option<bool>,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds. Left
    /// out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_delay_ms: Option<u64>,
    /// The lock that was requested with `ttl`, if that opened the session. The session ends when it
    /// leaves this lock. Left out in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ends_with: Option<LockName<'a>>,
}

impl<'a> Session<'a> {
    pub(crate) fn of(self, principal: Option<String>) -> Self {
        Self { principal, ..self }
    }

    /// Creates an item of a list.
    pub(crate) fn listed(view: &'a SessionView) -> Self {
        let info = &view.info;
        Self {
            session: info.session,
            name: &info.name,
            timeout_ms: info.timeout_ms,
            keep_alive_ms: keep_alive_ms(info.timeout_ms),
            last_keep_alive_ms: info.kept_at,
            keep_alive_age_ms: view.keep_alive_age_ms,
            sequence: info.sequence,
            acknowledged_sequence: info.acknowledged,
            event_index: info.event_index,
            acknowledged_index: info.event_acknowledged,
            queue_depth: info.queued,
            server: Some(info.server).filter(|&server| server != 0),
            principal: None,
            locks: None,
            ephemeral_keys: None,
            more: None,
            lock_delay_ms: None,
            ends_with: None,
        }
    }

    /// Creates the complete form, with locks, ephemeral keys and the lock delay.
    pub(crate) fn whole(view: &'a SessionView) -> Self {
        let lock = |name: &'a Vec<u8>| {
            let (lock, lock_encoding) = text::key(name);
            LockName { lock, lock_encoding }
        };
        let key = |key: &'a Vec<u8>| {
            let (key, key_encoding) = text::key(key);
            KeyOf { key, key_encoding }
        };
        Self {
            locks: Some(view.locks.iter().take(SHOWN).map(lock).collect()),
            ephemeral_keys: Some(view.ephemeral_keys.iter().take(SHOWN).map(key).collect()),
            more: Some(view.locks.len().max(view.ephemeral_keys.len()) > SHOWN),
            lock_delay_ms: Some(view.lock_delay_ms),
            ends_with: view.own_lock.as_ref().map(lock),
            ..Self::listed(view)
        }
    }
}

/// A page of sessions, in the order of their ids.
#[derive(Serialize, ToSchema)]
pub(crate) struct Sessions<'a> {
    pub(crate) sessions: Vec<Session<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) index: u64,
}

/// Result of adding a watch to a session.
#[derive(Serialize, ToSchema)]
pub(crate) struct Watching {
    /// The watch's id: the index at which it was created.
    pub(crate) watch: u64,
    pub(crate) index: u64,
}

/// Result of removing a watch.
#[derive(Serialize, ToSchema)]
pub(crate) struct Unwatched {
    /// True if the watch existed.
    pub(crate) deleted: bool,
    pub(crate) index: u64,
}
