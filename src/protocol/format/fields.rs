//! Numbered fields: the encoding of structs that can grow.
//!
//! Such a struct is a list of numbers, each with the bytes of its field. A field that has its
//! default value is left out, so a new field changes no bytes until it is used. A number is never
//! reused.

use crate::bounded_decoder;
use crate::codec::{DecodeError, Decoder, config};
pub use bincode;
pub use serde;
use serde::{Serialize, de::DeserializeOwned};
use serde_bytes::ByteBuf;

/// The text of the error for a number that this release does not know.
const UNKNOWN: &str = "is of a later release: run that release";

/// The encoded fields of a struct.
pub type List = Vec<(u32, ByteBuf)>;

/// A struct that [`numbered_fields!`](crate::numbered_fields) has declared.
pub trait Fields: Default + PartialEq {
    /// Encodes the fields that differ from their defaults.
    fn list(&self) -> List;

    /// Decodes a field. Returns false if there is none with this number.
    fn set(&mut self, number: u32, bytes: &[u8]) -> Result<bool, DecodeError>;

    /// Returns whether all fields have their defaults.
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Decodes stored fields. Ignoring an unknown one would make the members' states differ.
    fn from_list(list: &List) -> Result<Self, DecodeError> {
        let mut fields = Self::default();
        for (number, bytes) in list {
            if !fields.set(*number, bytes)? {
                return Err(unknown(*number));
            }
        }
        Ok(fields)
    }
}

/// Returns the error for a number that this release does not know.
#[must_use]
pub fn unknown(number: u32) -> DecodeError {
    DecodeError::new(format!("field {number} {UNKNOWN}"))
}

/// Returns whether decoding failed for an [`unknown`] number.
#[must_use]
pub fn is_unknown(error: &DecodeError) -> bool {
    error.to_string().contains(UNKNOWN)
}

/// Encodes a field, unless it has its default value.
pub fn put<T: Default + PartialEq + Serialize>(number: u32, value: &T) -> Option<(u32, ByteBuf)> {
    let encoded = || bincode::serde::encode_to_vec(value, config()).expect("a field encodes");
    (*value != T::default()).then(|| (number, encoded().into()))
}

/// Decodes a field.
pub fn take<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bounded_decoder::take_trusted(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(DecodeError::behind(rest.len())),
    }
}

/// Decodes the fields at the end of an entry, which has them only if one is set.
pub(super) fn trailing<T: Fields + bincode::Decode<()>>(
    mut from: Decoder<'_>,
) -> Result<Option<T>, DecodeError> {
    if from.is_empty() {
        return Ok(None);
    }
    let fields: T = from.take()?;
    from.end()?;
    if fields.is_empty() { Err(DecodeError::behind(1)) } else { Ok(Some(fields)) }
}

/// Declares a struct with numbered fields, and its encodings for serde and bincode.
#[macro_export]
macro_rules! numbered_fields {
    ($(#[$outer:meta])* $visibility:vis struct $name:ident {
        $($(#[$inner:meta])* $number:literal => $field:ident: $type:ty,)+
    }) => {
        $(#[$outer])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        $visibility struct $name {
            $($(#[$inner])* $visibility $field: $type,)+
        }

        const _: () = {
            use $crate::format::fields::{self, Fields, List, bincode, serde};
            use bincode::error::{DecodeError, EncodeError};

            impl Fields for $name {
                fn list(&self) -> List {
                    [$(fields::put($number, &self.$field)),+].into_iter().flatten().collect()
                }

                #[deny(unreachable_patterns)]
                fn set(&mut self, number: u32, bytes: &[u8]) -> Result<bool, $crate::DecodeError> {
                    match number {
                        $($number => self.$field = fields::take(bytes)?,)+
                        _ => return Ok(false),
                    }
                    Ok(true)
                }
            }

            impl serde::Serialize for $name {
                fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                    serde::Serialize::serialize(&self.list(), to)
                }
            }

            impl<'de> serde::Deserialize<'de> for $name {
                fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    let list = serde::Deserialize::deserialize(from)?;
                    Self::from_list(&list).map_err(serde::de::Error::custom)
                }
            }

            impl bincode::Encode for $name {
                fn encode<E: bincode::enc::Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
                    bincode::Encode::encode(&bincode::serde::Compat(self), to)
                }
            }

            impl<C> bincode::Decode<C> for $name {
                fn decode<D: bincode::de::Decoder<Context = C>>(
                    from: &mut D,
                ) -> Result<Self, DecodeError> {
                    let list: Vec<(u32, Vec<u8>)> = bincode::Decode::decode(from)?;
                    let list = list.into_iter().map(|(number, it)| (number, it.into())).collect();
                    Self::from_list(&list).map_err(|e| DecodeError::OtherString(e.to_string()))
                }
            }

            bincode::impl_borrow_decode!($name);
        };
    };
}

#[cfg(test)]
mod tests {
    use crate::{decode, encode};

    numbered_fields! { struct Before { 1 => count: u64, } }
    numbered_fields! { struct After { 1 => count: u64, 4 => zone: String, } }

    #[test]
    fn new_field_changes_no_bytes_until_it_is_used() {
        let (before, after) = (Before { count: 9 }, After { count: 9, zone: String::new() });
        assert_eq!([encode(&before), encode(&after)], [[1, 1, 1, 9]; 2]);
        assert_eq!(decode(&encode(&before)), Ok(after));
        assert_eq!(encode(&After::default()), [0]);
    }

    #[test]
    fn unknown_field_is_refused_as_such() {
        let bytes = encode(&After { count: 0, zone: "a".into() });
        assert_eq!(bytes, [1, 4, 2, 1, b'a']);
        assert!(super::is_unknown(&decode::<Before>(&bytes).unwrap_err()));
        assert!(!super::is_unknown(&decode::<After>(&bytes[..4]).unwrap_err()));
    }
}
