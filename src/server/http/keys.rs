//! Keys and locks over HTTP. Requests are converted into commands and queries of the store.

use crate::clock;
use crate::engine::machine::{Topic, decode_operation};
use crate::port::Typed;
use crate::store::large::without_value;
use crate::store::{Changes, Follow, Item, Listed, Store};
use async_lock::Semaphore;
use async_trait::async_trait;
use copycat_http::{
    Answer, Caller, Command, Consistency, KeyRange, KeyView, Keys, LockOutput, LockRequest, Output,
    Query, Read, Refusal, Reply, SessionView, Told, Watched, WatchedLock,
};
use copycat_protocol::access::{Right, Rights, Space};
use copycat_protocol::{locks::NewSession, store::Locked};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of views for lists. A list without a view reads the history.
const VIEWS: usize = 32;
/// The size in bytes from which a value costs more than a second query.
const LONG_VALUE: usize = 4096;

/// The backend for keys and locks.
pub(super) struct StoreKeys {
    pub(super) port: Typed<Store>,
    /// The permits for views of keys.
    pub(super) views: Arc<Semaphore>,
}

impl StoreKeys {
    pub(super) fn new(port: Typed<Store>) -> Self {
        Self { port, views: Semaphore::new(VIEWS).into() }
    }

    /// Returns a session's locks and ephemeral keys.
    pub(super) async fn holdings(
        &self,
        session: u64,
        read: Read,
    ) -> Result<(Vec<Vec<u8>>, Vec<Vec<u8>>), Refusal> {
        let limit = SessionView::SHOWN as u64 + 1;
        let (_, holdings) = self.port.look(&Query::Holdings { session, limit }, read).await?;
        let Answer::Holdings { locks, keys } = holdings else { return Err(Refusal::Internal) };
        Ok((locks, keys))
    }

    /// Waits until a key changes above `after`. With `is_version`, the caller has seen the key
    /// exist at that version.
    async fn wait_for_key(
        &self,
        key: Vec<u8>,
        (after, is_version): (Option<u64>, bool),
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        // Registered before the first query, so that no change is missed in between.
        let topic = Topic::Machine([b"k", key.as_slice()].concat());
        let waiter = self.port.wait(topic)?;
        let end = clock::monotonic() + wait;
        let query = Query::Get { key: key.clone() };
        let needs = |rights: Rights<'_>| rights.check(Space::Keys, &key, Right::Read);
        let (asked, mut read, mut unchecked) = (read.consistency, read, after);
        loop {
            let (seen, Answer::Value { mut item, changed }) =
                Box::pin(self.port.look(&query, read)).await?
            else {
                return Err(Refusal::Internal);
            };
            let at = (asked, seen.index);
            let is_news = |after| {
                let is_undone = changed < after && after < self.port.views().restored_at();
                let is_other = item.as_ref().map_or(0, |item| item.version) != after;
                changed > after || is_undone || is_version && is_other && after <= seen.index
            };
            if after.map_or(item.is_some(), is_news)
                || self.port.is_beyond(unchecked.take().unwrap_or(0), at).await
            {
                return Ok(seen.with(Watched { item, changed: true }));
            }
            // No budget counts the memory of a request that waits.
            let seen = seen.with(());
            let bytes = item.as_mut().map_or(0, |item| std::mem::take(&mut item.value).len());
            loop {
                let left = end.saturating_sub(clock::monotonic());
                let woken = self.port.stop().wait(left, waiter.woken());
                let Some(woken) = self.port.pause(at, needs, woken).await? else {
                    self.port.may_end_wait(after, end)?;
                    return Ok(seen.with(Watched { item, changed: false }));
                };
                // An entry that this server applies late may be older than the state that was seen.
                let index = woken.max(seen.index);
                read = Read { consistency: Consistency::Sequential, index, ..read };
                // A reserve member wakes all requests at each heartbeat, without an index.
                match item.as_ref().filter(|_| woken == 0 && bytes >= LONG_VALUE) {
                    Some(item) if Box::pin(self.is_still(item, read)).await => {}
                    _ => break,
                }
            }
        }
    }

