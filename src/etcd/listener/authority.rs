//! Masks the endpoint lists that some gRPC clients send as `:authority`. etcd ignores the field,
//! but hyper resets a stream if it is not URI syntax, and offers no hook.
//!
//! Version 3.5.0 of etcd's Go client sends `#initially=[...]`, and gRPC's C library `a:1,b:2`. The
//! bytes are replaced as they arrive, so no frame changes its length. Each then decodes to one
//! character. The entry in HPACK's table is thus no larger than the client's, and stays there at
//! least as long (RFC 7541, section 4.4). A masked name is not one of this server's.

use std::ops::Range;

const PREFACE: usize = 24;
/// The size of a frame's head.
const HEAD: usize = 9;
const HEADERS: u8 = 1;
/// The flags for padding and priority, which those clients do not use.
const EXTRAS: u8 = 0x28;
/// The bytes of a frame and the fields that are searched. Pseudo-headers come first.
const SEARCHED: usize = 512;
const FIELDS: usize = 6;

/// The Huffman code of `X`.
const CODED_X: u8 = 0xfc;
/// The second byte of the Huffman code of `+a`, whose first is that of `#`.
const CODED_REST: u8 = 0x63;

/// A reader of HPACK, which returns `None` if it needs more bytes.
struct Fields<'a> {
    frame: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    fn byte(&mut self) -> Option<usize> {
        self.at += 1;
        self.frame.get(self.at - 1).map(|&byte| byte.into())
    }

    /// Reads a number of up to three bytes, with the bits of `prefix` in the first.
    fn number(&mut self, prefix: usize) -> Option<usize> {
        match self.byte()? & prefix {
            short if short < prefix => Some(short),
            _ => match self.byte()? {
                low @ ..0x80 => Some(prefix + low),
                low => Some(prefix + (low & 0x7f) + (self.byte().filter(|&it| it < 0x80)? << 7)),
            },
        }
    }

    /// Returns the position of a string, and whether it has the Huffman code.
    fn string(&mut self) -> Option<(Range<usize>, bool)> {
        let is_coded = *self.frame.get(self.at)? >= 0x80;
        let length = self.number(0x7f)?;
        self.at += length;
        Some((self.at - length..self.at, is_coded))
    }

    /// Returns the value of a literal `:authority`, like [`string`](Self::string).
    fn authority(&mut self) -> Option<(Range<usize>, bool)> {
        for _ in 0..FIELDS {
            let (prefix, is_literal) = match self.frame.get(self.at)? {
                0x80.. => (0x7f, false),
                0x40.. => (0x3f, true),
                0x20.. => (0x1f, false),
                _ => (0x0f, true),
            };
            let is_authority = match self.number(prefix)? {
                _ if !is_literal => continue,
                0 => self.frame.get(self.string()?.0)? == b":authority",
                index => index == 1,
            };
            let value = self.string()?;
            if is_authority {
                return Some(value);
            }
        }
        None
    }
}

/// Returns the bytes to replace in a frame that begins so, the first new byte, and the others.
fn replacement(frame: &[u8]) -> Option<(Range<usize>, u8, u8)> {
    let (Range { start, end }, is_coded) = Fields { frame, at: HEAD }.authority()?;
    let value = frame.get(start..end.min(frame.len()))?;
    if is_coded {
        let begins_with_hash = matches!(value, [0xff, 0xa0..=0xaf, ..]);
        return begins_with_hash.then_some((start + 1..end, CODED_REST, CODED_X));
    }
    let valid = value.iter().position(|byte| b"#,/%".contains(byte))?;
    Some((start + valid..end, b'+', b'X'))
}

/// The position in the bytes of an HTTP/2 client.
pub(super) struct Mask {
    /// The start of the current frame, as it was sent.
    frame: Vec<u8>,
    /// The number of its bytes so far.
    seen: usize,
    /// The number of bytes until the end of the current head or payload.
    left: usize,
    is_skipping: bool,
}

impl Mask {
    pub(super) fn new() -> Self {
        Self { frame: Vec::new(), seen: 0, left: PREFACE, is_skipping: true }
    }

    /// Masks the next bytes of the connection.
    pub(super) fn apply(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            if self.left == 0 {
                self.frame.clear();
                self.seen = 0;
                self.left = HEAD;
                self.is_skipping = false;
            }
            let chunk;
            (chunk, bytes) = bytes.split_at_mut(self.left.min(bytes.len()));
            self.left -= chunk.len();
            if !self.is_skipping {
                self.inspect(chunk);
            }
        }
    }

    fn inspect(&mut self, chunk: &mut [u8]) {
        self.frame.extend_from_slice(&chunk[..chunk.len().min(SEARCHED - self.frame.len())]);
        if let [high, middle, low, kind, flags, _, _, _, _] = self.frame[..] {
            self.left = u32::from_be_bytes([0, high, middle, low]) as usize;
            self.is_skipping = kind != HEADERS || flags & EXTRAS != 0;
        } else if let Some((position, first, other)) = replacement(&self.frame) {
            for (at, byte) in (self.seen..).zip(&mut *chunk).filter(|(at, _)| position.contains(at))
            {
                *byte = if at == position.start { first } else { other };
            }
        }
        self.seen += chunk.len();
    }
}
