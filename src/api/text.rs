//! Bytes in JSON: text, or base64 with a field beside it that says so.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// The encoding of bytes in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Encoding {
    /// UTF-8 text, as it is.
    #[serde(rename = "utf-8")]
    Utf8,
    /// Base64, the standard alphabet with padding.
    #[serde(rename = "base64")]
    Base64,
}

impl Encoding {
    /// Encodes bytes, which must be UTF-8 if this is the encoding.
    pub fn encode(self, bytes: &[u8]) -> String {
        match self {
            Self::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Self::Base64 => STANDARD.encode(bytes),
        }
    }
}

/// Encodes bytes as text if they are UTF-8, else as base64, and returns the encoding.
pub fn text(bytes: &[u8]) -> (Cow<'_, str>, Encoding) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (text.into(), Encoding::Utf8),
        Err(_) => (STANDARD.encode(bytes).into(), Encoding::Base64),
    }
}

/// Encodes bytes like [`text`], and copies them only if they are not UTF-8.
pub fn into_text(bytes: Vec<u8>) -> (String, Encoding) {
    match String::from_utf8(bytes) {
        Ok(text) => (text, Encoding::Utf8),
        Err(e) => (STANDARD.encode(e.as_bytes()), Encoding::Base64),
    }
}

/// Encodes a key. Returns the encoding only if it is not text.
pub fn key(bytes: &[u8]) -> (Cow<'_, str>, Option<Encoding>) {
    let (text, encoding) = text(bytes);
    (text, (encoding == Encoding::Base64).then_some(encoding))
}

/// Encodes a key like [`key`], into text that does not borrow from it.
pub fn owned(bytes: &[u8]) -> (String, Option<Encoding>) {
    let (text, encoding) = key(bytes);
    (text.into_owned(), encoding)
}

/// Decodes text into bytes.
pub fn bytes(text: String, encoding: Option<Encoding>) -> Result<Vec<u8>, &'static str> {
    match encoding {
        None | Some(Encoding::Utf8) => Ok(text.into_bytes()),
        Some(Encoding::Base64) => {
            STANDARD.decode(text).map_err(|_| "not base64: the standard alphabet, with padding")
        }
    }
}
