//! The events that the store sends to sessions. They are stored: only add variants at the end.

use crate::locks::LockMode;
use serde::{Deserialize, Serialize};

/// An event for a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A key was set.
    Put {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's value, if the watch includes values. Also `None` if the events of this index
        /// would take too much memory with it.
        value: Option<serde_bytes::ByteBuf>,
        /// The value's media type.
        content_type: String,
        /// The key's version.
        version: u64,
        /// True if the key did not exist before.
        created: bool,
    },
    /// A key was removed.
    Delete {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's last version.
        version: u64,
    },
    /// A key expired.
    Expire {
        /// The watch that reports the event.
        watch: u64,
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The key's last version.
        version: u64,
    },
    /// The session was granted a lock that it queued for.
    LockAcquired {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The fencing token.
        token: u64,
        /// The granted mode.
        mode: LockMode,
    },
    /// A lock, or the place in its queue, was taken away from the session.
    LockLost {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The revoked token; 0 if the session was waiting for the lock.
        token: u64,
    },
    /// Events of a watch up to this index were left out, because the session's queue was full. Its
    /// keys must be read again, at this index or later.
    Resync {
        /// The watch.
        watch: u64,
    },
}
