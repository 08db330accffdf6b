//! The order of records by their values, of which only a part fits into memory.

use crate::keys::record::Record;
use crate::values::resolver::ValueResolver;

/// The bytes of values that are in memory at a time.
const ALL_PARTS_BYTES: usize = if cfg!(test) { 4096 } else { 16 << 20 };
/// The least bytes of each value among them.
const LEAST_PART_BYTES: usize = 32;

/// Returns the rank of each record's value. Equal values have the same.
///
/// It sorts by the first bytes of each value, and those that agree in them by the next ones.
pub(super) fn ranks(records: &[&Record], values: &ValueResolver) -> Vec<usize> {
    let mut ranks = vec![0; records.len()];
    let mut open = vec![(Vec::from_iter(0..records.len()), 0)];
    while let Some((alike, depth)) = open.pop() {
        let width = (ALL_PARTS_BYTES / alike.len().max(1)).max(LEAST_PART_BYTES);
        let mut rank = 0;
        let part = |at: usize| -> (Vec<u8>, usize) {
            let value = values.decisive(records[at]);
            (value[depth..value.len().min(depth + width)].into(), at)
        };
        let mut parts: Vec<_> = alike.into_iter().map(part).collect();
        parts.sort_unstable();
        for same in parts.chunk_by(|(a, _), (b, _)| a == b) {
            same.iter().for_each(|&(_, at)| ranks[at] += rank);
            rank += same.len();
            if let [(part, _), _, ..] = same
                && part.len() == width
            {
                open.push((same.iter().map(|&(_, at)| at).collect(), depth + width));
            }
        }
    }
    ranks
}
