//! The entries of callers with a JWT. Such an entry has the kind [`Kind::ByJwt`]. Its data is the
//! kind and the data that it would have for any other caller, with the caller between them.

use crate::access::JwtCaller;
use crate::{Kind, bounded_decoder, decode, encode};

/// The parts of a [`Kind::ByJwt`] entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JwtEntry<'a> {
    /// The kind of the request: a command, with or without a key, or a registration.
    pub kind: u8,
    caller: &'a [u8],
    /// The data of that kind.
    pub data: &'a [u8],
}

impl<'a> JwtEntry<'a> {
    /// Returns the data of an entry.
    #[must_use]
    pub fn encode(kind: Kind, caller: &JwtCaller, data: &[u8]) -> Vec<u8> {
        [&encode(&(kind as u8, encode(caller))), data].concat()
    }

    /// Takes an entry apart. Returns `None` if it has another kind, or is malformed.
    #[must_use]
    pub fn split(kind: u8, data: &'a [u8]) -> Option<Self> {
        if kind != Kind::ByJwt as u8 {
            return None;
        }
        let ((kind, caller), data) = bounded_decoder::take(data).ok()?;
        let has_caller =
            matches!(Kind::from_byte(kind)?, Kind::Command | Kind::KeyedCommand | Kind::Register);
        has_caller.then_some(Self { kind, caller, data })
    }

    /// Decodes the caller. Returns `None` if it is malformed.
    #[must_use]
    pub fn caller(&self) -> Option<JwtCaller> {
        decode(self.caller).ok().filter(JwtCaller::is_valid)
    }
}

/// Returns the kind and the data of any entry, without its caller.
#[must_use]
pub fn without_caller(kind: u8, data: &[u8]) -> (u8, &[u8]) {
    JwtEntry::split(kind, data).map_or((kind, data), |entry| (entry.kind, entry.data))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::SubjectId;

    #[test]
    fn the_bytes_of_level_9_stay() {
        let subject = Some(SubjectId::new("https://id.example", "ann"));
        let caller = JwtCaller { tokens: vec![3, 4], subject, person: Some("A".into()) };
        let bytes = JwtEntry::encode(Kind::Command, &caller, b"put");
        assert_eq!(bytes[..6], *b"\x03\x17\x02\x03\x04\x01");
        let hash = u128::from_be_bytes(bytes[6..22].try_into().unwrap());
        assert_eq!(hash, 0xba14_ea1b_db68_1e90_91d7_6ded_a215_73d1);
        assert_eq!(bytes[22..], *b"\x01\x01Aput");
        let entry = JwtEntry::split(Kind::ByJwt as u8, &bytes).unwrap();
        assert_eq!((entry.kind, entry.caller(), entry.data), (3, Some(caller), &b"put"[..]));
    }

    #[test]
    fn only_commands_and_registrations_have_a_caller() {
        let caller = JwtCaller { tokens: vec![3], subject: None, person: None };
        for kind in [Kind::Configuration, Kind::Access, Kind::ByJwt] {
            let bytes = JwtEntry::encode(kind, &caller, b"data");
            assert_eq!(JwtEntry::split(Kind::ByJwt as u8, &bytes), None, "{kind:?}");
        }
        assert_eq!(without_caller(Kind::Command as u8, b"put"), (3, &b"put"[..]));
    }
}
