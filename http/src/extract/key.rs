//! Keys in URLs: raw bytes, decoded once, never normalised.

use crate::problem::Problem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};

pub(crate) use copycat_protocol::store::limits::KEY_BYTES;

/// The path prefix of single keys.
pub(crate) const PATH: &str = "/v1/kv/";
/// The path at which parameters name a key, or many.
pub(crate) const ALL: &str = "/v1/kv";

/// Characters to encode in a path: all except `/` and the unreserved ones of RFC 3986.
const IN_PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// Returns the URL of a key: its path, or a query if the path would be normalised on its way.
pub(crate) fn location(key: &[u8]) -> String {
    let folded = key.split(|&b| b == b'/').any(|segment| matches!(segment, b"" | b"." | b".."));
    match folded {
        true => format!("/v1/kv?key={}", percent_encode(key, NON_ALPHANUMERIC)),
        false => format!("{PATH}{}", percent_encode(key, IN_PATH)),
    }
}

/// Checks the length of a key.
pub(crate) fn checked(key: Vec<u8>) -> Result<Vec<u8>, Problem> {
    match key.len() {
        0 => Err(Problem::bad_request("key", "a key has at least one byte")),
        1..=KEY_BYTES => Ok(key),
        n => Err(Problem::bad_request("key", format!("{n} bytes; a key has at most {KEY_BYTES}"))),
    }
}

/// Percent-decodes a part of a URL. Refuses a `%` that is not followed by two hexadecimal digits,
/// which means that the caller forgot to encode.
pub(crate) fn decoded(field: &str, text: &[u8]) -> Result<Vec<u8>, Problem> {
    let mut rest = text;
    while let Some(at) = rest.iter().position(|&b| b == b'%') {
        match rest[at + 1..] {
            [a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit() => rest = &rest[at + 3..],
            _ => {
                let detail = "a % that begins no pair of hexadecimal digits: write %25";
                return Err(Problem::bad_request(field, detail));
            }
        }
    }
    let is_plain = rest.len() == text.len();
    Ok(if is_plain { text.to_vec() } else { percent_decode(text).collect() })
}

/// Returns the key in a request's path, which must be as it came over the wire.
pub(crate) fn from_path(path: &str) -> Result<Vec<u8>, Problem> {
    let raw = path.strip_prefix(PATH).unwrap_or_default();
    checked(decoded("key", raw.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_decoded_once_and_never_normalised() {
        let key = |path: &str| from_path(path).expect("a key");
        assert_eq!(key("/v1/kv/a"), b"a");
        assert_eq!(key("/v1/kv/a/b"), b"a/b");
        assert_eq!(key("/v1/kv/a%2Fb%2fc"), b"a/b/c");
        assert_eq!(key("/v1/kv/a//b/"), b"a//b/");
        assert_eq!(key("/v1/kv//"), b"/");
        assert_eq!(key("/v1/kv/%252F+"), b"%2F+");
        assert_eq!(key("/v1/kv/%00%ff"), b"\0\xff");
        assert_eq!(key("/v1/kv/./.."), b"./..");
        assert_eq!(key("/v1/kv/ä"), "ä".as_bytes());
    }

    #[test]
    fn location_decodes_to_its_key() {
        assert_eq!(location(b"app/a b.txt"), "/v1/kv/app/a%20b.txt");
        assert_eq!(location(b"\0\xff?#%"), "/v1/kv/%00%FF%3F%23%25");
        for folded in ["a/../b", "./a", "/a", "a//b", "a/", "..", "."] {
            let location = location(folded.as_bytes());
            let encoded = location.strip_prefix("/v1/kv?key=").expect("it is in the query");
            assert_eq!(decoded("key", encoded.as_bytes()).expect("a key"), folded.as_bytes());
        }
        for plain in ["a", "a/b", "...", "a+b", "ä"] {
            assert_eq!(from_path(&location(plain.as_bytes())).expect("a key"), plain.as_bytes());
        }
    }

    #[test]
    fn bad_keys_are_refused() {
        assert!(from_path("/v1/kv/").is_err());
        for bad in ["50%", "%f", "%zz", "%%20", "a%2"] {
            assert!(from_path(&format!("/v1/kv/{bad}")).is_err(), "{bad}");
        }
        assert!(from_path(&format!("/v1/kv/{}", "x".repeat(4097))).is_err());
        assert_eq!(
            from_path(&format!("/v1/kv/{}", "%FF".repeat(4096))).expect("a key").len(),
            4096
        );
    }
}
