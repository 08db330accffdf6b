//! A key with its value and all that is known of it, in one allocation.

use copycat_engine::machine::values::{LOGGED, Location};
use copycat_engine::machine::{Held, TimerId};
use copycat_engine::{Payload, SessionId};
use integer_encoding::VarInt;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use triomphe::ThinArc;

/// Media types that take no memory in a record.
const COMMON: [&str; 4] =
    ["", "application/octet-stream", "application/json", "text/plain; charset=utf-8"];
/// Size in bytes from which a value keeps its own allocation, so that it is not copied.
const LARGE: usize = 4096;
/// Size in bytes up to which a record is put together on the stack.
const SHORT: usize = 512;

/// The bits of a record's kind. The number of its media type stands above them.
const IN_LOG: u64 = 1;
const IS_LOGGED: u64 = 2;
const FLAGS: u64 = 4;

/// Returns the bytes that a record takes for a media type.
pub(crate) fn type_bytes(content_type: &str) -> usize {
    if COMMON.contains(&content_type) { 0 } else { content_type.len() }
}

/// The value for a new record.
pub(crate) enum Contents<'a> {
    Small(Cow<'a, [u8]>),
    Large(Payload),
    /// A value in the log, with a copy if this store cannot read that.
    Logged(Location, Option<Payload>),
}

impl<'a> Contents<'a> {
    /// Takes a value. `keep` is called for a large one that is borrowed.
    pub(crate) fn new(value: Cow<'a, [u8]>, keep: impl FnOnce(&[u8]) -> Payload) -> Self {
        match value {
            value if value.len() < LARGE => Self::Small(value),
            Cow::Borrowed(value) => Self::Large(keep(value)),
            Cow::Owned(value) => Self::Large(value.into()),
        }
    }
}

/// A running TTL, which is not 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Expiry {
    pub(crate) ttl_ms: u64,
    pub(crate) timer: TimerId,
}

/// The numbers that are known of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) version: u64,
    pub(crate) created_index: u64,
    /// The log time of the last put in milliseconds; 0 if that is older than feature level 8.
    pub(crate) time: u64,
    /// True if the value is not written into snapshots, and the key holds the entry of its version.
    pub(crate) in_log: bool,
    /// Number of the last put among the puts of its entry.
    pub(crate) put_number: u32,
    /// The session that the key is bound to; 0 if there is none.
    pub(crate) session: SessionId,
    pub(crate) expiry: Option<Expiry>,
    /// The number of puts that have replaced the key's value, from feature level 5 on.
    pub(crate) rewrites: u64,
    /// The id of the etcd lease that the session stands for; 0 if there is none.
    pub(crate) lease: i64,
}

impl Meta {
    pub(crate) fn held(&self) -> Option<Held> {
        self.in_log.then(|| Held::at(self.version))
    }
}

/// The sizes of a record's parts in bytes, and the place of its value. The sums over records all
/// follow from these, so that a record is decoded once for them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lengths {
    pub(crate) key: usize,
    pub(crate) value: usize,
    pub(crate) content_type: usize,
    /// The part of `content_type` that takes memory in the record.
    pub(crate) stored_type: usize,
    /// See [`Meta::in_log`].
    pub(crate) in_log: bool,
    /// True if the record has the location of its value.
    pub(crate) is_logged: bool,
}

impl Lengths {
    /// Returns the size of the key and the value.
    pub(crate) fn bytes(self) -> u64 {
        (self.key + self.value) as u64
    }

    /// Returns the size of a value that belongs into the log, or else 0.
    pub(crate) fn large(self) -> u64 {
        if self.value >= LOGGED { self.value as u64 } else { 0 }
    }

    /// Returns whether the value belongs into the log, and is not there yet.
    pub(crate) fn is_unlogged(self) -> bool {
        !self.is_logged && self.value >= LOGGED
    }

    /// Returns the size of a value that needs an entry of the log, or else 0.
    pub(crate) fn held(self) -> u64 {
        if self.in_log || self.is_logged { self.value as u64 } else { 0 }
    }
}

