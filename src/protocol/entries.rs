//! Log entries: their kinds, their compaction modes, and the contents of session entries.

use crate::codec::{DecodeError, Decoder, Encoder};
use crate::ids::{Index, ServerId, SessionId};
use crate::sessions::EndReason;
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The kind of a log entry. The numbers are part of the file format and of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// The first entry of a leader's term. It carries only a time, and commits the entries before
    /// it.
    Initialize = 1,
    /// The complete cluster configuration.
    Configuration = 2,
    /// An operation of the state machine.
    Command = 3,
    /// An advance of log time, appended when a timer is due and the log is idle.
    Tick = 4,
    /// The registration of a session.
    Register = 5,
    /// Keep-alives of sessions, and acknowledgements of what their clients have received.
    KeepAlive = 6,
    /// The end of one or more sessions.
    Unregister = 7,
    /// An operation of the state machine with an idempotency key.
    KeyedCommand = 8,
    /// A change of roles and tokens.
    Access = 9,
    /// A command or a registration by a caller with a JWT; see [`crate::format::JwtEntry`].
    ByJwt = 10,
}

impl Kind {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Initialize => "initialize",
            Self::Configuration => "configuration",
            Self::Command | Self::KeyedCommand => "command",
            Self::Tick => "tick",
            Self::Register => "register",
            Self::KeepAlive => "keep_alive",
            Self::Unregister => "unregister",
            Self::Access => "access",
            Self::ByJwt => "by_jwt",
        }
    }

    /// Returns the kind with this number, or `None` if this version does not know it.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Initialize),
            2 => Some(Self::Configuration),
            3 => Some(Self::Command),
            4 => Some(Self::Tick),
            5 => Some(Self::Register),
            6 => Some(Self::KeepAlive),
            7 => Some(Self::Unregister),
            8 => Some(Self::KeyedCommand),
            9 => Some(Self::Access),
            10 => Some(Self::ByJwt),
            _ => None,
        }
    }
}

/// The condition under which compaction may drop an entry. The numbers are part of the file format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum CompactionMode {
    /// [`Snapshot`](Self::Snapshot) if the machine can be frozen, else
    /// [`Sequential`](Self::Sequential).
    #[default]
    Default = 0,
    /// A mode unknown to the server that wrote the entry. Treated as a tombstone.
    Unknown = 1,
    /// Dropped once a snapshot covers it.
    Snapshot = 2,
    /// Dropped once released.
    Release = 3,
    /// Dropped once released and stored on a majority.
    Quorum = 4,
    /// Dropped once released and stored on all servers.
    Full = 5,
    /// Dropped once released, stored on all servers, and after every earlier entry that is due.
    Sequential = 6,
    /// Like `Sequential`, for entries whose effect ends by time.
    Expiring = 7,
    /// Like `Sequential`, for entries that undo earlier ones, such as a deletion.
    Tombstone = 8,
}

impl CompactionMode {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Unknown => "unknown",
            Self::Snapshot => "snapshot",
            Self::Release => "release",
            Self::Quorum => "quorum",
            Self::Full => "full",
            Self::Sequential => "sequential",
            Self::Expiring => "expiring",
            Self::Tombstone => "tombstone",
        }
    }

    /// Returns the mode with this number. Numbers of newer versions map to
    /// [`Unknown`](Self::Unknown).
    #[must_use]
    pub fn from_byte(byte: u8) -> Self {
        match byte {
            0 => Self::Default,
            2 => Self::Snapshot,
            3 => Self::Release,
            4 => Self::Quorum,
            5 => Self::Full,
            6 => Self::Sequential,
            7 => Self::Expiring,
            8 => Self::Tombstone,
            _ => Self::Unknown,
        }
    }
}

/// Limits on the unacknowledged events of a session. They are written into the session's entry,
/// since applying must not depend on a server's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Limits {
    /// Maximum number of events in the session's queue.
    pub events: u64,
    /// Maximum total size of these events in bytes.
    pub event_bytes: u64,
}

/// One item of a [`Kind::KeepAlive`] entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct KeepAlive {
    /// The session.
    pub session: SessionId,
    /// The client has the replies to all commands up to this number. 0 acknowledges nothing.
    pub sequence: u64,
    /// The client has all events up to this index. 0 acknowledges nothing.
    pub event_index: Index,
    /// True if this keeps the session alive, rather than only acknowledging.
    pub alive: bool,
    /// The server that the client is connected to; 0 if unknown.
    pub server: ServerId,
    /// True if this starts a poll, which supersedes earlier ones.
    pub poll: bool,
}

/// Default time for which the reply to a request with an idempotency key is kept, in milliseconds
/// of log time. It applies to entries that carry no window, as all entries of version 0.1.0.
pub const DEFAULT_WINDOW_MS: u64 = 10 * 60 * 1000;

