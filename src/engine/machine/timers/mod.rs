//! The timers that a state machine has scheduled.

mod packed;
mod page;

use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use packed::Packed;

/// The id of a timer. Ids are unique within a state machine.
pub type TimerId = u64;

/// The bit in the id of a timer that repeats. Its stored data begins with its interval, in 8 bytes.
/// So a snapshot has the same format with and without such timers.
pub(super) const REPEATS: TimerId = 1 << 63;

/// A timer that is due. Timers are plain data, so they survive in snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timer {
    /// The id that was returned by [`Context::schedule`](super::Context::schedule).
    pub id: TimerId,
    /// The log time at which the timer was due, in milliseconds.
    pub due: u64,
    /// The data passed to [`Context::schedule`](super::Context::schedule).
    pub data: Vec<u8>,
}

impl Timer {
    /// Returns a stored timer, and its interval if it repeats.
    pub(super) fn of(id: TimerId, due: u64, stored: &[u8]) -> (Self, Option<u64>) {
        let (interval, data) = match stored.split_first_chunk().filter(|_| id & REPEATS != 0) {
            Some((interval, data)) => (Some(u64::from_le_bytes(*interval).max(1)), data),
            None => (None, stored),
        };
        (Self { id, due, data: data.to_vec() }, interval)
    }
}

/// The timers with their data. Cloning is cheap.
///
/// Invariant: `by_id` has the keys of `by_due` with their parts swapped.
#[derive(Clone, Debug, Default)]
pub(super) struct Timers {
    by_due: Packed,
    by_id: Packed,
}

impl Timers {
    /// Adds a timer. No other may have its id.
    pub(super) fn insert(&mut self, id: TimerId, due: u64, stored: &[u8]) {
        self.by_due.insert((due, id), stored);
        self.by_id.insert((id, due), &[]);
    }

    pub(super) fn cancel(&mut self, id: TimerId) {
        if let Some(due) = self.due_of(id) {
            self.remove(id, due);
        }
    }

    fn remove(&mut self, id: TimerId, due: u64) {
        self.by_due.remove((due, id));
        self.by_id.remove((id, due));
    }

    /// Takes the first timer if it is due at a log time. One that repeats is scheduled again.
    pub(super) fn take_due(&mut self, time: u64) -> Option<Timer> {
        let ((due, id), stored) = self.by_due.first().filter(|((due, _), _)| *due <= time)?;
        let (timer, interval) = Timer::of(id, due, stored);
        let next = interval.and_then(|every| time.checked_add(every - (time - due) % every));
        let again = next.map(|next| (next, stored.to_vec()));
        self.remove(id, due);
        if let Some((next, stored)) = again {
            self.insert(id, next, &stored);
        }
        Some(timer)
    }

    pub(super) fn due_of(&self, id: TimerId) -> Option<u64> {
        let (found, due) = self.by_id.last_through((id, u64::MAX))?;
        (found == id).then_some(due)
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.by_due.first().map(|((due, _), _)| due)
    }

    /// Returns whether a timer is due later than `after`, and no later than `through`.
    pub(super) fn is_due(&self, after: u64, through: u64) -> bool {
        self.by_due.last_through((through, TimerId::MAX)).is_some_and(|(due, _)| due > after)
    }

    /// Returns the timers in the order in which they fire.
    pub(super) fn iter(&self) -> impl Iterator<Item = Timer> {
        self.by_due.onward((0, 0)).map(|((due, id), stored)| Timer::of(id, due, stored).0)
    }

    pub(super) fn save(&self, to: &mut Encoder) {
        to.put(&(self.by_due.len() as u64));
        for (key, stored) in self.by_due.onward((0, 0)) {
            to.put(&key);
            to.put_bytes(stored);
        }
    }

    pub(super) fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut timers = Vec::new();
        for _ in 0..from.take::<u64>()? {
            timers.push((from.take::<(u64, TimerId)>()?, from.take_bytes()?));
        }
        if !timers.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(DecodeError::new("timers out of order"));
        }
        let by_due = Packed::of_sorted(timers.iter().copied());
        let mut ids: Vec<_> = timers.into_iter().map(|((due, id), _)| (id, due)).collect();
        ids.sort_unstable();
        Ok(Self { by_due, by_id: Packed::of_sorted(ids.into_iter().map(|key| (key, &[][..]))) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_of_a_snapshot_must_be_in_order() {
        let load = |keys: [(u64, TimerId); 2]| {
            let mut to = Encoder::default();
            to.put_all(keys.into_iter().map(|key| (key, 0u8)));
            let timers = Timers::load(&mut Decoder::new(&to.finish())).ok()?;
            Some([timers.due_of(1)?, timers.due_of(2)?])
        };
        let all = [[(5, 2), (6, 1)], [(6, 1), (5, 2)]];
        assert_eq!(all.map(load), [Some([6, 5]), None]);
    }

    #[test]
    fn timer_is_known_until_it_fires_or_is_cancelled() {
        let mut timers = Timers::default();
        [(1, 30), (2, 20), (3, 10)].into_iter().for_each(|(id, due)| timers.insert(id, due, b"x"));
        timers.cancel(2);
        timers.cancel(2);
        assert_eq!([1, 2, 3].map(|id| timers.due_of(id)), [Some(30), None, Some(10)]);
        let due = [(0, 9), (9, 10), (10, 29), (10, 30)].map(|(a, b)| timers.is_due(a, b));
        assert_eq!(due, [false, true, false, true]);
        let fired = [9, 10, 29].map(|time| timers.take_due(time).map(|timer| timer.id));
        assert_eq!(fired, [None, Some(3), None]);
        assert_eq!((timers.due_of(3), timers.next_due()), (None, Some(30)));
    }
}
