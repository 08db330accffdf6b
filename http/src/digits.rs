//! Numbers in headers. Every response has several, so this does without `format!`, and seldom
//! allocates.

use axum::http::HeaderValue;
use bytes::BytesMut;
use std::cell::RefCell;

/// Size in bytes of a buffer that header values share. A request that waits keeps that of its id.
const SHARED: usize = 512;

/// Returns a header value with this text, which must be visible ASCII.
pub(crate) fn header(text: &[u8]) -> HeaderValue {
    thread_local!(static ROOM: RefCell<BytesMut> = RefCell::default());
    let bytes = ROOM.with_borrow_mut(|room| {
        if !room.try_reclaim(text.len()) {
            *room = BytesMut::with_capacity(SHARED);
        }
        room.extend_from_slice(text);
        room.split().freeze()
    });
    HeaderValue::from_maybe_shared(bytes).expect("it is ASCII")
}

/// The maximum size of a short text in bytes.
const LONGEST: usize = 64;

/// The end of a short text, which is written from right to left.
pub(crate) struct Backwards {
    bytes: [u8; LONGEST],
    start: usize,
}

impl Backwards {
    pub(crate) fn new() -> Self {
        Self { bytes: [0; LONGEST], start: LONGEST }
    }

    pub(crate) fn byte(&mut self, byte: u8) -> &mut Self {
        self.text(&[byte])
    }

    pub(crate) fn text(&mut self, text: &[u8]) -> &mut Self {
        self.start -= text.len();
        self.bytes[self.start..][..text.len()].copy_from_slice(text);
        self
    }

    pub(crate) fn digits<const BASE: u64>(&mut self, mut number: u64, least: usize) -> &mut Self {
        let end = self.start;
        while number > 0 || end - self.start < least {
            self.byte(b"0123456789abcdef"[usize::try_from(number % BASE).unwrap_or_default()]);
            number /= BASE;
        }
        self
    }

    pub(crate) fn written(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    fn value(&self) -> HeaderValue {
        header(self.written())
    }
}

pub(crate) fn decimal(number: u64) -> HeaderValue {
    match usize::try_from(number) {
        Ok(digit @ ..10) => HeaderValue::from_static(&"0123456789"[digit..=digit]),
        _ => Backwards::new().digits::<10>(number, 1).value(),
    }
}

pub(crate) fn quoted(number: u64) -> HeaderValue {
    Backwards::new().byte(b'"').digits::<10>(number, 1).byte(b'"').value()
}

/// Returns the id of a request: the upper half of the server's random number, and its own number.
pub(crate) fn request_id(life: u64, number: u64) -> HeaderValue {
    Backwards::new().digits::<16>(number, 1).byte(b'-').digits::<16>(life >> 32, 8).value()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_share_a_buffer_keep_their_text() {
        let texts: Vec<String> = (0..SHARED).map(|n| n.to_string().repeat(n)).collect();
        let values: Vec<_> = texts.iter().map(|text| header(text.as_bytes())).collect();
        assert_eq!(values, texts);
    }

    #[test]
    fn numbers_are_written_as_format_writes_them() {
        for n in [0, 9, 10, 16, 1 << 40, u64::MAX] {
            assert_eq!(decimal(n), n.to_string());
            assert_eq!(quoted(n), format!("\"{n}\""));
            assert_eq!(request_id(n, n), format!("{:08x}-{n:x}", n >> 32));
        }
    }
}
