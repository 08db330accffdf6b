//! The two encodings of a role, and the entries that change the table.
//!
//! Entries and snapshots from feature level 7 on have its numbered fields. Older ones and the
//! messages between servers spell the right to take backups as a last rule without rights. The API
//! of every release refuses such rules, so no other role has it.

use super::fields::{Fields, trailing};
use crate::access::{AccessChange, Role, Rule};
use crate::codec::{self, encode};
use crate::numbered_fields;
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

fn backup_rule() -> Rule {
    Rule { prefix: b"cluster:backup".into(), keys: None, locks: None }
}

impl Encode for Role {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        let backup = self.backup.then(backup_rule);
        (Vec::from_iter(self.rules.iter().chain(&backup)), self.sessions, self.cluster).encode(to)
    }
}

impl<C> Decode<C> for Role {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        let (mut rules, sessions, cluster): (Vec<Rule>, _, _) = Decode::decode(from)?;
        let backup = rules.pop_if(|last| *last == backup_rule()).is_some();
        Ok(Self { rules, sessions, cluster, backup })
    }
}

bincode::impl_borrow_decode!(Role);

numbered_fields! {
    struct RoleFields {
        1 => backup: bool,
    }
}

/// A role, followed by its numbered fields.
#[derive(Encode, Decode)]
pub(crate) struct WithFields(Role, RoleFields);

impl From<Role> for WithFields {
    fn from(role: Role) -> Self {
        let fields = RoleFields { backup: role.backup };
        Self(Role { backup: false, ..role }, fields)
    }
}

impl From<WithFields> for Role {
    fn from(WithFields(role, RoleFields { backup }): WithFields) -> Self {
        Self { backup, ..role }
    }
}

numbered_fields! {
    struct EntryFields {
        /// See [`RoleFields`].
        1 => backup: bool,
        /// The leader's Unix time in milliseconds, from feature level 8 on.
        2 => wall_ms: Option<u64>,
    }
}

impl AccessChange {
    /// Encodes the change as a [`Kind::Access`](crate::Kind::Access) entry, with the Unix time in
    /// milliseconds if that may be recorded.
    #[must_use]
    pub fn into_entry(mut self, wall_ms: Option<u64>) -> Vec<u8> {
        let mut fields = EntryFields { wall_ms, ..EntryFields::default() };
        if let Self::PutRole(_, role) = &mut self {
            fields.backup = std::mem::take(&mut role.backup);
        }
        if fields.is_empty() { encode(&self) } else { encode(&(self, fields)) }
    }

    /// Decodes an entry of any level.
    ///
    /// # Errors
    /// If the bytes are malformed, or have a field of a later release.
    pub fn of_entry(bytes: &[u8]) -> Result<Self, codec::DecodeError> {
        Self::of_dated_entry(bytes).map(|(change, _)| change)
    }

    /// Works like [`of_entry`](Self::of_entry), and returns the entry's Unix time too.
    pub fn of_dated_entry(bytes: &[u8]) -> Result<(Self, Option<u64>), codec::DecodeError> {
        let mut from = codec::Decoder::new(bytes);
        let mut change = from.take()?;
        let EntryFields { backup, wall_ms } = trailing(from)?.unwrap_or_default();
        if let Self::PutRole(_, role) = &mut change {
            role.backup |= backup;
        }
        Ok((change, wall_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_right_is_a_rule_at_level_6_and_a_field_at_level_7() {
        let change = AccessChange::PutRole("r".into(), Role { backup: true, ..Role::default() });
        let [old, new] = [encode(&change), change.clone().into_entry(None)];
        assert_eq!(old, b"\x02\x01r\x01\x0ecluster:backup\0\0\0\0");
        assert_eq!(new, b"\x02\x01r\0\0\0\x01\x01\x01\x01");
        for bytes in [old, new] {
            assert_eq!(AccessChange::of_entry(&bytes).as_ref(), Ok(&change));
        }
    }
}
