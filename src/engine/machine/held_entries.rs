//! The set of log entries that a state machine holds.

use super::timers::TimerId;
use bincode::{Decode, Encode};
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::{Index, SessionId};
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;

/// Number of indexes in a chunk.
const CHUNK: u64 = 64 * WORDS as u64;
const WORDS: usize = 64;
/// The last position in a chunk.
const LAST: u16 = 4095;

/// The circumstances in which a held entry was applied, needed to apply it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Origin {
    /// The log time.
    pub(super) time: u64,
    /// The session that submitted the operation.
    pub(super) session: SessionId,
    /// The id of the next timer, so that the entry gets the same timer ids again.
    pub(super) next_timer: TimerId,
}

/// A bitmap with one bit per index, since most entries are held once and neighbours are held
/// together.
///
/// Invariant: `count` is the number of bits set and is not 0. `more` contains only indexes whose
/// bit is set.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Chunk {
    bits: [u64; WORDS],
    count: u32,
    /// The number of additional holds of an entry. An entry that changes several keys is held once
    /// for each.
    more: BTreeMap<u16, u32>,
}

impl Chunk {
    const EMPTY: Self = Self { bits: [0; WORDS], count: 0, more: BTreeMap::new() };

    fn has(&self, at: u16) -> bool {
        self.bits[usize::from(at / 64)] & 1 << (at % 64) != 0
    }

    /// Sets a bit that is not set.
    fn set(&mut self, at: u16) {
        self.bits[usize::from(at / 64)] |= 1 << (at % 64);
        self.count += 1;
    }

    /// Returns the number of held entries from `first` to `last`, inclusive.
    fn between(&self, first: u16, last: u16) -> u32 {
        let (from, to) = (usize::from(first / 64), usize::from(last / 64));
        let masked = |word: usize| {
            let low = if word == from { u64::MAX << (first % 64) } else { u64::MAX };
            let high = if word == to { u64::MAX >> (63 - last % 64) } else { u64::MAX };
            (self.bits[word] & low & high).count_ones()
        };
        (from..=to).map(masked).sum()
    }

    fn indexes(&self) -> impl Iterator<Item = u16> + '_ {
        self.bits.iter().zip((0u16..).step_by(64)).flat_map(|(&word, base)| {
            let rests = successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1)));
            #[allow(clippy::cast_possible_truncation)] // below 64
            rests.take_while(|&rest| rest != 0).map(move |rest| base + rest.trailing_zeros() as u16)
        })
    }
}

/// The held entries, with the number of holds of each. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeldEntries {
    chunks: OrdMap<u64, Arc<Chunk>>,
    count: usize,
}

fn place(index: Index) -> (u64, u16) {
    #[allow(clippy::cast_possible_truncation)] // at most `LAST`
    let at = (index % CHUNK) as u16;
    (index / CHUNK, at)
}

impl HeldEntries {
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn has(&self, index: Index) -> bool {
        let (chunk, at) = place(index);
        self.chunks.get(&chunk).is_some_and(|chunk| chunk.has(at))
    }

    /// Returns the number of held entries from `first` to `last`, inclusive.
    pub(crate) fn between(&self, first: Index, last: Index) -> usize {
        if first > last {
            return 0;
        }
        let (low, from) = place(first);
        let (high, to) = place(last);
        let part = |(&at, chunk): (&u64, &Arc<Chunk>)| match (at == low, at == high) {
            (false, false) => chunk.count,
            (starts, ends) => {
                chunk.between(if starts { from } else { 0 }, if ends { to } else { LAST })
            }
        };
        self.chunks.range(low..=high).map(part).sum::<u32>() as usize
    }

    pub(super) fn hold(&mut self, index: Index) {
        let (chunk, at) = place(index);
        if !self.chunks.contains_key(&chunk) {
            self.chunks.insert(chunk, Arc::new(Chunk::EMPTY));
        }
        let Some(chunk) = self.chunks.get_mut(&chunk).map(Arc::make_mut) else {
            unreachable!("it is there")
        };
        if chunk.has(at) {
            *chunk.more.entry(at).or_default() += 1;
        } else {
            chunk.set(at);
            self.count += 1;
        }
    }

