//! The encoding of registrations and access changes, at each feature level.

use super::fields::{Fields, trailing};
use super::{Grant, Registration, RoleFields, legacy};
use crate::access::AccessChange;
use crate::codec::{DecodeError, Decoder, encode};
use crate::entries::{DEFAULT_WINDOW_MS, Register};

impl Register {
    /// Decodes an entry, including those of version 0.1.0.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Registration::decode(bytes).map(|entry| entry.view)
    }
}

impl Registration {
    /// Encodes the entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        if self.fields.is_empty() {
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

/// A [`Kind::Access`](crate::Kind::Access) entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessEntry {
    /// The change.
    pub change: AccessChange,
    /// The other rights of the role that it puts.
    pub fields: RoleFields,
}

impl From<AccessChange> for AccessEntry {
    fn from(change: AccessChange) -> Self {
        let AccessChange::PutRole(name, view) = change else {
            return Self { change, fields: RoleFields::default() };
        };
        let Grant { role, fields } = legacy::grant(view);
        Self { change: AccessChange::PutRole(name, role), fields }
    }
}

impl AccessEntry {
    /// Encodes the entry.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        match self {
            Self { change, fields } if fields.is_empty() => encode(&change),
            Self { change, fields } => encode(&(change, fields)),
        }
    }

    /// Decodes an entry of any level.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let change: AccessChange = from.take()?;
        Ok(match trailing(from)? {
            Some(fields) => Self { change, fields },
            None => change.into(),
        })
    }
}
