//! A key with its value and all that is known of it, in one allocation.

use super::Item;
use copycat_engine::machine::{Held, TimerId};
use copycat_engine::{Payload, SessionId};
use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;
use triomphe::ThinArc;

/// Media types that take no memory in a record.
const COMMON: [&str; 4] =
    ["", "application/octet-stream", "application/json", "text/plain; charset=utf-8"];
/// Size in bytes from which a value keeps its own allocation, so that it is not copied.
const LARGE: usize = 4096;
/// Size in bytes up to which a record is put together on the stack.
const SHORT: usize = 512;

/// The value for a new record.
pub(super) enum Contents<'a> {
    Small(Cow<'a, [u8]>),
    Large(Payload),
}

impl<'a> Contents<'a> {
    /// Takes a value. `keep` is called for a large one that is borrowed.
    pub(super) fn new(value: Cow<'a, [u8]>, keep: impl FnOnce(&[u8]) -> Payload) -> Self {
        match value {
            value if value.len() < LARGE => Self::Small(value),
            Cow::Borrowed(value) => Self::Large(keep(value)),
            Cow::Owned(value) => Self::Large(value.into()),
        }
    }
}

/// A running TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    pub(super) ttl_ms: u64,
    pub(super) timer: TimerId,
}

/// The origin of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) version: u64,
    pub(super) created_index: u64,
    /// The log entry of the last put, if the value is not written into snapshots.
    pub(super) held: Option<Held>,
    /// Number of that put among the puts of its entry.
    pub(super) place: u32,
    /// The name of the token of the last put.
    pub(super) author: Option<Arc<String>>,
}

/// The fields that most records do not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rare {
    expiry: Option<Expiry>,
    session: SessionId,
    /// Boxed, so that keys with only a TTL or a session do not pay for its size.
    large: Option<Box<Payload>>,
}

impl Rare {
    fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Head {
    source: Source,
    rare: Option<Box<Rare>>,
    key_end: u32,
    type_end: u32,
    /// The position of the media type in [`COMMON`].
    common: Option<u8>,
}

/// A key's record. The map of keys, snapshots and the window of changes share it, and it never
/// changes while any of them has it. Its bytes are the key, the media type unless it is common, and
/// the value unless it is large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record(ThinArc<Head, u8>);

impl Deref for Record {
    type Target = Source;

    fn deref(&self) -> &Source {
        &self.head().source
    }
}

impl Record {
    /// Creates a record. `session` is 0 if the key is bound to none.
    pub(super) fn new<'a>(
        key: &[u8],
        value: impl Into<Cow<'a, [u8]>>,
        content_type: &str,
        source: Source,
        expiry: Option<Expiry>,
        session: SessionId,
    ) -> Self {
        let value = Contents::new(value.into(), Payload::copied);
        Self::recycling(None, key, value, content_type, source, expiry, session)
    }

    /// Like [`new`](Self::new), in the memory of an old record if that has the right size and is
    /// not shared. Among many keys, freeing and allocating take a fifth of the time of a put.
    pub(super) fn recycling(
        old: Option<Self>,
        key: &[u8],
        value: Contents<'_>,
        content_type: &str,
        source: Source,
        expiry: Option<Expiry>,
        session: SessionId,
    ) -> Self {
        let common = (0..).zip(COMMON).find(|(_, one)| *one == content_type).map(|(at, _)| at);
        let own = if common.is_some() { "" } else { content_type };
        let (small, large) = match value {
            Contents::Small(value) => (value, None),
            Contents::Large(value) => (Cow::default(), Some(Box::new(value))),
        };
        let end = |bytes| u32::try_from(bytes).expect("the codec reads nothing of 4 GiB");
        let (key_end, type_end) = (end(key.len()), end(key.len() + own.len()));
        let rare = Rare { expiry, session, large }.boxed();
        let head = Head { source, rare, key_end, type_end, common };
        let parts = [key, own.as_bytes(), &small];
        let fits = |old: &Self| old.0.slice.len() == type_end as usize + small.len();
        match old {
            Some(old) if fits(&old) => old.overwritten(head, parts),
            _ => Self::joined(head, parts),
        }
    }

    /// The parts must have as many bytes as this record.
    fn overwritten(mut self, head: Head, parts: [&[u8]; 3]) -> Self {
        let unused = self.0.with_arc_mut(|shared| {
            let Some(own) = triomphe::Arc::get_mut(shared) else { return Some(head) };
            *own.header_mut() = head;
            parts.into_iter().fold(own.slice_mut(), |rest, part| {
                let (room, rest) = rest.split_at_mut(part.len());
                room.copy_from_slice(part);
                rest
            });
            None
        });
        unused.map_or(self, |head| Self::joined(head, parts))
    }

