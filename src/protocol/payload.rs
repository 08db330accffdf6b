//! Bytes that are passed on without being copied.

use crate::codec;
use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode, impl_borrow_decode};
use bytes::Bytes;
use std::cell::RefCell;
use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// The size in bytes from which a request, a reply or a value is large: it waits behind small ones,
/// is not copied, and is not parsed on a thread that serves sockets.
pub const LARGE: usize = 64 * 1024;

/// A part shares its payload's buffer if it is this many times as long as the rest, which it then
/// keeps in memory.
const MOST: usize = 16;
/// The size in bytes from which a copy is a vector. The counts of an `Arc` before it would move
/// each power of two into the allocator's next size, which is a quarter larger.
const LONG: usize = 4096;

thread_local! {
    /// The payload that [`Payload::decoded`] reads. A derived `Decode` cannot pass it down without
    /// a context type on every structure of the protocol.
    static SOURCE: RefCell<Option<Payload>> = const { RefCell::new(None) };
}

/// The bytes of a frame, a command, an entry or a value. Clones share them, so that the request,
/// the entry, the messages to all followers and the state have one buffer. It is encoded like a
/// `Vec<u8>`.
#[derive(Clone)]
pub struct Payload(Buffer);

#[derive(Clone)]
enum Buffer {
    /// A vector that was taken over, or most of one.
    Moved(Bytes),
    /// A few bytes that had to be copied anyway. They take one allocation instead of two.
    Copied(Arc<[u8]>),
}

impl Payload {
    /// Returns a payload with these bytes. It shares this one's buffer if they are nearly all of
    /// this, and it was made from a vector, whose spare capacity then stays. Otherwise they are
    /// copied.
    #[must_use]
    pub fn part(&self, bytes: &[u8]) -> Self {
        let own = self.as_ptr_range();
        let part = bytes.as_ptr_range();
        let is_within = own.start <= part.start && part.end <= own.end;
        match &self.0 {
            Buffer::Moved(whole)
                if is_within && whole.len() - bytes.len() <= bytes.len() / MOST =>
            {
                Self(Buffer::Moved(whole.slice_ref(bytes)))
            }
            _ => Self::copied(bytes),
        }
    }

    /// Returns a range of this payload. Unlike a [part](Self::part), even a short one may keep the
    /// whole buffer in memory.
    ///
    /// # Panics
    /// Panics if the range is not inside the payload.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Self {
        match &self.0 {
            Buffer::Moved(whole) => Self(Buffer::Moved(whole.slice(range))),
            Buffer::Copied(whole) => Self::copied(&whole[range]),
        }
    }

    /// Returns a payload with a copy of these bytes.
    #[must_use]
    pub fn copied(bytes: &[u8]) -> Self {
        if bytes.len() >= LONG { bytes.to_vec().into() } else { Self(Buffer::Copied(bytes.into())) }
    }

    /// Decodes a structure, whose payloads are [parts](Self::part) of this one.
    ///
    /// # Errors
    /// Returns the errors of [`decode`](codec::decode).
    pub fn decoded<T: Decode<()>>(&self) -> Result<T, codec::DecodeError> {
        SOURCE.set(Some(self.clone()));
        let decoded = codec::decode(self);
        SOURCE.set(None);
        decoded
    }
}

impl Default for Payload {
    fn default() -> Self {
        Self(Buffer::Copied(Arc::default()))
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Buffer::Moved(bytes.into()))
    }
}

impl From<Payload> for Vec<u8> {
    fn from(payload: Payload) -> Self {
        match payload.0 {
            Buffer::Moved(bytes) => bytes.into(),
            Buffer::Copied(bytes) => bytes.to_vec(),
        }
    }
}

impl Deref for Payload {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Buffer::Moved(bytes) => bytes,
            Buffer::Copied(bytes) => bytes,
        }
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for Payload {}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self[..].fmt(f)
    }
}

impl Encode for Payload {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self[..].encode(encoder)
    }
}

/// Unlike a `Vec<u8>`, this does not fill its memory with zeros first. The reader must have all
/// bytes at hand, as one over a slice has.
impl<C> Decode<C> for Payload {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let length = u64::decode(decoder)?;
        let length = usize::try_from(length).map_err(|_| DecodeError::OutsideUsizeRange(length))?;
        decoder.claim_container_read::<u8>(length)?;
        let reader = decoder.reader();
        let bytes = reader.peek_read(length).ok_or(DecodeError::Other("cut short"))?;
        let payload = SOURCE.with_borrow(|source| match source {
            Some(source) => source.part(bytes),
            None => Self::copied(bytes),
        });
        reader.consume(length);
        Ok(payload)
    }
}

impl_borrow_decode!(Payload);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode, encode};

    fn shares(part: &[u8], whole: &[u8]) -> bool {
        whole.as_ptr_range().contains(&part.as_ptr())
    }

    #[test]
    fn only_a_part_that_is_nearly_all_keeps_the_buffer() {
        let whole = Payload::from((0..170).collect::<Vec<u8>>());
        for (range, is_shared) in [(0..170, true), (4..164, true), (5..164, false), (9..9, false)] {
            let part = whole.part(&whole[range.clone()]);
            assert_eq!((&part[..], shares(&part, &whole)), (&whole[range.clone()], is_shared));
            assert_eq!(Vec::from(part), whole[range]);
        }
        let inner = whole.part(&whole[1..169]);
        for outside in [&whole[..168], &whole[2..], &[7; 168]] {
            assert_eq!(&inner.part(outside)[..], outside);
        }
    }

    #[test]
    fn long_copy_is_an_allocation_of_exactly_its_size() {
        let copy = Payload::copied(&[7; 4096]);
        let (address, vector) = (copy.as_ptr(), Vec::from(copy));
        assert_eq!((vector.as_ptr(), vector.capacity()), (address, 4096));
    }

    #[test]
    fn decoded_payload_is_a_part_of_its_source() {
        let sent = (Payload::from(vec![1; 9]), Payload::from(vec![2; 900]));
        let frame = Payload::from(encode(&sent));
        let (short, long): (Payload, Payload) = frame.decoded().expect("it is whole");
        assert!(!shares(&short, &frame) && shares(&long, &frame));
        assert_eq!((short, long), sent);
        assert!(frame.decoded::<u8>().is_err() && SOURCE.with_borrow(Option::is_none));
    }

    #[test]
    fn payload_is_encoded_like_a_vector() {
        for length in [0, 1, 250, 251, 70_000] {
            let bytes = vec![7; length];
            let (encoded, payload) = (encode(&(&bytes, 9_u8)), Payload::from(bytes));
            assert_eq!(encode(&(&payload, 9_u8)), encoded);
            assert_eq!(decode(&encoded), Ok((payload, 9_u8)));
            assert!(decode::<Payload>(&encoded[..encoded.len() - 2]).is_err(), "{length}");
        }
        for claimed in [100, 1 << 40, u64::MAX] {
            assert!(decode::<Payload>(&encode(&claimed)).is_err(), "{claimed}");
        }
    }
}
