//! The fields that all kinds of puts share.

/// The fields of a put beside its condition, which may stay in the bytes of its entry.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct Put<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub content_type: &'a str,
    pub ttl_ms: u64,
    pub ephemeral: bool,
    pub keep: bool,
}
