//! Durations in the notation of the API.

use std::time::Duration;

/// Parses a duration such as `1500ms`, `30s`, `5m`, `2h` or `7d`: a whole number and its unit.
/// Returns `None` for anything else.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().ok()?;
    let ms = match unit {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    number.checked_mul(ms).map(Duration::from_millis)
}

/// Parses a key's time to live into milliseconds. The error says what is wrong with it.
pub(crate) fn parse_ttl(text: &str) -> Result<u64, String> {
    let ttl = parse_duration(text)
        .ok_or_else(|| format!("{text:?} is not a duration: write 1500ms, 30s or 24h"))?;
    if ttl.is_zero() {
        return Err("give at least 1ms".into());
    }
    u64::try_from(ttl.as_millis()).map_err(|e| e.to_string())
}

/// Formats milliseconds so that [`parse_duration`] can read them.
pub(crate) fn text(ms: u64) -> String {
    if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") }
}

/// Formats milliseconds like [`text`], but in minutes if they are a whole number of minutes.
pub(crate) fn long_text(ms: u64) -> String {
    if ms >= 60_000 && ms.is_multiple_of(60_000) { format!("{}m", ms / 60_000) } else { text(ms) }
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
        for bad in [
            "",
            "5",
            "s",
            "-1s",
            "1.5s",
            "1 s",
            " 1s",
            "1S",
            "1w",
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
