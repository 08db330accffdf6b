//! Writers: clients that number their idempotency keys, as `NAME;copycat-seq=N`.
//!
//! A writer has one write in flight, so a higher number shows that it needs no earlier response.
//! Only its highest number is remembered, which refuses late copies of all earlier writes. Applying
//! follows these rules, so they never change without a new feature level.

use bincode::{Decode, Encode};
use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::limits::{Limit, Usage};
use imbl::{OrdMap, OrdSet};
use sha2::{Digest, Sha256};

/// The maximum number of writers, which take about 80 bytes each. The keys of further writers count
/// as plain keys, because an eviction could let a write apply twice.
const MOST: usize = 1 << 20;
const SEPARATOR: &str = ";copycat-seq=";

/// The parts of a numbered key.
pub(super) struct Numbered<'a> {
    name: &'a str,
    /// A hash of the name. A collision could refuse another caller's writes, hence SHA-256.
    id: u64,
    pub(super) number: u64,
}

impl<'a> Numbered<'a> {
    /// Parses a key. Each number has one spelling, so that its key can be rebuilt.
    pub(super) fn of(key: &'a str) -> Option<Self> {
        let (name, digits) = key.rsplit_once(SEPARATOR)?;
        let number = digits.parse().ok().filter(|_| !digits.starts_with(['0', '+']))?;
        Some(Self { name, id: u64::from_le_bytes(*Sha256::digest(name).first_chunk()?), number })
    }

    /// Returns the same writer's key with another number.
    pub(super) fn key(&self, number: u64) -> String {
        format!("{}{SEPARATOR}{number}", self.name)
    }
}

/// A writer's highest number, and the log time at which it expires.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(super) struct Writer {
    number: u64,
    end: u64,
}

/// The highest applied number of each writer, until the windows of all its keys have ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writers {
    /// Each with an index after which it has not changed. No snapshot contains that.
    by_id: OrdMap<u64, (Writer, Index)>,
    by_end: OrdSet<(u64, u64)>,
}

impl Writers {
    pub(crate) fn usage(&self) -> Usage {
        Limit::Writers.at(self.len(), MOST)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the highest number of a key's writer, unless it has expired at this log time.
    pub(super) fn highest(&self, key: &Numbered<'_>, time: u64) -> Option<u64> {
        self.by_id
            .get(&key.id)
            .filter(|(writer, _)| writer.end > time)
            .map(|(writer, _)| writer.number)
    }

    /// Records an applied key whose window lasts until `end`, if it is numbered.
    pub(crate) fn record(&mut self, key: &str, end: u64, index: Index) {
        if let Some(Numbered { id, number, .. }) = Numbered::of(key) {
            self.set(id, Writer { number, end }, index);
        }
    }

    pub(super) fn set(&mut self, id: u64, mut writer: Writer, index: Index) {
        match self.by_id.get(&id) {
            Some((before, _)) => {
                self.by_end.remove(&(before.end, id));
                writer.end = writer.end.max(before.end);
            }
            None if self.len() >= MOST => return,
            None => {}
        }
        self.by_id.insert(id, (writer, index));
        self.by_end.insert((writer.end, id));
    }

    /// Returns the writers that may have changed after an index, by their ids.
    pub(super) fn after(&self, index: Index) -> Vec<(u64, Writer)> {
        let changed = self.by_id.iter().filter(|(_, (_, changed_at))| *changed_at > index);
        changed.map(|(&id, &(writer, _))| (id, writer)).collect()
    }

    /// Returns the log times at which the first and the last writer expire.
    pub(super) fn ends(&self) -> impl Iterator<Item = u64> {
        [self.by_end.get_min(), self.by_end.get_max()].into_iter().flatten().map(|&(end, _)| end)
    }

    pub(super) fn expire(&mut self, time: u64) {
        while let Some(&(end, id)) = self.by_end.get_min()
            && end <= time
        {
            self.by_end.remove(&(end, id));
            self.by_id.remove(&id);
        }
    }

    pub(crate) fn save(&self, to: &mut Encoder) {
        to.put_all(self.by_id.iter().map(|(id, (writer, _))| (id, writer)));
    }

    /// Reads the writers of the snapshot with this index.
    pub(crate) fn load(from: &mut Decoder<'_>, index: Index) -> Result<Self, DecodeError> {
        let by_id: OrdMap<u64, (Writer, Index)> =
            from.take_all(|(id, writer): (u64, Writer)| (id, (writer, index)))?;
        Ok(Self {
            by_end: by_id.iter().map(|(&id, (writer, _))| (writer.end, id)).collect(),
            by_id,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_positive_decimals_are_numbers() {
        let number = |text| Numbered::of(&format!("a{SEPARATOR}{text}")).map(|it| it.number);
        assert_eq!(number("10"), Some(10));
        for text in ["", "0", "01", "+1", "-1", "1a", "18446744073709551616"] {
            assert_eq!(number(text), None, "{text}");
        }
    }

    #[test]
    fn writer_outlasts_the_longest_window_of_its_keys() {
        let (mut writers, key) = (Writers::default(), Numbered::of("a;copycat-seq=1"));
        let key = key.expect("a numbered key");
        writers.record(&key.key(1), 900, 1);
        writers.record(&key.key(2), 500, 2);
        writers.expire(899);
        assert_eq!((writers.len(), Vec::from_iter(writers.ends())), (1, vec![900, 900]));
        assert_eq!([899, 900].map(|time| writers.highest(&key, time)), [Some(2), None]);
        writers.expire(900);
        assert_eq!((writers.len(), writers.ends().count()), (0, 0));
    }
}
