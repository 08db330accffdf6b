//! The reader of text that users supply, as editors and shells save it. This crate is internal.
//!
//! It drops a byte order mark and converts UTF-16 to UTF-8. It never replaces a character: damaged
//! text is an error. Stored values are bytes, and do not pass through it.

#![doc(hidden)]

pub mod escape;
mod utf16;

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;
use utf16::Utf16;

const MARK: &[u8] = "\u{feff}".as_bytes();

enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

/// Returns the encoding that the first four bytes show, and the length of its byte order mark.
fn detect(head: &[u8]) -> io::Result<(Encoding, usize)> {
    let packed = |with| Err(invalid(format!("it is compressed with {with}: unpack it first")));
    match head {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            Err(invalid("it is in UTF-32: save it as UTF-8"))
        }
        [0xef, 0xbb, 0xbf, ..] => Ok((Encoding::Utf8, 3)),
        [0xff, 0xfe, ..] => Ok((Encoding::Utf16(u16::from_le_bytes), 2)),
        [0xfe, 0xff, ..] => Ok((Encoding::Utf16(u16::from_be_bytes), 2)),
        [1..=127, 0, 1..=127, 0, ..] => Ok((Encoding::Utf16(u16::from_le_bytes), 0)),
        [0, 1..=127, 0, 1..=127, ..] => Ok((Encoding::Utf16(u16::from_be_bytes), 0)),
        [0x1f, 0x8b, ..] => packed("gzip"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => packed("zstd"),
        [0xfd, b'7', b'z', b'X', ..] => packed("xz"),
        [b'P', b'K', 3, 4, ..] => packed("zip"),
        _ => Ok((Encoding::Utf8, 0)),
    }
}

/// Decodes a stream. Bytes of an unknown encoding pass unchanged; [`utf8`] refuses them.
pub fn reader<'a>(mut from: impl Read + 'a) -> io::Result<BufReader<Box<dyn Read + 'a>>> {
    let mut head = Vec::new();
    from.by_ref().take(4).read_to_end(&mut head)?;
    let (encoding, mark) = detect(&head)?;
    // A terminal reports the end of its input only once.
    let rest = from.take(if head.len() < 4 { 0 } else { u64::MAX });
    let bytes = Cursor::new(head.split_off(mark)).chain(rest);
    Ok(BufReader::new(match encoding {
        Encoding::Utf8 => Box::new(bytes),
        Encoding::Utf16(unit) => Box::new(Utf16::new(bytes, unit)),
    }))
}

/// Decodes bytes like [`reader`], without copying UTF-8.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, [u8]>> {
    match detect(bytes)? {
        (Encoding::Utf8, mark) => Ok(bytes[mark..].into()),
        _ => read(bytes, u64::MAX).map(Cow::Owned),
    }
}

/// Decodes a whole stream, and refuses a result of more than `limit` bytes.
pub fn read(from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader(from)?.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(invalid(format!("it has more than {limit} bytes")));
    }
    Ok(bytes)
}

/// Reads a text file of at most `limit` bytes. The caller adds the path to an error.
pub fn read_to_string(path: &Path, limit: u64) -> io::Result<String> {
    utf8(&read(File::open(path)?, limit)?, 1).map(String::from)
}

/// Validates decoded text that begins in line `first`. The error names the line.
pub fn utf8(bytes: &[u8], first: u64) -> io::Result<&str> {
    str::from_utf8(bytes).map_err(|e| {
        let (valid, rest) = bytes.split_at(e.valid_up_to());
        let line = first + valid.iter().filter(|&&byte| byte == b'\n').count() as u64;
        invalid(format!("line {line}: byte {:#04x} is not UTF-8: save the file as UTF-8", rest[0]))
    })
}

/// Removes the byte order mark that the joining of files leaves at the start of a line.
#[must_use]
pub fn unmarked(line: &[u8]) -> &[u8] {
    line.strip_prefix(MARK).unwrap_or(line)
}

/// Reads line `number` of a [`reader`], without its LF or CRLF. Returns `None` at the end.
pub fn line(from: &mut impl BufRead, number: u64, limit: u64) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    if from.take(limit + 1).read_until(b'\n', &mut bytes)? as u64 > limit {
        let why = format!("line {number}: it has more than {limit} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    let text = utf8(unmarked(&bytes), number)?;
    Ok(text.lines().next().map(String::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_give_the_same_text_however_they_arrive() {
        let text = "{\"é😀\u{feff}\"}\r\n";
        for saved in [text.to_string(), format!("\u{feff}{text}")] {
            let wide = |unit: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(unit).collect();
            for bytes in [Vec::from(&*saved), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(decode(&bytes).expect("text"), text.as_bytes());
                for (front, back) in (0..bytes.len()).map(|at| bytes.split_at(at)) {
                    assert_eq!(read(front.chain(back), 99).expect("text"), text.as_bytes());
                }
            }
        }
    }

    #[test]
    fn refusals_name_their_cause() {
        for (bytes, cause) in [
            (&b"\xff\xfea\0b"[..], "UTF-16"),
            (b"\xff\xfe\x3d\xd8", "UTF-16"),
            (b"\xff\xfe\x3d\xd8a\0", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\x1f\x8b\x08", "gzip"),
            (b"a\n\xe9", "line 2: byte 0xe9"),
            (b"123456789", "more than 8 bytes"),
        ] {
            let error = read(bytes, 8).and_then(|it| utf8(&it, 1).map(drop)).expect_err(cause);
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
