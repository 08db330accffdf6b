//! A bounded queue from many senders to one receiver.
//!
//! A request passes several of these. The channels of async-channel serve many receivers, which
//! costs each item two further locks, and each wait an allocation. Their slots are also allocated
//! at once and used in turn, so that each item is a cache miss.

use crate::event_loop::lock;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

/// The capacity that an empty queue keeps, in items.
const SPARE: usize = 256;

/// The reason why an item was not sent. The item is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// The queue has as many items as it may.
    Full,
    /// The receiver has closed the queue, or is gone.
    Closed,
}

/// The items of a queue. Most queues carry a single reply, which thus needs no allocation.
///
/// Invariant: `first` is older than all of `rest`.
#[derive(Debug)]
struct Items<T> {
    first: Option<T>,
    rest: VecDeque<T>,
}

impl<T> Items<T> {
    fn new() -> Self {
        Self { first: None, rest: VecDeque::new() }
    }

    fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn push(&mut self, item: T) {
        if self.is_empty() { self.first = Some(item) } else { self.rest.push_back(item) }
    }

    fn pop(&mut self) -> Option<T> {
        let item = self.first.take().or_else(|| self.rest.pop_front())?;
        if self.rest.is_empty() {
            // The next items then start at the front of the buffer, which is in the cache.
            self.rest.clear();
            self.rest.shrink_to(SPARE);
        }
        Some(item)
    }
}

#[derive(Debug)]
struct State<T> {
    items: Items<T>,
    bound: usize,
    senders: usize,
    is_closed: bool,
    receiver: Option<Waker>,
    /// The senders that wait for room.
    waiting: Vec<Waker>,
}

/// The sending side of a queue.
#[derive(Debug)]
pub struct Sender<T>(Arc<Mutex<State<T>>>);

/// The receiving side of a queue. One task at a time may wait for it. Dropping it drops the items.
#[derive(Debug)]
pub struct Receiver<T>(Arc<Mutex<State<T>>>);

/// Creates a queue for up to `bound` items. It takes memory only for those that it has.
#[must_use]
pub fn bounded<T>(bound: usize) -> (Sender<T>, Receiver<T>) {
    let (items, waiting) = (Items::new(), Vec::new());
    let state = State { items, bound, senders: 1, is_closed: false, receiver: None, waiting };
    let shared = Arc::new(Mutex::new(state));
    (Sender(shared.clone()), Receiver(shared))
}

/// Adds an item, and wakes the receiver. Wakers may be those of any executor, so none is called
/// under the lock.
fn push<T>(mut state: MutexGuard<'_, State<T>>, item: T) -> Result<(), Unsent> {
    if state.is_closed {
        drop(state);
        return Err(Unsent::Closed);
    }
    state.items.push(item);
    let receiver = state.receiver.take();
    drop(state);
    receiver.into_iter().for_each(Waker::wake);
    Ok(())
}

/// Takes the first item, and wakes the senders that wait for room.
fn pop<T>(mut state: MutexGuard<'_, State<T>>) -> Option<T> {
    let item = state.items.pop()?;
    let waiting = std::mem::take(&mut state.waiting);
    drop(state);
    waiting.into_iter().for_each(Waker::wake);
    Some(item)
}

impl<T> State<T> {
    fn is_full(&self) -> bool {
        self.items.len() >= self.bound && !self.is_closed
    }
}

impl<T> Sender<T> {
    /// Adds an item if there is room.
    ///
    /// # Errors
    /// Returns an error if there is none, or if the queue is closed.
    pub fn try_send(&self, item: T) -> Result<(), Unsent> {
        let state = lock(&self.0);
        if state.is_full() { Err(Unsent::Full) } else { push(state, item) }
    }

