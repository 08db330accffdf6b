//! Binary encoding of the structures in log entries and on the wire.

use bincode::de::{Decoder as _, DecoderImpl, read::Reader};
use bincode::error::DecodeError as Refused;
use std::io::{self, Write};
use thiserror::Error;

/// An error for malformed bytes.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("malformed bytes: {0}")]
pub struct DecodeError(String);

impl DecodeError {
    /// Creates an error with this description.
    #[cold]
    pub fn new(what: impl Into<String>) -> Self {
        Self(what.into())
    }

    /// Creates an error from a decoder's error.
    #[cold]
    pub fn of(error: impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }

    /// Creates an error for `bytes` unexpected bytes after the end of a structure.
    #[cold]
    pub fn behind(bytes: usize) -> Self {
        Self(format!("{bytes} trailing bytes"))
    }
}

/// Maximum memory that decoding one structure may claim, whatever its bytes say. It does not apply
/// to snapshots, since a server must be able to read what it wrote.
const DECODE_LIMIT: usize = 64 * 1024 * 1024;
/// Maximum memory that decoding may claim, as a multiple of the input's length. An item takes more
/// memory than encoded bytes, but never by this factor.
const DECODE_FACTOR: usize = 64;
/// Memory allowed in addition to [`DECODE_FACTOR`], for items that encode to almost no bytes.
const DECODE_LEAST: usize = 1024;

/// Returns the bincode configuration: the standard format with a memory limit for decoding.
pub fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<DECODE_LIMIT>()
}

/// Encodes a structure of the engine or of the wire protocol.
///
/// The size is not checked. [`decode`] refuses structures of more than 64 MiB, but entries and
/// messages are bounded far below that.
///
/// # Panics
/// If the structure's `Encode` implementation returns an error.
pub fn encode<T: bincode::Encode>(value: &T) -> Vec<u8> {
    bincode::encode_to_vec(value, config()).expect("a bounded structure encodes")
}

/// Decodes a structure from `bytes`, which must contain nothing else.
///
/// # Errors
/// If the bytes are malformed, claim too much memory, or continue after the structure.
pub fn decode<T: bincode::Decode<()>>(bytes: &[u8]) -> Result<T, DecodeError> {
    match take(bytes, DECODE_LIMIT)? {
        (value, []) => Ok(value),
        (_, rest) => Err(DecodeError::behind(rest.len())),
    }
}

/// Decodes a structure from the front of `bytes` and returns it with the remaining bytes. Decoding
/// claims at most `most` bytes of memory. Lengths in the input are checked against the number of
/// bytes present. The nesting depth needs no limit, since none of these structures is recursive.
fn take<T: bincode::Decode<()>>(bytes: &[u8], most: usize) -> Result<(T, &[u8]), DecodeError> {
    let allowance =
        bytes.len().saturating_mul(DECODE_FACTOR).saturating_add(DECODE_LEAST).min(most);
    let mut rest = Rest(bytes);
    let config = bincode::config::standard().with_limit::<{ usize::MAX }>();
    let mut decoder = DecoderImpl::new(&mut rest, config, ());
    // Bincode has one fixed limit, so the part of it above the allowance is claimed up front.
    decoder.claim_bytes_read(usize::MAX - allowance).map_err(DecodeError::of)?;
    let value = T::decode(&mut decoder).map_err(DecodeError::of)?;
    Ok((value, rest.0))
}

/// A reader over the bytes that are still unread.
struct Rest<'a>(&'a [u8]);

impl Reader for Rest<'_> {
    #[inline]
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), Refused> {
        let missing = || Refused::UnexpectedEnd { additional: bytes.len() - self.0.len() };
        let (read, rest) = self.0.split_at_checked(bytes.len()).ok_or_else(missing)?;
        bytes.copy_from_slice(read);
        self.0 = rest;
        Ok(())
    }

    #[inline]
    fn peek_read(&mut self, length: usize) -> Option<&[u8]> {
        self.0.get(..length)
    }

    #[inline]
    fn consume(&mut self, length: usize) {
        self.0 = self.0.get(length..).unwrap_or_default();
    }
}

/// Encodes a sequence of structures. The whole may be larger than the limit for decoding a single
/// structure.
#[derive(Default)]
pub struct Encoder {
    bytes: Vec<u8>,
    rest: Option<Box<dyn Fn() + Send + Sync>>,
    output: Output,
    /// The number of bytes that were encoded before `bytes`.
    passed: usize,
}

type Sink = Box<dyn FnMut(&[u8]) + Send + Sync>;

/// The destination of an encoder's bytes.
#[derive(Default)]
enum Output {
    #[default]
    Kept,
    Counted,
    Passed(Sink),
}

/// Number of bytes between two rests of an encoder. Each few of them cost a cache miss.
const SLICE: usize = 256 * 1024;
/// The number of bytes that counting a longer string is worth, when it comes to resting.
const COUNTED: usize = 64;

