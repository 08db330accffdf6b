//! Requests on this server that wait for a key, a lock or a session to change.
//!
//! Invariant: an entry that touches a topic wakes all waiters that were registered for it before
//! the entry was applied here. (Later ones query the state, which includes the change.)

use super::keys::SharedRead;
use super::waker::RequestWaker;
use crate::engine::machine::Topic;
use copycat_protocol::limits::Limit;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The maximum number of requests that wait on one server. Further ones are refused as overloaded.
const WAITERS: usize = Limit::Waiters.row().default;

/// The maximum number of requests that are woken at once. The driver shares their thread, so a
/// write waits for so many answers in each of its turns.
pub(super) const SLICE: usize = 16;

/// The waiters for one topic.
#[derive(Debug, Default)]
struct Waiting {
    /// They are in the order in which they came.
    wakers: BTreeMap<u64, Arc<RequestWaker>>,
    /// The read of those that came after the topic's last change.
    next_read: Arc<SharedRead>,
}

type ByTopic = HashMap<Topic, Waiting>;

/// All waiters of a server. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiters(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: AtomicUsize,
    next: AtomicU64,
    by_topic: Mutex<ByTopic>,
}

/// A registered waiter, until it is dropped.
#[derive(Debug)]
pub(super) struct Waiter {
    waiters: Waiters,
    id: u64,
    topic: Topic,
    woken: Arc<RequestWaker>,
    shared_read: Option<Arc<SharedRead>>,
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, ByTopic> {
        self.0.by_topic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a waiter. Returns `None` if there are too many.
    pub(super) fn register(&self, topic: Topic) -> Option<Waiter> {
        if self.0.count.fetch_add(1, Ordering::SeqCst) >= WAITERS {
            self.0.count.fetch_sub(1, Ordering::SeqCst);
            return None;
        }
        let woken = Arc::<RequestWaker>::default();
        let id = self.0.next.fetch_add(1, Ordering::Relaxed);
        let mut by_topic = self.lock();
        let waiting = by_topic.entry(topic.clone()).or_default();
        waiting.wakers.insert(id, woken.clone());
        let shared_read = Some(waiting.next_read.clone());
        Some(Waiter { waiters: self.clone(), id, topic, woken, shared_read })
    }

    pub(super) fn count(&self) -> usize {
        self.0.count.load(Ordering::SeqCst)
    }

    /// Returns whether there are any waiters.
    pub(super) fn any(&self) -> bool {
        self.count() > 0
    }

    /// Wakes the waiters for these topics, which entries through `index` have changed.
    pub(super) fn wake(&self, topics: &[Topic], index: u64) {
        let by_topic = self.lock();
        for waiting in topics.iter().filter_map(|topic| by_topic.get(topic)) {
            waiting.wakers.values().for_each(|waker| waker.wake(index));
        }
    }

    /// Wakes all waiters, so that they look again. Called when the server ends, has installed a
    /// snapshot, or applies no entries.
    pub(super) fn wake_all(&self) {
        for waker in self.lock().values().flat_map(|waiting| waiting.wakers.values()) {
            waker.wake(0);
        }
    }
}

/// The waiters that a driver has yet to wake. Woken all at once, thousands of them would hold up
/// other requests and heartbeats.
///
/// Invariant: `order` has the same waiters as `indexes`, each once.
#[derive(Debug, Default)]
pub(super) struct Due {
    order: VecDeque<(u64, Arc<RequestWaker>)>,
    indexes: HashMap<u64, u64>,
}

impl Due {
    /// Adds the waiters for these topics, which entries through `index` have changed, and wakes
    /// some. Returns whether others are left.
    pub(super) fn wake(&mut self, waiters: &Waiters, topics: &[Topic], index: u64) -> bool {
        let mut by_topic = waiters.lock();
        // An entry may touch one topic thousands of times.
        let mut seen = HashSet::new();
        for topic in topics {
            let Some(waiting) = by_topic.get_mut(topic).filter(|_| seen.insert(topic)) else {
                continue;
            };
            // Otherwise, the topic would keep the value that these waiters are about to read.
            waiting.next_read = Arc::default();
            for (&id, waker) in &waiting.wakers {
                if self.indexes.insert(id, index).is_none() {
                    self.order.push_back((id, waker.clone()));
                }
            }
        }
        drop(by_topic);
        for (id, waker) in self.order.drain(..self.order.len().min(SLICE)) {
            waker.wake(self.indexes.remove(&id).unwrap_or(index));
        }
        !self.order.is_empty()
    }
}

impl Waiter {
    /// Waits for a change. Returns the index that the state must have to include it.
    pub(super) fn woken(&self) -> impl Future<Output = u64> {
        self.woken.woken()
    }

