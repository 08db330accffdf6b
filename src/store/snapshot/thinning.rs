//! The replaced values of batches and transactions, which a backup leaves out.
//!
//! One live value needs the whole entry of its put, with all values that only the history uses, or
//! nothing. A backup has such a command with those values emptied. Its puts keep their numbers, by
//! which small values are found. Large values get new offsets, which overwrite the old ones in the
//! snapshot.

use super::records::SkippedRecord;
use crate::command::puts;
use crate::values::StoredValues;
use crate::values::incoming::find;
use crate::values::lost::StoredLost;
use copycat_engine::Index;
use std::collections::{BTreeSet, HashSet};

/// A live value that is found by the number of its put.
#[derive(Clone, Copy, Debug)]
struct SmallValue {
    index: Index,
    put_number: u32,
}

/// A live value that is found by its location.
#[derive(Clone, Copy, Debug)]
struct LargeValue {
    index: Index,
    offset: u32,
    length: u32,
    /// The offset in the snapshot's payload of the command's start and of that offset, and the
    /// bytes that each of the two numbers takes.
    written: u64,
    widths: [u8; 2],
}

/// The live values that a snapshot has in the log, sorted by their entries.
#[derive(Debug, Default)]
pub struct LiveValues {
    small: Vec<SmallValue>,
    large: Vec<LargeValue>,
    pub(super) values: StoredValues,
    thinned: BTreeSet<Index>,
    /// The large values of the thinned commands, with their new offsets.
    moved: Vec<LargeValue>,
    /// A key whose value is lost, if any is.
    pub lost_key: Option<Vec<u8>>,
}

/// Returns the part of a sorted list that belongs to an entry.
fn of<T>(sorted: &[T], index: Index, key: fn(&T) -> Index) -> &[T] {
    let rest = &sorted[sorted.partition_point(|item| key(item) < index)..];
    &rest[..rest.partition_point(|item| key(item) == index)]
}

/// Encodes a number like bincode, but in a given number of bytes, which may be more than it needs.
fn padded(number: u32, width: u8) -> impl Iterator<Item = u8> {
    let mark = (width > 1).then_some(if width == 3 { 251 } else { 252 });
    mark.into_iter().chain(number.to_le_bytes()).take(width.into())
}

impl LiveValues {
    /// Adds a record that begins at this offset of the payload.
    pub(super) fn add(&mut self, record: &SkippedRecord, begin: u64) {
        self.small.extend(record.put.map(|(index, put_number)| SmallValue { index, put_number }));
        self.large.extend(record.location.map(|(at, written)| LargeValue {
            index: at.index,
            offset: at.offset,
            length: at.length,
            written: begin + written.at,
            widths: written.widths,
        }));
    }

    /// Looks whether a record that was added has a lost value.
    pub(super) fn note_lost(&mut self, lost: &StoredLost) {
        let keys_of = |value: &LargeValue| {
            let at = lost.binary_search_by_key(&value.index, |&(index, _)| index).ok()?;
            let (_, keys) = &lost[at];
            Some(keys)
        };
        let keys = self.large.iter().find_map(keys_of);
        self.lost_key = keys.map(|keys| keys.first().map(|key| key.to_vec()).unwrap_or_default());
    }

    /// Ends the adding.
    pub(super) fn sort(&mut self) {
        self.small.sort_unstable_by_key(|small| small.index);
        self.large.sort_unstable_by_key(|large| (large.index, large.offset));
    }

    /// Returns the entries that may have dead values. Those with large values come first, and
    /// among them the emptiest.
    #[must_use]
    pub fn candidates(&self) -> Vec<Index> {
        let mut batches =
            Vec::from_iter(self.values.batches.iter().filter_map(|(index, shape)| {
                let large = of(&self.large, *index, |large| large.index);
                let slots = large.chunk_by(|a, b| a.offset == b.offset);
                let live: u64 = slots.clone().map(|same| u64::from(same[0].length)).sum();
                let count = slots.count() + of(&self.small, *index, |small| small.index).len();
                let share = (live << 20) / u64::from(shape.bytes.max(1));
                (1..shape.puts as usize).contains(&count).then_some((share, *index))
            }));
        batches.sort_unstable();
        let others = self.small.chunk_by(|a, b| a.index == b.index).map(|same| same[0].index);
        let others = others.filter(|index| {
            self.values.batches.binary_search_by_key(index, |&(index, _)| index).is_err()
        });
        batches.into_iter().map(|(_, index)| index).chain(others).collect()
    }

