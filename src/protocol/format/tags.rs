//! The tags of the store's commands, outputs, queries and answers, and the order of their fields.
//!
//! A tag is never reused, and a row never changes. A new field needs a new tag.

use super::tag_macro::{field, spellings};
use crate::bounded_decoder;
use crate::store::{Answer, Command, Condition, Output, Put, Query};
use serde::de::{Error, SeqAccess};
use serde::ser::SerializeTupleVariant;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::{ByteBuf, Bytes};

/// The tag of [`Command::Put`].
pub const PUT: u8 = 0;
/// The tag of [`Command::Guarded`].
pub const GUARDED: u8 = 5;
/// The tag of [`Query::Get`].
pub const GET: u8 = 0;
/// The tag of [`Query::Import`].
pub const IMPORT: u8 = 14;
const ACQUIRE: u8 = 11;
const CLAIM: u8 = 18;
/// The tag after which a second one follows.
pub const EXTENDED: u8 = 0xf0;
/// The tag of [`Output::Exceeded`].
pub const EXCEEDED: u8 = 0xf1;
/// The second tag of a put with `keep`, or of a guard around one. Its only field has the bytes of
/// that command without `keep`.
pub const REWRITE: u8 = 10;

spellings! {
    write_command, read_command for Command {
        PUT => Put {
            key as bytes, value as bytes, content_type, ttl_ms, ephemeral, condition; keep: false
        },
        1 => Delete { key as bytes, condition },
        2 => DeletePrefix { prefix as bytes, limit },
        3 => Transaction { condition, then, otherwise, max_bytes },
        4 => Batch(argument),
        GUARDED => Guarded { lock as bytes, token, command },
        6 => Watch { target, values, limit },
        7 => Unwatch { watch },
        8 => Lock { lock as bytes, mode, wait_ms, queue },
        9 => Unlock { lock as bytes, token },
        10 => Revoke { lock as bytes, session },
        ACQUIRE => Acquire { lock as bytes, mode, wait_ms, queue },
        12 => Dismiss { lock as bytes, session, wait },
        13 => DeleteRange { range, limit },
        14 => Returning { command, max_bytes },
        15 => Add { key as bytes, by, ttl_ms, condition },
        16 => Create { prefix as bytes, value as bytes, content_type, ttl_ms, ephemeral },
        17 => Touch { key as bytes, ttl_ms, condition },
        CLAIM => Claim { lock as bytes, mode, wait_ms, queue, permits, value, refuse_deadlock },
        19 => SetLockValue { lock as bytes, token, value },
        20 => Subscribe { target, values, limit },
        21 => Downgrade { lock as bytes, token },
        22 => Inline { keys },
        23 => Resync { sessions },
        24 => BoundEvents { bytes },
        25 => DeleteAll { range },
        26 => Import(argument),
        EXTENDED 0 => SetQuota(argument),
        EXTENDED 1 => SetMemory { bytes },
        EXTENDED 2 => Wait { ticket, request as lock_request },
        EXTENDED 3 => EndWait { lock as bytes, session, ticket },
        EXTENDED 4 => EndOrphans(argument),
        EXTENDED 5 => History(argument),
        EXTENDED 6 => Etcd(argument),
        EXTENDED 7 => Acknowledge { keys },
        EXTENDED 8 => LockInNewSession { session, ticket, request as lock_request },
        EXTENDED 9 => Abandon { lock as bytes, ticket },
        EXTENDED 11 => Values(argument),
    } else read_rewrite
}

