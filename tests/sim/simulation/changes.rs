//! The changes of all keys, taken from the differences between the states after committed entries,
//! and each server's changes and past states against them.

use crate::lab::{ask_history, scan_all};
use copycat_engine::Index;
use copycat_engine::machine::decode_operation;
use copycat_engine::machine::{Executor, StateMachine};
use copycat_protocol::store::history as past;
use copycat_store::Command;
use copycat_store::{
    Answer, ChangeKind, Changes, Follow, Item, KeyChange, KeyRange, Listed, Query, Scan, Store,
};
use copycat_testkit::Rng;
use std::collections::BTreeMap;

/// The size of a server's window in bytes: some thirty changes.
pub(crate) const WINDOW: u64 = 8192;

#[derive(Debug, Default)]
pub(crate) struct History {
    keys: BTreeMap<Vec<u8>, Item>,
    /// Ordered by index and key. No entry of the workload changes a key twice.
    changes: Vec<KeyChange>,
    /// Each key from each of its changes on.
    versions: BTreeMap<Vec<u8>, BTreeMap<Index, Option<Item>>>,
    /// The oldest readable index after each entry, once the history is replicated.
    floors: BTreeMap<Index, Index>,
    /// The last index at which the history began, or was cleared for a full disk.
    emptied: Index,
    /// The indexes at which a key got another TTL without a new version.
    touches: Vec<Index>,
}

/// Leaves out the TTL, which a touch changes without a new version.
fn timeless(item: Item) -> Item {
    Item { ttl_ms: 0, ..item }
}

impl History {
    /// Records the changes of the entry that was applied last, which had this data.
    pub(crate) fn record(&mut self, reference: &Executor<Store>, data: &[u8]) {
        let Answer::Page { items, .. } = reference.machine().query(Query::Scan(scan_all())) else {
            panic!("no page")
        };
        let (index, first) = (reference.applied(), self.changes.len());
        let mut gone = std::mem::take(&mut self.keys);
        for item in items {
            let Listed::Key(item) = item else { continue };
            if item.version < index
                && gone.get(&item.key).is_some_and(|it| it.ttl_ms != item.ttl_ms)
            {
                self.touches.push(index);
            }
            let (key, kind) = match gone.remove_entry(&item.key) {
                Some((key, _)) => (key, ChangeKind::Replaced),
                None => (item.key.clone(), ChangeKind::Created),
            };
            if item.version == index {
                let value = Some((item.value.clone().into(), item.content_type.clone()));
                self.changes.push(KeyChange {
                    index,
                    kind,
                    key: key.clone(),
                    version: index,
                    value,
                });
            }
            self.keys.insert(key, item);
        }
        for (key, Item { version, ttl_ms, .. }) in gone {
            // The workload deletes no key that has a TTL.
            let kind = if ttl_ms > 0 { ChangeKind::Expired } else { ChangeKind::Deleted };
            self.changes.push(KeyChange { index, kind, key, version, value: None });
        }
        self.changes[first..].sort_by(|a, b| a.key.cmp(&b.key));
        for KeyChange { key, .. } in &self.changes[first..] {
            let item = self.keys.get(key).cloned().map(timeless);
            self.versions.entry(key.clone()).or_default().insert(index, item);
        }
        if let Ok(past::Answer::Summary(summary)) = ask_history(reference, past::Query::Summary) {
            let clear = Command::History(past::Command::Clear);
            if self.floors.is_empty() || decode_operation(data) == Some(clear) {
                self.emptied = index;
            }
            self.floors.insert(index, summary.oldest);
        }
    }

    fn item(&self, key: &[u8], at: Index) -> Option<&Item> {
        self.versions.get(key)?.range(..=at).next_back()?.1.as_ref()
    }