    /// Returns an entry's command without its dead values, and its large values in their new
    /// locations. Returns `None` if it has no dead ones.
    fn emptied(&self, index: Index, command: &[u8]) -> Option<(Vec<u8>, Vec<LargeValue>)> {
        if puts::single(command).is_some() {
            return None;
        }
        let value =
            |large: &LargeValue| command.get(large.offset as usize..)?.get(..large.length as usize);
        let put_numbers: HashSet<u32> = of(&self.small, index, |small| small.index)
            .iter()
            .map(|small| small.put_number)
            .collect();
        let mut large = of(&self.large, index, |large| large.index).to_vec();
        let lengths: HashSet<usize> = large.iter().map(|large| large.length as usize).collect();
        let sums = large.iter().map(|large| value(large).map(crc32c::crc32c));
        let sums = sums.collect::<Option<HashSet<u32>>>()?;
        let thin = puts::emptied(command, |put_number, value| {
            put_numbers.contains(&put_number)
                || lengths.contains(&value.len()) && sums.contains(&crc32c::crc32c(value))
        })?;
        // The values keep their order, so each search begins at the last result.
        let mut from = 0;
        for same in large.chunk_by_mut(|a, b| a.offset == b.offset) {
            let wanted = value(&same[0])?;
            let offset = from + find(&thin[from..], wanted)?;
            from = offset + wanted.len();
            // A higher one might not fit into the bytes of the old one.
            let offset = u32::try_from(offset).ok().filter(|&new| new <= same[0].offset)?;
            same.iter_mut().for_each(|large| large.offset = offset);
        }
        (thin.len() < command.len()).then_some((thin, large))
    }

    /// Returns the data of the entry that replaces one with this command, if it has dead values.
    /// The snapshot then needs that entry.
    pub fn thin(&mut self, index: Index, command: &[u8]) -> Option<Vec<u8>> {
        let (thin, large) = self.emptied(index, command)?;
        if let Ok(at) = self.values.batches.binary_search_by_key(&index, |&(index, _)| index) {
            let (_, shape) = &mut self.values.batches[at];
            shape.bytes = thin.len().try_into().ok()?;
            shape.start = 0;
        }
        self.moved.extend(large);
        self.thinned.insert(index);
        Some(thin)
    }

    /// Ends the thinning. Returns whether it has changed anything.
    pub(super) fn finish(&mut self) -> bool {
        self.small.retain(|small| self.thinned.contains(&small.index));
        self.large.retain(|large| self.thinned.contains(&large.index));
        self.small.shrink_to_fit();
        self.large.shrink_to_fit();
        self.moved.sort_unstable_by_key(|large| large.written);
        !self.thinned.is_empty()
    }

    /// Returns again the data that [`thin`](Self::thin) has returned.
    #[must_use]
    pub fn thinned(&self, index: Index, command: &[u8]) -> Option<Vec<u8>> {
        self.emptied(index, command).map(|(thin, _)| thin)
    }

    /// Writes the new offsets into the bytes of the original payload from `begin` on.
    pub fn relocate(&self, begin: u64, bytes: &mut [u8]) {
        let end = |large: &LargeValue| large.written + u64::from(large.widths[0] + large.widths[1]);
        let rest = &self.moved[self.moved.partition_point(|large| end(large) <= begin)..];
        let range = begin..begin + bytes.len() as u64;
        for value in rest.iter().take_while(|large| large.written < range.end) {
            let new = padded(0, value.widths[0]).chain(padded(value.offset, value.widths[1]));
            for (at, byte) in (value.written..).zip(new).filter(|(at, _)| range.contains(at)) {
                bytes[usize::try_from(at - begin).expect("it is in the slice")] = byte;
            }
        }
    }
}
