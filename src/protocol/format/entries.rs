//! The encoding of registrations.

use super::fields::trailing;
use super::legacy::outer_sessions;
use crate::codec::{DecodeError, Decoder, encode};
use crate::entries::{DEFAULT_WINDOW_MS, Register, with_window};
use crate::{SessionId, numbered_fields};

numbered_fields! {
    struct SessionFields {
        1 => within: Vec<SessionId>,
    }
}

impl Register {
    /// Encodes the entry. The window, the lock delay and the numbered fields come last, and are
    /// left out from the end as far as they have their defaults.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { timeout_ms, name, key, limits, window_ms, lock_delay_ms, within } = self;
        let first = (timeout_ms, name, key, limits);
        if !within.is_empty() {
            encode(&(first, window_ms, lock_delay_ms, SessionFields { within: within.clone() }))
        } else if *lock_delay_ms > 0 {
            encode(&(first, window_ms, lock_delay_ms))
        } else {
            with_window(&first, *window_ms)
        }
    }

    /// Decodes an entry of any level.
    ///
    /// # Errors
    /// If the bytes are malformed, or have a field of a later release.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let (timeout_ms, name, key, limits): (_, String, _, _) = from.take()?;
        let window_ms = if from.is_empty() { DEFAULT_WINDOW_MS } else { from.take()? };
        let lock_delay_ms = if from.is_empty() { 0 } else { from.take()? };
        let fields: Option<SessionFields> = trailing(from)?;
        let within = fields.map_or_else(|| outer_sessions(&name), |it| it.within);
        Ok(Self { timeout_ms, name, key, limits, window_ms, lock_delay_ms, within })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_is_in_the_name_at_level_6_and_a_field_at_level_7() {
        let mut entry = Register::decode(b"\x07\x0ea (within 3,4)\0\x05\x06").unwrap();
        assert_eq!(entry.within, [4, 3]);
        (entry.name, entry.window_ms) = ("a".into(), 9);
        assert_eq!(entry.encode(), b"\x07\x01a\0\x05\x06\x09\0\x01\x01\x03\x02\x04\x03");
        assert_eq!(Register::decode(&entry.encode()), Ok(entry));
    }
}
