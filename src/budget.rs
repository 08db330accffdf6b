//! A memory budget for long frames, shared by all connections of a port. Memory is taken as bytes
//! arrive, not by the announced length.

use copycat_runtime as runtime;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time that a connection waits for room before it may be closed in favour of the others.
const PATIENCE: Duration = Duration::from_secs(5);
/// The minimum interval between two such closings, because the memory freed by one may be enough
/// for the others.
const CLOSING: Duration = Duration::from_millis(250);
/// The interval at which a waiting connection tries again.
pub(crate) const LOOK: Duration = Duration::from_millis(20);

/// The default size of each budget of a server in bytes.
pub(crate) const BYTES: usize = 64 * 1024 * 1024;
/// The number of bytes that are allocated for a member's frame before they arrive. A buffer that
/// grows is copied each time.
const TRUSTED: usize = 2 * 1024 * 1024;

/// The budgets of the ports for peers and native clients. They are separate, so that neither
/// clients nor strangers can hold up the members.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// The frames of members that are arriving or wait for the driver.
    pub(crate) members: Budget,
    /// Those of other servers.
    pub(crate) strangers: Budget,
    /// The requests of clients, until they are answered.
    pub(crate) requests: Budget,
    /// The replies and events that clients have not accepted yet.
    pub(crate) replies: Budget,
    /// The estimated sizes of the replies to queries in progress. Many can arrive at once.
    pub(crate) expected: Budget,
}

impl Default for Budgets {
    fn default() -> Self {
        let [mut members, strangers, requests, replies, expected]: [Budget; _] = Default::default();
        members.trusted = TRUSTED;
        Self { members, strangers, requests, replies, expected }
    }
}

impl Budgets {
    /// Sets the sizes of the budgets of clients.
    pub(crate) fn limit_clients(&self, bytes_in: usize, bytes_out: usize) {
        self.requests.lock().limit = bytes_in;
        self.replies.lock().limit = bytes_out;
        self.expected.lock().limit = bytes_out;
    }
}

/// A number of bytes shared by all connections. A clone refers to the same budget.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    state: Arc<Mutex<State>>,
    /// See [`Share::trusted`].
    trusted: usize,
}

#[derive(Debug)]
struct State {
    limit: usize,
    held: usize,
    /// The number of frames that found no room.
    full: u64,
    closed_at: Option<Instant>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(BYTES)
    }
}

impl Budget {
    pub(crate) fn new(bytes: usize) -> Self {
        let state = State { limit: bytes, held: 0, full: 0, closed_at: None };
        Self { state: Arc::new(Mutex::new(state)), trusted: 0 }
    }

    /// Returns an empty share.
    pub(crate) fn share(&self) -> Share {
        Share { budget: self.clone(), bytes: 0 }
    }

    /// Returns the bytes that are held, the limit, and the number of frames that found no room.
    pub(crate) fn figures(&self) -> (usize, usize, u64) {
        let state = self.lock();
        (state.held, state.limit, state.full)
    }

    pub(crate) fn is_full(&self) -> bool {
        !self.has_room(1)
    }

    /// Returns whether a frame of this size fits. One that is longer than half of the budget needs
    /// that half, so that none is too long to be sent.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let state = self.lock();
        state.held + bytes.min(state.limit.div_ceil(2)) <= state.limit
    }

    /// Works like [`has_room`](Self::has_room), and counts a frame that does not fit.
    pub(crate) fn admits(&self, bytes: usize) -> bool {
        let has_room = self.has_room(bytes);
        self.lock().full += u64::from(!has_room);
        has_room
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The part of a budget taken by one frame, given back on drop.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Budget,
    bytes: usize,
}

impl Share {
    /// Returns the number of bytes that may be allocated by the announced length of a frame.
    pub(crate) fn trusted(&self) -> usize {
        self.budget.trusted
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds bytes, even beyond the limit.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.budget.lock().held += bytes;
    }

    /// Gives back this many bytes, or all if there are fewer.
    pub(crate) fn give_back(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.budget.lock().held -= bytes;
    }

    /// Waits until the share has at least `bytes` bytes.
    ///
    /// # Errors
    /// Returns an error if there is no room for too long. The caller must then close the
    /// connection.
    pub(crate) async fn grow(&mut self, bytes: usize) -> io::Result<()> {
        if self.try_grow(bytes) {
            return Ok(());
        }
        self.budget.lock().full += 1;
        let begun = Instant::now();
        while !self.try_grow(bytes) {
            if begun.elapsed() >= PATIENCE && self.may_close() {
                return Err(io::Error::new(
                    io::ErrorKind::OutOfMemory,
                    "too many long frames are under way",
                ));
            }
            runtime::sleep(LOOK).await;
        }
        Ok(())
    }

    fn try_grow(&mut self, bytes: usize) -> bool {
        let mut state = self.budget.lock();
        let held = state.held + bytes.saturating_sub(self.bytes);
        if held > state.limit {
            return false;
        }
        state.held = held;
        self.bytes = self.bytes.max(bytes);
        true
    }

    fn may_close(&self) -> bool {
        let mut state = self.budget.lock();
        let now = Instant::now();
        let may = state.closed_at.is_none_or(|at| now.duration_since(at) >= CLOSING);
        if may {
            state.closed_at = Some(now);
        }
        may
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.lock().held -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_std::future::timeout;

    #[test]
    fn only_members_are_trusted_with_a_length() {
        let Budgets { members, strangers, requests, .. } = Budgets::default();
        assert_eq!([members, strangers, requests].map(|it| it.share().trusted()), [2 << 20, 0, 0]);
    }

    #[test]
    fn budget_is_limited_until_shares_are_dropped() {
        runtime::block_on(async {
            let budget = Budget::new(100);
            let (mut first, mut second) = (budget.share(), budget.share());
            first.grow(60).await.expect("room");
            first.grow(50).await.expect("it has more");
            second.grow(40).await.expect("room");
            assert!(timeout(LOOK * 3, second.grow(41)).await.is_err(), "it waits");
            drop(first);
            second.grow(100).await.expect("room");
            drop(second);
            assert_eq!(budget.lock().held, 0);
        });
    }

    #[test]
    fn starved_share_is_refused_so_that_others_can_grow() {
        runtime::block_on(async {
            let budget = Budget::new(100);
            let shares: Vec<Share> = (0..3).map(|_| budget.share()).collect();
            let waiting = shares.into_iter().map(|mut share| {
                runtime::spawn(async move {
                    share.grow(30).await.expect("room");
                    share.grow(60).await
                })
            });
            let mut refused = 0;
            for one in waiting.collect::<Vec<_>>() {
                refused += usize::from(one.await.is_err());
            }
            assert!(refused < 3, "all were closed");
            assert_eq!(budget.lock().held, 0);
        });
    }
}
