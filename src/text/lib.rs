//! The reader of text that users supply, as editors and shells save it. This crate is internal.
//!
//! Text is UTF-8, or UTF-16 with a byte order mark. No character is ever replaced: damaged text is
//! an error. Stored values are bytes, and do not pass through here.
//!
//! This crate also escapes text for a terminal. It depends on no other crate of Copycat.

#![doc(hidden)]

pub mod escape;

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

/// The maximum size of a stream in UTF-16 in bytes, which is decoded as a whole.
const WIDE_BYTES: u64 = 1 << 30;

fn invalid(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// The cause of the error for damaged text.
#[derive(Debug)]
pub struct Damage {
    /// The line, from 1.
    pub line: u64,
    /// The column in bytes of UTF-8, from 1.
    pub column: usize,
    encoding: &'static str,
}

impl fmt::Display for Damage {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, encoding, .. } = self;
        write!(to, "line {line} is not text in {encoding}: save it uncompressed, as UTF-8")
    }
}

impl std::error::Error for Damage {}

/// Decodes text that begins in line `first`.
fn decode_from(bytes: &[u8], first: u64) -> io::Result<Cow<'_, str>> {
    let (text, encoding, is_damaged) = UTF_8.decode(bytes);
    // No format has zero bytes, but they are valid UTF-8.
    let flaw = if is_damaged { text.find('\u{fffd}') } else { text.find('\0') };
    let Some(at) = flaw else { return Ok(text) };
    let line = first + text[..at].matches('\n').count() as u64;
    let column = text[..at].rfind('\n').map_or(at + 1, |end| at - end);
    Err(io::Error::new(ErrorKind::InvalidData, Damage { line, column, encoding: encoding.name() }))
}

/// Decodes a whole text.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    decode_from(bytes, 1)
}

/// Reads and decodes a stream of at most `limit` bytes.
pub fn read(from: impl Read, limit: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if from.take(limit.saturating_add(1)).read_to_end(&mut bytes)? as u64 > limit {
        return Err(invalid(format!("it has more than {limit} bytes")));
    }
    decode(&bytes).map(Cow::into_owned)
}

/// Reads a text file of at most `limit` bytes. The caller adds the path to an error.
pub fn read_to_string(path: &Path, limit: u64) -> io::Result<String> {
    read(File::open(path)?, limit)
}

/// Returns a stream of any length as UTF-8 without a mark. Its reader must validate that.
pub fn reader<'a>(from: impl Read + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut from = BufReader::new(from);
    match Encoding::for_bom(from.fill_buf()?) {
        Some((encoding, _)) if encoding != UTF_8 => {
            return Ok(Box::new(Cursor::new(read(from, WIDE_BYTES)?)));
        }
        mark => from.consume(mark.map_or(0, |(_, length)| length)),
    }
    Ok(Box::new(from))
}

/// Removes the byte order mark that the joining of files leaves at the start of a line.
#[must_use]
pub fn unmarked(line: &str) -> &str {
    line.trim_start_matches('\u{feff}')
}

/// Reads line `number` of a [`reader`], without its LF or CRLF. Returns `None` at the end.
pub fn line(from: &mut impl BufRead, number: u64, limit: u64) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    if from.take(limit + 1).read_until(b'\n', &mut bytes)? as u64 > limit {
        let why = format!("line {number}: it has more than {limit} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(decode_from(&bytes, number)?.lines().next().map(String::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_give_the_same_text() {
        let text = "{\"é😀\u{feff}\u{fffd}\"}\r\n";
        let marked = format!("\u{feff}{text}");
        let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        for bytes in [Vec::from(text), Vec::from(&*marked), little, big] {
            assert_eq!(decode(&bytes).expect("text"), text);
            assert_eq!(io::read_to_string(reader(&*bytes).expect("text")).expect("text"), text);
        }
    }

    #[test]
    fn refusals_name_their_cause() {
        for (bytes, cause) in [
            (&b"\xff\xfea\0b"[..], "UTF-16"),
            (b"\xff\xfe\x3d\xd8", "UTF-16"),
            (b"\xff\xfe\x3d\xd8a\0", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "as UTF-8"),
            (b"a\0=\0b\0", "as UTF-8"),
            (b"\x1f\x8b\x08", "uncompressed"),
            (b"a\n\xe9", "line 2 is not text in UTF-8"),
            (b"123456789", "more than 8 bytes"),
        ] {
            let error = read(bytes, 8).expect_err(cause);
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