    /// Returns the read that it shares with those that the same change wakes, the first time.
    pub(super) fn take_shared_read(&mut self) -> Option<Arc<SharedRead>> {
        self.shared_read.take()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut by_topic = self.waiters.lock();
        if let Some(Waiting { wakers, .. }) = by_topic.get_mut(&self.topic) {
            wakers.remove(&self.id);
            if wakers.is_empty() {
                by_topic.remove(&self.topic);
            }
        }
        self.waiters.0.count.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Topic {
        Topic::Machine(name.into())
    }

    #[test]
    fn change_wakes_registered_waiters_of_its_key() {
        let waiters = Waiters::default();
        assert!(!waiters.any());
        let (a, also_a, b) =
            (waiters.register(key("a")), waiters.register(key("a")), waiters.register(key("b")));
        let (a, also_a, b) = (a.expect("room"), also_a.expect("room"), b.expect("room"));
        waiters.wake(&[key("a"), key("x")], 7);
        waiters.wake(&[key("a")], 8);
        assert_eq!(async_std::task::block_on(a.woken()), 8, "one wake-up for several changes");
        assert_eq!(async_std::task::block_on(also_a.woken()), 8);
        assert!(b.woken.take().is_none());
        drop(a);
        waiters.wake(&[key("a")], 9);
        assert_eq!(async_std::task::block_on(also_a.woken()), 9);
        drop((also_a, b));
        assert!(!waiters.any() && waiters.lock().is_empty());
    }

    #[test]
    fn many_waiters_are_woken_in_turn_although_changes_go_on() {
        let (waiters, mut due) = (Waiters::default(), Due::default());
        let all: Vec<_> = (0..3 * SLICE).filter_map(|_| waiters.register(key("a"))).collect();
        for index in 1..=3 {
            assert!(due.wake(&waiters, &[key("a"), key("a")], index));
        }
        let woken: Vec<_> = all.iter().filter_map(|one| one.woken.take()).collect();
        assert_eq!(woken, [[1; SLICE], [2; SLICE], [3; SLICE]].concat());
        assert!(due.wake(&waiters, &[], 4) && !due.wake(&waiters, &[], 4));
        assert_eq!(all.iter().filter(|one| one.woken.take() == Some(3)).count(), 2 * SLICE);
    }

    #[test]
    fn only_the_waiters_of_one_change_keep_their_shared_read() {
        let waiters = Waiters::default();
        let register = || waiters.register(key("a")).expect("room");
        let (mut first, mut second) = (register(), register());
        Due::default().wake(&waiters, &[key("a")], 1);
        let [first, second, later] = [&mut first, &mut second, &mut register()]
            .map(|waiter| waiter.take_shared_read().expect("the first time"));
        assert!(Arc::ptr_eq(&first, &second) && !Arc::ptr_eq(&first, &later));
        assert_eq!(Arc::strong_count(&first), 2);
    }

    #[test]
    fn number_of_waiters_is_bounded() {
        let waiters = Waiters::default();
        let all: Vec<_> = (0..WAITERS).filter_map(|_| waiters.register(key("a"))).collect();
        assert_eq!(all.len(), WAITERS);
        assert!(waiters.register(key("b")).is_none());
        drop(all);
        assert!(waiters.register(key("b")).is_some());
    }
}
