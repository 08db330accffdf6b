//! Sessions: requests and responses.

use copycat_api::sessions::{Alive, Begun, KeyOf, LockName, Session};
use copycat_api::text;
use copycat_server::node::{KeptAlive, Registered, SessionView};
use serde::{Deserialize, Serialize};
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

/// Describes a session that was registered at an index.
pub(crate) fn begun(registered: &Registered, index: u64) -> Begun {
    let Registered { session, timeout_ms } = *registered;
    Begun { session, timeout_ms, keep_alive_ms: keep_alive_ms(timeout_ms), index }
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

/// Describes the result of a keep-alive.
pub(crate) fn alive(KeptAlive { timeout_ms, event_index }: KeptAlive) -> Alive {
    Alive { timeout_ms, keep_alive_ms: keep_alive_ms(timeout_ms), event_index }
}

/// Creates an item of a list.
pub(crate) fn listed_session(view: &SessionView) -> Session<'_> {
    let info = &view.info;
    Session {
        session: info.session,
        name: info.name.as_str().into(),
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
        person: None,
        locks: None,
        ephemeral_keys: None,
        more: None,
        lock_delay_ms: None,
        ends_with: None,
    }
}

/// Creates the complete form, with locks, ephemeral keys and the lock delay.
pub(crate) fn whole_session<'a>(view: &'a SessionView) -> Session<'a> {
    let lock = |name: &'a Vec<u8>| {
        let (lock, lock_encoding) = text::key(name);
        LockName { lock, lock_encoding }
    };
    let key = |key: &'a Vec<u8>| {
        let (key, key_encoding) = text::key(key);
        KeyOf { key, key_encoding }
    };
    Session {
        locks: Some(view.locks.iter().take(SHOWN).map(lock).collect()),
        ephemeral_keys: Some(view.ephemeral_keys.iter().take(SHOWN).map(key).collect()),
        more: Some(view.locks.len().max(view.ephemeral_keys.len()) > SHOWN),
        lock_delay_ms: Some(view.lock_delay_ms),
        ends_with: view.own_lock.as_ref().map(lock),
        ..listed_session(view)
    }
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
