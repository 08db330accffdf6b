//! The index table at the end of a sealed segment.
//!
//! It ends at the end of the file, so that it can be found without knowing where the entries end:
//!
//! `offset u32 × count`, zeros to a multiple of 8, `(first index u64, term u64) × runs`, and a
//! footer of 32 bytes: magic `CCATEND1`, count u32, runs u32, end of the entries u32, CRC32C u32
//! (salted, of everything in the table but this field), 8 bytes of zeros.

use std::sync::Arc;

use crate::bytes::{align8, at, narrow, put, u32_at, u64_at};

/// Size of the footer in bytes.
pub(crate) const FOOTER: usize = 32;
const MAGIC: &[u8; 8] = b"CCATEND1";

/// Returns the size of a table in bytes. Appends keep that much space free.
pub(crate) fn footprint(count: usize, runs: usize) -> usize {
    align8(4 * count) + 16 * runs + FOOTER
}

/// Encodes the table. It must be written so that it ends at the end of the file.
pub(crate) fn encode(offsets: &[u32], runs: &[(u64, u64)], end: u32, salt: u32) -> Vec<u8> {
    let mut out = vec![0; footprint(offsets.len(), runs.len())];
    for (i, offset) in offsets.iter().enumerate() {
        put(&mut out, 4 * i, &offset.to_le_bytes());
    }
    let start = align8(4 * offsets.len());
    for (i, (first, term)) in runs.iter().enumerate() {
        put(&mut out, start + 16 * i, &first.to_le_bytes());
        put(&mut out, start + 16 * i + 8, &term.to_le_bytes());
    }
    let footer = out.len() - FOOTER;
    put(&mut out, footer, MAGIC);
    put(&mut out, footer + 8, &narrow(offsets.len()).to_le_bytes());
    put(&mut out, footer + 12, &narrow(runs.len()).to_le_bytes());
    put(&mut out, footer + 16, &end.to_le_bytes());
    let crc = crc(&out, salt);
    put(&mut out, footer + 20, &crc.to_le_bytes());
    out
}

pub(crate) fn crc(table: &[u8], salt: u32) -> u32 {
    let field = table.len() - FOOTER + 20;
    let crc = crc32c::crc32c_append(salt, &table[..field]);
    crc32c::crc32c_append(crc, &table[field + 4..])
}

/// A checked table of a sealed segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// Offset of the entries' offsets in the file.
    pub(crate) start: u32,
    /// Number of entries; at least 1.
    pub(crate) count: u32,
    /// Offset of the end of the entries.
    pub(crate) end: u32,
    /// First index and term of each run of equal terms.
    pub(crate) runs: Vec<(u64, u64)>,
    /// A copy of its bytes. Under memory pressure, a look at the file would wait for the disk.
    pub(crate) bytes: Arc<[u8]>,
}

impl Table {
    /// Reads and checks the table at the end of a segment's bytes.
    pub(crate) fn read(bytes: &[u8], first: u64, salt: u32) -> Result<Table, &'static str> {
        let damaged = "wrong checksum of the segment's index table";
        let footer = bytes.len().checked_sub(FOOTER).ok_or(damaged)?;
        let raw = &bytes[footer..];
        let count = at(u32_at(raw, 8));
        let runs = at(u32_at(raw, 12));
        // Check the bounds first: no number from the disk is used as a length unchecked.
        if raw[..8] != MAGIC[..] || count > bytes.len() || runs > count || count == 0 {
            return Err(damaged);
        }
        let start = bytes.len().checked_sub(footprint(count, runs)).ok_or(damaged)?;
        let table = &bytes[start..];
        if u32_at(raw, 20) != crc(table, salt) {
            return Err(damaged);
        }
        let at_run = align8(4 * count);
        let list: Vec<(u64, u64)> = (0..runs)
            .map(|i| at_run + 16 * i)
            .map(|offset| (u64_at(table, offset), u64_at(table, offset + 8)))
            .collect();
        if list.first().map(|run| run.0) != Some(first) {
            return Err("the index table belongs to another segment");
        }
        let start = narrow(start);
        let count = narrow(count);
        let end = u32_at(raw, 16);
        Ok(Table { start, count, end, runs: list, bytes: table.into() })
    }

    /// Returns the offset of the entry at `position` (from 0) of the segment.
    pub(crate) fn offset(&self, position: u32) -> u32 {
        u32_at(&self.bytes, 4 * at(position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_reads_back_and_any_flipped_bit_is_seen() {
        let mut bytes = vec![0; 512];
        let table = encode(&[64, 128, 200], &[(5, 1), (7, 4)], 300, 9);
        let start = bytes.len() - table.len();
        put(&mut bytes, start, &table);
        let read = Table::read(&bytes, 5, 9).unwrap();
        assert_eq!((read.count, read.end), (3, 300));
        assert_eq!(read.runs, [(5, 1), (7, 4)]);
        assert_eq!(read.offset(2), 200);
        assert!(Table::read(&bytes, 5, 8).is_err());
        assert!(Table::read(&bytes, 6, 9).is_err());
        for bit in start * 8..512 * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Table::read(&bad, 5, 9).is_err(), "bit {bit}");
        }
    }
}