/// Appends bytes as they are. Even a single huge value is passed on in slices. This never fails.
impl Write for Encoder {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.put_raw(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl std::fmt::Debug for Encoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encoder").field("written", &self.written()).finish_non_exhaustive()
    }
}

impl Encoder {
    /// Creates an encoder that appends to `bytes`, and calls `rest` now and then.
    pub fn with_yield(bytes: Vec<u8>, rest: impl Fn() + Send + Sync + 'static) -> Self {
        Self { bytes, rest: Some(Box::new(rest)), ..Self::default() }
    }

    /// Creates an encoder that only [counts](Self::written) bytes, and calls `rest` now and then.
    pub fn counting(rest: impl Fn() + Send + Sync + 'static) -> Self {
        Self { output: Output::Counted, ..Self::with_yield(Vec::new(), rest) }
    }

    /// Creates an encoder that passes its bytes to `sink`, the last ones when it is finished.
    pub fn streaming(sink: impl FnMut(&[u8]) + Send + Sync + 'static) -> Self {
        Self { output: Output::Passed(Box::new(sink)), ..Self::default() }
    }

    /// Returns the number of bytes so far.
    pub fn written(&self) -> usize {
        self.passed + self.bytes.len()
    }

    /// Empties the buffer, unless this encoder keeps its bytes.
    fn pass(&mut self) {
        match &mut self.output {
            Output::Kept => return,
            Output::Counted => {}
            Output::Passed(sink) => sink(&self.bytes),
        }
        self.passed += self.bytes.len();
        self.bytes.clear();
    }

    /// Appends bytes without their length.
    #[inline]
    pub fn put_raw(&mut self, bytes: &[u8]) {
        if bytes.len() <= COUNTED {
            self.put_by(|to| to.extend_from_slice(bytes));
        } else {
            self.put_long(bytes);
        }
    }

    fn put_long(&mut self, bytes: &[u8]) {
        if let Output::Counted = self.output {
            self.passed += bytes.len() - COUNTED;
            return self.put_by(|to| to.extend_from_slice(&[0; COUNTED]));
        }
        bytes.chunks(SLICE).for_each(|slice| self.put_by(|to| to.extend_from_slice(slice)));
    }

    /// Rests, if this encoder does. This is for long work that encodes nothing.
    pub fn rest(&self) {
        self.rest.iter().for_each(|rest| rest());
    }

    /// Lets a function append bytes.
    pub fn put_by(&mut self, append: impl FnOnce(&mut Vec<u8>)) {
        let before = self.bytes.len();
        append(&mut self.bytes);
        if before / SLICE != self.bytes.len() / SLICE {
            self.pass();
            self.rest();
        }
    }

    /// Appends a structure.
    pub fn put<T: bincode::Encode>(&mut self, value: &T) {
        bincode::encode_into_std_write(value, self, config()).expect("a bounded structure encodes");
    }

    /// Appends the number of values, then each value.
    pub fn put_all<T: bincode::Encode>(&mut self, values: impl ExactSizeIterator<Item = T>) {
        self.put(&(values.len() as u64));
        for value in values {
            self.put(&value);
        }
    }

    /// Appends a byte string of any length.
    pub fn put_bytes(&mut self, bytes: &[u8]) {
        self.put(&(bytes.len() as u64));
        self.put_raw(bytes);
    }

    /// Appends the bytes that a function encodes, as [`put_bytes`](Self::put_bytes) would. They
    /// stay in memory until their length is known.
    pub fn put_nested(&mut self, nested: impl FnOnce(Self) -> Self) {
        let output = std::mem::take(&mut self.output);
        // Lengths from 64 KiB to 4 GiB take this much space, so those bytes do not have to move.
        let start = self.bytes.len();
        self.put(&u32::MAX);
        let first = self.bytes.len();
        *self = nested(std::mem::take(self));
        let length = encode(&((self.bytes.len() - first) as u64));
        self.bytes.splice(start..first, length);
        self.output = output;
    }

    /// Returns all encoded bytes, unless they were only counted or passed on.
    pub fn finish(mut self) -> Vec<u8> {
        self.pass();
        self.bytes
    }
}

/// Decodes structures in the order in which an [`Encoder`] wrote them.
#[derive(Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
    /// Maximum memory that decoding one structure may claim.
    most: usize,
}

impl<'a> Decoder<'a> {
    /// Returns the number of bytes that have not been read.
    pub(crate) fn left(&self) -> usize {
        self.rest.len()
    }