    /// Checks a server's answer to a get, a count or a scan at an index.
    fn check_past(
        &self,
        state: &Executor<Store>,
        (at, range): (Index, KeyRange),
        rng: &mut Rng,
    ) -> Result<(), String> {
        let Some(&oldest) = self.floors.get(&state.applied()) else { return Ok(()) };
        let at =
            if rng.chance(1, 4) { at } else { oldest + rng.below(state.applied() + 1 - oldest) };
        let keys: Vec<_> = self.versions.keys().filter(|key| range.contains(key)).collect();
        let items = keys.iter().filter_map(|key| self.item(key, at));
        let (query, due) = match rng.below(4) {
            0 if !keys.is_empty() => {
                let key = keys[rng.below(keys.len() as u64) as usize].clone();
                let item = self.item(&key, at).cloned();
                let changed = item.as_ref().map_or(at, |item| item.version);
                (Query::Get { key }, Answer::Value { item, changed })
            }
            1 => {
                let count = items.count() as u64;
                (Query::Count { range, from: None }, Answer::Count { count, next: None })
            }
            kind => {
                let (descending, limit) = (kind == 2, rng.range(1, 12));
                let all: Vec<_> = if descending { items.rev().collect() } else { items.collect() };
                let next = all.get(limit as usize).map(|item| item.key.clone());
                let items = all.into_iter().take(limit as usize).cloned().map(Listed::Key);
                let scan = Scan { range, descending, limit, ..scan_all() };
                (Query::Scan(scan), Answer::Page { items: items.collect(), next })
            }
        };
        let mut answer = ask_history(state, past::Query::Past(at, query.into()));
        let found =
            if let Ok(past::Answer::Past(it)) = &mut answer { Some(&mut **it) } else { None };
        match found {
            Some(Answer::Value { item, .. }) => *item = item.take().map(timeless),
            Some(Answer::Page { items, .. }) => {
                for listed in items {
                    if let Listed::Key(item) = listed {
                        item.ttl_ms = 0;
                    }
                }
            }
            _ => {}
        }
        // Before the floor, only an old version may be read, and only at its own index.
        let is_version = matches!(&due, Answer::Value { item: Some(it), .. } if it.version == at);
        let is_readable = at >= oldest || is_version && answer.is_ok();
        let due = is_readable.then_some(past::Answer::Past(due.into()));
        let due = due.ok_or(past::Error::Trimmed { oldest });
        if answer != due {
            return Err(format!("WRONG PAST: at {at}: {answer:?}, not {due:?}"));
        }
        Ok(())
    }

    fn between(&self, after: Index, through: Index) -> &[KeyChange] {
        let at = |index| self.changes.partition_point(|change| change.index <= index);
        &self.changes[at(after)..at(through.max(after))]
    }

    /// Asks a server for some changes and a past state, and checks its answers. `snapshot` is the
    /// index of its latest snapshot.
    pub(crate) fn check(
        &self,
        state: &Executor<Store>,
        snapshot: Index,
        rng: &mut Rng,
    ) -> Result<(), String> {
        let applied = state.applied();
        let after = applied.saturating_sub(rng.below(80));
        let prefix = ["", "", "key-", "queue-"][rng.below(4) as usize].as_bytes();
        let (range, limit) = (KeyRange::of_prefix(prefix.into()), rng.range(1, 8));
        let follow = Follow { range, after: Some(after), limit, values: true };
        match state.machine().query(Query::Changes(follow)) {
            Answer::Changes(Changes::Page { mut changes, through }) => {
                let advances = changes.is_sorted_by_key(|change| change.index)
                    && through.is_none_or(|through| (after + 1..=applied).contains(&through));
                changes.sort_by(|a, b| (a.index, &a.key).cmp(&(b.index, &b.key)));
                let all = self.between(after, through.unwrap_or(applied));
                if !advances || !all.iter().filter(|c| c.key.starts_with(prefix)).eq(&changes) {
                    return Err(format!("WRONG CHANGES: after {after}: {changes:?}, of {all:?}"));
                }
            }
            Answer::Changes(Changes::Trimmed { oldest }) => {
                let size = |change: &KeyChange| {
                    let both = [0, 1].map(|back| self.item(&change.key, change.index - back));
                    300 + both.iter().flatten().map(|item| item.value.len() as u64).sum::<u64>()
                };
                let begun =
                    if self.floors.contains_key(&applied) { self.emptied } else { snapshot };
                let bytes: u64 = self.between(oldest - 1, applied).iter().map(size).sum();
                let touches = self.touches.iter().filter(|at| (oldest..=applied).contains(at));
                let bytes = bytes + 300 * touches.count() as u64;
                if oldest <= after || oldest > begun && bytes <= WINDOW {
                    return Err(format!("TRIMMED EARLY: to {oldest} at {applied}, {bytes} bytes"));
                }
            }
            other => return Err(format!("MALFORMED: {other:?}")),
        }
        self.check_past(state, (after, KeyRange::of_prefix(prefix.into())), rng)
    }
}
