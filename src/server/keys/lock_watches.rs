//! Reading locks, and waiting for a lock to change hands.

use super::Keys;
use crate::clock;
use crate::engine::machine::Topic;
use crate::node::Call;
use crate::requests::Reply as Seen;
use crate::store::{Answer, Query};
use copycat_protocol::access::{Right, Rights, Space};
use copycat_protocol::locks::LockState;
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use std::time::Duration;

/// Result of waiting for a lock to change hands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedLock {
    /// The lock, if a session holds it or waits for it.
    pub lock: Option<LockState>,
    /// The index of the last change of its holders or their values.
    pub version: u64,
    /// True if the awaited change happened, false if the wait timed out.
    pub changed: bool,
}

impl Keys {
    /// Waits until a lock gets or loses a holder, or a holder changes its value, at an index above
    /// `after`. Without `after`, waits until a session holds the lock. `wait` and `read` are those
    /// of [`watch`](Self::watch).
    pub async fn watch_lock(
        &self,
        lock: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<WatchedLock>, Refusal> {
        let after = after.map(|it| self.node.index_of(it));
        self.node.interceptor.pass(Call::Wait { after, wait }).await?;
        // Registered before the first query, so that no change is missed in between.
        let waiter = self.node.wait(Topic::Machine([b"l", lock.as_slice()].concat()))?;
        let end = clock::monotonic() + wait;
        // All observers ask at each change, so only the last answer contains the whole queue.
        let brief = Query::LockState { lock: lock.clone(), most: 1 };
        let whole = Query::LockState { lock: lock.clone(), most: u64::MAX };
        let needs = |rights: Rights<'_>| rights.check(Space::Locks, &lock, Right::Read);
        let asked = read.consistency;
        let mut read = read;
        let mut unchecked = after;
        loop {
            let (seen, answer) = self.node.ask_machine(&brief, read).await?;
            let Answer::LockState { mut lock, changed: version } = answer else {
                return Err(Refusal::Internal);
            };
            // No budget counts the memory of a request that waits.
            let seen = seen.with(());
            lock.iter_mut().flat_map(|it| &mut it.holders).for_each(|holder| holder.value = None);
            let is_held = lock.as_ref().is_some_and(|lock| !lock.holders.is_empty());
            let seen_at = seen.index;
            let changed = after.map_or(is_held, |after| version > after)
                || self.node.is_beyond(unchecked.take().unwrap_or(0), asked, seen_at).await;
            let left = end.saturating_sub(clock::monotonic());
            let woken = self.node.stop().wait(left, waiter.woken());
            if !changed && let Some(index) = self.node.pause(asked, seen_at, needs, woken).await? {
                // An entry that this server applies late may be older than the state that was seen.
                let index = index.max(seen.index);
                read = Read { consistency: Consistency::Sequential, index, ..read };
                continue;
            }
            if !changed {
                self.node.may_end_wait(after, end)?;
            }
            if lock.is_none() || after.is_some() && !changed {
                return Ok(seen.with(WatchedLock { lock, version, changed }));
            }
            let own = Read { consistency: Consistency::Sequential, index: seen.index, ..read };
            let (last, answer) = self.node.ask_machine(&whole, own).await?;
            let Answer::LockState { lock, changed: version } = answer else {
                return Err(Refusal::Internal);
            };
            let last = Seen { consistency: seen.consistency, ..last };
            return Ok(last.with(WatchedLock { lock, version, changed }));
        }
    }
}
