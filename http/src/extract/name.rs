//! Names of locks in URLs: raw bytes, decoded once, never normalised.

use super::key::decoded;
use crate::problem::Problem;

/// Maximum length of a name in bytes.
pub(crate) const NAME_BYTES: usize = 255;

/// The path prefix of single locks.
pub(crate) const PATH: &str = "/v1/locks/";

/// Returns the error of a name with an invalid length.
pub(crate) fn fault(length: usize) -> Option<String> {
    match length {
        0 => Some("a lock's name has at least one byte".into()),
        1..=NAME_BYTES => None,
        n => Some(format!("{n} bytes; a lock's name has at most {NAME_BYTES}")),
    }
}

/// Checks the length of a name.
pub(crate) fn checked(field: &str, name: Vec<u8>) -> Result<Vec<u8>, Problem> {
    match fault(name.len()) {
        Some(detail) => Err(Problem::bad_request(field, detail)),
        None => Ok(name),
    }
}

/// Returns the name in a request's path, which must be as it came over the wire. The name is a
/// single segment.
pub(crate) fn from_path(path: &str) -> Result<Vec<u8>, Problem> {
    const FIELD: &str = "name";
    let raw = path.strip_prefix(PATH).and_then(|rest| rest.split('/').next()).unwrap_or_default();
    checked(FIELD, decoded(FIELD, raw.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_segment_decoded_once() {
        let name = |path: &str| from_path(path).expect("a name");
        assert_eq!(name("/v1/locks/a"), b"a");
        assert_eq!(name("/v1/locks/a/verify"), b"a");
        assert_eq!(name("/v1/locks/a%2Fb%252F+%ff/holders/7"), b"a/b%2F+\xff");
        assert_eq!(name("/v1/locks/.."), b"..");
        assert_eq!(name(&format!("/v1/locks/{}", "%ff".repeat(255))).len(), 255);
        for bad in ["", "/verify", "%", "%zz", "a%2"] {
            assert!(from_path(&format!("/v1/locks/{bad}")).is_err(), "{bad}");
        }
        assert!(from_path(&format!("/v1/locks/{}", "x".repeat(256))).is_err());
    }
}
