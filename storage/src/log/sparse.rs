//! The index table of a segment with holes: the indexes that have an entry, and the positions of
//! the entries.
//!
//! Like the table of a segment without holes, it ends at the end of the file:
//!
//! `index u64 × count`, `offset u32 × count`, zeros to a multiple of 8, `(first index u64, term
//! u64) × runs` (they cover the holes too), and a footer of 32 bytes: magic `CCATHOL1`, count u32,
//! runs u32, end of the entries u32, CRC32C u32 (salted, of everything in the table but this
//! field), the highest index without an entry u64.

use std::sync::Arc;

use crate::bytes::{align8, at, narrow, put, u32_at, u64_at};
use crate::log::table::{FOOTER, crc};

const MAGIC: &[u8; 8] = b"CCATHOL1";

/// Returns the size of a table in bytes.
pub(crate) fn footprint(count: usize, runs: usize) -> usize {
    8 * count + align8(4 * count) + 16 * runs + FOOTER
}

/// A checked table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sparse {
    /// Offset of the indexes in the file.
    pub(crate) start: u32,
    /// Number of entries; may be 0.
    pub(crate) count: u32,
    /// Offset of the end of the entries.
    pub(crate) end: u32,
    /// First index and term of each run of equal terms; at least 1.
    pub(crate) runs: Vec<(u64, u64)>,
    /// Highest index of the segment that has no entry.
    pub(crate) hole: u64,
    /// A copy of its bytes.
    pub(crate) bytes: Arc<[u8]>,
}

/// Encodes the table. It must be written so that it ends at the end of the file.
pub(crate) fn encode(
    entries: &[(u64, u32)],
    runs: &[(u64, u64)],
    end: u32,
    hole: u64,
    salt: u32,
) -> Vec<u8> {
    let mut out = vec![0; footprint(entries.len(), runs.len())];
    let offsets = 8 * entries.len();
    for (i, (index, offset)) in entries.iter().enumerate() {
        put(&mut out, 8 * i, &index.to_le_bytes());
        put(&mut out, offsets + 4 * i, &offset.to_le_bytes());
    }
    let start = offsets + align8(4 * entries.len());
    for (i, (first, term)) in runs.iter().enumerate() {
        put(&mut out, start + 16 * i, &first.to_le_bytes());
        put(&mut out, start + 16 * i + 8, &term.to_le_bytes());
    }
    let footer = out.len() - FOOTER;
    put(&mut out, footer, MAGIC);
    put(&mut out, footer + 8, &narrow(entries.len()).to_le_bytes());
    put(&mut out, footer + 12, &narrow(runs.len()).to_le_bytes());
    put(&mut out, footer + 16, &end.to_le_bytes());
    put(&mut out, footer + 24, &hole.to_le_bytes());
    let crc = crc(&out, salt);
    put(&mut out, footer + 20, &crc.to_le_bytes());
    out
}

