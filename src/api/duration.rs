//! Durations in the notation of the API.

use serde::{Deserialize, Deserializer, Serializer, de};
use std::time::Duration;

/// The units of the OpenAPI pattern. humantime has more, and would read `5M` as five months.
const UNITS: [&str; 8] = ["ms", "s", "sec", "m", "min", "h", "d", "w"];

/// Parses a duration such as `1500ms`, `1.5s`, `1m30s`, `2h` or `7d`. Returns `None` for anything
/// else, and for a fraction of a millisecond.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut sum = 0_u64;
    // humantime gets one term at a time, because its own sum can panic.
    loop {
        let (number, tail) = word(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, tail) = word(tail, |c| c.is_ascii_alphabetic());
        sum = sum.checked_add(milliseconds(number, unit)?)?;
        if tail.is_empty() {
            return Some(Duration::from_millis(sum));
        }
        rest = tail;
    }
}

/// Splits off the leading characters of a class, and drops one space behind them.
fn word(text: &str, class: fn(char) -> bool) -> (&str, &str) {
    let (word, rest) = text.split_at(text.find(|c| !class(c)).unwrap_or(text.len()));
    (word, rest.strip_prefix(' ').unwrap_or(rest))
}

fn milliseconds(number: &str, unit: &str) -> Option<u64> {
    // humantime counts these in nanoseconds, which the longest TTLs overflow.
    if let (Ok(ms), "ms") = (number.parse(), unit) {
        return Some(ms);
    }
    let time = humantime::parse_duration(&[number, unit].concat()).ok()?;
    let is_valid = UNITS.contains(&unit) && time.subsec_nanos().is_multiple_of(1_000_000);
    u64::try_from(time.as_millis()).ok().filter(|_| is_valid)
}

/// Parses a key's time to live into milliseconds. The error says what is wrong with it.
pub fn parse_ttl(text: &str) -> Result<u64, String> {
    let ttl = parse_duration(text)
        .ok_or_else(|| format!("{text:?} is not a duration: write 1500ms, 30s or 24h"))?;
    if ttl.is_zero() {
        return Err("give at least 1ms".into());
    }
    u64::try_from(ttl.as_millis()).map_err(|e| e.to_string())
}

/// Formats milliseconds so that [`parse_duration`] can read them.
pub fn text(ms: u64) -> String {
    if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") }
}

/// Formats milliseconds like [`text`], but in minutes if they are a whole number of minutes.
pub fn long_text(ms: u64) -> String {
    if ms >= 60_000 && ms.is_multiple_of(60_000) { format!("{}m", ms / 60_000) } else { text(ms) }
}

/// Writes a field as [`long_text`].
pub(crate) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&long_text(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    parse_duration(&text).ok_or_else(|| de::Error::custom(format!("{text:?} is not a duration")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_number_and_a_unit() {
        assert_eq!(parse_duration("1500ms"), Some(Duration::from_millis(1500)));
        assert_eq!(parse_duration("30s"), Some(Duration::from_secs(30)));
        assert_eq!(parse_duration("5m"), Some(Duration::from_secs(300)));
        assert_eq!(parse_duration("0s"), Some(Duration::ZERO));
        for same in ["1.5m", "1m30s", "1m 30s", "90 s", "1min 29.5sec 500ms", "0.025h"] {
            assert_eq!(parse_duration(same), Some(Duration::from_secs(90)), "{same}");
        }
        for bad in [
            "",
            "5",
            "s",
            "-1s",
            "0",
            "0.5ms",
            "1,5s",
            "1 5s",
            "1m30",
            " 1s",
            "1S",
            "5M",
            "18446744073709551615s1000ms",
            "99999999999999999999s",
            "18446744073709551615h",
        ] {
            assert_eq!(parse_duration(bad), None, "{bad}");
        }
    }

    #[test]
    fn ttl_is_at_least_a_millisecond() {
        assert_eq!(
            (parse_ttl("1ms"), parse_ttl("90s"), parse_ttl("8784h")),
            (Ok(1), Ok(90_000), Ok(31_622_400_000))
        );
        assert!(["0s", "1", "", "-1s"].iter().all(|bad| parse_ttl(bad).is_err()));
        for ms in [1, 999, 1000, 1500, 60_000, u64::MAX] {
            assert_eq!(parse_ttl(&text(ms)), Ok(ms));
        }
    }
}
