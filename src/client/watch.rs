//! Watches: streams of the changes to some keys.

use super::events::{Event, Events, Notification};
use super::keys::checked;
use super::{Client, Error, Inner, Keys, Lost, Outcome, State};
use crate::engine::{Index, SessionId};
use crate::reply::TIMEOUT;
use crate::store::{self, Command, Output, Store, Target};
use async_std::task;
use copycat_runtime::timeout;
use futures_lite::{Stream, StreamExt};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The most watches of one session.
const WATCHES: u64 = 1000;
/// The interval at which a withdrawal checks whether the client has reconnected.
const RECONNECTED: Duration = Duration::from_millis(100);

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The key was set.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The new value.
        value: Vec<u8>,
        /// The value's media type.
        content_type: String,
        /// The new version: the index of this change.
        version: u64,
        /// True if the key did not exist before.
        created: bool,
    },
    /// The key was set, but so many sessions watch it that this one did not get the value. Read the
    /// key to learn its current value.
    PutUnseen {
        /// The key.
        key: Vec<u8>,
        /// The new version: the index of this change.
        version: u64,
        /// True if the key did not exist before.
        created: bool,
    },
    /// The key was deleted.
    Delete {
        /// The key.
        key: Vec<u8>,
        /// The version that it had.
        version: u64,
    },
    /// The key's TTL ran out.
    Expire {
        /// The key.
        key: Vec<u8>,
        /// The version that it had.
        version: u64,
    },
    /// Changes up to an index were left out, because there were too many for the session's queue.
    /// Read the keys again. The watch goes on.
    Resync {
        /// That index.
        index: Index,
    },
}

/// A [`Stream`] of the changes to some keys, in order, each delivered once, until the session is
/// lost. Dropping it ends the watch.
///
/// The client keeps the session's events until the changes are taken from this stream. If there
/// are too many, [`Change::Resync`] replaces them.
#[derive(Debug)]
pub struct Watch {
    keys: Keys,
    events: Events<Store>,
    session: SessionId,
    watch: u64,
    since: Index,
    ended: bool,
}

impl Keys {
    /// Watches one key for changes from now on.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit). Returns [`Error::TooManyWatches`] if the
    /// session has too many watches.
    pub async fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watch, Error> {
        checked(key.as_ref())?;
        Watch::begin(self, Target::Key(key.as_ref().to_vec())).await
    }

    /// Watches all keys with this prefix. An empty prefix matches all keys.
    ///
    /// # Errors
    /// See [`watch`](Self::watch).
    pub async fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watch, Error> {
        Watch::begin(self, Target::Prefix(prefix.as_ref().to_vec())).await
    }
}

/// Listens without holding acknowledgements back. An unread watch would otherwise fill the
/// session's queue with the events of its locks, and so end it.
fn listen(keys: &Keys) -> Events<Store> {
    Events::new(keys.client.inner.shared.listen(false))
}

impl Watch {
    /// Subscribes in a task that outlives a cancelled call, and then drops the watch, which ends
    /// it.
    async fn begin(keys: &Keys, target: Target) -> Result<Self, Error> {
        let time = keys.client.timeout;
        let keys = keys.clone();
        let subscribing = task::spawn(async move {
            let result = Self::subscribe(&keys, target.clone()).await;
            if matches!(result, Err(Error::Timeout(Outcome::Unknown))) {
                task::spawn(Self::withdraw(Arc::downgrade(&keys.client.inner), target));
            }
            result
        });
        timeout(time, subscribing).await.unwrap_or(Err(Error::Timeout(Outcome::Unknown)))
    }

    /// Ends a watch whose subscription timed out, and may still be applied. Subscribing to the same
    /// target again yields that watch, which is then dropped. The wait keeps no client alive.
    async fn withdraw(client: Weak<Inner>, target: Target) {
        while let Some(inner) = client.upgrade().filter(|inner| !inner.submissions.is_closed()) {
            let keys = Keys::new(Client { inner, timeout: TIMEOUT, machine: PhantomData });
            if keys.client.state() == State::Connected
                && !matches!(Self::subscribe(&keys, target.clone()).await, Err(Error::Timeout(_)))
            {
                return;
            }
            drop(keys);
            task::sleep(RECONNECTED).await;
        }
    }

