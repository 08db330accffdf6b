//! Values that are decimal integers.

use super::tree::RecordTree;
use crate::Output;

/// The media type of a number that a command creates.
pub(crate) const NUMBER: &str = "text/plain; charset=utf-8";

/// Maximum size of a number in bytes, with the white space around it. Longer values are not even
/// looked at, because a transaction may compare one with thousands of numbers.
const NUMBER_BYTES: usize = 64;

/// Returns the decimal integer of a value. White space around it does not matter: many programs end
/// their output with a newline.
pub(crate) fn number(value: &[u8]) -> Option<i64> {
    if value.len() > NUMBER_BYTES {
        return None;
    }
    std::str::from_utf8(value.trim_ascii()).ok()?.parse().ok()
}

/// Returns whether a value lies between two bounds, neither of which it may equal.
pub(crate) fn is_between<T: Ord + ?Sized>(value: &T, above: Option<&T>, below: Option<&T>) -> bool {
    above.is_none_or(|above| value > above) && below.is_none_or(|below| value < below)
}

/// Returns the sum of a key's number and another one, or the output of a command that cannot add
/// them.
pub(crate) fn sum(keys: &RecordTree, key: &[u8], by: i64) -> Result<i64, Output> {
    let before = match keys.get(key) {
        Some(record) => record.resident().and_then(number).ok_or(Output::NotANumber)?,
        None => 0,
    };
    before.checked_add(by).ok_or(Output::OutOfRange)
}

#[cfg(test)]
mod tests {
    use super::{is_between, number};

    #[test]
    fn numbers_are_decimal_integers_of_64_bits() {
        for (text, expected) in [
            ("12", Some(12)),
            ("-7\n", Some(-7)),
            (" +07 ", Some(7)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("", None),
            ("1.0", None),
            ("1 2", None),
            ("0x1", None),
            ("٣", None),
        ] {
            assert_eq!(number(text.as_bytes()), expected, "{text:?}");
        }
        assert_eq!(number(b"\xff"), None);
        let padded = |width| number(format!("{:>width$}", 7).as_bytes());
        assert_eq!((padded(64), padded(65)), (Some(7), None));
    }

    #[test]
    fn bounds_do_not_belong_to_their_range() {
        assert!(is_between(&5, Some(&4), Some(&6)) && is_between(&5, None, None));
        assert!(!is_between(&5, Some(&5), None) && !is_between(&5, None, Some(&5)));
    }
}
