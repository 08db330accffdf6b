//! The JSON form of protobuf messages: bytes are base64, 64-bit numbers are strings, and defaults
//! are omitted.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use serde_json::{Map, Value};
use std::str::FromStr;

/// The names of an enumeration's values, from 0 on. It is empty for other types.
pub(crate) type Names = &'static [&'static str];

/// The significant digits with which Lua's cjson writes numbers.
const LUA_DIGITS: usize = 14;

/// A message, or the type of a field.
pub(crate) trait Json: Default + PartialEq {
    fn read(value: Value, names: Names) -> Result<Self, String>;

    fn write(&self, text: &mut String, names: Names);
}

pub(super) fn fields(value: Value) -> Result<Map<String, Value>, String> {
    match value {
        Value::Object(fields) => Ok(fields),
        _ => Err("expected an object".into()),
    }
}

/// Takes a field, whose name may be in snake case or in camel case.
pub(super) fn read_field<T: Json>(
    fields: &mut Map<String, Value>,
    name: &str,
    names: Names,
) -> Result<T, String> {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|&byte| byte != b'_').map(|byte| byte.to_ascii_lowercase())
    }
    match fields.iter_mut().find(|(key, _)| letters(key).eq(letters(name))) {
        None | Some((_, Value::Null)) => Ok(T::default()),
        Some((_, value)) => T::read(value.take(), names).map_err(|why| format!("{name}: {why}")),
    }
}

pub(super) fn write_field<T: Json>(value: &T, text: &mut String, name: &str, names: Names) {
    if *value != T::default() {
        text.extend([if text.ends_with('{') { "\"" } else { ",\"" }, name, "\":"]);
        value.write(text, names);
    }
}

fn integer<T: FromStr>(value: Value) -> Result<T, String> {
    let text = match value {
        Value::String(text) => text,
        other => other.to_string(),
    };
    let digits = text.strip_suffix(".0").unwrap_or(&text);
    // A watch from a rounded revision would skip events.
    if digits.len() < text.len()
        && digits.len() > LUA_DIGITS
        && digits.trim_end_matches('0').len() <= LUA_DIGITS
    {
        return Err(format!("{digits} may be rounded to {LUA_DIGITS} digits: send it as a string"));
    }
    digits.parse().map_err(|_| "expected an integer in the range of its type".into())
}

impl Json for i64 {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        integer(value)
    }

    fn write(&self, text: &mut String, _: Names) {
        text.extend(["\"", &self.to_string(), "\""]);
    }
}

impl Json for u64 {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        integer(value)
    }

    fn write(&self, text: &mut String, _: Names) {
        text.extend(["\"", &self.to_string(), "\""]);
    }
}

impl Json for i32 {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        match (0..).zip(names).find(|(_, name)| value == **name) {
            Some((number, _)) => Ok(number),
            None => integer(value).map_err(|_| format!("expected one of {}", names.join(", "))),
        }
    }

    fn write(&self, text: &mut String, names: Names) {
        match usize::try_from(*self).ok().and_then(|number| names.get(number)) {
            Some(name) => text.extend(["\"", name, "\""]),
            None => text.push_str(&self.to_string()),
        }
    }
}

impl Json for bool {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| "expected true or false".into())
    }

    fn write(&self, text: &mut String, _: Names) {
        text.push_str(if *self { "true" } else { "false" });
    }
}

impl Json for String {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        match value {
            Value::String(text) => Ok(text),
            _ => Err("expected a string".into()),
        }
    }

    fn write(&self, text: &mut String, _: Names) {
        text.push_str(&Value::from(self.as_str()).to_string());
    }
}

impl Json for Vec<u8> {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        let mut text = String::read(value, names)?;
        // The `base64` command breaks its output into lines.
        text.retain(|letter| !matches!(letter, '\r' | '\n'));
        let text = text.trim_end_matches('=');
        let bytes = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
        bytes.map_err(|_| "illegal base64 data".into())
    }

    fn write(&self, text: &mut String, _: Names) {
        text.push('"');
        STANDARD.encode_string(self, text);
        text.push('"');
    }
}

impl<T: Json> Json for Option<T> {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Some)
    }

    fn write(&self, text: &mut String, names: Names) {
        match self {
            Some(value) => value.write(text, names),
            None => text.push_str("null"),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        match value {
            Value::Array(items) => items.into_iter().map(|item| T::read(item, names)).collect(),
            _ => Err("expected an array".into()),
        }
    }

    fn write(&self, text: &mut String, names: Names) {
        text.push('[');
        for (position, item) in self.iter().enumerate() {
            if position > 0 {
                text.push(',');
            }
            item.write(text, names);
        }
        text.push(']');
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn rounded_numbers_are_refused() {
        let read = |text| super::integer::<i64>(serde_json::from_str(text).expect("JSON")).ok();
        assert_eq!(["1.0000000000001e+14", "1e+15", "4.6116860184274e+18"].map(read), [None; 3]);
        for exact in ["100000000000010", "\"100000000000010\""] {
            assert_eq!(read(exact), Some(100_000_000_000_010));
        }
        assert_eq!(["60.0", "100000000000011.0"].map(read), [Some(60), Some(100_000_000_000_011)]);
    }
}