    /// Removes one hold of an entry. Returns the number of remaining holds, or `None` if the entry
    /// was not held.
    pub(super) fn release(&mut self, index: Index) -> Option<u32> {
        let (number, at) = place(index);
        let chunk = self.chunks.get_mut(&number).map(Arc::make_mut)?;
        if !chunk.has(at) {
            return None;
        }
        if let Some(more) = chunk.more.get_mut(&at) {
            let left = *more;
            *more -= 1;
            if *more == 0 {
                chunk.more.remove(&at);
            }
            return Some(left);
        }
        chunk.bits[usize::from(at / 64)] &= !(1 << (at % 64));
        chunk.count -= 1;
        self.count -= 1;
        if chunk.count == 0 {
            self.chunks.remove(&number);
        }
        Some(0)
    }

    /// Returns the held indexes, in order.
    pub(super) fn indexes(&self) -> impl Iterator<Item = Index> + '_ {
        self.indexes_from(0)
    }

    /// Returns the held indexes from one on, in order.
    pub(crate) fn indexes_from(&self, first: Index) -> impl Iterator<Item = Index> + '_ {
        let all = self.chunks.range(place(first).0..).flat_map(|(number, chunk)| {
            chunk.indexes().map(move |at| number * CHUNK + u64::from(at))
        });
        all.skip_while(move |&index| index < first)
    }

    /// Returns the same indexes without borrowing.
    pub(super) fn into_indexes(self) -> impl Iterator<Item = Index> {
        self.chunks.into_iter().flat_map(|(number, chunk)| {
            chunk.indexes().map(|at| number * CHUNK + u64::from(at)).collect::<Vec<_>>()
        })
    }

    pub(super) fn save(&self, to: &mut Encoder) {
        to.put(&(self.count as u64));
        let mut before = 0;
        for (number, chunk) in &self.chunks {
            for at in chunk.indexes() {
                let index = number * CHUNK + u64::from(at);
                to.put(&(index - before, chunk.more.get(&at).copied().unwrap_or_default()));
                before = index;
            }
        }
    }

    pub(super) fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut chunks: Vec<(u64, Chunk)> = Vec::new();
        let count: u64 = from.take()?;
        let mut index: Index = 0;
        for _ in 0..count {
            let (step, more): (u64, u32) = from.take()?;
            index = index
                .checked_add(step)
                .filter(|_| step > 0)
                .ok_or_else(|| DecodeError::new("held out of order"))?;
            let (number, at) = place(index);
            if chunks.last().is_none_or(|(last, _)| *last != number) {
                chunks.push((number, Chunk::EMPTY));
            }
            let Some((_, chunk)) = chunks.last_mut() else { unreachable!("it is there") };
            chunk.set(at);
            if more > 0 {
                chunk.more.insert(at, more);
            }
        }
        let count = chunks.iter().map(|(_, chunk)| chunk.count as usize).sum();
        let chunks = chunks.into_iter().map(|(number, chunk)| (number, Arc::new(chunk))).collect();
        Ok(Self { chunks, count })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn live_matches_btreemap_model(
            steps in prop::collection::vec((any::<bool>(), 1u64..20_000, 0u64..4), 1..300),
            first in 0u64..20_000,
            length in 0u64..20_000,
        ) {
            let (mut live, mut plain) = (HeldEntries::default(), BTreeMap::<Index, u32>::new());
            for (hold, index, near) in steps {
                // Choose indexes near the edges of words and chunks.
                let edge = (index / 64 * 64).max(64) - 1;
                let index = if near == 0 { index } else { edge + near / 2 };
                if hold {
                    live.hold(index);
                    *plain.entry(index).or_default() += 1;
                } else {
                    let left = plain.get(&index).map(|held| held - 1);
                    prop_assert_eq!(live.release(index), left);
                    plain.remove(&index);
                    plain.extend(left.filter(|&left| left > 0).map(|left| (index, left)));
                }
            }
            prop_assert_eq!(live.len(), plain.len());
            prop_assert!(live.indexes().eq(plain.keys().copied()));
            prop_assert_eq!(live.between(first, first + length),
                plain.range(first..=first + length).count());
            prop_assert_eq!(live.between(first + 1, first), 0);
            prop_assert_eq!(live.has(first), plain.contains_key(&first));
            let mut to = Encoder::default();
            live.save(&mut to);
            let bytes = to.finish();
            prop_assert_eq!(HeldEntries::load(&mut Decoder::new(&bytes)), Ok(live));
        }
    }
}