/// The parts of a record that are not in its bytes.
#[derive(Debug, PartialEq, Eq)]
struct Outside {
    author: Option<Arc<str>>,
    large: Option<Payload>,
}

/// The name of the token of a put. All its records with small values share one allocation.
#[derive(Clone, Debug)]
pub(crate) struct Author(Arc<Outside>);

impl Author {
    pub(crate) fn name(&self) -> Option<&str> {
        self.0.author.as_deref()
    }
}

/// The authors that records have, and some that they had.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authors {
    by_name: BTreeMap<Arc<str>, Author>,
    /// The number of those that were in use when the others were last dropped.
    used: usize,
}

impl Authors {
    pub(crate) fn named(&mut self, name: &str) -> Author {
        if let Some(author) = self.by_name.get(name) {
            return author.clone();
        }
        if self.by_name.len() > 2 * self.used {
            self.by_name.retain(|_, author| Arc::strong_count(&author.0) > 1);
            self.used = self.by_name.len();
        }
        let name: Arc<str> = name.into();
        let author = Author(Arc::new(Outside { author: Some(name.clone()), large: None }));
        self.by_name.insert(name, author.clone());
        author
    }
}

/// A key's record. The map of keys, snapshots and the history share it, and it never
/// changes while any of them has it.
///
/// Its bytes are the position of the key in one byte, numbers in LEB128, the key, the media type
/// unless it is common, and a small value or the location of a logged one. The first two numbers
/// are the length of the key and the kind. Further ones that are missing at the end are 0.
#[derive(Clone, Debug)]
pub(crate) struct Record(ThinArc<Option<Arc<Outside>>, u8>);

/// Ignores the location of a logged value, which differs between servers with the same state.
impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        let [this, that] = [self, other].map(|record| {
            (
                record.key(),
                record.meta(),
                record.content_type(),
                record.author(),
                record.value_mark(),
            )
        });
        this == that
    }
}

impl Eq for Record {}

/// Converts a number of a record back to the type that it had.
fn narrow<T: TryFrom<u64>>(number: u64) -> T {
    T::try_from(number).ok().expect("it was written from this type")
}

impl Record {
    pub(crate) fn new(
        key: &[u8],
        value: Contents<'_>,
        content_type: &str,
        meta: Meta,
        author: Option<Author>,
    ) -> Self {
        let mut bytes = [0; 4 + 4 * 10];
        let (tail, is_logged, large) = match value {
            Contents::Small(ref value) => (&value[..], false, None),
            Contents::Large(value) => (&[][..], false, Some(value)),
            Contents::Logged(at, copy) => {
                bytes[..4].copy_from_slice(&at.checksum.to_le_bytes());
                let numbers = [at.length.into(), at.index, at.start.into(), at.offset.into()];
                let end = numbers.iter().fold(4, |end, n| end + n.encode_var(&mut bytes[end..]));
                (&bytes[..end], true, copy)
            }
        };
        let outside = match large {
            None => author.map(|author| author.0),
            large => {
                let author = author.and_then(|author| author.0.author.clone());
                Some(Arc::new(Outside { author, large }))
            }
        };
        Self::packed(key, tail, is_logged, content_type, meta, outside)
    }

    /// Returns a copy with its value in another location, and with other numbers.
    pub(crate) fn with_value(&self, value: Contents<'_>, meta: Meta) -> Self {
        let author = self.outside().map(|outside| match outside.large {
            Some(_) => Arc::new(Outside { author: outside.author.clone(), large: None }),
            None => outside.clone(),
        });
        let author = author.filter(|outside| outside.author.is_some()).map(Author);
        Self::new(self.key(), value, self.content_type(), meta, author)
    }

    /// Creates a record with a value and nothing else.
    pub(crate) fn bare(key: &[u8], value: &[u8]) -> Self {
        Self::packed(key, value, false, "", Meta::default(), None)
    }