    async fn subscribe(keys: &Keys, target: Target) -> Result<Self, Error> {
        let mut shared = keys.client.inner.watches.0.lock().await;
        // Listen before the watch begins, so that no event is missed.
        let events = listen(keys);
        let answer =
            keys.command(Command::Subscribe { target, values: true, limit: WATCHES }).await?;
        match answer.output {
            Output::Watching { watch, .. } => {
                *shared.entry(watch).or_default() += 1;
                let keys = keys.clone();
                let session = answer.session;
                let since = answer.index;
                drop(shared);
                Ok(Self { keys, events, session, watch, since, ended: false })
            }
            Output::TooManyWatches => Err(Error::TooManyWatches),
            _ => Err(Error::Unexpected),
        }
    }

    /// Returns the index at which the watch began. All later changes are reported, of the keys that
    /// the client's token may read at the time of the change.
    #[must_use]
    pub fn since(&self) -> Index {
        self.since
    }

    /// Returns the next change, or `None` if the watch has ended because the client was closed or
    /// after an error.
    ///
    /// # Errors
    /// Returns [`Error::SessionLost`] if the session is lost. Changes after the last one may have
    /// been missed: watch again, and read the relevant keys again.
    pub async fn next(&mut self) -> Option<Result<Change, Error>> {
        StreamExt::next(self).await
    }

    /// Converts an event into a change, or returns `None` if the event is not for this watch.
    fn change(&self, Event { index, event }: Event<store::Event>) -> Option<Change> {
        use store::Event as E;
        let (E::Put { watch, .. }
        | E::Delete { watch, .. }
        | E::Expire { watch, .. }
        | E::Resync { watch }) = event
        else {
            return None;
        };
        // Watches of the same target share a number, and another one may have begun earlier.
        if watch != self.watch || index <= self.since {
            return None;
        }
        Some(match event {
            E::Put { key, value: Some(value), content_type, version, created, .. } => {
                let value = value.into_vec();
                Change::Put { key, value, content_type, version, created }
            }
            E::Put { key, value: None, version, created, .. } => {
                Change::PutUnseen { key, version, created }
            }
            E::Delete { key, version, .. } => Change::Delete { key, version },
            E::Expire { key, version, .. } => Change::Expire { key, version },
            E::Resync { .. } => Change::Resync { index },
            E::LockAcquired { .. } | E::LockLost { .. } => return None,
        })
    }
}

impl Stream for Watch {
    type Item = Result<Change, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while !self.ended {
            match ready!(self.events.poll_receive(cx)) {
                Some(Notification::Event(event)) => {
                    if let Some(change) = self.change(event) {
                        return Poll::Ready(Some(Ok(change)));
                    }
                }
                Some(Notification::Lost(session, lost)) if session == self.session => {
                    self.ended = true;
                    return Poll::Ready(Some(Err(Error::SessionLost(lost))));
                }
                Some(Notification::Lost(..) | Notification::Open(_)) => {}
                None if self.keys.client.state() == State::Closed => self.ended = true,
                // The listener was dropped, because too many changes were not taken.
                None => {
                    self.events = listen(&self.keys);
                    self.ended = self.keys.client.session() != Some(self.session);
                    return Poll::Ready(Some(match self.ended {
                        true => Err(Error::SessionLost(Lost::Broken)),
                        false => Ok(Change::Resync { index: self.events.position() }),
                    }));
                }
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let keys = self.keys.clone();
        let watch = self.watch;
        let session = self.session;
        task::spawn(async move {
            let mut shared = keys.client.inner.watches.0.lock().await;
            let Some(count) = shared.get_mut(&watch) else { return };
            *count -= 1;
            if *count > 0 {
                return;
            }
            shared.remove(&watch);
            // The watches of a session that has ended are gone.
            if keys.client.session() == Some(session) {
                let client = keys.client.clone().with_timeout(TIMEOUT);
                let _ = client.submit(Command::Unwatch { watch }).await;
            }
        });
    }
}
