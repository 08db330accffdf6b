//! A memory budget for long requests or replies, shared by all connections of a port. Memory is
//! taken as bytes arrive, not by the announced length.

mod wait_queue;

use crate::meter::{Meter, Source};
use async_std::channel::{self, Receiver, Sender};
use copycat_protocol::limits::Limit;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};
use wait_queue::{WaitQueue, Want};

/// The time that a connection waits for space before it may be closed in favour of the others.
const CLOSE_AFTER: Duration = Duration::from_secs(5);
/// The minimum interval between two such closings, because the memory freed by one may be enough
/// for the others.
const CLOSING: Duration = Duration::from_millis(250);
/// An interval for callers that poll a budget.
pub const LOOK: Duration = Duration::from_millis(20);

/// The time for which a client may accept nothing while others wait for space.
pub const STALL: Duration = Duration::from_secs(3);
/// The time for which a budget counts as contended after somebody has found no space.
const CONTENDED: Duration = Duration::from_secs(1);

/// The number of bytes that a connection may hold even if its budget is used up. Short requests are
/// thus always served, and the number of connections bounds their memory.
pub const FREE: usize = 16 * 1024;
/// The bytes that a write is assumed to return if the server has no state to look at.
pub const UNKNOWN_REPLY: u64 = 256 * 1024;
/// The number of copies of the returned bytes that exist while a write is answered.
pub const REPLY_COPIES: u64 = 2;

/// A number of bytes shared by all connections. A clone refers to the same budget.
#[derive(Clone, Debug)]
pub struct Budget {
    state: Arc<Mutex<State>>,
    /// See [`Share::trusted`].
    trusted: usize,
}

#[derive(Debug)]
struct State {
    limit: usize,
    held: usize,
    /// The number of frames that found no space.
    full: u64,
    closed_at: Option<Instant>,
    meter: Option<(Meter, Limit)>,
    /// The last time that somebody found no space, and a channel that closes at the next.
    wanted_at: Option<Instant>,
    wanted: (Sender<()>, Receiver<()>),
    line: WaitQueue,
}

impl State {
    fn set_held(&mut self, bytes: usize) {
        if std::mem::replace(&mut self.held, bytes) > bytes {
            self.line.wake(bytes);
        }
    }

    /// Returns the most that others may hold for a reply to [fit](Share::fit).
    fn level_for(&self, bytes: usize, in_bulk: bool) -> usize {
        let limit = self.limit;
        let most = if in_bulk || bytes > limit / 16 { limit - limit / 4 } else { limit };
        most - bytes.min(limit / 2)
    }

    fn contend(&mut self) {
        self.wanted_at = Some(Instant::now());
        if self.wanted.0.receiver_count() > 1 {
            self.wanted = channel::bounded(1);
        }
    }

    /// Counts a frame unless it fits. Returns whether it does.
    fn count(&mut self, fits: bool) -> bool {
        if !fits {
            self.full += 1;
            self.contend();
            if let Some((meter, limit)) = &self.meter {
                meter.hit(*limit);
            }
        }
        fits
    }
}

impl Source for Mutex<State> {
    fn usage(&self) -> (usize, usize) {
        let state = self.lock().unwrap_or_else(PoisonError::into_inner);
        (state.held, state.limit)
    }
}

impl Budget {
    /// Creates a budget of this size.
    pub fn new(bytes: usize) -> Self {
        let state = State {
            limit: bytes,
            held: 0,
            full: 0,
            closed_at: None,
            meter: None,
            wanted_at: None,
            wanted: channel::bounded(1),
            line: WaitQueue::default(),
        };
        Self { state: Arc::new(Mutex::new(state)), trusted: 0 }
    }

    /// Sets [`Share::trusted`].
    #[must_use]
    pub fn trusting(self, trusted: usize) -> Self {
        Self { trusted, ..self }
    }

    /// Reports the budget to a meter from now on, and returns a clone.
    pub fn metered(&self, meter: &Meter, limit: Limit) -> Self {
        meter.add(limit, &self.state);
        self.lock().meter = Some((meter.clone(), limit));
        self.clone()
    }

    /// Changes the size.
    pub fn set_limit(&self, bytes: usize) {
        let mut state = self.lock();
        state.limit = bytes;
        state.line.wake(0);
    }

