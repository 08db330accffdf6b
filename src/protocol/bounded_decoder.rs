//! A bounded decoder for the standard format of bincode 2, as written by `bincode::serde`. It reads
//! bytes from untrusted sources.
//!
//! A length never allocates more memory than there are bytes left, and nesting deeper than
//! [`DEPTH`] is refused before it is followed. So neither decoding a value nor dropping a partly
//! decoded one runs out of memory or stack. This holds for every type, including those of
//! user-defined state machines. Bincode's own decoder allocates whatever a length claims, and
//! follows a recursive type as deep as the input goes.
//!
//! Otherwise this decoder accepts exactly what bincode accepts, since servers of all versions must
//! agree on the meaning of an operation.

use crate::codec::DecodeError;
use serde::de::value::U32Deserializer;
use serde::de::{
    self, Deserialize, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};
use std::fmt::Display;

/// Maximum nesting depth. Each enum, option, list, map, tuple and struct counts as one level. The
/// HTTP API accepts JSON of at most 64 levels, and a level of JSON takes one or two levels here.
pub const DEPTH: usize = 192;
/// Maximum number of items in a list whose items have an empty encoding, such as units. Such a
/// count costs nothing to claim, but each item costs time.
const EMPTY_ITEMS: usize = 64 * 1024;

impl de::Error for DecodeError {
    fn custom<T: Display>(message: T) -> Self {
        Self::new(message.to_string())
    }
}

/// Decodes a value from the front of `bytes` and returns it with the remaining bytes.
pub fn take<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), DecodeError> {
    take_nested(bytes, DEPTH)
}

/// Works like [`take`] at any depth, for bytes that a member has written of its own state.
pub fn take_trusted<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), DecodeError> {
    take_nested(bytes, usize::MAX)
}

#[inline]
fn take_nested<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    levels: usize,
) -> Result<(T, &'a [u8]), DecodeError> {
    let mut reader = Reader { rest: bytes, levels, memory_left: usize::MAX };
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.rest))
}

/// Decodes a value from `bytes`, which must contain nothing else.
pub fn whole<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    whole_within(bytes, usize::MAX)
}

/// Works like [`whole`], but fails once the enums in the value take more than `memory_left` bytes
/// of memory. A variant of one byte takes as much as the largest.
///
/// Sizes in memory differ between builds, so this must not decide what a logged entry means.
pub fn whole_within<T: DeserializeOwned>(
    bytes: &[u8],
    memory_left: usize,
) -> Result<T, DecodeError> {
    let mut reader = Reader { rest: bytes, levels: DEPTH, memory_left };
    let value = T::deserialize(&mut reader)?;
    if reader.rest.is_empty() { Ok(value) } else { Err(DecodeError::behind(reader.rest.len())) }
}

struct Reader<'a> {
    rest: &'a [u8],
    /// The levels of nesting that are left.
    levels: usize,
    /// The memory that is left for enums, in bytes.
    memory_left: usize,
}

impl<'a> Reader<'a> {
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (bytes, rest) =
            self.rest.split_at_checked(length).ok_or_else(|| DecodeError::new("cut short"))?;
        self.rest = rest;
        Ok(bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) =
            self.rest.split_first_chunk().ok_or_else(|| DecodeError::new("cut short"))?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a variable-length integer of a type that has `most` bytes.
    #[inline]
    fn number(&mut self, most: u8) -> Result<u128, DecodeError> {
        match self.byte()? {
            byte @ 0..=250 => Ok(byte.into()),
            first => self.wide_number(first, most),
        }
    }

    /// Reads the rest of an integer that takes more than its `first` byte.
    fn wide_number(&mut self, first: u8, most: u8) -> Result<u128, DecodeError> {
        let (number, size) = match first {
            251 => (u16::from_le_bytes(self.array()?).into(), 2),
            252 => (u32::from_le_bytes(self.array()?).into(), 4),
            253 => (u64::from_le_bytes(self.array()?).into(), 8),
            254 => (u128::from_le_bytes(self.array()?), 16),
            _ => return Err(DecodeError::new("invalid first byte of an integer")),
        };
        if size > most {
            return Err(DecodeError::new("a number of another type"));
        }
        Ok(number)
    }

    fn unsigned<T: TryFrom<u128>>(&mut self) -> Result<T, DecodeError> {
        let most = u8::try_from(size_of::<T>()).unwrap_or(u8::MAX);
        T::try_from(self.number(most)?).map_err(|_| DecodeError::new("a number of another type"))
    }

    /// Reads a signed integer in zigzag encoding: 0, -1, 1, -2, 2...
    fn signed<T: TryFrom<i128>>(&mut self) -> Result<T, DecodeError> {
        let most = u8::try_from(size_of::<T>()).unwrap_or(u8::MAX);
        let number = self.number(most)?;
        let half = i128::try_from(number >> 1)
            .map_err(|_| DecodeError::new("a number of another type"))?;
        let signed = if number & 1 == 0 { half } else { -half - 1 };
        T::try_from(signed).map_err(|_| DecodeError::new("a number of another type"))
    }

