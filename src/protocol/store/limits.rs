//! The limits that the store, the HTTP API and the native client share, so that a key written by
//! one of them can be exported and imported by another. Any TTL is valid.

/// Maximum size of a key in bytes.
pub const KEY_BYTES: usize = 4096;
/// Maximum size of a media type in bytes.
pub const CONTENT_TYPE_BYTES: usize = 255;

/// Returns whether a value may have this media type. It need not be fit for an HTTP header.
#[must_use]
pub fn is_content_type(text: &str) -> bool {
    text.len() <= CONTENT_TYPE_BYTES
}
