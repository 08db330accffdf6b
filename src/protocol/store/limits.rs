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

/// Maximum number of keys in the ranges that one entry takes whole. Deleting that many takes about
/// a second. It decides outcomes, so a change needs a new feature level.
pub const WHOLE_KEYS: u64 = 1_000_000;
/// Maximum number of items in the whole lists of one entry, which count towards [`WHOLE_KEYS`] in
/// proportion.
pub const WHOLE_ITEMS: u64 = 100_000;
/// Maximum number of ranges that one entry takes whole.
pub const WHOLE_RANGES: u64 = 128;

/// Returns the media type of a value that has no other.
#[must_use]
pub fn default_type(value: &[u8]) -> &'static str {
    match str::from_utf8(value) {
        Ok(_) => "text/plain; charset=utf-8",
        Err(_) => "application/octet-stream",
    }
}