    /// Returns whether a key is known to be as it was, without reading its value.
    async fn is_still(&self, item: &Item, read: Read) -> bool {
        matches!(self.port.look(&without_value(&item.key), read).await,
            Ok((_, Answer::Page { items, .. })) if items == [Listed::Key(item.clone())])
    }

    /// Returns a session's lock delay in milliseconds.
    pub(super) async fn lock_delay(&self, session: u64, read: Read) -> Result<u64, Refusal> {
        match self.port.look(&Query::LockDelay { session }, read).await {
            Ok((_, Answer::LockDelay(delay))) => Ok(delay),
            Ok(_) => Err(Refusal::Internal),
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the lock with which a session ends.
    pub(super) async fn own_lock(
        &self,
        session: u64,
        read: Read,
    ) -> Result<Option<Vec<u8>>, Refusal> {
        match self.port.look(&Query::OwnLock { session }, read).await {
            Ok((_, Answer::OwnLock(lock))) => Ok(lock),
            Ok(_) => Err(Refusal::Internal),
            Err(refusal) => Err(refusal),
        }
    }
}

/// Lets the watches of a command get `resync` instead of ending their session.
fn subscribe(command: &mut Command) {
    match command {
        &mut Command::Watch { ref target, values, limit } => {
            *command = Command::Subscribe { target: target.clone(), values, limit };
        }
        Command::Batch(commands) => commands.iter_mut().for_each(subscribe),
        Command::Guarded { command, .. } => subscribe(command),
        _ => {}
    }
}

/// Decodes a published event or a logged command.
pub(super) fn told<T: DeserializeOwned>(bytes: &[u8]) -> Option<Told<T>> {
    decode_operation(bytes).map(Told::Keys)
}

#[async_trait]
impl Keys for StoreKeys {
    async fn command(
        &self,
        mut command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal> {
        subscribe(&mut command);
        self.port.execute(command, caller, timeout).await
    }

    async fn view(&self, range: KeyRange, at: Option<u64>, read: Read) -> Option<Box<dyn KeyView>> {
        self.freeze(range, at.map(|it| self.port.index_of(it)), read).await
    }

    async fn lock(
        &self,
        request: LockRequest,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<LockOutput>, Refusal> {
        self.acquire_lock(request, caller, timeout).await
    }

    async fn lock_in_new_session(
        &self,
        request: (LockRequest, NewSession),
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Locked<LockOutput>>, Refusal> {
        self.open_and_acquire(request, caller, timeout).await
    }

    async fn query(&self, query: Query, read: Read) -> Result<Reply<Answer>, Refusal> {
        if let Query::LockState { .. } | Query::LockStates { .. } = &query {
            let (reply, found) = Box::pin(self.port.look(&query, read)).await?;
            return Ok(reply.with(found));
        }
        if let Query::Get { key } = &query
            && read.consistency != Consistency::Sequential
            && self.is_large_here(key)
        {
            let own = |version| self.port.peek(|store| store.value_of(key, version))?;
            return Box::pin(self.get_large(key, read, own)).await;
        }
        if let Query::Details { key, value: true } = &query
            && read.consistency != Consistency::Sequential
            && self.is_large_here(key)
        {
            return Box::pin(self.details_of_large(key, read)).await;
        }
        self.port.read(&query, read).await
    }

    async fn changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.follow(follow, wait, read, false).await
    }

    fn reply_bytes(&self, command: &Command) -> Option<u64> {
        self.port.peek_soon(|store| store.reply_bytes(command))
    }

    async fn further_changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.follow(follow, wait, read, true).await
    }

    async fn watch_lock(
        &self,
        lock: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<WatchedLock>, Refusal> {
        self.observe(lock, after.map(|it| self.port.index_of(it)), wait, read).await
    }

    async fn watch(
        &self,
        key: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.wait_for_key(key, (after.map(|it| self.port.index_of(it)), false), wait, read).await
    }

    async fn watch_version(
        &self,
        key: Vec<u8>,
        version: u64,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.wait_for_key(key, (Some(version), true), wait, read).await
    }

    async fn outage(&self) {
        self.port.views().outage().await;
    }
}