    /// Creates a decoder that reads from the front of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, most: DECODE_LIMIT }
    }

    /// Creates a decoder for a snapshot, whose structures may have any size. Only the length of the
    /// input bounds the memory that they take.
    pub fn of_snapshot(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, most: usize::MAX }
    }

    /// Decodes the next structure.
    ///
    /// # Errors
    /// If the bytes do not encode a `T`.
    pub fn take<T: bincode::Decode<()>>(&mut self) -> Result<T, DecodeError> {
        let (value, rest) = take(self.rest, self.most)?;
        self.rest = rest;
        Ok(value)
    }

    /// Decodes values written by [`Encoder::put_all`]. Memory use grows with the items read, not
    /// with the claimed number.
    pub fn take_all<T, U, C>(&mut self, mut each: impl FnMut(T) -> U) -> Result<C, DecodeError>
    where
        T: bincode::Decode<()>,
        C: Default + Extend<U>,
    {
        let count: u64 = self.take()?;
        let mut all = C::default();
        for _ in 0..count {
            all.extend([each(self.take()?)]);
        }
        Ok(all)
    }

    /// Decodes a byte string written by [`Encoder::put_bytes`].
    ///
    /// # Errors
    /// If the input ends early.
    pub fn take_bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let length: u64 = self.take()?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let (bytes, rest) =
            self.rest.split_at_checked(length).ok_or_else(|| DecodeError::new("cut short"))?;
        self.rest = rest;
        Ok(bytes)
    }

    /// Returns whether all bytes were read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Checks that all bytes were read.
    pub fn end(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(DecodeError::behind(self.rest.len())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entries::{KeepAlive, Unregister};

    #[test]
    fn claimed_lengths_are_checked_against_the_input() {
        let number = |n: u64| encode(&n);
        for claimed in [100_000, 40_000_000, 1 << 40, 1 << 62, u64::MAX] {
            assert!(decode::<Vec<u8>>(&number(claimed)).is_err(), "{claimed} bytes");
            assert!(decode::<String>(&number(claimed)).is_err());
            let error = decode::<Vec<KeepAlive>>(&number(claimed)).expect_err("items");
            assert!(!error.to_string().contains("end"), "memory was taken for them: {error}");
            assert!(Decoder::new(&number(claimed)).take_bytes().is_err());
            assert!(
                Decoder::new(&number(claimed)).take_all::<u64, u64, Vec<u64>>(|one| one).is_err()
            );
        }
    }

    #[test]
    fn nested_bytes_are_encoded_like_a_byte_string() {
        for length in [0, 250, 251, 65_535, 65_536] {
            let (mut nested, mut plain) = (Encoder::default(), Encoder::default());
            nested.put(&1_u8);
            nested.put_nested(|mut to| {
                (0..length).for_each(|_| to.put(&7_u8));
                to
            });
            plain.put(&1_u8);
            plain.put_bytes(&vec![7; length]);
            assert!(nested.finish() == plain.finish(), "{length}");
        }
    }

    #[test]
    fn counted_and_streamed_bytes_are_those_that_are_kept() {
        let fill = |mut to: Encoder| {
            to.put_all((0..2 * COUNTED).map(|length| "x".repeat(length)));
            to.put(&(vec![7_u8; 5 * SLICE], vec![u64::MAX; SLICE / 2]));
            (to.written(), to.finish())
        };
        let (length, kept) = fill(Encoder::default());
        let (sender, chunks) = std::sync::mpsc::channel();
        let streaming = Encoder::streaming(move |it| sender.send(it.to_vec()).expect("it is open"));
        for to in [Encoder::counting(|| ()), streaming] {
            assert_eq!(fill(to), (length, Vec::new()));
        }
        let chunks: Vec<_> = chunks.iter().collect();
        assert!(chunks.concat() == kept && chunks.iter().all(|chunk| chunk.len() < 2 * SLICE));
    }

    #[test]
    fn items_larger_in_memory_than_encoded_are_decoded() {
        use crate::sessions::EndReason;
        let ended =
            vec![Unregister { session: 1, reason: EndReason::Closed, last_keep_alive: 0 }; 10_000];
        assert_eq!(decode(&encode(&ended)), Ok(ended));
        let alive = vec![KeepAlive::default(); 10_000];
        assert_eq!(decode(&encode(&alive)), Ok(alive));
        let empty = vec![(0_u64, String::new()); 10_000];
        assert_eq!(decode(&encode(&empty)), Ok(empty));
        let large = vec![7_u8; 40 * 1024 * 1024];
        assert_eq!(decode(&encode(&large)), Ok(large));
    }

    #[test]
    fn a_snapshot_is_read_whatever_the_size_of_its_structures() {
        let large = vec![7_u8; DECODE_LIMIT + 1];
        let mut to = Encoder::default();
        to.put(&large);
        let bytes = to.finish();
        assert!(Decoder::new(&bytes).take::<Vec<u8>>().is_err());
        assert!(Decoder::of_snapshot(&bytes).take::<Vec<u8>>() == Ok(large));
        for claimed in [100_000, 1 << 40, u64::MAX] {
            assert!(Decoder::of_snapshot(&encode(&claimed)).take::<Vec<u8>>().is_err());
        }
    }
}
