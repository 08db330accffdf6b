//! Client requests and their replies.

use crate::access::{ANONYMOUS, AccessChange, ForwardedCaller};
use crate::entries::{CompactionMode, KeepAlive};
use crate::ids::{Consistency, Index, ServerId, SessionId, Term};
use crate::members::Change;
use crate::payload::Payload;
use crate::sessions::Outcome;
use bincode::de::{BorrowDecoder, Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{BorrowDecode, Decode, Encode, impl_borrow_decode};
use std::time::Duration;

/// A client request. It is also sent between servers: only ever add variants at the end.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Request {
    /// Appends an entry to the log and applies it.
    Submit(Submit),
    /// Answers a query.
    Query {
        /// The required consistency level.
        consistency: Consistency,
        /// Lowest index at which a sequential query may be answered.
        index: Index,
        /// The query.
        ask: Ask,
    },
    /// Changes the configuration.
    Change(Change),
    /// Transfers leadership to this member.
    Transfer(ServerId),
}

impl Request {
    /// Returns the encoded operation if the request is a command.
    #[must_use]
    pub fn command(&self) -> Option<&[u8]> {
        let Self::Submit(submit) = self else { return None };
        if let Submit::Command { operation, .. } = submit.inner() { Some(operation) } else { None }
    }

    /// Returns the operation of a command, to share or to replace it.
    pub fn command_mut(&mut self) -> Option<&mut Payload> {
        let submit = match self {
            Self::Submit(Submit::By(_, Inner(inner))) => &mut **inner,
            Self::Submit(submit) => submit,
            _ => return None,
        };
        if let Submit::Command { operation, .. } = submit { Some(operation) } else { None }
    }

    /// Returns whether the request can be repeated safely, since a repeat is recognised or changes
    /// nothing.
    #[must_use]
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Submit(submit) => submit.is_repeatable(),
            // A server that repeats its request to join gets the reply that it has joined.
            Self::Query { .. }
            | Self::Change(Change::Join { .. } | Change::Level(_))
            | Self::Transfer(_) => true,
            Self::Change(_) => false,
        }
    }
}

/// The number of the variants [`Submit::By`] and [`Ask::By`] in their encoding.
pub(crate) const BY: u8 = 6;
/// The same for a secret that a rotation has made.
pub(crate) const BY_ROTATED: u8 = 7;
/// The same for a JWT, from feature level 9 on.
pub(crate) const BY_JWT: u8 = 8;

/// The caller of a request without a token.
static NOBODY: ForwardedCaller = ForwardedCaller { token: ANONYMOUS, secret: 0, jwt: None };

/// A request inside of one with a token. It has no token itself: the decoder does not limit the
/// depth of recursion.
#[derive(Clone, Debug, PartialEq, Eq, Encode)]
pub struct Inner<T>(Box<T>);

impl<C, T: Decode<C>> Decode<C> for Inner<T> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        match decoder.reader().peek_read(1) {
            Some(&[variant]) if ![BY, BY_ROTATED, BY_JWT].contains(&variant) => {
                Box::decode(decoder).map(Self)
            }
            _ => Err(DecodeError::Other("a request with a token inside of another")),
        }
    }
}

impl<'de, C, T: Decode<C>> BorrowDecode<'de, C> for Inner<T> {
    fn borrow_decode<D: BorrowDecoder<'de, Context = C>>(
        from: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(from)
    }
}

/// A request that the leader appends to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submit {
    /// An operation of the state machine.
    Command {
        /// The encoded operation.
        operation: Payload,
        /// The compaction mode of its entry.
        mode: u8,
        /// The session of the command; 0 for none.
        session: SessionId,
        /// The command's sequence number in the session, from 1. 0 for a command without a number,
        /// whose repeats are not recognised.
        sequence: u64,
        /// The idempotency key that identifies repeats of a command without a sequence number.
        key: Option<String>,
    },
    /// The registration of a session.
    Register {
        /// The session ends if it is not kept alive for this long, in milliseconds of log time.
        timeout_ms: u64,
        /// The name given by the client.
        name: String,
        /// The idempotency key that identifies repeats of this request.
        key: Option<String>,
        /// If the session expires, its locks stay unavailable for this long, in milliseconds of log
        /// time.
        lock_delay_ms: u64,
    },
    /// A keep-alive of a session, with acknowledgements of what its client has received.
    KeepAlive(KeepAlive),
    /// The end of a session, requested by its client.
    Unregister {
        /// The session.
        session: SessionId,
    },
    /// A change of roles and tokens.
    Access(Box<AccessChange>),
    /// Another request, by a caller whose token a member has recognised. See [`by`](Self::by).
    By(ForwardedCaller, Inner<Submit>),
}