    /// Returns an empty share.
    pub fn share(&self) -> Share {
        Share { budget: self.clone(), bytes: 0 }
    }

    /// Returns the bytes that are held, the limit, and the number of frames that found no space.
    pub fn figures(&self) -> (usize, usize, u64) {
        let state = self.lock();
        (state.held, state.limit, state.full)
    }

    /// Returns whether nothing more fits.
    pub fn is_full(&self) -> bool {
        !self.has_capacity(1)
    }

    /// Returns whether a frame of this size fits. One that is longer than half of the budget needs
    /// that half, so that none is too long to be sent.
    pub fn has_capacity(&self, bytes: usize) -> bool {
        let state = self.lock();
        state.held + bytes.min(state.limit.div_ceil(2)) <= state.limit
    }

    /// Works like [`has_capacity`](Self::has_capacity), and counts a frame that does not fit.
    pub fn admits(&self, bytes: usize) -> bool {
        let has_capacity = self.has_capacity(bytes);
        self.lock().count(has_capacity)
    }

    /// Records that somebody lacks space, so that stalled clients are shed.
    pub fn contend(&self) {
        self.lock().contend();
    }

    /// Returns whether somebody has just lacked space.
    pub fn is_contended(&self) -> bool {
        let state = self.lock();
        !state.line.is_empty() || state.wanted_at.is_some_and(|at| at.elapsed() < CONTENDED)
    }

    /// Waits until somebody lacks space.
    pub async fn contention(&self) {
        let wanted = self.lock().wanted.1.clone();
        if !self.is_contended() {
            let _ = wanted.recv().await;
        }
    }

    /// Waits until the budget is not full.
    pub async fn until_not_full(&self) {
        if !self.admits(1) {
            // The callers take their bytes later, so they pass a few at a time.
            let level = |it: &State| it.limit.saturating_sub(1);
            self.wait(FREE, level, || !self.is_full()).await;
        }
    }

    /// Makes an attempt to take some bytes whenever no more than a level is held.
    async fn wait(
        &self,
        bytes: usize,
        level: impl Fn(&State) -> usize,
        mut attempt: impl FnMut() -> bool,
    ) {
        let ticket = Ticket(self, self.lock().line.ticket());
        let poll = |cx: &mut std::task::Context<'_>| {
            let mut state = self.lock();
            let want = Want { level: level(&state), bytes };
            state.line.join(ticket.1, want, cx.waker());
            drop(state);
            if attempt() { Poll::Ready(()) } else { Poll::Pending }
        };
        std::future::poll_fn(poll).await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A position in the queue. Whoever leaves it passes on the space that is left.
struct Ticket<'a>(&'a Budget, u64);

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let State { line, held, .. } = &mut *self.0.lock();
        line.leave(self.1);
        line.wake(*held);
    }
}

/// The part of a budget taken by one frame or connection, given back on drop.
#[derive(Debug)]
pub struct Share {
    budget: Budget,
    bytes: usize,
}

impl Share {
    /// Returns the number of bytes that may be allocated by the announced length of a frame.
    pub fn trusted(&self) -> usize {
        self.budget.trusted
    }