impl Sparse {
    /// Reads and checks the table at the end of `bytes`, for a segment that covers `first` to
    /// `last`.
    pub(crate) fn read(
        bytes: &[u8],
        first: u64,
        last: u64,
        salt: u32,
    ) -> Result<Sparse, &'static str> {
        let damaged = "wrong checksum of the segment's index table";
        let footer = bytes.len().checked_sub(FOOTER).ok_or(damaged)?;
        let raw = &bytes[footer..];
        let count = at(u32_at(raw, 8));
        let runs = at(u32_at(raw, 12));
        // Check the bounds first: no number from the disk is used as a length unchecked.
        if raw[..8] != MAGIC[..] || count > bytes.len() || runs > bytes.len() || runs == 0 {
            return Err(damaged);
        }
        let start = bytes.len().checked_sub(footprint(count, runs)).ok_or(damaged)?;
        let table = &bytes[start..];
        if u32_at(raw, 20) != crc(table, salt) {
            return Err(damaged);
        }
        let at_run = 8 * count + align8(4 * count);
        let list: Vec<(u64, u64)> = (0..runs)
            .map(|i| at_run + 16 * i)
            .map(|position| (u64_at(table, position), u64_at(table, position + 8)))
            .collect();
        let read = Sparse {
            start: narrow(start),
            count: narrow(count),
            end: u32_at(raw, 16),
            runs: list,
            hole: u64_at(raw, 24),
            bytes: table.into(),
        };
        let inside = (0..read.count).all(|i| (first..=last).contains(&read.index(i)));
        if read.runs.first().map(|run| run.0) != Some(first)
            || !inside
            || !(first..=last).contains(&read.hole)
        {
            return Err("the index table belongs to another segment");
        }
        Ok(read)
    }

    /// Returns the index of the entry at `position` (from 0).
    pub(crate) fn index(&self, position: u32) -> u64 {
        u64_at(&self.bytes, 8 * at(position))
    }

    /// Returns the offset of the entry at `position`.
    pub(crate) fn offset(&self, position: u32) -> u32 {
        u32_at(&self.bytes, 8 * at(self.count) + 4 * at(position))
    }

    /// Returns the position of the entry at `index`, or `None` for a hole. O(log n).
    pub(crate) fn position(&self, index: u64) -> Option<u32> {
        let below = self.below(index);
        (below < self.count && self.index(below) == index).then_some(below)
    }

    /// Returns the number of entries with an index below this one.
    pub(crate) fn below(&self, index: u64) -> u32 {
        let Some(last) = self.count.checked_sub(1) else { return 0 };
        // Indexes differ by at least one, so only as many positions are in doubt as there are
        // holes. Each one that is looked at may cost a cache miss.
        let most = |entries| u32::try_from(entries).unwrap_or(u32::MAX).min(self.count);
        let rest = most(self.index(last).saturating_add(1).saturating_sub(index));
        let mut low = self.count - rest;
        let mut high = most(index.saturating_sub(self.index(0)));
        while low < high {
            let middle = low + (high - low) / 2;
            if self.index(middle) < index {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_reads_back_and_any_flipped_bit_is_seen() {
        let mut bytes = vec![0; 512];
        let table = encode(&[(6, 64), (9, 128), (11, 200)], &[(5, 1), (8, 4)], 300, 10, 9);
        let start = bytes.len() - table.len();
        put(&mut bytes, start, &table);
        let read = Sparse::read(&bytes, 5, 12, 9).unwrap();
        assert_eq!((read.count, read.end, read.hole), (3, 300, 10));
        assert_eq!(read.runs, [(5, 1), (8, 4)]);
        let positions: Vec<_> = (4..=13).map(|index| read.position(index)).collect();
        assert_eq!(
            positions,
            [None, None, Some(0), None, None, Some(1), None, Some(2), None, None]
        );
        assert_eq!(read.offset(2), 200);
        assert!(Sparse::read(&bytes, 5, 12, 8).is_err());
        assert!(Sparse::read(&bytes, 6, 12, 9).is_err());
        assert!(Sparse::read(&bytes, 5, 10, 9).is_err());
        for bit in start * 8..512 * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Sparse::read(&bad, 5, 12, 9).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn entries_below_an_index_are_counted_wherever_the_holes_are() {
        for present in 0..256 {
            let indexes = (5..13).filter(|index| present >> (index - 5) & 1 == 1);
            let entries: Vec<_> = indexes.map(|index| (index, 64)).collect();
            let table = encode(&entries, &[(5, 1)], 64, 13, 9);
            let read = Sparse::read(&table, 5, 13, 9).unwrap();
            for index in (0..16).chain([u64::MAX]) {
                let below = entries.iter().filter(|entry| entry.0 < index).count();
                assert_eq!(at(read.below(index)), below, "{index} in {entries:?}");
            }
        }
    }

    #[test]
    fn a_segment_may_have_nothing_but_holes() {
        let table = encode(&[], &[(5, 1)], 64, 12, 9);
        let read = Sparse::read(&table, 5, 12, 9).unwrap();
        assert_eq!((read.count, read.position(7)), (0, None));
    }
}