impl Submit {
    /// Adds the caller, and makes the idempotency key [its own](ForwardedCaller::scoped).
    #[must_use]
    pub fn by(mut self, caller: impl Into<ForwardedCaller>) -> Self {
        let signer = caller.into();
        if signer.token == ANONYMOUS {
            return self;
        }
        if let Some(key) = self.key_mut() {
            *key = signer.scoped(key);
        }
        Self::By(signer, Inner(Box::new(self)))
    }

    /// Returns the idempotency key.
    pub fn key_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Command { key, .. } | Self::Register { key, .. } => key.as_mut(),
            Self::By(_, Inner(inner)) => inner.key_mut(),
            Self::KeepAlive(_) | Self::Unregister { .. } | Self::Access(_) => None,
        }
    }

    /// Returns the caller.
    #[must_use]
    pub fn signer(&self) -> &ForwardedCaller {
        if let Self::By(signer, _) = self { signer } else { &NOBODY }
    }

    /// Returns the request without its token.
    #[must_use]
    pub fn inner(&self) -> &Self {
        if let Self::By(_, Inner(inner)) = self { inner } else { self }
    }

    /// Removes the token.
    #[must_use]
    pub fn into_inner(self) -> Self {
        if let Self::By(_, Inner(inner)) = self { *inner } else { self }
    }

    /// Returns the session that the request refers to; 0 for none.
    #[must_use]
    pub fn session(&self) -> SessionId {
        match self.inner() {
            Self::Command { session, .. } | Self::Unregister { session } => *session,
            Self::KeepAlive(item) => item.session,
            _ => 0,
        }
    }

    /// Creates a command without a session. Its repeats are not recognised.
    #[must_use]
    pub fn command(operation: Vec<u8>, mode: CompactionMode) -> Self {
        Self::Command {
            operation: operation.into(),
            mode: mode as u8,
            session: 0,
            sequence: 0,
            key: None,
        }
    }

    /// Returns whether the request needs a session but names none (id 0).
    #[must_use]
    pub fn lacks_session(&self) -> bool {
        match self {
            Self::Command { session, sequence, .. } => *session == 0 && *sequence != 0,
            Self::KeepAlive(item) => item.session == 0,
            Self::Unregister { session } => *session == 0,
            Self::Register { .. } | Self::Access(_) => false,
            Self::By(_, Inner(inner)) => inner.lacks_session(),
        }
    }

    /// Returns whether the request can be submitted again while its outcome is unknown, without
    /// being executed twice.
    #[must_use]
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Command { sequence, key, .. } => *sequence != 0 || key.is_some(),
            Self::Register { key, .. } => key.is_some(),
            Self::KeepAlive(_) | Self::Unregister { .. } => true,
            Self::Access(_) => false,
            Self::By(_, Inner(inner)) => inner.is_repeatable(),
        }
    }
}

/// A query of the applied state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// An encoded query of the state machine.
    Machine(Vec<u8>),
    /// Describes one session.
    Session(SessionId),
    /// Lists sessions.
    Sessions {
        /// List only sessions with a higher id.
        after: SessionId,
        /// Maximum number of sessions.
        limit: u32,
    },
    /// Returns events of a session.
    Events {
        /// The session.
        session: SessionId,
        /// Return only events after this index. `None` stands for the acknowledged index.
        after: Option<Index>,
        /// Maximum total size in bytes. Unless it is 0, at least one batch is returned.
        bytes: u32,
    },
    /// An encoded query of the state machine by a session's client. The reply carries the index of
    /// the session's last event.
    OfSession {
        /// The session.
        session: SessionId,
        /// The encoded query.
        operation: Vec<u8>,
    },
    /// Returns the log time, followed by the roles and tokens. Only members ask this.
    Access {
        /// The index of the table that the member has. The same table is not sent again.
        known: Option<Index>,
    },
    /// Another query, by a caller whose token a member has recognised.
    By(ForwardedCaller, Inner<Ask>),
}

impl Ask {
    /// Adds the caller's token.
    #[must_use]
    pub fn by(self, caller: impl Into<ForwardedCaller>) -> Self {
        let signer = caller.into();
        if signer.token == ANONYMOUS { self } else { Self::By(signer, Inner(Box::new(self))) }
    }

    /// Returns the caller.
    #[must_use]
    pub fn signer(&self) -> &ForwardedCaller {
        if let Self::By(signer, _) = self { signer } else { &NOBODY }
    }

