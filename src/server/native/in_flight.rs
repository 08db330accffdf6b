//! A gauge of the requests of one client that are in progress, and of their replies.
//!
//! Requests are counted under numbers that are assigned here, because a client may use the same id
//! for several.

use copycat_runtime::budget::Share;
use copycat_runtime::requests::Kind;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The range of sizes that are expected of a reply. A new client begins with the largest one: some
/// replies must be small before it can have many queries in progress.
const EXPECTED: RangeInclusive<usize> = 64 * 1024..=1024 * 1024;

/// A request: the client's id for it, its kind, and the time of its arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) id: u64,
    pub(super) kind: Kind,
    pub(super) at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct InFlight {
    state: Mutex<State>,
    left: Signal,
}

#[derive(Debug)]
struct State {
    next: u64,
    bytes: usize,
    /// The expected size of the next reply. It follows a large reply at once, and falls slowly.
    expected: usize,
    /// The requests by assigned number, with their sizes in bytes and the memory of a long frame.
    requests: HashMap<u64, (Asked, usize, Share)>,
}

impl Default for State {
    fn default() -> Self {
        Self { next: 0, bytes: 0, expected: *EXPECTED.end(), requests: HashMap::new() }
    }
}

#[derive(Debug)]
struct Signal(async_channel::Sender<()>, async_channel::Receiver<()>);

impl Default for Signal {
    fn default() -> Self {
        let (sender, receiver) = async_channel::bounded(1);
        Self(sender, receiver)
    }
}

impl InFlight {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of bytes to count for a reply whose size is not known yet.
    pub(super) fn expected(&self) -> usize {
        self.lock().expected
    }

    /// Adds a request that takes this many bytes, including its reply. Returns the number that is
    /// assigned to it.
    pub(super) fn enter(&self, asked: Asked, bytes: usize, share: Share) -> u64 {
        let mut state = self.lock();
        state.next += 1;
        state.bytes += bytes;
        let number = state.next;
        state.requests.insert(number, (asked, bytes, share));
        number
    }

    /// Removes a request that was answered with this many bytes, and returns it.
    pub(super) fn leave(&self, number: u64, answer: usize) -> Option<Asked> {
        let mut state = self.lock();
        let falling = state.expected - state.expected / 8;
        state.expected = answer.max(falling).max(*EXPECTED.start());
        let (asked, bytes, _) = state.requests.remove(&number)?;
        state.bytes -= bytes;
        drop(state);
        // If the channel is full, the waiter has already been woken.
        let _ = self.left.0.try_send(());
        Some(asked)
    }

    /// Returns the requests that have no reply yet.
    pub(super) fn unanswered(&self) -> Vec<Asked> {
        self.lock().requests.values().map(|&(asked, ..)| asked).collect()
    }

    /// Waits until there are fewer than `requests` requests with fewer than `bytes` bytes in total.
    pub(super) async fn until_capacity(&self, requests: usize, bytes: usize) {
        let is_full = || {
            let state = self.lock();
            state.requests.len() >= requests || state.bytes >= bytes
        };
        while is_full() {
            let _ = self.left.1.recv().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_std::future::timeout;
    use async_std::task::block_on;
    use copycat_runtime::budget::Budget;
    use std::time::Duration;

    #[test]
    fn gauge_limits_requests_and_bytes() {
        block_on(async {
            let in_flight = InFlight::default();
            let soon = Duration::from_millis(20);
            let share = || Budget::new(0).share();
            let asked = Asked { id: 7, kind: Kind::Command, at: Instant::now() };
            let (first, second) =
                (in_flight.enter(asked, 10, share()), in_flight.enter(asked, 90, share()));
            assert!(timeout(soon, in_flight.until_capacity(3, 101)).await.is_ok());
            assert!(timeout(soon, in_flight.until_capacity(2, 101)).await.is_err(), "two requests");
            assert!(
                timeout(soon, in_flight.until_capacity(3, 100)).await.is_err(),
                "a hundred bytes"
            );
            let waiting = in_flight.until_capacity(2, 100);
            assert_eq!(in_flight.leave(first, 0), Some(asked));
            assert!(timeout(Duration::from_secs(10), waiting).await.is_ok());
            assert_eq!((in_flight.leave(second, 0), in_flight.lock().bytes), (Some(asked), 0));
        });
    }

    #[test]
    fn expected_size_of_replies_follows_the_largest_recent_one() {
        let in_flight = InFlight::default();
        assert_eq!(in_flight.expected(), *EXPECTED.end());
        for number in 0..100 {
            in_flight.leave(number, 10);
        }
        assert_eq!(in_flight.expected(), *EXPECTED.start());
        in_flight.leave(100, 5_000_000);
        assert_eq!(in_flight.expected(), 5_000_000);
        in_flight.leave(101, 10);
        assert!(in_flight.expected() > 4_000_000);
    }
}
