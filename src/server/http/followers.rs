//! Requests that wait for a change in a range of keys.
//!
//! While there are any, one task reads the keys of all changes and wakes the requests that they
//! concern. So a write elsewhere costs one lookup per length of the awaited prefixes, however many
//! requests wait. A request also learns up to which index nothing has concerned it. It continues
//! from there, even if the window of changes has moved past the index at which it began to wait.
//!
//! Invariant: no key in the range of a registered follower has changed above its `since` and up to
//! `position`.

use crate::engine::Index;
use crate::engine::machine::Topic;
use crate::server::port::Typed;
use crate::server::waiters::{SLICE, Waiter};
use crate::store::{ANY_KEY, Answer, Changes, Follow, KeyRange, Query, Store};
use async_channel::{Receiver, Sender};
use copycat_http::{Consistency, Read, Refusal};
use copycat_runtime as runtime;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The timeout of the task's queries, and the time after which it notices that nobody waits.
const PATIENCE: Duration = Duration::from_secs(2);

/// The followers of one range, by their numbers.
type Group = HashMap<u64, Sender<Index>>;
/// Groups by the stem of their range, and by the range.
type Stems = HashMap<Vec<u8>, HashMap<KeyRange, Group>>;

/// Returns a prefix that all keys of a range have.
fn stem(range: &KeyRange) -> &[u8] {
    let end = range.end.as_deref().unwrap_or_default();
    let common = range.start.iter().zip(end).take_while(|(a, b)| a == b).count();
    if common > range.prefix.len() { &range.start[..common] } else { &range.prefix }
}

/// The registered followers. The limits of requests and of etcd watches bound their number.
#[derive(Default)]
struct Table {
    /// The index up to which the task has read; `None` while it does not run.
    position: Option<Index>,
    by_length: BTreeMap<usize, Stems>,
    last_id: u64,
}

impl Table {
    fn insert(&mut self, range: &KeyRange, id: u64, sender: Sender<Index>) {
        let stem = stem(range);
        let ranges = self.by_length.entry(stem.len()).or_default().entry(stem.to_vec());
        ranges.or_default().entry(range.clone()).or_default().insert(id, sender);
    }

    /// Removes the groups whose range has one of these changes. Returns each with an index up to
    /// which nothing has concerned it.
    ///
    /// There may be thousands of changes, of lengths, and of ranges with one stem. So no stem and
    /// no range is looked at twice, and each length costs the fewer of its stems and the changes.
    fn take(&mut self, changes: &mut [(&[u8], Index)]) -> Vec<(Group, Index)> {
        changes.sort_unstable();
        let mut due = Vec::new();
        let mut look = |stem: &[u8], ranges: &mut HashMap<KeyRange, Group>| {
            let rest = &changes[changes.partition_point(|&(key, _)| key < stem)..];
            let own = &rest[..rest.partition_point(|(key, _)| key.starts_with(stem))];
            let Some(quiet) = own.iter().map(|(_, index)| index - 1).min() else { return };
            let changed = ranges.extract_if(|range, _| {
                let first = (&range.prefix).max(&range.start).as_slice();
                let next = own.get(own.partition_point(|&(key, _)| key < first));
                next.is_some_and(|(key, _)| range.contains(key))
            });
            due.extend(changed.map(|(_, group)| (group, quiet)));
        };
        let longest = changes.iter().map(|(key, _)| key.len()).max().unwrap_or(0);
        for (&length, stems) in self.by_length.range_mut(..=longest) {
            if stems.len() <= changes.len() {
                stems.iter_mut().for_each(|(stem, ranges)| look(stem, ranges));
                continue;
            }
            let mut touched: Vec<_> = changes.iter().filter_map(|it| it.0.get(..length)).collect();
            touched.dedup();
            for stem in touched {
                stems.get_mut(stem).into_iter().for_each(|ranges| look(stem, ranges));
            }
        }
        due
    }

    /// Removes a follower, and the maps that are left empty. Returns `position` if it was there.
    fn remove(&mut self, range: &KeyRange, id: u64) -> Option<Index> {
        let stem = stem(range);
        let stems = self.by_length.get_mut(&stem.len())?;
        let ranges = stems.get_mut(stem)?;
        let removed = ranges.get_mut(range).and_then(|group| group.remove(&id));
        if ranges.get(range).is_some_and(Group::is_empty) {
            ranges.remove(range);
        }
        if ranges.is_empty() {
            stems.remove(stem);
        }
        if stems.is_empty() {
            self.by_length.remove(&stem.len());
        }
        removed.and(self.position)
    }
}

/// All followers of a server. Clones share them.
#[derive(Clone)]
pub(crate) struct Followers {
    /// The port of the task, which reads all keys on behalf of the server itself.
    port: Typed<Store>,
    table: Arc<Mutex<Table>>,
}