    /// Returns the bytes that this share holds.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds bytes, even beyond the limit.
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.budget.lock().held += bytes;
    }

    /// Adds bytes of a request. Returns false, and counts that, if the share is now longer than
    /// [`FREE`] and does not fit. The caller then drops the request, and gives the bytes back.
    pub fn add_request(&mut self, bytes: usize) -> bool {
        self.add_checked(bytes, |_| usize::MAX)
    }

    /// Works like [`add_request`](Self::add_request) for a reply. One that is longer than half of
    /// the budget needs that half, so that none is too long to be sent.
    pub fn add_reply(&mut self, bytes: usize) -> bool {
        self.add_checked(bytes, |limit| limit / 2)
    }

    fn add_checked(&mut self, bytes: usize, most: fn(usize) -> usize) -> bool {
        let mut state = self.budget.lock();
        let others = state.held - self.bytes;
        self.bytes += bytes;
        state.held += bytes;
        let fits = self.bytes <= FREE || others + self.bytes.min(most(state.limit)) <= state.limit;
        state.count(fits)
    }

    /// Makes this the share of a reply, if that fits. Long replies leave a quarter of the budget to
    /// the others, and so do those that are `in_bulk`, such as the pages of a watch that is behind.
    pub fn fit(&mut self, bytes: usize, in_bulk: bool) -> bool {
        let mut state = self.budget.lock();
        let others = state.held - self.bytes;
        let limit = state.limit;
        let fits = bytes <= FREE.max(self.bytes) || others <= state.level_for(bytes, in_bulk);
        if fits {
            self.bytes = bytes;
            state.set_held(others + bytes);
        }
        if !fits || state.held > limit && others > 0 {
            state.contend();
        }
        fits
    }

    /// Waits until a reply [fits](Self::fit). The caller drops the reply first, and makes it again
    /// afterwards, so that waiting takes no memory.
    pub async fn wait_to_fit(&mut self, bytes: usize, in_bulk: bool) {
        self.give_back(usize::MAX);
        self.budget.lock().count(false);
        let level = |it: &State| it.level_for(bytes, in_bulk);
        self.budget.clone().wait(bytes, level, || self.fit(bytes, in_bulk)).await;
    }

    /// Takes the space for a reply before that is made. Returns false if there is none in time.
    pub async fn reserve(&mut self, bytes: usize, timeout: Duration) -> bool {
        self.fit(bytes, false)
            || Box::pin(crate::timeout(timeout, self.wait_to_fit(bytes, false))).await.is_ok()
    }

    /// Gives back this many bytes, or all if there are fewer.
    pub fn give_back(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        if bytes > 0 {
            self.bytes -= bytes;
            let mut state = self.budget.lock();
            let left = state.held - bytes;
            state.set_held(left);
        }
    }

    /// Waits until the share has at least `bytes` bytes.
    ///
    /// # Errors
    /// Returns an error if there is no space for too long. The caller must then close the
    /// connection.
    pub async fn grow(&mut self, bytes: usize) -> io::Result<()> {
        if self.try_grow(bytes) {
            return Ok(());
        }
        self.budget.lock().count(false);
        let begun = Instant::now();
        let budget = self.budget.clone();
        let more = bytes.saturating_sub(self.bytes);
        let level = |it: &State| it.limit.saturating_sub(more);
        while crate::timeout(CLOSING, budget.wait(more, level, || self.try_grow(bytes)))
            .await
            .is_err()
        {
            if begun.elapsed() >= CLOSE_AFTER && self.may_close() {
                return Err(io::Error::new(
                    io::ErrorKind::OutOfMemory,
                    "too many long frames are under way",
                ));
            }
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
        self.give_back(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_std::future::timeout;

    #[test]
    fn long_replies_share_the_budget_and_short_ones_always_fit() {
        let budget = Budget::new(10 * FREE);
        let [mut first, mut second, mut third] = [0; 3].map(|_| budget.share());
        assert!(first.add_reply(8 * FREE) && second.add_reply(2 * FREE) && budget.is_full());
        assert!(third.add_reply(FREE) && !third.add_reply(1));
        drop((first, third));
        assert!(second.add_reply(20 * FREE), "it needs only half of the budget");
        assert!(!second.add_request(1));
        second.give_back(usize::MAX);
        assert_eq!(budget.figures(), (0, 10 * FREE, 2));
    }

    #[test]
    fn bulk_leaves_capacity_and_waiting_shows_contention() {
        crate::tests::run(async {
            let budget = Budget::new(64 * FREE);
            let [mut long, mut page, mut short] = [0; 3].map(|_| budget.share());
            assert!(long.fit(47 * FREE, false) && !budget.is_contended());
            assert!(!page.fit(2 * FREE, true) && short.fit(2 * FREE, false));
            let shed = async {
                budget.contention().await;
                drop(long);
            };
            futures_lite::future::zip(page.wait_to_fit(100 * FREE, true), shed).await;
            assert_eq!(budget.figures(), (102 * FREE, 64 * FREE, 1));
        });
    }

    #[test]
    fn budget_is_limited_until_shares_are_dropped() {
        crate::tests::run(async {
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
        crate::tests::run(async {
            let budget = Budget::new(100);
            let shares: Vec<Share> = (0..3).map(|_| budget.share()).collect();
            let waiting = shares.into_iter().map(|mut share| {
                crate::spawn(async move {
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
