//! The changes of all keys, taken from the differences between the states after committed entries,
//! and each server's window of changes against them.

use copycat_engine::Index;
use copycat_engine::machine::{Executor, StateMachine};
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
}

impl History {
    /// Records the changes of the entry that was applied last.
    pub(crate) fn record(&mut self, reference: &Executor<Store>) {
        let (range, limit, max_bytes) = (KeyRange::default(), u64::MAX, u64::MAX);
        let scan = Scan {
            range,
            from: None,
            descending: false,
            limit,
            max_bytes,
            separator: None,
            values: true,
        };
        let Answer::Page { items, .. } = reference.machine().query(Query::Scan(scan)) else {
            panic!("no page")
        };
        let (index, first) = (reference.applied(), self.changes.len());
        let mut gone = std::mem::take(&mut self.keys);
        for item in items {
            let Listed::Key(item) = item else { continue };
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
    }

    fn between(&self, after: Index, through: Index) -> &[KeyChange] {
        let at = |index| self.changes.partition_point(|change| change.index <= index);
        &self.changes[at(after)..at(through.max(after))]
    }

    /// Asks a server for some changes, and checks its answer. `snapshot` is the index of its latest
    /// snapshot.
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
                let size = |c: &KeyChange| 300 + c.value.as_ref().map_or(0, |v| v.0.len() as u64);
                let bytes: u64 = self.between(oldest - 1, applied).iter().map(size).sum();
                if oldest <= after || oldest > snapshot && bytes <= WINDOW {
                    return Err(format!("TRIMMED EARLY: to {oldest} at {applied}, {bytes} bytes"));
                }
            }
            other => return Err(format!("MALFORMED: {other:?}")),
        }
        Ok(())
    }
}
