//! Encodings for the operations of a state machine in the log, on the wire and in snapshots.

use super::StateMachine;
use crate::raft::Configuration;
use crate::sessions::{KeepAlive, Keyed, Register, Unregister};
use bincode::enc::write::SizeWriter;
use copycat_protocol::access::AccessChange;
use copycat_protocol::bounded_decoder;
use copycat_protocol::{DecodeError, Kind, decode};
use copycat_storage::EntryRef;
use serde::{Serialize, de::DeserializeOwned};

/// An encoding for a state machine's commands, queries, outputs, answers and events.
///
/// A value must be encoded in the same way everywhere, now and in every later version. Servers
/// compare encoded values, and read values that were encoded years ago. So the codec of a machine
/// never changes once it is chosen. [`StateMachine`] explains how its types may change.
pub trait Codec: Send + 'static {
    /// Encodes a value.
    ///
    /// # Panics
    /// If this format cannot represent the value. This depends only on the value, so tests find it.
    fn encode<T: Serialize>(value: &T) -> Vec<u8>;

    /// Decodes a value from `bytes`, which must contain nothing else. Returns `None` if they do not
    /// encode a `T`.
    ///
    /// The bytes may come from an untrusted source. A codec must not allocate more memory than the
    /// input justifies, nor recurse as deep as the input goes. Either would crash the server, and
    /// every server with the entry in its log. [`Bincode`] and [`Json`] are bounded in both
    /// respects, for every type.
    ///
    /// An output that is too large to be sent arrives as the byte `0xff`, which should not decode.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T>;

    /// Returns a human-readable reason why the bytes do not encode a `T`, or `None` if they do.
    fn refusal<T: DeserializeOwned>(bytes: &[u8]) -> Option<String> {
        Self::decode::<T>(bytes).is_none().then(|| "these are another's bytes".to_owned())
    }
}

/// The format of bincode 2: compact, fast and strict. Values nest at most 192 levels deep.
///
/// Only the values are written, so they can be read only as the same types, apart from new variants
/// at the end of an enum. Serde's `untagged`, `flatten`, `skip_serializing_if` and `default` do not
/// work with it.
#[derive(Clone, Copy, Debug)]
pub struct Bincode;

const CONFIG: bincode::config::Configuration = bincode::config::standard();

impl Codec for Bincode {
    fn encode<T: Serialize>(value: &T) -> Vec<u8> {
        // Measured first, because a vector that grows copies a large value twice.
        let mut size = SizeWriter::default();
        bincode::serde::encode_into_writer(value, &mut size, CONFIG).expect("an operation encodes");
        let mut bytes = Vec::with_capacity(size.bytes_written);
        bincode::serde::encode_into_std_write(value, &mut bytes, CONFIG).expect("it did before");
        bytes
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
        bounded_decoder::whole(bytes).ok()
    }

    fn refusal<T: DeserializeOwned>(bytes: &[u8]) -> Option<String> {
        bounded_decoder::whole::<T>(bytes).err().map(|e| e.to_string())
    }
}

/// JSON: longer and slower than [`Bincode`], but fields and variants are written with their names.
/// Types may therefore change in more ways, and the log is readable. Map keys must be strings,
/// numbers must be finite, and values nest at most 128 levels deep.
#[derive(Clone, Copy, Debug)]
pub struct Json;

impl Codec for Json {
    fn encode<T: Serialize>(value: &T) -> Vec<u8> {
        serde_json::to_vec(value).expect("an operation is JSON")
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
        serde_json::from_slice(bytes).ok()
    }

    fn refusal<T: DeserializeOwned>(bytes: &[u8]) -> Option<String> {
        serde_json::from_slice::<T>(bytes).err().map(|e| e.to_string())
    }
}

/// Encodes a command, query or answer of a machine whose codec is [`Bincode`].
///
/// # Panics
/// If the value's `Serialize` implementation fails.
pub fn encode_operation<T: Serialize>(value: &T) -> Vec<u8> {
    Bincode::encode(value)
}

/// Decodes a command, query or answer of a machine whose codec is [`Bincode`]. Returns `None` if
/// the bytes do not encode a `T`.
#[must_use]
pub fn decode_operation<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    Bincode::decode(bytes)
}

/// Decodes a command's output from the bytes of an [`Outcome::Output`](super::Outcome::Output).
#[must_use]
pub fn decode_output<M: StateMachine>(bytes: &[u8]) -> Option<M::Output> {
    M::Codec::decode(bytes)
}

/// Decodes the answer to a query.
#[must_use]
pub fn decode_query_output<M: StateMachine>(bytes: &[u8]) -> Option<M::Answer> {
    M::Codec::decode(bytes)
}

/// Returns a human-readable reason why servers cannot read an entry: its data does not match its
/// kind, or is not a command of this machine. All servers skip such an entry, unless its kind
/// belongs to a newer version.
#[must_use]
pub fn unreadable<M: StateMachine>(entry: &EntryRef<'_>) -> Option<String> {
    let of = |result: Result<(), DecodeError>| result.err().map(|e| e.to_string());
    let of_command = |command: &[u8]| M::Codec::refusal::<M::Command>(command);
    let entry = super::plain(entry);
    match Kind::from_byte(entry.kind) {
        None => Some(format!("kind {} is of a newer version, which it needs", entry.kind)),
        Some(Kind::Command) => of_command(entry.data),
        Some(Kind::KeyedCommand) => match Keyed::decode(entry.data) {
            Ok(keyed) => of_command(&keyed.operation),
            Err(e) => Some(e.to_string()),
        },
        Some(Kind::Register) => of(Register::decode(entry.data).map(drop)),
        Some(Kind::KeepAlive) => of(decode::<Vec<KeepAlive>>(entry.data).map(drop)),
        Some(Kind::Unregister) => of(decode::<Vec<Unregister>>(entry.data).map(drop)),
        Some(Kind::Configuration) => of(decode::<Configuration>(entry.data).map(drop)),
        Some(Kind::Access) => of(AccessChange::of_entry(entry.data).map(drop)),
        Some(Kind::ByJwt) => Some("its caller is malformed".into()),
        Some(Kind::Initialize | Kind::Tick) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Before {
        Put { key: String },
        Delete(u64),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum After {
        Put { key: String },
        Delete(u64),
        Touch,
    }

    /// An enum with reordered variants and a new field, which only JSON can read.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Grown {
        Touch,
        Put {
            key: String,
            #[serde(default)]
            ttl: u64,
        },
    }

    fn put() -> Before {
        Before::Put { key: "a".into() }
    }

    fn grows<C: Codec>() {
        assert_eq!(C::decode(&C::encode(&put())), Some(After::Put { key: "a".into() }));
        assert_eq!(C::decode(&C::encode(&Before::Delete(7))), Some(After::Delete(7)));
        assert_eq!(
            C::decode::<Before>(&C::encode(&After::Touch)),
            None,
            "of a version that is not known here"
        );
        assert_eq!(
            C::decode::<Before>(&[C::encode(&put()), b" x".to_vec()].concat()),
            None,
            "something behind it"
        );
    }

    #[test]
    fn appended_variants_keep_old_values_readable() {
        grows::<Bincode>();
        grows::<Json>();
    }

    #[test]
    fn only_json_allows_new_fields_and_reordered_variants() {
        assert_eq!(
            Json::decode(&Json::encode(&put())),
            Some(Grown::Put { key: "a".into(), ttl: 0 })
        );
        assert_eq!(Bincode::decode::<Grown>(&Bincode::encode(&put())), None);
    }
}
