//! The entry that opens a session.

use super::fields::{Fields, trailing};
use super::{Feature, legacy};
use crate::codec::{DecodeError, Decoder, encode};
use crate::entries::{DEFAULT_WINDOW_MS, Register};
use crate::{SessionId, numbered_fields};

numbered_fields! {
    /// The properties of a new session that [`Register`] lacks.
    pub struct SessionFields {
        /// The sessions that wait whenever this one does.
        1 => within: Vec<SessionId>,
    }
}

/// A [`Kind::Register`](crate::Kind::Register) entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The released view.
    pub view: Register,
    /// The other properties.
    pub fields: SessionFields,
}

impl Registration {
    /// Encodes the entry for a feature level.
    #[must_use]
    pub fn encode(&self, level: u32) -> Vec<u8> {
        if !Feature::NumberedFields.is_in(level) || self.fields.is_empty() {
            return self.view.encode();
        }
        let Register { timeout_ms, name, key, limits, window_ms, lock_delay_ms } = &self.view;
        encode(&(timeout_ms, name, key, limits, window_ms, lock_delay_ms, &self.fields))
    }

    /// Decodes an entry of any level.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let (timeout_ms, name, key, limits) = from.take()?;
        let window_ms = if from.is_empty() { DEFAULT_WINDOW_MS } else { from.take()? };
        let lock_delay_ms = if from.is_empty() { 0 } else { from.take()? };
        let view = Register { timeout_ms, name, key, limits, window_ms, lock_delay_ms };
        Ok(match trailing(from)? {
            Some(fields) => Self { view, fields },
            None => legacy::registration(view),
        })
    }
}