/// Encodes an entry's fields, followed by the window of its idempotency key unless that is the
/// default. An entry with the default window thus has the same bytes as in version 0.1.0.
pub(crate) fn with_window<T: Encode>(fields: &T, window_ms: u64) -> Vec<u8> {
    let mut to = Encoder::default();
    to.put(fields);
    if window_ms != DEFAULT_WINDOW_MS {
        to.put(&window_ms);
    }
    to.finish()
}

fn fields_and_window<T: Decode<()>>(bytes: &[u8]) -> Result<(T, u64), DecodeError> {
    let mut from = Decoder::new(bytes);
    let fields = from.take()?;
    let window_ms = if from.is_empty() { DEFAULT_WINDOW_MS } else { from.take()? };
    from.end()?;
    Ok((fields, window_ms))
}

/// A [`Kind::Register`] entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Register {
    /// The session ends if it is not kept alive for this long, in milliseconds of log time.
    pub timeout_ms: u64,
    /// The name given by the client.
    pub name: String,
    /// The idempotency key that identifies repeats.
    pub key: Option<String>,
    /// Limits on the session's unacknowledged events.
    pub limits: Limits,
    /// The time for which the key is remembered, in milliseconds of log time. Written into the
    /// entry for the same reason as the limits.
    pub window_ms: u64,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds of log
    /// time.
    pub lock_delay_ms: u64,
    /// The sessions that wait whenever this one does.
    pub within: Vec<SessionId>,
}

/// One item of a [`Kind::Unregister`] entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Unregister {
    /// The session.
    pub session: SessionId,
    /// The reason for its end.
    pub reason: EndReason,
    /// For a session that timed out, the index of the last keep-alive known to the leader.
    pub last_keep_alive: Index,
}

/// A [`Kind::KeyedCommand`] entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyed {
    /// The idempotency key that identifies repeats.
    pub key: String,
    /// The operation of the state machine.
    pub operation: Vec<u8>,
    /// The time for which the key is remembered, in milliseconds of log time. Written into the
    /// entry, since applying must not depend on a server's settings.
    pub window_ms: u64,
}

impl Keyed {
    /// Encodes the entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        with_window(&(&self.key, &self.operation), self.window_ms)
    }

    /// Decodes an entry, including those of version 0.1.0.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (key, operation, window_ms) = Self::fields(bytes)?;
        Ok(Self { key: key.into(), operation: operation.into(), window_ms })
    }

    /// Returns the key, the operation and the window of an entry without copying them.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn fields(bytes: &[u8]) -> Result<(&str, &[u8], u64), DecodeError> {
        let ((key, operation), rest) = crate::bounded_decoder::take(bytes)?;
        let ((), window_ms) = fields_and_window(rest)?;
        Ok((key, operation, window_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode;

    /// A [`Keyed`] entry as written by version 0.1.0.
    #[derive(Encode)]
    struct OldKeyed {
        key: String,
        operation: Vec<u8>,
    }

    #[derive(Encode)]
    struct OldRegister {
        timeout_ms: u64,
        name: String,
        key: Option<String>,
        limits: Limits,
    }

    #[test]
    fn entries_of_0_1_0_have_the_default_window_and_the_same_bytes() {
        let old = encode(&OldKeyed { key: "k".into(), operation: vec![1, 2, 3] });
        let keyed =
            Keyed { key: "k".into(), operation: vec![1, 2, 3], window_ms: DEFAULT_WINDOW_MS };
        assert_eq!((Keyed::decode(&old).as_ref(), keyed.encode()), (Ok(&keyed), old));
        let limits = Limits { events: 5, event_bytes: 6 };
        let old =
            encode(&OldRegister { timeout_ms: 7, name: "n".into(), key: Some("k".into()), limits });
        let (name, key, window_ms) = ("n".to_string(), Some("k".to_string()), DEFAULT_WINDOW_MS);
        let register = Register {
            timeout_ms: 7,
            name,
            key,
            limits,
            window_ms,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        assert_eq!((Register::decode(&old).as_ref(), register.encode()), (Ok(&register), old));
    }

    #[test]
    fn an_entry_carries_a_window_of_its_own() {
        let keyed = Keyed { key: "k".into(), operation: vec![0], window_ms: 1000 };
        assert_eq!(Keyed::decode(&keyed.encode()), Ok(keyed.clone()));
        let mut longer = keyed.encode();
        longer.push(0);
        assert!(Keyed::decode(&longer).is_err(), "nothing may stand behind the window");
        let limits = Limits { events: 5, event_bytes: 6 };
        let register = Register {
            timeout_ms: 7,
            name: String::new(),
            key: None,
            limits,
            window_ms: 0,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        assert_eq!(Register::decode(&register.encode()), Ok(register.clone()));
        for window_ms in [0, DEFAULT_WINDOW_MS] {
            let delaying = Register { window_ms, lock_delay_ms: 15_000, ..register.clone() };
            assert_eq!(Register::decode(&delaying.encode()), Ok(delaying.clone()));
            let mut longer = delaying.encode();
            longer.push(0);
            assert!(Register::decode(&longer).is_err(), "nothing may stand behind the delay");
        }
    }
}