    fn length(&mut self) -> Result<usize, DecodeError> {
        self.unsigned::<u64>()?
            .try_into()
            .map_err(|_| DecodeError::new("a length that exceeds the address space"))
    }

    /// Reads a length-prefixed string or byte string.
    #[inline]
    fn long(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.length()?;
        self.bytes(length)
    }

    fn text(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.long()?).map_err(DecodeError::of)
    }

    fn character(&mut self) -> Result<char, DecodeError> {
        let width = match self.rest.first() {
            None => return Err(DecodeError::new("cut short")),
            Some(0x00..=0x7F) => 1,
            Some(0xC2..=0xDF) => 2,
            Some(0xE0..=0xEF) => 3,
            Some(0xF0..=0xF4) => 4,
            Some(_) => return Err(DecodeError::new("invalid first byte of a character")),
        };
        let text = std::str::from_utf8(self.bytes(width)?).map_err(DecodeError::of)?;
        text.chars().next().ok_or_else(|| DecodeError::new("no character"))
    }

    /// Runs `read` one nesting level deeper. Errors if none is left.
    fn within<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        if self.levels == 0 {
            return Err(DecodeError::new(format!("nested more than {DEPTH} deep")));
        }
        self.levels -= 1;
        let read = read(self);
        self.levels += 1;
        read
    }

    fn items<V: Visitor<'a>>(&mut self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.within(|reader| visitor.visit_seq(Items { reader, left }))
    }

    /// Reads the number of items in a list or map. It may exceed the number of remaining bytes only
    /// if the items have an empty encoding.
    fn count(&mut self) -> Result<usize, DecodeError> {
        let count = self.length()?;
        if count > self.rest.len().max(EMPTY_ITEMS) {
            return Err(DecodeError::new("more items than bytes"));
        }
        Ok(count)
    }
}

/// The remaining items of a list, or the remaining keys and values of a map.
struct Items<'r, 'a> {
    reader: &'r mut Reader<'a>,
    left: usize,
}

impl Items<'_, '_> {
    /// Returns the number of items for which the visitor may allocate memory.
    fn hint(&self) -> usize {
        self.left.min(self.reader.rest.len())
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.hint())
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.hint())
    }
}

impl<'de> EnumAccess<'de> for &mut Reader<'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self), DecodeError> {
        let number: u32 = self.unsigned()?;
        let number: U32Deserializer<DecodeError> = number.into_deserializer();
        Ok((seed.deserialize(number)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, DecodeError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Items { reader: self, left: length })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Items { reader: self, left: fields.len() })
    }
}

