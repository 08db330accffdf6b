//! The events that the state machine publishes to a session, as the program receives them.

use super::shared::{Notice, NoticeReceiver};
use super::{Client, Lost, State};
use crate::engine::machine::{Codec, StateMachine};
use crate::engine::sessions::Batch;
use crate::engine::{Index, SessionId};
use async_std::task::{self, JoinHandle};
use futures_lite::{Stream, StreamExt};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// An event of the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<E> {
    /// The index of the entry that published it.
    pub index: Index,
    /// The event published by the state machine.
    pub event: E,
}

/// A notification for a listener.
#[derive(Debug)]
pub(super) enum Notification<E> {
    Event(Event<E>),
    /// The session is lost, with its watches and locks.
    Lost(SessionId, Lost),
    Open(SessionId),
}

/// A [`Stream`] of the events of a client's sessions, in order, each delivered once. Events of an
/// index come after the answer to the command at that index.
///
/// An event is acknowledged to the cluster when it is taken from this stream. Until then the
/// cluster keeps it, and ends a session that leaves too many untaken. Events that were not
/// delivered are lost with their session: use [`Client::states`] to notice that, and read the
/// relevant state again.
#[derive(Debug)]
pub struct Events<M: StateMachine> {
    receiver: NoticeReceiver,
    /// The rest of the last batch.
    batch: VecDeque<Event<M::Event>>,
    /// The index of the last batch. All events up to it are handed out, except the rest above.
    through: Index,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Events<M> {
    pub(super) fn new(receiver: NoticeReceiver) -> Self {
        Self { receiver, batch: VecDeque::new(), through: 0, machine: PhantomData }
    }

    /// Returns the next event, or `None` if the client is closed or this listener left 65,536
    /// batches or 64 MiB untaken.
    pub async fn next(&mut self) -> Option<Event<M::Event>> {
        StreamExt::next(self).await
    }

    /// Returns the index up to which events were taken, or came before this listener.
    pub(super) fn position(&self) -> Index {
        self.receiver.position()
    }

    pub(super) async fn receive(&mut self) -> Option<Notification<M::Event>> {
        poll_fn(|cx| self.poll_receive(cx)).await
    }

    pub(super) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Notification<M::Event>>> {
        loop {
            if let Some(event) = self.batch.pop_front() {
                if self.batch.is_empty() {
                    self.receiver.taken(self.through);
                }
                return Poll::Ready(Some(Notification::Event(event)));
            }
            match ready!(self.receiver.notices.as_mut().poll_next(cx)) {
                Some(Notice::Events(batch)) => self.take(&batch),
                Some(Notice::Lost(session, how)) => {
                    return Poll::Ready(Some(Notification::Lost(session, how)));
                }
                Some(Notice::Open(session)) => {
                    return Poll::Ready(Some(Notification::Open(session)));
                }
                None => return Poll::Ready(None),
            }
        }
    }

    fn take(&mut self, batch: &Batch) {
        let index = batch.index;
        self.through = index;
        self.receiver.received(batch);
        for bytes in &batch.events {
            match M::Codec::decode(bytes) {
                Some(event) => self.batch.push_back(Event { index, event }),
                None => {
                    tracing::warn!(
                        "cannot decode an event at index {index}: it does not belong to \
                         this client's state machine"
                    );
                }
            }
        }
        if self.batch.is_empty() {
            self.receiver.taken(index);
        }
    }
}

// No field is structurally pinned.
impl<M: StateMachine> Unpin for Events<M> {}

impl<M: StateMachine> Stream for Events<M> {
    type Item = Event<M::Event>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match ready!(self.poll_receive(cx)) {
                Some(Notification::Event(event)) => return Poll::Ready(Some(event)),
                Some(Notification::Lost(..) | Notification::Open(_)) => {}
                None => return Poll::Ready(None),
            }
        }
    }
}

/// A registered callback, which stops being called when this is dropped.
#[derive(Debug)]
#[must_use = "the callback is called until this is dropped"]
pub struct Subscription(Option<JoinHandle<()>>);

impl Subscription {
    /// Keeps the callback registered until the client is closed.
    pub fn detach(mut self) {
        self.0 = None;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if let Some(running) = self.0.take() {
            task::spawn(running.cancel());
        }
    }
}

/// Calls a callback of the program. Returns false if it panicked and must not be called again.
fn call<T>(callback: &mut impl FnMut(T), argument: T) -> bool {
    let called = catch_unwind(AssertUnwindSafe(|| callback(argument)));
    if called.is_err() {
        tracing::error!("a callback of the client panicked and is called no more");
    }
    called.is_ok()
}

impl<M: StateMachine> Client<M> {
    /// Returns the events from now on. Several listeners may exist; an event is acknowledged once
    /// all of them have taken it.
    #[must_use]
    pub fn events(&self) -> Events<M> {
        Events::new(self.inner.shared.listen(true))
    }

    /// Calls `callback` for each event from now on, in order. It runs in its own task on a thread
    /// of the async-std runtime, so it must not block. To use the client, spawn another task from
    /// it.
    ///
    /// A callback that panics is called no more, which is logged as an ERROR. The cluster no longer
    /// keeps events for it.
    pub fn on_event(
        &self,
        mut callback: impl FnMut(Event<M::Event>) + Send + 'static,
    ) -> Subscription
    where
        M::Event: Send,
    {
        let mut events = self.events();
        Subscription(Some(task::spawn(async move {
            while let Some(event) = events.next().await {
                if !call(&mut callback, event) {
                    return;
                }
            }
        })))
    }

    /// Returns the current state and a channel of all further states. The channel closes when the
    /// client does, or when 1,024 changes are left unread.
    #[must_use]
    pub fn states(&self) -> (State, async_channel::Receiver<State>) {
        self.inner.shared.states()
    }

    /// Calls `callback` with each new state of the client from now on, under the same conditions as
    /// [`on_event`](Self::on_event).
    pub fn on_state_change(
        &self,
        mut callback: impl FnMut(State) + Send + 'static,
    ) -> Subscription {
        let (_, states) = self.states();
        Subscription(Some(task::spawn(async move {
            while let Ok(state) = states.recv().await {
                if !call(&mut callback, state) {
                    return;
                }
            }
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::call;
    use crate::connection_errors::tests::warnings;

    #[test]
    fn panicking_callback_is_logged_and_ends_its_subscription() {
        let mut callback = |fails: bool| assert!(!fails, "the callback fails");
        assert_eq!(warnings(|| assert!(call(&mut callback, false))), 0);
        assert_eq!(warnings(|| assert!(!call(&mut callback, true))), 1);
    }
}
