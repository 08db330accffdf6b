//! Arithmetic with CRC32C, which is linear in its seed.

/// The polynomial, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Returns the state one bit earlier.
fn back(state: u32) -> u32 {
    match state >> 31 {
        0 => state << 1,
        _ => (state ^ POLYNOMIAL) << 1 | 1,
    }
}

/// Returns the seed with which these bytes have this checksum.
pub(crate) fn seed_of(checksum: u32, bytes: &[u8]) -> u32 {
    let step = |state, &byte| (0..8).fold(state, |state, _| back(state)) ^ u32::from(byte);
    !bytes.iter().rev().fold(!checksum, step)
}

/// Flips the one bit, if there is one, by which these bytes miss this checksum. Returns whether
/// they have it. Two flipped bits are never taken for one.
pub(crate) fn correct(bytes: &mut [u8], checksum: u32) -> bool {
    let mut state = crc32c::crc32c(bytes) ^ checksum;
    if state == 0 {
        return true;
    }
    let flipped = (0..bytes.len() * 8).rev().find(|_| {
        state = back(state);
        state == 1
    });
    flipped.inspect(|bit| bytes[bit / 8] ^= 1 << (bit % 8)).is_some()
}

/// Returns the checksum that `length` bytes have with the second seed, given that with the first.
pub(crate) fn reseeded(checksum: u32, length: usize, [old, new]: [u32; 2]) -> u32 {
    crc32c::crc32c_combine(old ^ new, 0, length) ^ checksum
}

/// Returns `length` bytes, at least four, that have this CRC32C. In place of the original bytes,
/// they leave the checksum of anything around them unchanged.
#[must_use]
pub fn stand_in(length: usize, checksum: u32) -> Vec<u8> {
    let mut bytes = vec![0; length.saturating_sub(4)];
    bytes.extend((seed_of(checksum, &[0; 4]) ^ crc32c::crc32c(&bytes)).to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crc32c::{crc32c, crc32c_append};

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_not() {
        let good = Vec::from_iter(0..40_u8);
        for (first, second) in (0..320).flat_map(|first| (0..=first).map(move |it| (first, it))) {
            let mut bytes = good.clone();
            bytes[first / 8] ^= 1 << (first % 8);
            bytes[second / 8] ^= u8::from(first != second) << (second % 8);
            assert_eq!(correct(&mut bytes, crc32c(&good)), first == second);
            assert_eq!(bytes == good, first == second);
        }
    }

    #[test]
    fn seeds_and_stand_ins_fit() {
        for length in 4..300_u32 {
            let random = |salt: u32| crc32c_append(salt, &length.to_le_bytes());
            let (seeds, bytes) =
                ([1, 2].map(random), (0..length).map(|at| random(at).to_le_bytes()[0]));
            let bytes = Vec::from_iter(bytes);
            let [old, new] = seeds.map(|seed| crc32c_append(seed, &bytes));
            assert_eq!(seed_of(old, &bytes), seeds[0]);
            assert_eq!(reseeded(old, bytes.len(), seeds), new);
            let other = stand_in(bytes.len(), crc32c(&bytes));
            assert_eq!((other.len(), crc32c_append(seeds[0], &other)), (bytes.len(), old));
        }
    }
}
