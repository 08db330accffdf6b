//! Bytes that are passed on without being copied.

use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode, impl_borrow_decode};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The bytes of a command or of an entry. Clones share them, so that the request, the entry and the
/// messages to all followers have one buffer. It is encoded like a `Vec<u8>`.
#[derive(Clone)]
pub struct Payload(Buffer);

#[derive(Clone)]
enum Buffer {
    /// A vector that was taken over.
    Moved(Arc<Vec<u8>>),
    /// Bytes that had to be copied anyway. They take one allocation instead of two.
    Copied(Arc<[u8]>),
}

impl Default for Payload {
    fn default() -> Self {
        Self(Buffer::Copied(Arc::default()))
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Buffer::Moved(Arc::new(bytes)))
    }
}

impl From<Payload> for Vec<u8> {
    fn from(payload: Payload) -> Self {
        match payload.0 {
            Buffer::Moved(bytes) => Arc::unwrap_or_clone(bytes),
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
        let bytes = reader.peek_read(length).ok_or(DecodeError::Other("cut short"))?.into();
        reader.consume(length);
        Ok(Self(Buffer::Copied(bytes)))
    }
}

impl_borrow_decode!(Payload);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode, encode};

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
