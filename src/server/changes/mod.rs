//! The change feed, below all front ends.
//!
//! It gets each applied change once, and finds the subscriptions whose ranges have its key. Their
//! subscribers then read the changes from a window that all share. So a subscriber has no queue,
//! and one that stalls costs nothing. Only one that has fallen out of the window needs the history.

mod ranges;
mod relay;
mod state;
#[cfg(test)]
mod tests;

pub(super) use relay::run as relay;

use super::waiters::SLICE;
use super::waker::RequestWaker;
use crate::engine::Index;
use crate::store::{Store, Window};
use async_channel::{Receiver, Sender};
use copycat_protocol::ranges::Span;
use copycat_protocol::store::etcd::Notice;
use state::{Batch, State};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The window takes at most this fraction of the memory, and so many bytes unless single writes are
/// huge.
const WINDOW: (u64, u64) = (32, 32 << 20);
/// The bytes of memory that do not count for it, up to half of all.
const FIXED: u64 = 128 << 20;
/// The steps of work in one turn of the driver, which take a few milliseconds.
const STEPS: usize = 32 * 1024;

#[derive(Default)]
struct Shared {
    state: State,
    /// The index after which the store's journal begins.
    taken: Index,
    wakers: HashMap<u64, Arc<RequestWaker>>,
    last_number: u64,
}

/// The change feed of a server. Clones share it.
#[derive(Clone)]
pub struct ChangeFeed {
    shared: Arc<Mutex<Shared>>,
    /// The requests for the [relay](relay::run). The channel closes when the server ends.
    asks: (Sender<()>, Receiver<()>),
}

impl ChangeFeed {
    /// Creates the feed of a server with this much memory.
    pub(super) fn new(memory: Option<u64>) -> Self {
        let mut shared = Shared::default();
        let share = |all: u64| all.saturating_sub(FIXED).max(all / 2) / WINDOW.0;
        shared.state.limit = memory.map_or(WINDOW.1, |bytes| WINDOW.1.min(share(bytes)));
        shared.state.most_memory = memory.map_or(u64::MAX, share);
        Self { shared: Arc::new(shared.into()), asks: async_channel::bounded(1) }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_subscribers(&self) -> bool {
        self.lock().state.has_subscribers()
    }

    /// Takes the changes that a store has applied up to an index.
    pub(super) fn take_from(&self, store: &mut Store, applied: Index) {
        let Shared { state, taken, .. } = &mut *self.lock();
        // The relay may have been ahead of this server.
        let most_memory = state.is_in_use().then_some(state.most_memory);
        let journal = store.take_journal(most_memory).filter(|_| *taken == state.reach());
        *taken = applied;
        if applied > state.reach() {
            let revision = store.revision();
            state.push(Batch { journal, is_readable: true, through: applied, revision });
        }
    }

    /// Asks the leader for the changes, because this server applies none.
    pub(super) fn ask_leader(&self) {
        if self.has_subscribers() {
            let _ = self.asks.0.try_send(());
        }
    }

    /// Matches some changes, and wakes some subscribers. Returns whether there is more to do.
    pub(super) fn work(&self) -> bool {
        let Shared { state, wakers, .. } = &mut *self.lock();
        let more = state.work(STEPS);
        let woken = state.due.drain(..state.due.len().min(SLICE));
        woken.filter_map(|number| wakers.get(&number)).for_each(|waker| waker.wake(0));
        more || !state.due.is_empty()
    }

    /// Wakes all subscribers, whose next reads then learn that the server has ended.
    pub(super) fn end(&self) {
        self.asks.0.close();
        self.lock().wakers.values().for_each(|waker| waker.wake(0));
    }

    /// Adds a subscriber. The limits of requests and of etcd watches bound their number.
    pub fn subscribe(&self) -> Subscriber {
        let mut shared = self.lock();
        let woken = Arc::<RequestWaker>::default();
        shared.last_number += 1;
        let number = shared.last_number;
        shared.wakers.insert(number, woken.clone());
        shared.state.join(number);
        Subscriber { feed: self.clone(), number, woken }
    }

    /// Reads the window and the index at which it ends, if it has all changes after `after`.
    pub fn read<T>(&self, after: Index, read: impl FnOnce(&Window, Index) -> T) -> Option<T> {
        let state = &self.lock().state;
        Some(read(state.window(after).filter(|_| !self.asks.0.is_closed())?, state.position))
    }
}

/// A client of the feed, until it is dropped.
pub struct Subscriber {
    feed: ChangeFeed,
    number: u64,
    woken: Arc<RequestWaker>,
}

impl Subscriber {
    /// Adds a subscription with a new id. Returns the index after which it learns of all changes.
    pub fn follow(&self, id: u64, span: Span) -> Index {
        let state = &mut self.feed.lock().state;
        state.follow((self.number, id), span);
        state.position
    }

    /// Ends a subscription.
    pub fn unfollow(&self, id: u64) {
        self.feed.lock().state.unfollow((self.number, id));
    }

    /// Waits until there may be news.
    pub async fn woken(&self) {
        self.woken.woken().await;
    }

    /// Takes the news.
    pub fn notice(&self) -> Notice {
        self.feed.lock().state.take(self.number)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut shared = self.feed.lock();
        shared.wakers.remove(&self.number);
        shared.state.leave(self.number);
    }
}
