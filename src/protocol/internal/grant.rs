//! Roles, and the entries that change them.

use super::fields::{Fields, trailing};
use super::{Feature, legacy};
use crate::access::{AccessChange, Role};
use crate::codec::{DecodeError, Decoder, encode};
use crate::numbered_fields;
use bincode::{Decode, Encode};

numbered_fields! {
    /// The rights that [`Role`] lacks.
    pub struct RoleFields {
        /// The right to take and download backups.
        1 => backup: bool,
    }
}

/// All rights of a role.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Grant {
    /// The rights to keys, locks, sessions and the cluster.
    pub role: Role,
    /// The other rights.
    pub fields: RoleFields,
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
    /// Encodes the entry for a feature level.
    #[must_use]
    pub fn encode(self, level: u32) -> Vec<u8> {
        match self {
            Self { change, fields } if fields.is_empty() => encode(&change),
            Self { change: AccessChange::PutRole(name, role), fields }
                if !Feature::NumberedFields.is_in(level) =>
            {
                encode(&AccessChange::PutRole(name, legacy::role(Grant { role, fields })))
            }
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