impl Followers {
    pub(crate) fn new(port: Typed<Store>) -> Self {
        Self { port, table: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a follower that has read the state at the index `seen`.
    ///
    /// # Errors
    /// Returns an error if the server has too many waiters.
    pub(crate) fn register(&self, range: KeyRange, seen: Index) -> Result<Follower<'_>, Refusal> {
        let mut table = self.lock();
        if table.position.is_none() {
            let waiter = self.port.wait(Topic::Machine(ANY_KEY.to_vec()))?;
            runtime::spawn(self.clone().run(waiter, seen));
        }
        let since = *table.position.get_or_insert(seen);
        table.last_id += 1;
        // A follower is woken once.
        let (id, (sender, woken)) = (table.last_id, async_channel::bounded(1));
        table.insert(&range, id, sender);
        Ok(Follower { followers: self, range, id, since, woken })
    }

    /// Reads changes until nobody waits, or a query fails.
    async fn run(self, waiter: Waiter, mut position: Index) {
        loop {
            let (range, after) = (KeyRange::default(), Some(position));
            let query = Query::Changes(Follow { range, after, limit: u64::MAX, values: false });
            let read =
                Read { consistency: Consistency::Sequential, index: position, timeout: PATIENCE };
            let port = Typed::<Store>::new(self.port.own().await);
            let Ok((seen, Answer::Changes(Changes::Page { changes, through }))) =
                port.look(&query, read).await
            else {
                break;
            };
            position = through.unwrap_or(seen.index).max(position);
            let mut changes: Vec<_> = changes.iter().map(|it| (&it.key[..], it.index)).collect();
            let due = {
                let mut table = self.lock();
                if table.by_length.is_empty() {
                    table.position = None;
                    return;
                }
                table.position = Some(position);
                table.take(&mut changes)
            };
            wake(due).await;
            match through {
                Some(_) => runtime::yield_now().await,
                None => drop(runtime::timeout(PATIENCE, waiter.woken()).await),
            }
        }
        // Each follower finds out by its own query whether it can go on.
        let all = {
            let mut table = self.lock();
            table.position = None;
            std::mem::take(&mut table.by_length)
        };
        let groups = all.into_values().flat_map(Stems::into_values).flat_map(HashMap::into_values);
        let due = groups.map(|group| (group, position)).collect();
        wake(due).await;
    }
}

/// Wakes groups, each with the index up to which nothing has concerned it.
async fn wake(due: Vec<(Group, Index)>) {
    let mut count = 0_usize;
    for (group, quiet) in due {
        for sender in group.into_values() {
            // The client may have left.
            let _ = sender.try_send(quiet);
            count += 1;
            if count.is_multiple_of(SLICE) {
                runtime::yield_now().await;
            }
        }
    }
}

/// A registered follower, until it is dropped.
pub(crate) struct Follower<'a> {
    followers: &'a Followers,
    range: KeyRange,
    id: u64,
    /// Only changes above this index wake the follower.
    pub(crate) since: Index,
    woken: Receiver<Index>,
}

impl Follower<'_> {
    /// Returns a function that tells up to which index the range has not changed after `since`,
    /// until the follower is woken or dropped.
    #[cfg(feature = "etcd")]
    pub(crate) fn cursor(&self) -> impl Fn() -> Option<Index> + use<> {
        let (followers, range, id) = (self.followers.clone(), self.range.clone(), self.id);
        move || {
            let (table, stem) = (followers.lock(), stem(&range));
            table.by_length.get(&stem.len())?.get(stem)?.get(&range)?.get(&id).and(table.position)
        }
    }

    /// Works like [`wait`](Self::wait) without a time limit.
    pub(crate) async fn woken(self) -> Index {
        self.woken.recv().await.unwrap_or(self.since)
    }

    /// Waits until the range may have changed, but at most for `time`. Returns an index up to which
    /// it has not changed after `since`.
    pub(crate) async fn wait(self, time: Duration) -> Index {
        if let Ok(woken) = runtime::timeout(time, self.woken.recv()).await {
            return woken.unwrap_or(self.since);
        }
        let position = self.followers.lock().remove(&self.range, self.id);
        match position {
            Some(position) => position,
            // The task is about to wake this follower.
            None => self.woken().await,
        }
    }
}

impl Drop for Follower<'_> {
    fn drop(&mut self) {
        self.followers.lock().remove(&self.range, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn name() -> impl Strategy<Value = Vec<u8>> {
        vec(0..3_u8, 0..3)
    }

    proptest! {
        #[test]
        fn exactly_the_changed_ranges_are_taken_and_miss_no_change(
            bounds in vec((name(), name(), proptest::option::of(name())), 20),
            keys in vec(name(), 0..8),
        ) {
            let mut changes: Vec<_> = keys.iter().map(Vec::as_slice).zip(1..).collect();
            let (mut table, mut firsts) = (Table::default(), HashMap::new());
            for ((prefix, start, end), id) in bounds.into_iter().zip(0..) {
                let range = KeyRange { prefix, start, end };
                firsts.extend(changes.iter().find(|it| range.contains(it.0)).map(|it| (id, it.1)));
                table.insert(&range, id, async_channel::bounded(1).0);
            }
            for (group, quiet) in table.take(&mut changes) {
                prop_assert!(group.keys().all(|id| firsts.remove(id) > Some(quiet)));
            }
            prop_assert!(firsts.is_empty());
        }
    }
}