    /// Returns a copy with other numbers.
    pub(crate) fn with(&self, meta: Meta) -> Self {
        let outside = self.outside().cloned();
        Self::packed(
            self.key(),
            self.tail(),
            self.has(IS_LOGGED),
            self.content_type(),
            meta,
            outside,
        )
    }

    /// Returns a copy that does not hold the entry of its version.
    pub(crate) fn released(&self) -> Self {
        let (before, rest) = self.0.slice.split_at(1 + self.key().len().required_space());
        let (kind, after) = rest.split_first().expect("a record has a kind");
        let kind = [narrow(u64::from(*kind) & !IN_LOG)];
        Self::joined(self.outside().cloned(), [before, &kind, after, &[]])
    }

    fn packed(
        key: &[u8],
        tail: &[u8],
        is_logged: bool,
        content_type: &str,
        meta: Meta,
        outside: Option<Arc<Outside>>,
    ) -> Self {
        let Meta { version, created_index: created, time, in_log, put_number, session, .. } = meta;
        let Meta { expiry, rewrites, lease, .. } = meta;
        let (kind, own) = match COMMON.iter().position(|&common| common == content_type) {
            Some(at) => (at, ""),
            None => (COMMON.len() + content_type.len(), content_type),
        };
        let (ttl_ms, timer) = expiry.map_or((0, 0), |expiry| (expiry.ttl_ms, expiry.timer));
        let flags = u64::from(in_log) * IN_LOG + u64::from(is_logged) * IS_LOGGED;
        let length = key.len() as u64;
        let kind = kind as u64 * FLAGS + flags;
        let put_number = put_number.into();
        let lease = lease.cast_unsigned();
        let numbers = [
            length, kind, version, created, time, rewrites, put_number, session, ttl_ms, timer,
            lease,
        ];
        let count = numbers.iter().rposition(|&number| number > 0).unwrap_or(0).max(1) + 1;
        let mut head = [0; 1 + 11 * 10];
        let end = numbers[..count].iter().fold(1, |at, n| at + n.encode_var(&mut head[at..]));
        head[0] = u8::try_from(end).expect("a head is short");
        Self::joined(outside, [&head[..end], key, own.as_bytes(), tail])
    }

    /// Joins the parts on the stack if they are short. Free memory of a record's size lies between
    /// old records, so each allocation of it misses the cache.
    fn joined(outside: Option<Arc<Outside>>, parts: [&[u8]; 4]) -> Self {
        let mut bytes = [0; SHORT];
        let mut end = 0;
        for part in parts {
            let Some(target) = bytes.get_mut(end..end + part.len()) else {
                return Self(ThinArc::from_header_and_slice(outside, &parts.concat()));
            };
            target.copy_from_slice(part);
            end += part.len();
        }
        Self(ThinArc::from_header_and_slice(outside, &bytes[..end]))
    }

    /// Returns whether nobody else has this record.
    #[cfg(test)]
    pub(crate) fn is_unshared(&self) -> bool {
        self.0.with_arc(triomphe::Arc::is_unique)
    }