spellings! {
    write_output, read_output for Output {
        0 => Put { created },
        1 => Deleted { version },
        2 => ConditionFailed { version },
        3 => DeletedMany { deleted, more },
        4 => Transaction { succeeded, results },
        5 => ResultTooLarge,
        6 => Batch(outputs),
        7 => NoSession,
        8 => TokenStale { holders },
        9 => Watching { watch, created },
        10 => Unwatched { existed },
        11 => TooManyWatches,
        12 => Granted { token, mode },
        13 => Queued { position, view },
        14 => Held { position, view },
        15 => Unlocked { held },
        16 => Revoked { token },
        17 => LockNotFound,
        18 => WouldDeadlock { view },
        19 => Stays { position, view },
        20 => Dismissed,
        21 => Returned { output, items },
        22 => Added { value },
        23 => Created { key as bytes },
        24 => Touched { version },
        25 => KeyNotFound,
        26 => NotANumber,
        27 => OutOfRange,
        28 => SessionNotOpen { session },
        29 => LimitMismatch { limit, permits },
        30 => UpkeepDone,
        31 => RangeTooLarge,
        32 => Imported(result),
        33 => WaiterRemoved,
        34 => TypeMismatch(kind),
        35 => AddedExpiring { value, expires_in_ms },
        EXTENDED 0 => Done,
        EXTENDED 1 => TooManyQuotas,
        EXTENDED 2 => Undone(undone),
        EXTENDED 3 => HistoryError(error),
        EXTENDED 4 => Etcd(reply),
        EXTENDED 5 => Locked(locked),
        EXTENDED 6 => TooManySessions,
        EXCEEDED => Exceeded(exceeded),
    }
}

spellings! {
    write_query, read_query for Query {
        GET => Get { key as bytes },
        1 => List(listing),
        2 => Lock { lock as bytes },
        3 => Locks { after, limit },
        4 => Holdings { session, limit },
        5 => Stays { lock as bytes, session },
        6 => Place { lock as bytes, session, mode, view },
        7 => Scan(scan),
        8 => Count { range, from },
        9 => LockState { lock as bytes, most },
        10 => LockStates { after, limit },
        11 => LockDelay { session },
        12 => Changes(follow),
        13 => Meta { key as bytes },
        IMPORT => Import(import),
        15 => OwnLock { session },
        16 => Details { key as bytes, value },
        EXTENDED 0 => Quotas,
        EXTENDED 1 => Wait { lock as bytes, session, mode, index, server, is_due },
        EXTENDED 2 => HasOrphans(host),
        EXTENDED 3 => History(query),
        EXTENDED 4 => Etcd(query),
        EXTENDED 5 => Waited { lock as bytes, session },
    }
}

spellings! {
    write_answer, read_answer for Answer {
        0 => Value { item, changed },
        1 => Page { items, next },
        2 => Lock(view),
        3 => Locks { locks, next },
        4 => Holdings { locks, keys },
        5 => Stays(stays),
        6 => Place(place),
        7 => Count { count, next },
        8 => LockState { lock, changed },
        9 => LockStates { locks, next },
        10 => LockDelay(delay),
        11 => Changes(changes),
        12 => Meta { item, changed_by },
        13 => Import(result),
        14 => OwnLock(lock),
        15 => Details { item, changed_by, changed_at_ms },
        EXTENDED 0 => Quotas(usage),
        EXTENDED 1 => Wait { place, was_absent },
        EXTENDED 2 => HasOrphans(has),
        EXTENDED 3 => History(result),
        EXTENDED 4 => Etcd(reply),
        EXTENDED 5 => Waited(ms),
    }
}

/// A byte string. Unlike a list of bytes, it is copied at once and takes no level of nesting.
mod bytes {
    use super::{ByteBuf, Bytes};

    pub(super) fn wrap(bytes: &[u8]) -> &Bytes {
        Bytes::new(bytes)
    }

    pub(super) fn unwrap<E>(bytes: ByteBuf) -> Result<Vec<u8>, E> {
        Ok(bytes.into_vec())
    }
}

/// A request for a lock, as a byte string with its encoding.
mod lock_request {
    use super::{ACQUIRE, ByteBuf, CLAIM, Command, Error, bounded_decoder, encoded};

    pub(super) fn wrap(request: &Command) -> ByteBuf {
        encoded(request)
    }

    pub(super) fn unwrap<E: Error>(bytes: &[u8]) -> Result<Box<Command>, E> {
        // Any other command could nest without a bound.
        match bounded_decoder::take::<u32>(bytes).map(|(tag, _)| u8::try_from(tag)) {
            Ok(Ok(ACQUIRE | CLAIM)) => bounded_decoder::whole(bytes).map_err(E::custom),
            _ => Err(E::custom("no request for a lock")),
        }
    }
}

