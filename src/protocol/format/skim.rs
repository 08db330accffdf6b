//! A reader of encoded values that arrive in chunks. It notes the parts that are to be cut or
//! replaced, and has only one value in memory at a time.

use crate::codec::{DecodeError, Decoder};
use bincode::Decode;
use std::ops::Range;

/// A part of the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fragment {
    /// These bytes of the input.
    Old(Range<u64>),
    /// Other bytes, or a copy.
    New(Vec<u8>),
}

impl Fragment {
    /// Returns its size in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        match self {
            Self::Old(range) => range.end - range.start,
            Self::New(bytes) => bytes.len() as u64,
        }
    }
}

/// See the [module](self).
pub struct Skimmer<'a> {
    input: &'a mut dyn Iterator<Item = Vec<u8>>,
    /// The bytes that have arrived, and the number of those that are read.
    window: Vec<u8>,
    read: usize,
    /// The same number for the whole input.
    offset: u64,
    /// True if the input cannot be read again, so that the result needs copies.
    copies: bool,
    is_cutting: bool,
    has_cut: bool,
    /// The last one takes the bytes that are read.
    fragments: Vec<Fragment>,
}

impl<'a> Skimmer<'a> {
    /// Begins to read. With `copies`, the result has no [`Fragment::Old`].
    pub fn new(input: &'a mut dyn Iterator<Item = Vec<u8>>, copies: bool) -> Self {
        let mut skimmer = Self {
            input,
            window: Default::default(),
            read: Default::default(),
            offset: Default::default(),
            copies,
            is_cutting: Default::default(),
            has_cut: Default::default(),
            fragments: Default::default(),
        };
        skimmer.begin_fragment();
        skimmer
    }

    fn begin_fragment(&mut self) {
        let old = Fragment::Old(self.offset..self.offset);
        self.fragments.push(if self.copies { Fragment::New(Vec::new()) } else { old });
    }

    fn advance(&mut self, length: usize) {
        self.offset += length as u64;
        match self.fragments.last_mut().filter(|_| !self.is_cutting) {
            Some(Fragment::Old(range)) => range.end = self.offset,
            Some(Fragment::New(bytes)) => bytes.extend(&self.window[self.read..][..length]),
            None => {}
        }
        self.read += length;
    }

    /// Doubles the unread bytes. Returns false at the end of the input.
    fn fill(&mut self) -> bool {
        self.window.drain(..std::mem::take(&mut self.read));
        let before = self.window.len();
        while self.window.len() <= 2 * before
            && let Some(more) = self.input.next()
        {
            self.window.extend(more);
        }
        self.window.len() > before
    }

    /// Reads with a function that returns a value and the number of bytes after it. If that fails,
    /// it is repeated with more bytes.
    pub fn parse<T>(
        &mut self,
        mut parse: impl FnMut(&[u8]) -> Result<(T, usize), DecodeError>,
    ) -> Result<T, DecodeError> {
        loop {
            match parse(&self.window[self.read..]) {
                Ok((value, left)) => {
                    self.advance(self.window.len() - self.read - left);
                    return Ok(value);
                }
                Err(_) if self.fill() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Works like [`parse`](Self::parse), with a decoder.
    pub fn decode<T>(
        &mut self,
        decode: impl Fn(&mut Decoder<'_>) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        self.parse(|bytes| {
            let mut from = Decoder::of_snapshot(bytes);
            Ok((decode(&mut from)?, from.left()))
        })
    }

    /// Reads a value.
    #[allow(clippy::redundant_closure_for_method_calls)] // the method is of one lifetime only
    pub fn take<T: Decode<()>>(&mut self) -> Result<T, DecodeError> {
        self.decode(|from| from.take())
    }

    /// Passes over a list.
    pub fn pass_all<T: Decode<()>>(&mut self) -> Result<(), DecodeError> {
        (0..self.take::<u64>()?).try_for_each(|_| self.take::<T>().map(drop))
    }

    /// Makes what a function reads a fragment of its own, and returns its position for
    /// [`Self::replace`].
    pub fn apart<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<(T, usize), DecodeError> {
        let position = self.split();
        let value = read(self)?;
        self.split();
        Ok((value, position))
    }

    /// Returns the number of bytes of the input that were read.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Begins a new fragment, and returns its position.
    pub fn split(&mut self) -> usize {
        self.begin_fragment();
        self.fragments.len() - 1
    }

    /// Replaces a fragment that has ended.
    pub fn replace(&mut self, position: usize, bytes: Vec<u8>) {
        self.fragments[position] = Fragment::New(bytes);
    }

    /// Begins or ends a part that the result lacks.
    pub fn cut(&mut self, is_cutting: bool) {
        self.is_cutting = is_cutting;
        self.has_cut = true;
        self.begin_fragment();
    }

    /// Returns whether anything was cut.
    #[must_use]
    pub fn has_cut(&self) -> bool {
        self.has_cut
    }

    /// Returns the bytes by which the result is longer than the input.
    #[must_use]
    pub fn growth(&self) -> i64 {
        self.fragments.iter().map(Fragment::size).sum::<u64>().cast_signed()
            - self.offset.cast_signed()
    }

    /// Keeps the rest of the input, and returns the result.
    #[must_use]
    pub fn finish(mut self) -> Vec<Fragment> {
        loop {
            self.advance(self.window.len() - self.read);
            if !self.fill() {
                return self.fragments;
            }
        }
    }
}
