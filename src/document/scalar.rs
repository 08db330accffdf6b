//! The meaning of a value without quotes.
//!
//! Both YAML 1.1 and 1.2 are in wide use, and they differ on some spellings. Those are written back
//! to YAML as they came, so that each reader finds what it found before. For JSON they are strings.

use crate::tree::is_literal;

/// The booleans of YAML 1.1 alone, and the numbers that JSON lacks.
const DISPUTED: &str = "y Y yes Yes YES n N no No NO on On ON off Off OFF .inf .Inf .INF +.inf \
    +.Inf +.INF -.inf -.Inf -.INF .nan .NaN .NAN";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Text,
    /// Null, a boolean or a number, as JSON spells it.
    Json(String),
    /// A spelling such as `no`, `0755`, `22:22` or a date.
    Disputed,
}

fn is_digits(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
        && text.bytes().all(|it| it.is_ascii_digit() || it == b'_')
}

fn is_date(text: &str) -> bool {
    let (day, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "0:"));
    let lengths = Vec::from_iter(day.split('-').map(|it| is_digits(it).then_some(it.len())));
    matches!(lengths[..], [Some(4), Some(1 | 2), Some(1 | 2)])
        && time.contains(':')
        && time.bytes().all(|it| it.is_ascii_digit() || b":.+-Zz ".contains(&it))
}

fn number(text: &str) -> Option<Meaning> {
    let (sign, rest) = match text.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    for (prefix, radix) in [("0x", 16), ("0o", 8), ("0b", 2)] {
        if let Some(digits) = rest.strip_prefix(prefix).map(|it| it.replace('_', "")) {
            let is_number = !digits.is_empty() && digits.chars().all(|c| c.is_digit(radix));
            let value = u128::from_str_radix(&digits, radix);
            let meaning =
                value.map_or(Meaning::Disputed, |it| Meaning::Json(format!("{sign}{it}")));
            return is_number.then_some(meaning);
        }
    }
    let (digits, exponent) = rest.split_at(rest.find(['e', 'E']).unwrap_or(rest.len()));
    let (whole, fraction) = digits.split_once('.').map_or((digits, None), |it| (it.0, Some(it.1)));
    let is_part = |part: &str| part.is_empty() || is_digits(part);
    if !fraction.is_none_or(is_part) || whole.is_empty() && fraction.is_none_or(str::is_empty) {
        return None;
    }
    if whole.contains(':') {
        let mut minutes = whole.split(':').skip(1);
        let is_sexagesimal =
            minutes.all(|part| part.len() <= 2 && part.parse().is_ok_and(|n: u8| n < 60));
        return (is_sexagesimal && whole.split(':').all(is_digits) && exponent.is_empty())
            .then_some(Meaning::Disputed);
    }
    let plain = match whole.trim_start_matches(['0', '_']) {
        _ if !is_part(whole) => return None,
        "" => "0",
        plain => plain,
    };
    let fraction = fraction.map_or(String::new(), |it| format!(".{it:0<1}"));
    let json = format!("{sign}{plain}{fraction}{exponent}").replace('_', "");
    let has_zeros = plain.len() < whole.len();
    is_literal(&json).then_some(if has_zeros { Meaning::Disputed } else { Meaning::Json(json) })
}

/// Returns the meaning of a value of YAML or TOML.
pub(crate) fn meaning(text: &str) -> Meaning {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Meaning::Json("null".into()),
        "true" | "True" | "TRUE" => Meaning::Json("true".into()),
        "false" | "False" | "FALSE" => Meaning::Json("false".into()),
        _ if text.len() <= 5 && DISPUTED.split(' ').any(|it| it == text) => Meaning::Disputed,
        _ if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => Meaning::Text,
        _ if is_date(text) => Meaning::Disputed,
        _ => number(text).unwrap_or(Meaning::Text),
    }
}

/// Returns a literal of JSON in a spelling that all versions of YAML read alike, if its own is not.
/// YAML 1.1 wants a dot and a sign with each exponent.
pub(crate) fn for_yaml(literal: &str) -> Option<String> {
    let is_number = literal.starts_with(|c: char| c.is_ascii_digit() || c == '-');
    let (digits, exponent) = literal.split_once(['e', 'E']).filter(|_| is_number)?;
    let fraction = if digits.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with(['+', '-']) { "" } else { "+" };
    (!fraction.is_empty() || !sign.is_empty())
        .then(|| format!("{digits}{fraction}e{sign}{exponent}"))
}