    /// Returns whether both are the same allocation.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.0.ptr() == other.0.ptr()
    }

    /// Returns the size of the key and the value in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.lengths().bytes()
    }

    pub(crate) fn lengths(&self) -> Lengths {
        let (key, kind, rest) = self.front();
        let type_number = narrow::<usize>(kind / FLAGS);
        let stored_type = type_number.saturating_sub(COMMON.len());
        let content_type = COMMON.get(type_number).map_or(stored_type, |common| common.len());
        let is_logged = kind & IS_LOGGED != 0;
        let value = match self.large() {
            Some(large) => large.len(),
            None if is_logged => self.location().map_or(0, |at| at.length as usize),
            None => rest.len() - key - stored_type,
        };
        Lengths { key, value, content_type, stored_type, in_log: kind & IN_LOG != 0, is_logged }
    }

    /// Returns the bytes that a copy takes, which shares a large value.
    pub(crate) fn size(&self) -> usize {
        self.0.slice.len()
    }

    fn outside(&self) -> Option<&Arc<Outside>> {
        self.0.header.header.as_ref()
    }

    /// Returns the first numbers, and the bytes from the key on.
    #[inline]
    fn unpacked<const N: usize>(&self) -> ([u64; N], &[u8]) {
        let (head, rest) = self.0.slice.split_at(self.0.slice[0].into());
        let mut numbers = [0; N];
        let mut at = 1;
        for number in &mut numbers {
            // Most numbers take one byte, and `decode_var` is not inlined.
            let (read, size) = match head.get(at) {
                None => break,
                Some(&byte @ ..0x80) => (byte.into(), 1),
                Some(_) => u64::decode_var(&head[at..]).expect("it was encoded"),
            };
            *number = read;
            at += size;
        }
        (numbers, rest)
    }

    /// Returns the length of the key, the kind, and the bytes from the key on.
    #[inline]
    fn front(&self) -> (usize, u64, &[u8]) {
        let bytes = &self.0.slice;
        if let [start, length @ ..0x80, kind @ ..0x80, ..] = *bytes {
            return (length.into(), kind.into(), &bytes[start.into()..]);
        }
        let ([length, kind], rest) = self.unpacked();
        (narrow(length), kind, rest)
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        let (length, _, rest) = self.front();
        &rest[..length]
    }

    /// Returns the media type, and the bytes behind it.
    fn behind_key(&self) -> (&[u8], &[u8]) {
        let (length, kind, rest) = self.front();
        let rest = &rest[length..];
        let kind = narrow::<usize>(kind / FLAGS);
        match COMMON.get(kind) {
            Some(common) => (common.as_bytes(), rest),
            None => rest.split_at(kind - COMMON.len()),
        }
    }

    /// Returns a small value, or the location of a logged one.
    fn tail(&self) -> &[u8] {
        let (_, tail) = self.behind_key();
        tail
    }

    pub(crate) fn content_type(&self) -> &str {
        let (_, kind, _) = self.front();
        let own = || {
            let (content_type, _) = self.behind_key();
            str::from_utf8(content_type).expect("it was a string")
        };
        COMMON.get(narrow::<usize>(kind / FLAGS)).copied().unwrap_or_else(own)
    }

    fn large(&self) -> Option<&Payload> {
        self.outside()?.large.as_ref()
    }

    /// Returns the value, unless it is only in the log. A `ValueResolver` returns all.
    pub(crate) fn resident(&self) -> Option<&[u8]> {
        match self.large() {
            Some(large) => Some(large),
            None => (!self.has(IS_LOGGED)).then(|| self.tail()),
        }
    }

    /// Returns the location at which a value that stays in the log was first logged.
    pub(crate) fn location(&self) -> Option<Location> {
        let (checksum, mut rest) = self.has(IS_LOGGED).then(|| self.tail())?.split_first_chunk()?;
        let [length, index, start, offset] = std::array::from_fn(|_| {
            let (number, size) = u64::decode_var(rest).expect("it was encoded");
            rest = &rest[size..];
            number
        });
        let [length, start, offset] = [length, start, offset].map(narrow);
        Some(Location { index, start, offset, length, checksum: u32::from_le_bytes(*checksum) })
    }

    pub(crate) fn value_len(&self) -> usize {
        self.lengths().value
    }

    /// Returns the CRC32C of the value.
    pub(crate) fn checksum(&self) -> u32 {
        self.value_mark().map_or_else(|(_, checksum)| checksum, crc32c::crc32c)
    }

    /// Returns what tells values apart without a read of the log.
    pub(crate) fn value_mark(&self) -> Result<&[u8], (u32, u32)> {
        match self.location() {
            Some(at) => Err((at.length, at.checksum)),
            None => Ok(self.resident().unwrap_or_default()),
        }
    }

    /// Returns the value for another record, which shares it if it is large.
    pub(crate) fn contents(&self) -> Contents<'_> {
        match (self.location(), self.large().cloned()) {
            (Some(at), copy) => Contents::Logged(at, copy),
            (None, Some(large)) => Contents::Large(large),
            (None, None) => Contents::Small(self.tail().into()),
        }
    }

    pub(crate) fn author(&self) -> Option<&str> {
        self.outside()?.author.as_deref()
    }

    pub(crate) fn version(&self) -> u64 {
        let ([_, _, version], _) = self.unpacked();
        version
    }

    /// See [`Meta::time`].
    pub(crate) fn time(&self) -> Option<u64> {
        let ([.., time], _) = self.unpacked::<5>();
        (time > 0).then_some(time)
    }

    /// See [`Meta::in_log`].
    pub(crate) fn is_in_log(&self) -> bool {
        self.has(IN_LOG)
    }

    fn has(&self, flag: u64) -> bool {
        let (_, kind, _) = self.front();
        kind & flag != 0
    }

    pub(crate) fn meta(&self) -> Meta {
        let (numbers, _) = self.unpacked();
        let [_, kind, version, created, time, rewrites, put_number, session, ttl_ms, timer, lease] =
            numbers;
        let in_log = kind & IN_LOG != 0;
        let expiry = (ttl_ms > 0).then_some(Expiry { ttl_ms, timer });
        let put_number = narrow(put_number);
        let lease = lease.cast_signed();
        Meta {
            version,
            created_index: created,
            time,
            in_log,
            put_number,
            session,
            expiry,
            rewrites,
            lease,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    const LONG_TYPE: &str = "application/vnd.oasis.opendocument.text";

    fn meta() -> impl Strategy<Value = Meta> {
        let number = select(vec![0, 0, 1, 127, 128, 1 << 40, u64::MAX]);
        let parts = (prop::array::uniform5(number), any::<bool>(), select(vec![0, 1, u32::MAX]));
        parts.prop_map(|([version, created_index, session, ttl_ms, timer], in_log, put_number)| {
            let expiry = (ttl_ms > 0).then_some(Expiry { ttl_ms, timer });
            let (rewrites, lease) = (timer ^ version, (session ^ ttl_ms).cast_signed());
            let time = created_index ^ timer;
            Meta {
                version,
                created_index,
                time,
                in_log,
                put_number,
                session,
                expiry,
                rewrites,
                lease,
            }
        })
    }

    proptest! {
        #[test]
        fn record_returns_what_it_was_given(
            key in select(vec![0, 1, 127, 128, 70_000]),
            value in prop_oneof![0..9usize, SHORT - 40..SHORT, LARGE - 1..=LARGE],
            kind in select([&COMMON[..], &["x", "text/é", LONG_TYPE]].concat()),
            name in select(vec![None, Some("ann")]),
            (first, second) in (meta(), meta()),
        ) {
            let (key, value) = (vec![200; key], vec![7; value]);
            let contents = Contents::new(value.clone().into(), Payload::copied);
            let author = name.map(|name| Authors::default().named(name));
            let made = Record::new(&key, contents, kind, first, author);
            let released = (made.released(), Meta { in_log: false, ..first });
            for (it, meta) in [(made.with(second), second), released, (made, first)] {
                let lengths = it.lengths();
                prop_assert_eq!((lengths.key, lengths.value), (key.len(), value.len()));
                prop_assert_eq!(lengths.content_type, kind.len());
                prop_assert_eq!(lengths.stored_type, type_bytes(kind));
                prop_assert!(it.key() == key && it.resident() == Some(&value[..]));
                prop_assert_eq!((it.content_type(), it.author(), it.meta()), (kind, name, meta));
                prop_assert_eq!((it.version(), it.is_in_log()), (meta.version, meta.in_log));
            }
        }
    }

    #[test]
    fn author_is_kept_once_and_only_while_it_is_used() {
        let mut authors = Authors::default();
        let ann = authors.named("ann");
        (0..100).for_each(|number| drop(authors.named(&number.to_string())));
        assert!(Arc::ptr_eq(&ann.0, &authors.named("ann").0) && authors.by_name.len() <= 3);
    }
}
