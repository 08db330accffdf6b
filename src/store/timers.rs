//! The store's timers, which the engine keeps and fires.

use crate::Event;
use crate::keys::record::Expiry;
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, encode_operation};
use serde::{Deserialize, Serialize};

/// The purpose of a timer. Part of the log's state: only ever add variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TimerData {
    /// A key's TTL has run out.
    Key(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A wait for a lock has timed out.
    GiveUp {
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        session: SessionId,
    },
    /// What an expired session had of a lock can be given to others.
    EndDelay {
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        token: u64,
    },
    /// A lock session has left its lock.
    EndSession(SessionId),
}

/// Starts the lifetime of a key; 0 if it does not expire.
pub(crate) fn expiry(key: &[u8], ttl_ms: u64, context: &mut Context<Event>) -> Option<Expiry> {
    (ttl_ms > 0).then(|| {
        let due = context.time().saturating_add(ttl_ms);
        let data = encode_operation(&TimerData::Key(key.to_vec()));
        Expiry { ttl_ms, timer: context.schedule(due, data) }
    })
}
