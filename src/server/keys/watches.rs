//! Waiting for a key to change.

use super::Keys;
use crate::clock;
use crate::engine::machine::Topic;
use crate::node::Call;
use crate::store::split_reads::without_value;
use crate::store::{Answer, Item, Listed, Query};
use copycat_protocol::access::{Right, Rights, Space};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use std::time::Duration;

/// The size in bytes from which a value costs more than a second query.
const LONG_VALUE: usize = 4096;

/// Result of waiting for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key, if it exists. It may lack its value if the wait timed out.
    pub item: Option<Item>,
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
        let waiter = self.node.wait(topic)?;
        let end = clock::monotonic() + wait;
        let query = Query::Get { key: key.clone() };
        let needs = |rights: Rights<'_>| rights.check(Space::Keys, &key, Right::Read);
        let asked = read.consistency;
        let mut read = read;
        let mut unchecked = after;
        loop {
            let (seen, Answer::Value { mut item, changed }) =
                Box::pin(self.node.ask_machine(&query, read)).await?
            else {
                return Err(Refusal::Internal);
            };
            let seen_at = seen.index;
            let is_news = |after| {
                let is_undone = changed < after && after < self.node.views().restored_at();
                let is_other = item.as_ref().map_or(0, |item| item.version) != after;
                changed > after || is_undone || is_version && is_other && after <= seen.index
            };
            if after.map_or(item.is_some(), is_news)
                || self.node.is_beyond(unchecked.take().unwrap_or(0), asked, seen_at).await
            {
                self.node.audit_reads(|each| item.iter().for_each(|item| each(&item.key)));
                return Ok(seen.with(Watched { item, changed: true }));
            }
            // No budget counts the memory of a request that waits.
            let seen = seen.with(());
            let bytes = item.as_mut().map_or(0, |item| std::mem::take(&mut item.value).len());
            loop {
                let left = end.saturating_sub(clock::monotonic());
                let woken = self.node.stop().wait(left, waiter.woken());
                let Some(woken) = self.node.pause(asked, seen_at, needs, woken).await? else {
                    self.node.may_end_wait(after, end)?;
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
        matches!(self.node.ask_machine(&without_value(&item.key), read).await,
            Ok((_, Answer::Page { items, .. })) if items == [Listed::Key(item.clone())])
    }
}
