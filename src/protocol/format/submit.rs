//! The bytes of a submission and of a query between servers. A registration has two tags, one
//! without its lock delay. A request with a token has three: for the token's first secret, for
//! a later one, and for a JWT.

use crate::access::{ForwardedCaller, JwtCaller};
use crate::request::{Ask, BY, BY_JWT, BY_ROTATED, Submit};
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode, impl_borrow_decode};
use std::sync::Arc;

fn put_signer<E: Encoder>(signer: &ForwardedCaller, to: &mut E) -> Result<(), EncodeError> {
    match signer {
        ForwardedCaller { jwt: Some(jwt), .. } => (BY_JWT, jwt).encode(to),
        ForwardedCaller { token, secret: 0, .. } => (BY, token).encode(to),
        ForwardedCaller { token, secret, .. } => (BY_ROTATED, token, secret).encode(to),
    }
}

fn take_signer<D: Decoder>(tag: u8, from: &mut D) -> Result<ForwardedCaller, DecodeError> {
    if tag == BY_JWT {
        let jwt = Some(JwtCaller::decode(from)?).filter(JwtCaller::is_valid);
        return jwt.map(|jwt| Arc::new(jwt).into()).ok_or(DecodeError::Other("an invalid caller"));
    }
    let token = u64::decode(from)?;
    let secret = if tag == BY { 0 } else { u64::decode(from)? };
    Ok(ForwardedCaller { token, secret, jwt: None })
}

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
            Self::By(signer, inner) => put_signer(signer, to).and_then(|()| inner.encode(to)),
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
            tag @ (BY | BY_ROTATED | BY_JWT) => {
                Self::By(take_signer(tag, from)?, Decode::decode(from)?)
            }
            _ => return Err(DecodeError::Other("an unknown kind of submission")),
        })
    }
}

impl_borrow_decode!(Submit);

impl Encode for Ask {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Machine(operation) => (0u8, operation).encode(to),
            Self::Session(session) => (1u8, session).encode(to),
            Self::Sessions { after, limit } => (2u8, after, limit).encode(to),
            Self::Events { session, after, bytes } => (3u8, session, after, bytes).encode(to),
            Self::OfSession { session, operation } => (4u8, session, operation).encode(to),
            Self::Access { known } => (5u8, known).encode(to),
            Self::By(signer, inner) => put_signer(signer, to).and_then(|()| inner.encode(to)),
        }
    }
}

impl<C> Decode<C> for Ask {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        Ok(match u8::decode(from)? {
            0 => Self::Machine(Decode::decode(from)?),
            1 => Self::Session(Decode::decode(from)?),
            2 => Self::Sessions { after: Decode::decode(from)?, limit: Decode::decode(from)? },
            3 => {
                let (session, after, bytes) = Decode::decode(from)?;
                Self::Events { session, after, bytes }
            }
            4 => {
                let (session, operation) = Decode::decode(from)?;
                Self::OfSession { session, operation }
            }
            5 => Self::Access { known: Decode::decode(from)? },
            tag @ (BY | BY_ROTATED | BY_JWT) => {
                Self::By(take_signer(tag, from)?, Decode::decode(from)?)
            }
            _ => return Err(DecodeError::Other("an unknown kind of query")),
        })
    }
}

impl_borrow_decode!(Ask);
