//! The bytes of a submission between servers. A registration has two tags, one without its lock
//! delay.

use crate::request::{BY, Submit};
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode, impl_borrow_decode};

impl Encode for Submit {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Command { operation, mode, session, sequence, key } => {
                (0u8, operation, mode, session, sequence, key).encode(to)
            }
            Self::Register { timeout_ms, name, key, lock_delay_ms: 0 } => {
                (1u8, timeout_ms, name, key).encode(to)
            }
            Self::KeepAlive(item) => (2u8, item).encode(to),
            Self::Unregister { session } => (3u8, session).encode(to),
            Self::Register { timeout_ms, name, key, lock_delay_ms } => {
                (4u8, timeout_ms, name, key, lock_delay_ms).encode(to)
            }
            Self::Access(change) => (5u8, change).encode(to),
            Self::By(token, inner) => (BY, token, inner).encode(to),
        }
    }
}

impl<C> Decode<C> for Submit {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        Ok(match u8::decode(from)? {
            0 => {
                let (operation, mode, session, sequence, key) = Decode::decode(from)?;
                Self::Command { operation, mode, session, sequence, key }
            }
            tag @ (1 | 4) => {
                let (timeout_ms, name, key) = Decode::decode(from)?;
                let lock_delay_ms = if tag == 4 { u64::decode(from)? } else { 0 };
                Self::Register { timeout_ms, name, key, lock_delay_ms }
            }
            2 => Self::KeepAlive(Decode::decode(from)?),
            3 => Self::Unregister { session: Decode::decode(from)? },
            5 => Self::Access(Decode::decode(from)?),
            BY => Self::By(Decode::decode(from)?, Decode::decode(from)?),
            _ => return Err(DecodeError::Other("an unknown kind of submission")),
        })
    }
}

impl_borrow_decode!(Submit);
