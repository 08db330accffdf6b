//! The media type of a put that names none.
//!
//! Such a put keeps a boolean or a number what it is. As a string, `"false"` would be true for most
//! programs that read it from a document. These rules decide the effect of logged entries, so they
//! change only with a new feature level.

use super::Keys;
use crate::command::puts::Put;
use copycat_protocol::format::Feature;
use copycat_protocol::store::ScalarKind::{self, Boolean, Number};
use copycat_protocol::store::limits::default_type;

const JSON: &str = "application/json";
/// The types of values that had no quotes in a file, and that JSON would spell differently.
const UNQUOTED: [&str; 2] = ["application/yaml", "application/toml"];
/// The length from which a value is no scalar. Shorter ones are in memory on every member.
const SCALAR_BYTES: usize = 256;

/// A boolean or a number.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Scalar {
    kind: ScalarKind,
    /// True if only YAML 1.1 reads it so, such as `off` or `0644`.
    is_disputed: bool,
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_json_number(text: &str) -> bool {
    let text = text.strip_prefix('-').unwrap_or(text);
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    is_digits(whole)
        && (whole == "0" || !whole.starts_with('0'))
        && is_digits(fraction)
        && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
}

fn json_scalar(text: &str) -> Option<Scalar> {
    let kind = match text.trim_matches([' ', '\t', '\n', '\r']) {
        "true" | "false" => Boolean,
        text if is_json_number(text) => Number,
        _ => return None,
    };
    Some(Scalar { kind, is_disputed: false })
}

fn unquoted_scalar(text: &str) -> Option<Scalar> {
    let scalar = |kind, is_disputed| Some(Scalar { kind, is_disputed });
    match text {
        "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => return scalar(Boolean, false),
        "yes" | "Yes" | "YES" | "no" | "No" | "NO" | "on" | "On" | "ON" | "off" | "Off" | "OFF" => {
            return scalar(Boolean, true);
        }
        _ => {}
    }
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    let digits = unsigned.replace('_', "");
    for (prefix, radix) in [("0x", 16), ("0o", 8), ("0b", 2)] {
        if let Some(digits) = digits.strip_prefix(prefix) {
            return u128::from_str_radix(digits, radix).ok().and(scalar(Number, false));
        }
    }
    let has_leading_zero = matches!(digits.as_bytes(), [b'0', b'0'..=b'9', ..]);
    digits.parse::<f64>().ok().and(scalar(Number, has_leading_zero))
}

fn short_text(value: &[u8]) -> Option<&str> {
    str::from_utf8(Some(value).filter(|value| value.len() < SCALAR_BYTES)?).ok()
}

/// Returns the type with which `new` replaces a value, or the kind that it fails to be.
fn replacing(old: &[u8], old_type: &str, new: &[u8]) -> Result<&'static str, ScalarKind> {
    let unquoted_type = UNQUOTED.into_iter().find(|&unquoted| unquoted == old_type);
    let old = match unquoted_type {
        Some(_) => short_text(old).and_then(unquoted_scalar),
        None if old_type == JSON => short_text(old).and_then(json_scalar),
        None => None,
    };
    let Some(old) = old else { return Ok(default_type(new)) };
    let new = short_text(new).ok_or(old.kind)?;
    if json_scalar(new).is_some_and(|new| new.kind == old.kind) {
        return Ok(JSON);
    }
    let is_alike = |new: Scalar| new.kind == old.kind && (old.is_disputed || !new.is_disputed);
    unquoted_type.filter(|_| unquoted_scalar(new).is_some_and(is_alike)).ok_or(old.kind)
}

impl Keys {
    /// Returns the media type that a put stores, or the kind of scalar that its value fails to be.
    pub(crate) fn type_to_put<'a>(&self, put: Put<'a>, level: u32) -> Result<&'a str, ScalarKind> {
        if !put.content_type.is_empty() || !Feature::KeptTypes.is_in(level) {
            return Ok(put.content_type);
        }
        let old = self.get(put.key);
        match old.and_then(|record| Some((record.resident()?, record.content_type()))) {
            Some((old, old_type)) => replacing(old, old_type, put.value),
            None => Ok(default_type(put.value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "text/plain; charset=utf-8";
    const YAML: &str = UNQUOTED[0];
    const TOML: &str = UNQUOTED[1];

    #[test]
    fn scalar_stays_of_its_kind() {
        for (old, old_type, new, expected) in [
            ("true", JSON, "false", Ok(JSON)),
            ("true\n", JSON, "false\n", Ok(JSON)),
            ("true", JSON, "False", Err(Boolean)),
            ("true", JSON, "0", Err(Boolean)),
            ("true", JSON, "", Err(Boolean)),
            ("10", JSON, "-2.5e+3", Ok(JSON)),
            ("10", JSON, "010", Err(Number)),
            ("10", JSON, "1.", Err(Number)),
            ("10", JSON, "10s", Err(Number)),
            ("10", JSON, "true", Err(Number)),
            ("True", YAML, "false", Ok(JSON)),
            ("True", YAML, "False", Ok(YAML)),
            ("True", YAML, "off", Err(Boolean)),
            ("on", YAML, "off", Ok(YAML)),
            ("on", YAML, "false", Ok(JSON)),
            ("0755", YAML, "0644", Ok(YAML)),
            ("0x1F", YAML, "0644", Err(Number)),
            ("1_000", TOML, "2_000", Ok(TOML)),
            ("1_000", TOML, "inf", Err(Number)),
            ("true", TEXT, "maybe", Ok(TEXT)),
            ("null", JSON, "x", Ok(TEXT)),
            ("[1]", JSON, "2", Ok(TEXT)),
            ("2020-01-01", YAML, "soon", Ok(TEXT)),
            ("a: 1", YAML, "b", Ok(TEXT)),
        ] {
            assert_eq!(
                replacing(old.as_bytes(), old_type, new.as_bytes()),
                expected,
                "{old} {new}"
            );
        }
        assert_eq!(replacing(b"1", JSON, b"\xff"), Err(Number));
        assert_eq!(replacing(b"1", TEXT, b"\xff"), Ok("application/octet-stream"));
    }
}
