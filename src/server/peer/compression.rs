//! Compression of the answers on one connection. Every member asks every other for its report each
//! second, and that hardly changes. So each answer is the dictionary for the next one.

use super::frame::Frame;
use lz4_flex::block::{compress_with_dict, decompress_with_dict};
use std::io;
use std::ops::RangeInclusive;

/// The sizes in bytes of the answers that are packed. A short one would replace a good dictionary.
const SIZES: RangeInclusive<usize> = 512..=256 * 1024;

/// The last answer that was packed on a connection. Both ends have the same.
#[derive(Default)]
pub(super) struct Compressor(Vec<u8>);

impl Compressor {
    pub(super) fn pack(&mut self, frame: Frame) -> Frame {
        match frame {
            Frame::Answer { id, answer } if SIZES.contains(&answer.len()) => {
                let bytes = compress_with_dict(&answer, &self.0);
                self.0 = answer;
                Frame::PackedAnswer { id, length: self.0.len(), bytes }
            }
            frame => frame,
        }
    }

    pub(super) fn unpack(&mut self, length: usize, bytes: &[u8]) -> io::Result<Vec<u8>> {
        if !SIZES.contains(&length) {
            return Err(io::Error::other("a packed answer has a wrong length"));
        }
        self.0 = decompress_with_dict(bytes, length, &self.0).map_err(io::Error::other)?;
        Ok(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_answer_is_short_and_a_damaged_one_is_refused() {
        let (mut sender, mut receiver) = (Compressor::default(), Compressor::default());
        let fields = String::from_iter((0..400).map(|n| format!("{},", n * 7919)));
        let sizes = [1, 2].map(|time| {
            let answer = format!("{time} {fields} {time}").into_bytes();
            let packed = sender.pack(Frame::Answer { id: 1, answer: answer.clone() });
            let Frame::PackedAnswer { length, bytes, .. } = packed else { panic!("{packed:?}") };
            assert!(receiver.unpack(usize::MAX, &bytes).is_err());
            assert!(receiver.unpack(length / 2, &bytes).is_err());
            assert_eq!(receiver.unpack(length, &bytes).expect("the answer"), answer);
            bytes.len()
        });
        assert!(sizes[1] * 20 < sizes[0], "{sizes:?}");
    }
}