fn encoded(value: &impl Serialize) -> ByteBuf {
    let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard());
    bytes.expect("bincode encodes these types").into()
}

/// The lock and the fencing token of a [`Command::Guarded`].
pub type Guard<'a> = (&'a [u8], u64);

/// A put with at most one guard, which was read without copying it.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct BorrowedPut<'a> {
    pub guard: Option<Guard<'a>>,
    pub put: Put<'a>,
    pub condition: Condition,
}

impl<'a> BorrowedPut<'a> {
    /// Reads an encoded command, if that is such a put and well-formed.
    #[inline]
    #[must_use]
    pub fn read(command: &'a [u8]) -> Option<Self> {
        match rewritten(command) {
            Some(plain) => Self::read_plain(plain, true),
            None => Self::read_plain(command, false),
        }
    }

    #[inline]
    fn read_plain(command: &'a [u8], keep: bool) -> Option<Self> {
        let (guard, command) = match command {
            [GUARDED, rest @ ..] => {
                bounded_decoder::take(rest).ok().map(|(it, rest)| (Some(it), rest))?
            }
            _ => (None, command),
        };
        let [PUT, fields @ ..] = command else { return None };
        let ((key, value, content_type), options) = bounded_decoder::take(fields).ok()?;
        let (ttl_ms, ephemeral, condition) = match options {
            [0, 0, 0] => (0, false, Condition::Always),
            _ => bounded_decoder::whole(options).ok()?,
        };
        let put = Put { key, value, content_type, ttl_ms, ephemeral, keep };
        Some(Self { guard, put, condition })
    }
}

impl From<BorrowedPut<'_>> for Command {
    fn from(BorrowedPut { guard, put, condition }: BorrowedPut<'_>) -> Self {
        let Put { key, value, content_type, ttl_ms, ephemeral, keep } = put;
        let key = key.into();
        let value = value.into();
        let content_type = content_type.into();
        let put = Self::Put { key, value, content_type, ttl_ms, ephemeral, keep, condition };
        match guard {
            Some((lock, token)) => Self::Guarded { lock: lock.into(), token, command: put.into() },
            None => put,
        }
    }
}

/// Returns the command without `keep` in the bytes of one with the tag [`REWRITE`].
#[must_use]
pub fn rewritten(command: &[u8]) -> Option<&[u8]> {
    let (put, rest) = bounded_decoder::take(command.strip_prefix(&[EXTENDED, REWRITE])?).ok()?;
    rest.is_empty().then_some(put)
}

fn read_rewrite<'de, A: SeqAccess<'de>>(
    tag: u32,
    from: &mut A,
) -> Result<Option<Command>, A::Error> {
    if tag != u32::from(REWRITE) {
        return Ok(None);
    }
    Ok(BorrowedPut::read_plain(field(from)?, true).map(Command::from))
}

impl Command {
    /// Returns whether it is encoded with the tag [`REWRITE`].
    #[must_use]
    pub fn is_rewrite(&self) -> bool {
        let put = if let Self::Guarded { command, .. } = self { command } else { self };
        matches!(put, Self::Put { keep: true, .. })
    }
}

/// A command that is written without its `keep`.
struct Plain<'a>(&'a Command);

impl Serialize for Plain<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Command::Guarded { lock, token, command } => {
                (GUARDED, Bytes::new(lock), token, Self(command)).serialize(to)
            }
            put => write_command(put, to),
        }
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if !self.is_rewrite() {
            return write_command(self, to);
        }
        let mut to = to.serialize_tuple_variant("Command", EXTENDED.into(), "Rewrite", 2)?;
        to.serialize_field(&REWRITE)?;
        to.serialize_field(&encoded(&Plain(self)))?;
        to.end()
    }
}

macro_rules! by_table {
    ($($name:ident: $($write:ident)?, $read:ident;)*) => {$(
        $(impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                $write(self, to)
            }
        })?

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                $read(from)
            }
        }
    )*};
}

by_table! {
    Command: , read_command;
    Output: write_output, read_output;
    Query: write_query, read_query;
    Answer: write_answer, read_answer;
}
