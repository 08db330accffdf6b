//! Waiting for a key to change.

use super::Keys;
use super::shared_read::{FoundKey, KeyRead, SharedRead};
use crate::clock;
use crate::engine::machine::Topic;
use crate::node::Call;
use crate::store::split_reads::without_value;
use crate::store::{Answer, Item, Listed, Query};
use copycat_protocol::access::{Right, Rights, Space};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use std::sync::Arc;
use std::time::Duration;

/// The size in bytes from which a value costs more than a second query.
const LONG_VALUE: usize = 4096;

/// Result of waiting for a key.
#[derive(Clone, Debug)]
pub struct Watched {
    /// The key, if it exists. It may lack its value if the wait timed out.
    pub found: Option<Arc<FoundKey>>,
    /// True if the awaited change happened, false if the wait timed out.
    pub changed: bool,
}

impl Keys {
    /// Waits until a key changes at an index above `after` or, without `after`, until it exists,
    /// but no longer than `wait`. `read` sets the consistency of the first read; its timeout
    /// applies to that read only.
    pub async fn watch(
        &self,
        key: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.wait_for_key(key, after.map(|it| self.node.index_of(it)), false, wait, read).await
    }

    /// Works like [`watch`](Self::watch) for a caller that has seen the key exist at this version.
    /// Any other state is a change, even if the same entry has caused it.
    pub async fn watch_version(
        &self,
        key: Vec<u8>,
        version: u64,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.wait_for_key(key, Some(version), true, wait, read).await
    }

    /// Waits until a key changes above `after`. With `is_version`, the caller has seen the key
    /// exist at that version.
    async fn wait_for_key(
        &self,
        key: Vec<u8>,
        after: Option<u64>,
        is_version: bool,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.node.interceptor.pass(Call::Wait { after, wait }).await?;
        // Registered before the first query, so that no change is missed in between.
        let topic = Topic::Machine([b"k", key.as_slice()].concat());
        let mut waiter = self.node.wait(topic)?;
        let end = clock::monotonic() + wait;
        let query = Query::Get { key: key.clone() };
        let needs = |rights: Rights<'_>| rights.check(Space::Keys, &key, Right::Read);
        let asked = read.consistency;
        let mut read = read;
        let mut unchecked = after;
        let mut shared: Option<Arc<SharedRead>> = None;
        loop {
            let KeyRead { seen, found, changed } = match self.shared_read(shared.as_deref(), read) {
                Some(of_another) => of_another,
                None => Box::pin(self.read_key(&query, read, shared.as_deref())).await?,
            };
            let seen_at = seen.index;
            let is_news = |after| {
                let is_undone = changed < after && after < self.node.views().restored_at();
                let is_other = found.as_ref().map_or(0, |found| found.item.version) != after;
                changed > after || is_undone || is_version && is_other && after <= seen.index
            };
            if after.map_or(found.is_some(), is_news)
                || self.node.is_beyond(unchecked.take().unwrap_or(0), asked, seen_at).await
            {
                self.node.audit_reads(|each| found.iter().for_each(|found| each(&found.item.key)));
                return Ok(seen.with(Watched { found, changed: true }));
            }
            // No budget counts the memory of a request that waits.
            drop(shared);
            let bytes = found.as_ref().map_or(0, |found| found.item.value.len());
            let found = found.map(|found| FoundKey::new(without_its_value(&found.item)));
            loop {
                let left = end.saturating_sub(clock::monotonic());
                let woken = self.node.stop().wait(left, waiter.woken());
                let Some(woken) = self.node.pause(asked, seen_at, needs, woken).await? else {
                    self.node.may_end_wait(after, end)?;
                    return Ok(seen.with(Watched { found, changed: false }));
                };
                // An entry that this server applies late may be older than the state that was seen.
                let index = woken.max(seen.index);
                read = Read { consistency: Consistency::Sequential, index, ..read };
                // A reserve member wakes all requests at each heartbeat, without an index.
                shared = waiter.take_shared_read().filter(|_| woken > 0);
                match found.as_ref().filter(|_| woken == 0 && bytes >= LONG_VALUE) {
                    Some(found) if Box::pin(self.is_still(&found.item, read)).await => {}
                    _ => break,
                }
            }
        }
    }

    /// Returns the read of another wait, if this caller could have got the same answer.
    fn shared_read(&self, shared: Option<&SharedRead>, read: Read) -> Option<KeyRead> {
        shared?.get(self.node.tokens(), self.node.admit_query(read.index).ok()?)
    }

    /// Reads a key, and offers the answer to the other waits.
    async fn read_key(
        &self,
        query: &Query,
        read: Read,
        shared: Option<&SharedRead>,
    ) -> Result<KeyRead, Refusal> {
        let (seen, Answer::Value { item, changed }) = self.node.ask_machine(query, read).await?
        else {
            return Err(Refusal::Internal);
        };
        let own = KeyRead { seen: seen.with(()), found: item.map(FoundKey::new), changed };
        if let Some(shared) = shared {
            shared.offer(self.node.tokens(), &own);
        }
        Ok(own)
    }

    /// Returns whether a key is known to be as it was, without reading its value.
    async fn is_still(&self, item: &Item, read: Read) -> bool {
        matches!(self.node.ask_machine(&without_value(&item.key), read).await,
            Ok((_, Answer::Page { items, .. })) if items == [Listed::Key(item.clone())])
    }
}

fn without_its_value(item: &Item) -> Item {
    let key = item.key.clone();
    let content_type = item.content_type.clone();
    Item { key, value: Vec::new(), content_type, ..*item }
}
