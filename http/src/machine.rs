//! The state machine that the API serves, and the decoding of its commands and events.

use copycat_engine::Kind;
use copycat_engine::machine::{
    Codec, CompactionMode, StateMachine, decode_operation, decode_output, decode_query_output,
};
use copycat_engine::sessions::Keyed;
use copycat_protocol::store::{Command, Event};
use copycat_storage::Entry;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The state machine of a server.
#[derive(Clone, Copy, Debug)]
pub enum Machine {
    /// The store, whose keys and locks have routes of their own.
    Keys,
    /// Any state machine. Its commands, queries and events are its own types in serde's JSON.
    Json(JsonCodec),
}

/// A function that encodes a command or a query from JSON, or says why it cannot.
type Encode = fn(Value) -> Result<Vec<u8>, String>;
/// A function that decodes bytes of a state machine into JSON.
pub(crate) type Decode = fn(&[u8]) -> Option<Value>;

/// The conversions between JSON and the bytes of one type of state machine.
#[derive(Clone, Copy, Debug)]
pub struct JsonCodec {
    pub(crate) new_command: Encode,
    pub(crate) new_query: Encode,
    pub(crate) output: Decode,
    pub(crate) answer: Decode,
    command: Decode,
    event: Decode,
}

/// A command or an event of any state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decoded<T> {
    /// One of the state machine with keys and locks.
    Keys(T),
    /// One of another state machine, as JSON.
    Other(Value),
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryView {
    /// The entry's index.
    pub(crate) index: u64,
    /// The term of the leader that appended it.
    pub(crate) term: u64,
    /// Log time in milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
    /// One of `initialize`, `configuration`, `command`, `tick`, `register`, `keep_alive` and
    /// `unregister`.
    pub(crate) kind: &'static str,
    /// The entry's compaction mode, such as `release` or `tombstone`.
    pub(crate) mode: &'static str,
    /// Size of the entry's data in bytes.
    pub(crate) bytes: u64,
    /// The session of the entry.
    pub(crate) session: Option<u64>,
    /// The id of the token that submitted an entry without a session.
    pub(crate) token_id: Option<u64>,
    /// The command, if the entry holds one.
    pub(crate) command: Option<Decoded<Command>>,
}

fn encode<M: StateMachine, T: Serialize + DeserializeOwned>(
    json: Value,
) -> Result<Vec<u8>, String> {
    let operation: T = serde_json::from_value(json).map_err(|e| e.to_string())?;
    Ok(M::Codec::encode(&operation))
}

/// Converts a value to JSON. A type that JSON cannot represent is a bug of the state machine.
fn shown(value: Option<impl Serialize>) -> Option<Value> {
    let failed = |e: &_| tracing::error!("a value of the state machine is not valid JSON: {e}");
    serde_json::to_value(value?).inspect_err(failed).ok()
}

impl Machine {
    /// Returns the machine of a type that is served as JSON.
    #[must_use]
    pub fn as_json<M: StateMachine>() -> Self {
        Self::Json(JsonCodec {
            new_command: encode::<M, M::Command>,
            new_query: encode::<M, M::Query>,
            output: |bytes| shown(decode_output::<M>(bytes)),
            answer: |bytes| shown(decode_query_output::<M>(bytes)),
            command: |bytes| shown(M::Codec::decode::<M::Command>(bytes)),
            event: |bytes| shown(M::Codec::decode::<M::Event>(bytes)),
        })
    }

    fn decode<T: DeserializeOwned>(
        self,
        bytes: &[u8],
        as_json: fn(&JsonCodec) -> Decode,
    ) -> Option<Decoded<T>> {
        match &self {
            Self::Keys => decode_operation(bytes).map(Decoded::Keys),
            Self::Json(codec) => as_json(codec)(bytes).map(Decoded::Other),
        }
    }

    /// Decodes a published event.
    pub(crate) fn event(self, bytes: &[u8]) -> Option<Decoded<Event>> {
        self.decode(bytes, |json| json.event)
    }

    /// Decodes a log entry.
    pub(crate) fn entry(self, entry: &Entry) -> EntryView {
        let (kind, data) = copycat_protocol::format::without_caller(entry.kind, &entry.data);
        let kind = Kind::from_byte(kind);
        let operation = match kind {
            Some(Kind::Command) => Some(data),
            Some(Kind::KeyedCommand) => Keyed::fields(data).ok().map(|(_, operation, _)| operation),
            _ => None,
        };
        EntryView {
            index: entry.index,
            term: entry.term,
            time_ms: entry.time,
            kind: kind.map_or("unknown", Kind::name),
            mode: CompactionMode::from_byte(entry.mode).name(),
            bytes: entry.data.len() as u64,
            session: Some(entry.session).filter(|&session| session != 0),
            token_id: Some(entry.sequence).filter(|&token| entry.session == 0 && token != 0),
            command: operation.and_then(|bytes| self.decode(bytes, |json| json.command)),
        }
    }
}
