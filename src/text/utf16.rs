//! The strict conversion of a stream from UTF-16 to UTF-8.

use std::io::{self, BufRead, Cursor, Read};

pub(crate) struct Utf16<R> {
    from: R,
    unit: fn([u8; 2]) -> u16,
    /// The bytes of an incomplete character.
    pending: Vec<u8>,
    decoded: Cursor<String>,
}

impl<R> Utf16<R> {
    pub(crate) fn new(from: R, unit: fn([u8; 2]) -> u16) -> Self {
        Self { from, unit, pending: Vec::new(), decoded: Cursor::default() }
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let damaged = || crate::invalid("it begins as UTF-16, but is damaged or mixes encodings");
        while self.decoded.fill_buf()?.is_empty() {
            let mut chunk = [0; 8192];
            match self.from.read(&mut chunk)? {
                0 if self.pending.is_empty() => break,
                0 => return Err(damaged()),
                length => self.pending.extend(&chunk[..length]),
            }
            let pairs = self.pending.as_chunks().0.iter().copied();
            let mut units: Vec<u16> = pairs.map(self.unit).collect();
            // The first half of a surrogate pair waits for the second.
            units.pop_if(|last| (0xd800..0xdc00).contains(last));
            self.pending.drain(..2 * units.len());
            self.decoded = Cursor::new(String::from_utf16(&units).map_err(|_| damaged())?);
        }
        self.decoded.read(to)
    }
}
