//! Cursors: positions where a list continues. A cursor is opaque to callers: base64url of a version
//! byte and the start of the next page.

use super::key::KEY_BYTES;
use crate::problem::Problem;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

const VERSION: u8 = 2;
/// The version of a cursor of a list in descending order.
const DESCENDING: u8 = 3;

pub(crate) fn encode(start: &[u8]) -> String {
    versioned(VERSION, start)
}

/// Returns the cursor of a list of keys in either order.
pub(crate) fn of_keys(start: &[u8], descending: bool) -> String {
    versioned(if descending { DESCENDING } else { VERSION }, start)
}

fn versioned(version: u8, start: &[u8]) -> String {
    let mut bytes = Vec::with_capacity(start.len() + 1);
    bytes.push(version);
    bytes.extend_from_slice(start);
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Returns the position where the list with this prefix continues. It may lie after all keys with
/// the prefix, but never before them.
pub(crate) fn decode(cursor: &[u8], prefix: &[u8]) -> Result<Vec<u8>, Problem> {
    position(cursor, prefix, false).map_err(|detail| Problem::bad_request("cursor", detail))
}

/// Returns the position as [`decode`] does, of a list in either order.
pub(crate) fn position(
    cursor: &[u8],
    prefix: &[u8],
    descending: bool,
) -> Result<Vec<u8>, &'static str> {
    let mut bytes = URL_SAFE_NO_PAD.decode(cursor).unwrap_or_default();
    let version = if descending { DESCENDING } else { VERSION };
    if !(2..=KEY_BYTES + 1).contains(&bytes.len()) || !(VERSION..=DESCENDING).contains(&bytes[0]) {
        return Err("invalid cursor: pass \"next\" as it is");
    }
    if bytes.remove(0) != version {
        return Err("it belongs to a list in the other order");
    }
    if bytes.as_slice() < prefix {
        return Err("it belongs to a list with another prefix");
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_cursors_are_refused() {
        for key in [&b"a/b"[..], b"a", b"a\0\xff/"] {
            assert_eq!(decode(encode(key).as_bytes(), b"a").expect("ours"), key);
        }
        assert_eq!(
            decode(encode(b"b").as_bytes(), b"a").expect("ours"),
            b"b",
            "behind a folded prefix"
        );
        assert!(decode(encode(b"a").as_bytes(), b"b").is_err(), "another list's");
        let longest = vec![b'a'; KEY_BYTES];
        assert_eq!(decode(encode(&longest).as_bytes(), b"").expect("ours"), longest);
        for bad in
            ["", "a", "!", "Ag", "AWE", &encode(&vec![b'a'; KEY_BYTES + 1]), &(encode(b"a") + "=")]
        {
            assert!(decode(bad.as_bytes(), b"").is_err(), "{bad}");
        }
        let descending = of_keys(b"a", true);
        assert_eq!(position(descending.as_bytes(), b"", true), Ok(b"a".to_vec()));
        assert!(position(descending.as_bytes(), b"", false).is_err(), "of the other order");
        assert!(position(encode(b"a").as_bytes(), b"", true).is_err(), "of the other order");
    }
}