/// Implements the `deserialize_*` methods of primitive types.
macro_rules! numbers {
    ($($method:ident $visit:ident $read:ident,)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
            visitor.$visit(self.$read()?)
        })*
    };
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    numbers! {
        deserialize_i16 visit_i16 signed,
        deserialize_i32 visit_i32 signed,
        deserialize_i64 visit_i64 signed,
        deserialize_i128 visit_i128 signed,
        deserialize_u8 visit_u8 byte,
        deserialize_u16 visit_u16 unsigned,
        deserialize_u32 visit_u32 unsigned,
        deserialize_u64 visit_u64 unsigned,
        deserialize_u128 visit_u128 unsigned,
        deserialize_char visit_char character,
        deserialize_str visit_borrowed_str text,
        deserialize_bytes visit_borrowed_bytes long,
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.byte()? {
            0 => visitor.visit_bool(false),
            1 => visitor.visit_bool(true),
            _ => Err(DecodeError::new("neither true nor false")),
        }
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_i8(i8::from_le_bytes(self.array()?))
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_f32(f32::from_le_bytes(self.array()?))
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_f64(f64::from_le_bytes(self.array()?))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_string(self.text()?.to_owned())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_byte_buf(self.long()?.to_owned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.byte()? {
            0 => visitor.visit_none(),
            1 => self.within(|reader| visitor.visit_some(reader)),
            _ => Err(DecodeError::new("invalid tag of an Option")),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.within(|reader| visitor.visit_newtype_struct(reader))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let count = self.count()?;
        self.items(count, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.items(length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.items(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.count()?;
        self.within(|reader| visitor.visit_map(Items { reader, left }))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.items(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        let memory_left = self.memory_left.checked_sub(size_of::<V::Value>());
        self.memory_left = memory_left.ok_or_else(|| DecodeError::new("too many parts"))?;
        self.within(|reader| visitor.visit_enum(reader))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(DecodeError::new("the bytes do not say of what type they are"))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};
    use std::collections::BTreeMap;

    /// A struct that covers serde's data model.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct All {
        signed: (i8, i16, i32, i64, i128),
        unsigned: (u8, u16, u32, u64, u128),
        real: (f32, f64),
        texts: Vec<String>,
        characters: [char; 5],
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
        numbers: Vec<u8>,
        maybe: (Option<bool>, Option<()>),
        map: BTreeMap<u16, Each>,
        units: Vec<()>,
        new: New,
        list: Vec<Each>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New(Box<u32>);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Each {
        Unit,
        New(i64),
        Tuple(u8, u8),
        Struct { a: bool, b: () },
    }

    fn all(unsigned: (u8, u16, u32, u64, u128), signed: (i8, i16, i32, i64, i128)) -> All {
        All {
            signed,
            unsigned,
            real: (1.5, f64::NEG_INFINITY),
            texts: vec![String::new(), "ä text".into()],
            characters: ['a', 'ß', '€', '𝄞', '\0'],
            bytes: vec![1; 260],
            numbers: vec![255; 3],
            maybe: (Some(true), None),
            map: [(1, Each::Unit), (70, Each::New(-70_000))].into(),
            units: vec![(); 9],
            new: New(Box::new(99_999)),
            list: vec![Each::Tuple(7, 8), Each::Struct { a: false, b: () }],
        }
    }

    fn write(value: &All) -> Vec<u8> {
        bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap()
    }

    /// Decodes with bincode and encodes the result again. The bytes are compared, since a decoded
    /// value may differ from itself (NaN).
    fn bincodes(bytes: &[u8]) -> Option<Vec<u8>> {
        let read =
            bincode::serde::decode_from_slice::<All, _>(bytes, crate::codec::config()).ok()?;
        (read.1 == bytes.len()).then(|| write(&read.0))
    }

    #[test]
    fn decoder_agrees_with_bincode() {
        let values = [
            all((0, 0, 0, 0, 0), (0, 0, 0, 0, 0)),
            all((250, 251, 252, 253, 254), (-1, 125, -126, 127, -128)),
            all(
                (255, u16::MAX, u32::MAX, u64::MAX, u128::MAX),
                (i8::MIN, i16::MIN, i32::MIN, i64::MIN, i128::MIN),
            ),
            all(
                (1, 300, 70_000, 1 << 33, 1 << 70),
                (i8::MAX, i16::MAX, i32::MAX, i64::MAX, i128::MAX),
            ),
        ];
        for value in &values {
            let bytes = write(value);
            assert_eq!(whole::<All>(&bytes).as_ref(), Ok(value));
            assert_eq!(
                take::<All>(&[bytes.as_slice(), b"rest"].concat()).map(|(_, rest)| rest.len()),
                Ok(4)
            );
            for at in 0..bytes.len() {
                assert!(whole::<All>(&bytes[..at]).is_err(), "cut at {at}");
                for byte in [0, 1, 2, 250, 251, 252, 253, 254, 255, 0x80, 0xC0] {
                    let mut other = bytes.clone();
                    other[at] = byte;
                    // Lists of units are bounded here, but take bincode hours.
                    let ours = whole::<All>(&other).ok().map(|value| write(&value));
                    if ours.is_some() || !matches!(byte, 252..=254) {
                        assert!(ours == bincodes(&other), "byte {at} is {byte}");
                    }
                }
            }
        }
    }

    #[test]
    fn claimed_length_allocates_no_memory_without_input() {
        let claims: [&[u8]; 3] =
            [b"\xfb\xff\xff", b"\xfc\xff\xff\xff\x7f", b"\xfd\0\0\0\0\0\0\0\x40"];
        for claim in claims {
            let bytes = [claim, b"abc"].concat();
            assert!(whole::<serde_bytes::ByteBuf>(&bytes).is_err());
            assert!(whole::<String>(&bytes).is_err());
            assert!(whole::<Vec<[u64; 32]>>(&bytes).is_err());
            assert!(whole::<BTreeMap<u64, u64>>(&bytes).is_err());
            if claim.len() > 3 {
                assert!(whole::<Vec<()>>(claim).is_err(), "items without bytes");
            }
        }
    }

    #[derive(Debug, Serialize, Deserialize)]
    enum Tree {
        Leaf,
        Not(Box<Tree>),
        All(Vec<Tree>),
        Named { name: Box<Tree> },
    }

    #[test]
    fn nesting_has_a_limit_and_below_it_everything_is_read() {
        // Bytes of one nested value, and the number of nesting levels that it adds.
        for (within, each) in [(b"\x01".as_slice(), 1), (b"\x02\x01", 2), (b"\x03", 1)] {
            let tree = |depth: usize| [within.repeat(depth), b"\0".to_vec()].concat();
            for depth in [1_000_000, 10_000, DEPTH] {
                assert!(
                    whole::<Tree>(&tree(depth)).is_err(),
                    "{depth} of {within:?} in each other"
                );
            }
            assert!(whole::<Tree>(&tree(DEPTH / each - 2)).is_ok(), "{within:?}");
        }
    }
}
