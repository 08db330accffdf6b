//! The reads that were logged within the last minute, whose repeats need no line.

use sha2::{Digest, Sha256};
use std::collections::{HashSet, VecDeque};
use std::time::Duration;

/// The time for which a line stands for further reads of its caller and key.
const WINDOW: Duration = Duration::from_secs(60);
/// The most reads that are remembered, which take about 4 MiB. Beyond it, the oldest is forgotten
/// early, so that its repeat gets a line too.
const CAPACITY: usize = 50_000;

/// A caller and a key. The hash is cryptographic, so nobody can hide one read behind another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ReadId([u8; 16]);

impl ReadId {
    pub(super) fn new(caller: &str, key: &[u8]) -> Self {
        let length = caller.len().to_le_bytes();
        let hash = Sha256::new().chain_update(length).chain_update(caller).chain_update(key);
        let hash = hash.finalize();
        Self(std::array::from_fn(|at| hash[at]))
    }
}

#[derive(Debug, Default)]
pub(super) struct Repeats {
    logged: HashSet<ReadId>,
    /// The same reads with their times, the oldest first.
    order: VecDeque<(Duration, ReadId)>,
    /// The number of lines that the log had lost at the last read.
    lost_lines: u64,
}

impl Repeats {
    /// Returns whether a read needs a line, and then counts it as logged. Any line that the log has
    /// lost may have been that of an earlier read, so a loss makes all reads new.
    pub(super) fn is_new(&mut self, read: ReadId, now: Duration, lost_lines: u64) -> bool {
        if lost_lines > self.lost_lines {
            *self = Self { lost_lines, ..Self::default() };
        }
        while self.order.front().is_some_and(|&(at, _)| at + WINDOW <= now) {
            self.forget_oldest();
        }
        if !self.logged.insert(read) {
            return false;
        }
        if self.order.len() == CAPACITY {
            self.forget_oldest();
        }
        self.order.push_back((now, read));
        true
    }

    fn forget_oldest(&mut self) {
        if let Some((_, read)) = self.order.pop_front() {
            self.logged.remove(&read);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_joined_for_a_minute_after_their_line() {
        let mut repeats = Repeats::default();
        let mut is_new = |caller, key: &str, seconds| {
            repeats.is_new(ReadId::new(caller, key.as_bytes()), Duration::from_secs(seconds), 0)
        };
        assert!(is_new("1", "2k", 0));
        assert!(is_new("1", "other", 1) && is_new("2", "2k", 1) && is_new("12", "k", 1));
        let later = [30, 59, 60, 61].map(|seconds| is_new("1", "2k", seconds));
        assert_eq!(later, [false, false, true, false]);
    }

    #[test]
    fn full_table_forgets_the_oldest_read_and_hides_none() {
        let mut repeats = Repeats::default();
        let mut is_new =
            |n: usize| repeats.is_new(ReadId::new("1", &n.to_le_bytes()), Duration::ZERO, 0);
        assert!((0..=CAPACITY).all(&mut is_new));
        assert!(!is_new(CAPACITY) && !is_new(1) && is_new(0));
        assert_eq!([repeats.logged.len(), repeats.order.len()], [CAPACITY; 2]);
    }

    #[test]
    fn lost_line_stands_for_no_repeat() {
        let mut repeats = Repeats::default();
        let read = ReadId::new("1", b"k");
        let found = [0, 0, 1, 1].map(|lost| repeats.is_new(read, Duration::ZERO, lost));
        assert_eq!(found, [true, false, true, false]);
    }
}
