//! Sizes in the notation of flags, URLs and JSON.

use serde::de::{Deserialize, Deserializer, Error, Visitor};
use std::fmt;
use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};

/// Parses a size such as `4096`, `64MiB` or `1.5 GB` into bytes.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    let text = text.trim();
    // In `1.024`, the dot may separate thousands.
    let splits_a_byte =
        text.contains('.') && !text.trim_end_matches(['b', 'B']).ends_with(char::is_alphabetic);
    let scaled = text.parse().ok().map(|bytesize::ByteSize(bytes)| bytes);
    // bytesize saturates.
    let scaled = scaled.filter(|&bytes| bytes < u64::MAX && !splits_a_byte);
    text.parse().ok().or(scaled).ok_or("it is not a size in bytes: write 4096, 64MiB or 1.5GB")
}

/// A size in JSON: a number of bytes, or a string with a unit.
pub(crate) struct Size(u64);

/// Deserializes an optional [`Size`] into bytes.
pub(crate) fn optional<'de, D: Deserializer<'de>>(json: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::deserialize(json)?.map(|Size(bytes)| bytes))
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(SizeVisitor).map(Self)
    }
}

struct SizeVisitor;

impl Visitor<'_> for SizeVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a size such as 4096 or \"64MiB\"")
    }

    fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
        Ok(bytes)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        parse_size(text).map_err(E::custom)
    }
}

impl utoipa::ToSchema for Size {}

impl utoipa::PartialSchema for Size {
    fn schema() -> RefOr<Schema> {
        let types = SchemaType::from_iter([Type::Integer, Type::String]);
        ObjectBuilder::new().schema_type(types).minimum(Some(0)).examples(["64KiB"]).into()
    }
}