    /// Waits for room, and adds an item.
    ///
    /// # Errors
    /// Returns an error if the queue is closed.
    pub async fn send(&self, item: T) -> Result<(), Unsent> {
        let room = poll_fn(|cx| {
            let mut state = lock(&self.0);
            if !state.is_full() {
                return Poll::Ready(state);
            }
            if !state.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
                state.waiting.push(cx.waker().clone());
            }
            Poll::Pending
        });
        push(room.await, item)
    }

    /// Adds an item even if the queue is full. The caller must bound the number of such items.
    ///
    /// # Errors
    /// Returns an error if the queue is closed.
    pub fn force(&self, item: T) -> Result<(), Unsent> {
        push(lock(&self.0), item)
    }

    /// Returns whether the queue has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        lock(&self.0).items.is_empty()
    }

    /// Returns whether the queue has as many items as it may.
    #[must_use]
    pub fn is_full(&self) -> bool {
        lock(&self.0).is_full()
    }

    /// Returns whether the receiver has closed the queue, or is gone.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        lock(&self.0).is_closed
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        lock(&self.0).senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.senders -= 1;
        let receiver = if state.senders == 0 { state.receiver.take() } else { None };
        drop(state);
        receiver.into_iter().for_each(Waker::wake);
    }
}

impl<T> Receiver<T> {
    /// Waits for the next item. Returns `None` once there is none, and no sender is left.
    pub async fn recv(&self) -> Option<T> {
        poll_fn(|cx| {
            let mut state = lock(&self.0);
            if state.items.is_empty() && state.senders > 0 {
                let _before = state.receiver.replace(cx.waker().clone());
                drop(state);
                return Poll::Pending;
            }
            Poll::Ready(pop(state))
        })
        .await
    }

    /// Returns the next item, if there is one already.
    #[must_use]
    pub fn try_recv(&self) -> Option<T> {
        pop(lock(&self.0))
    }

    /// Returns whether the queue has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        lock(&self.0).items.is_empty()
    }

    /// Returns whether no sender is left.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        lock(&self.0).senders == 0
    }

    /// Refuses all further items, and returns those that are queued.
    #[must_use]
    pub fn close(&self) -> VecDeque<T> {
        let mut state = lock(&self.0);
        state.is_closed = true;
        let Items { first, mut rest } = std::mem::replace(&mut state.items, Items::new());
        let waiting = state.waiting.split_off(0);
        // A task that is dropped must not be kept by its own waker.
        let _receiver = state.receiver.take();
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
        first.into_iter().for_each(|first| rest.push_front(first));
        rest
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        drop(self.close());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::{block_on, poll_once, zip};

    #[test]
    fn items_of_many_threads_pass_a_short_queue_in_order() {
        let (sender, receiver) = bounded(2);
        for thread in 0..4 {
            let sender = sender.clone();
            std::thread::spawn(move || {
                (0..2000).try_for_each(|n| block_on(sender.send((thread, n))))
            });
        }
        drop(sender);
        let mut next = [0; 4];
        while let Some((thread, n)) = block_on(receiver.recv()) {
            assert_eq!(std::mem::replace(&mut next[thread], n + 1), n);
        }
        assert_eq!(next, [2000; 4]);
    }

    #[test]
    fn full_queue_refuses_or_holds_up_senders_until_it_is_closed() {
        let (sender, receiver) = bounded(1);
        assert_eq!((sender.try_send(1), sender.try_send(2)), (Ok(()), Err(Unsent::Full)));
        assert_eq!((block_on(poll_once(sender.send(3))), sender.force(4)), (None, Ok(())));
        let (sent, left) = block_on(zip(sender.send(5), async { receiver.close() }));
        assert_eq!((sent, left), (Err(Unsent::Closed), [1, 4].into()));
        assert_eq!(sender.force(6), Err(Unsent::Closed));
    }

    #[test]
    fn dropped_receiver_drops_the_items() {
        let ((sender, receiver), (reply, answer)) = (bounded(1), bounded::<()>(1));
        sender.try_send(reply).expect("there is room");
        let (answered, ()) = block_on(zip(answer.recv(), async { drop(receiver) }));
        assert!(answered.is_none() && sender.is_closed());
    }
}
