//! The change feed, as one caller of the etcd API may use it.

use super::Caller;
use async_channel::Receiver;
use copycat_protocol::access::{Right, Rights};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::etcd::{Found, Keys, Notice};
use copycat_protocol::{Consistency, Index, Read, Refusal};
use copycat_runtime as runtime;
use copycat_server::changes;
use copycat_server::node::Typed;
use copycat_store::{self as store, Changes, Follow, Store, Window};
use futures_lite::future::or;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The timeout of the query that prepares a wait.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size in bytes from which the events of one revision are gathered on another thread.
const LARGE: u64 = 4 << 20;

pub(crate) struct Subscriber {
    inner: changes::Subscriber,
    node: Typed<Store>,
    /// A channel that closes when roles or tokens change.
    rights: Mutex<Receiver<()>>,
}

impl Subscriber {
    pub(super) fn new(node: Typed<Store>) -> Self {
        Self { inner: node.changes().subscribe(), rights: node.next_table().into(), node }
    }

    fn rights(&self) -> MutexGuard<'_, Receiver<()>> {
        self.rights.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a subscription with a new id. The notices after the next one cover it.
    pub(crate) fn follow(&self, id: u64, keys: &Keys) {
        self.inner.follow(id, keys.range().span());
    }

    /// Ends a subscription.
    pub(crate) fn unfollow(&self, id: u64) {
        self.inner.unfollow(id);
    }

    /// Waits until there may be news.
    pub(crate) async fn woken(&self) {
        let rights = self.rights().clone();
        or(self.inner.woken(), async { _ = rights.recv().await }).await;
    }

    /// Takes the news, and tells whether the caller's rights may have changed.
    pub(crate) fn notice(&self) -> (Notice, bool) {
        let notice = self.inner.notice();
        let mut rights = self.rights();
        let has_new_rights = rights.is_closed();
        if has_new_rights {
            *rights = self.node.next_table();
        }
        (notice, has_new_rights)
    }

    /// Reads about `bytes` of the events after one index, up to another that a notice has reached.
    /// Returns `None` if they have left the feed, or the caller may lack the right.
    pub(crate) async fn events(
        &self,
        keys: &Keys,
        prev_kv: bool,
        after: Index,
        through: Index,
        bytes: u64,
    ) -> Option<Found> {
        let range = keys.range();
        self.node.with_own_rights(|rights| rights.check_range(&range, Right::Read)).ok()?;
        let span = range.span();
        let read = move |window: &Window, max_memory| {
            window.events(&span, prev_kv, after, through, bytes, max_memory)
        };
        let small = |window: &Window, _| read(window, LARGE).map_err(|_| Box::new(window.clone()));
        match self.node.changes().read(after, small)? {
            Ok(found) => {
                self.node.audit_etcd_events(keys, &found);
                Some(found)
            }
            Err(window) => {
                let node = self.node.clone();
                let keys = keys.clone();
                let audit = move |found: &Found| node.audit_etcd_events(&keys, found);
                runtime::compute(move || read(&window, u64::MAX).inspect(audit)).await.ok()
            }
        }
    }
}

impl Caller {
    /// Waits until a key in a range may have changed after an index, but at most for `wait`.
    /// Returns an index up to which none has. It fails if the server stops, or the caller loses its
    /// token.
    pub(crate) async fn changed(
        &self,
        range: KeyRange,
        after: Index,
        wait: Duration,
    ) -> Result<Index, Refusal> {
        let subscriber = self.node.changes().subscribe();
        let index = subscriber.follow(0, range.span());
        if index > after {
            // Nothing would wake this wait for the changes in between.
            let follow =
                Follow { range: range.clone(), after: Some(after), limit: 1, values: false };
            let read = Read { consistency: Consistency::Sequential, index, timeout: QUERY_TIMEOUT };
            match Box::pin(self.node.read(&store::Query::Changes(follow), read)).await?.output {
                store::Answer::Changes(Changes::Page { changes, through: None })
                    if changes.is_empty() => {}
                _ => return Ok(after),
            }
        }
        let needs = |rights: Rights<'_>| rights.check_range(&range, Right::Read);
        let woken = runtime::timeout(wait, subscriber.woken());
        let _ = self.node.pause(Consistency::Sequential, after, needs, woken).await?;
        Ok(subscriber.notice().quiet().max(after))
    }
}