    /// Returns the request without its token.
    #[must_use]
    pub fn inner(&self) -> &Self {
        if let Self::By(_, Inner(inner)) = self { inner } else { self }
    }

    /// Returns the encoded query, if this is one for the state machine.
    #[must_use]
    pub fn query(&self) -> Option<&[u8]> {
        match self.inner() {
            Self::Machine(operation) | Self::OfSession { operation, .. } => Some(operation),
            _ => None,
        }
    }

    /// Returns the session that the query refers to.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        match *self.inner() {
            Self::Session(session)
            | Self::Events { session, .. }
            | Self::OfSession { session, .. } => Some(session),
            Self::Machine(_) | Self::Sessions { .. } | Self::Access { .. } | Self::By(..) => None,
        }
    }
}

/// The origin of a command, and the data that identifies its repeats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The session.
    pub session: Option<SessionId>,
    /// The command's sequence number in its session, from 1.
    pub sequence: Option<u64>,
    /// The idempotency key of a command without a sequence number, 1 to 255 bytes. Repeats of the
    /// same request with this key are recognised for a limited time.
    pub idempotency_key: Option<String>,
}

/// The options of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// The required consistency level.
    pub consistency: Consistency,
    /// Lowest index at which the query may be answered. Stronger consistency levels never answer
    /// below it.
    pub index: Index,
    /// Maximum time that the caller waits.
    pub timeout: Duration,
}

/// A request for the events of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Poll {
    /// The session.
    pub session: SessionId,
    /// Acknowledges all events up to this index. `None` acknowledges nothing.
    pub acknowledge: Option<Index>,
    /// Requests the events after this index. `None` stands for the acknowledged index. A poll also
    /// acknowledges the events up to here, a stream does so only in its first step.
    pub after: Option<Index>,
    /// Maximum time to wait for an event. Reduced to half of the session's timeout, except for a
    /// stream.
    pub wait: Duration,
    /// Keep the session alive on arrival. True for a poll, false for the steps of a stream.
    pub keep_alive: bool,
    /// The number of the stream. All its steps have the same number and do not supersede each
    /// other. `None` for a single poll.
    pub stream: Option<u64>,
}

/// The reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<T = Outcome> {
    /// The index of the command, or the applied index at which a query was answered.
    pub index: Index,
    /// The term.
    pub term: Term,
    /// For a command of a session, the index of the session's last event before it. The reply comes
    /// before the events of its own index.
    pub event_index: Option<Index>,
    /// The output of the command or query.
    pub output: T,
    /// The consistency level at which a query was actually served; `None` for a command.
    pub consistency: Option<Consistency>,
    /// The server that replied. Not encoded, since the receiver knows the sender.
    pub served_by: ServerId,
}

impl<T> Reply<T> {
    fn replace<U>(self, output: U) -> (T, Reply<U>) {
        let Self { index, term, event_index, output: before, consistency, served_by } = self;
        (before, Reply { index, term, event_index, output, consistency, served_by })
    }

    /// Splits the reply into its output and the remaining fields.
    pub fn split(self) -> (T, Reply<()>) {
        self.replace(())
    }

    /// Replaces the output.
    #[must_use]
    pub fn with<U>(self, output: U) -> Reply<U> {
        self.replace(output).1
    }
}

impl Encode for Reply {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (self.index, self.term, self.event_index, &self.output, self.consistency).encode(encoder)
    }
}

impl<C> Decode<C> for Reply {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (index, term, event_index, output, consistency) = Decode::decode(decoder)?;
        Ok(Self { index, term, event_index, output, consistency, served_by: 0 })
    }
}

impl_borrow_decode!(Reply);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recognisable_requests_are_repeatable() {
        let command = |sequence, key: Option<&str>| Submit::Command {
            operation: Vec::new().into(),
            mode: 0,
            session: 7,
            sequence,
            key: key.map(str::to_string),
        };
        let register = |key: Option<&str>| Submit::Register {
            timeout_ms: 1000,
            name: String::new(),
            key: key.map(str::to_string),
            lock_delay_ms: 0,
        };
        assert!(!command(0, None).is_repeatable() && !register(None).is_repeatable());
        assert!(command(1, None).is_repeatable() && command(0, Some("k")).is_repeatable());
        assert!(register(Some("k")).is_repeatable());
        assert!(Submit::KeepAlive(KeepAlive::default()).is_repeatable());
        assert!(Submit::Unregister { session: 7 }.is_repeatable());
    }
}
