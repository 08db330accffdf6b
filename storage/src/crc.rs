//! Arithmetic with CRC32C, which is linear in its seed.

/// The polynomial, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Returns the seed with which these bytes have this checksum.
pub(crate) fn seed_of(checksum: u32, bytes: &[u8]) -> u32 {
    let back = |state: u32, _| match state >> 31 {
        0 => state << 1,
        _ => (state ^ POLYNOMIAL) << 1 | 1,
    };
    !bytes.iter().rev().fold(!checksum, |state, &byte| (0..8).fold(state, back) ^ u32::from(byte))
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
