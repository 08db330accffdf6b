//! Searches in the head of a request. Each request has some twenty, and most find nothing.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use memchr::memchr;
use percent_encoding::percent_decode_str;

/// Returns the first value of a header. A request has few, so comparing their names costs less than
/// the hash that [`HeaderMap::get`] computes.
#[inline]
pub(crate) fn first<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    if headers.keys().any(|own| own == name) { headers.get(name) } else { None }
}

/// Returns the text before and after the first `separator`, which must be ASCII. Without one, the
/// second part is empty. [`str::split_once`] is slower for short texts.
#[inline]
pub(crate) fn split(text: &str, separator: u8) -> (&str, &str) {
    memchr(separator, text.as_bytes()).map_or((text, ""), |at| (&text[..at], &text[at + 1..]))
}

/// Returns the parts of a query between its ampersands, without empty ones. They are not decoded.
pub(crate) fn pairs(query: Option<&str>) -> impl Iterator<Item = &str> {
    let mut rest = query.unwrap_or_default();
    let next = move || {
        let pair;
        (pair, rest) = (!rest.is_empty()).then(|| split(rest, b'&'))?;
        Some(pair)
    };
    std::iter::from_fn(next).filter(|pair| !pair.is_empty())
}

/// Returns whether a request asks to wait.
pub(crate) fn waits(uri: &Uri) -> bool {
    let is_wait = |pair| percent_decode_str(split(pair, b'=').0).eq(*b"wait");
    pairs(uri.query()).any(|pair| pair.starts_with(['w', '%']) && is_wait(pair))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_is_split_as_the_standard_library_splits_it() {
        for query in ["", "&", "a", "a=", "=a", "&&a=b=c&&ä&", "ä=ö&ü"] {
            let expected = query.split('&').filter(|pair| !pair.is_empty());
            assert!(pairs(Some(query)).eq(expected), "{query}");
            assert_eq!(split(query, b'='), query.split_once('=').unwrap_or((query, "")));
        }
    }

    #[test]
    fn only_the_parameter_itself_asks_to_wait() {
        for uri in ["/?wait=1s", "/?a&&wait=1s", "/?w%61it=1s", "/?%77ait=1s"] {
            assert!(waits(&Uri::from_static(uri)), "{uri}");
        }
        for uri in ["/?key=wait=1s", "/wait=1s", "/?waits=1s", "/?wait%3D1s"] {
            assert!(!waits(&Uri::from_static(uri)), "{uri}");
        }
    }
}