    /// Joins the parts on the stack if they are short. Free memory of a record's size lies between
    /// old records, so each allocation of it misses the cache.
    fn joined(head: Head, parts: [&[u8]; 3]) -> Self {
        let (mut bytes, mut end) = ([0; SHORT], 0);
        for part in parts {
            let Some(room) = bytes.get_mut(end..end + part.len()) else {
                return Self(ThinArc::from_header_and_slice(head, &parts.concat()));
            };
            room.copy_from_slice(part);
            end += part.len();
        }
        Self(ThinArc::from_header_and_slice(head, &bytes[..end]))
    }

    /// Returns whether nobody else has this record.
    pub(super) fn is_unshared(&self) -> bool {
        self.0.with_arc(triomphe::Arc::is_unique)
    }

    /// Creates a record with a value and nothing else.
    pub(super) fn bare(key: &[u8], value: &[u8]) -> Self {
        Self::new(key, value, "", Source::default(), None, 0)
    }

    pub(super) fn with_expiry(&self, expiry: Option<Expiry>) -> Self {
        let mut head = self.head().clone();
        head.rare = Rare { expiry, ..*head.rare.unwrap_or_default() }.boxed();
        Self(ThinArc::from_header_and_slice(head, &self.0.slice))
    }

    /// Returns the record without its hold on the log.
    pub(super) fn inlined(&self) -> Self {
        let mut head = self.head().clone();
        head.source.held = None;
        Self(ThinArc::from_header_and_slice(head, &self.0.slice))
    }

    /// Returns the size of the key and the value in bytes.
    pub(super) fn bytes(&self) -> u64 {
        (self.key().len() + self.value().len()) as u64
    }

    /// Brings the heads and the keys of records into the processor's cache, all at once.
    pub(super) fn prefetch<'a>(records: impl Iterator<Item = &'a Self>) {
        let touch = |it: &Self| it.version ^ u64::from(it.key().last().copied().unwrap_or(0));
        std::hint::black_box(records.fold(0, |all, record| all ^ touch(record)));
    }

    fn head(&self) -> &Head {
        &self.0.header.header
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.0.slice[..self.head().key_end as usize]
    }

    pub(super) fn content_type(&self) -> &str {
        let Head { key_end, type_end, common, .. } = *self.head();
        match common {
            Some(at) => COMMON[usize::from(at)],
            None => str::from_utf8(&self.0.slice[key_end as usize..type_end as usize])
                .expect("it was a string"),
        }
    }

    pub(super) fn value(&self) -> &[u8] {
        let large = self.head().rare.as_ref().and_then(|rare| rare.large.as_deref());
        large.map_or(&self.0.slice[self.head().type_end as usize..], Deref::deref)
    }

    pub(super) fn expiry(&self) -> Option<Expiry> {
        self.head().rare.as_ref()?.expiry
    }

    /// Returns the session that the key is bound to; 0 if there is none.
    pub(super) fn session(&self) -> SessionId {
        self.head().rare.as_ref().map_or(0, |rare| rare.session)
    }

    /// Returns the key for an answer, with or without its value.
    pub(super) fn item(&self, value: bool) -> Item {
        Item {
            key: self.key().to_vec(),
            value: if value { self.value().to_vec() } else { Vec::new() },
            content_type: self.content_type().into(),
            version: self.version,
            created_index: self.created_index,
            ttl_ms: self.expiry().map_or(0, |e| e.ttl_ms),
            session: self.session(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_returns_what_it_was_given() {
        let expiry = Some(Expiry { ttl_ms: 5, timer: 6 });
        for kind in COMMON.into_iter().chain(["text/é"]) {
            for (length, session) in
                [(0, 0), (SHORT - 1, 0), (SHORT, 0), (LARGE - 1, 9), (LARGE, 0)]
            {
                let value = vec![7; length];
                let plain =
                    Record::new(b"k", value.clone(), kind, Source::default(), None, session);
                let ending = plain.with_expiry(expiry);
                assert_eq!((ending.key(), ending.value()), (&b"k"[..], &value[..]));
                assert_eq!((ending.content_type(), ending.session()), (kind, session));
                assert_eq!((plain.expiry(), ending.expiry()), (None, expiry));
                assert_eq!(ending.with_expiry(None), plain);
            }
        }
    }

    #[test]
    fn only_a_record_of_the_same_size_that_is_not_shared_is_recycled() {
        let source = Source { version: 5, ..Source::default() };
        let value = || Contents::Small(b"new".into());
        let new = |old| Record::recycling(old, b"k", value(), "a/b", source.clone(), None, 9);
        let is_recycled = |old: Record| {
            let (address, made) = (old.key().as_ptr(), new(Some(old)));
            assert_eq!(made, new(None));
            made.key().as_ptr() == address
        };
        let shared = Record::bare(b"key", b"1234");
        assert!(!is_recycled(shared.clone()) && shared == Record::bare(b"key", b"1234"));
        assert!(is_recycled(shared));
        for other in [&b"123"[..], b"12345"] {
            assert_eq!(new(Some(Record::bare(b"key", other))), new(None));
        }
    }
}
