//! States from before the history, as far as the old versions of keys and the known removals
//! prove them. Where they leave a doubt about one key, there is no answer.

use super::HistoryReader;
use super::versions::item;
use crate::history::horizons::Horizons;
use crate::history::undo::{self, base};
use crate::keys::list::{ITEMS, PAGE_BYTES};
use crate::keys::record::Record;
use crate::values::resolver::Comparer;
use crate::{ChangeKind, KeyRange};
use copycat_engine::Index;
use copycat_protocol::access::{Rights, Visible};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::{Answer, Diff, Difference, Reversal, Scope, Step, Undo};
use std::collections::BTreeMap;

/// The maximum size of the keys and values of an undo in bytes, which is one transaction.
const REVERTED: u64 = 4 << 20;

/// The states of a range from an index on.
struct ArchivedStates<'a> {
    reader: &'a HistoryReader<'a>,
    range: &'a KeyRange,
    since: Index,
    /// `None` if some that matter are not known.
    removals: Option<RemovalIndexes<'a>>,
}

/// The indexes of each key's removals, in order.
type RemovalIndexes<'a> = BTreeMap<&'a [u8], Vec<Index>>;

/// The removals that must be known.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NeededRemovals {
    /// All, to show a whole state.
    All,
    /// Those that an undo of their index reverts.
    Deletes,
}

impl<'a> ArchivedStates<'a> {
    /// Returns the keys that have changed in order, if they are known.
    fn changed(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let is_one = *self.range == KeyRange::of_key(self.range.prefix.clone());
        let removed: Vec<&[u8]> = match &self.removals {
            Some(all) => all.keys().copied().collect(),
            None => vec![is_one.then_some(&self.range.prefix[..])?],
        };
        let mut removed = removed.into_iter().peekable();
        let put = self.reader.keys.stamped(&self.range.span(), 0, self.since + 1);
        let mut put = put.map(Record::key).peekable();
        Some(std::iter::from_fn(move || {
            let next = put.peek().into_iter().chain(removed.peek()).min().copied()?;
            put.next_if_eq(&next);
            removed.next_if_eq(&next);
            Some(next)
        }))
    }

    /// Returns the index of a key's last removal, or an upper bound.
    fn last_removal(&self, key: &[u8]) -> Index {
        match &self.removals {
            Some(all) => all.get(key).and_then(|indexes| indexes.last()).copied().unwrap_or(0),
            None => self.reader.keys.removals().last(key),
        }
    }

    /// Returns whether the version with which a record's key was created is still kept.
    fn has_creation(&self, record: &Record) -> bool {
        let created = record.meta().created_index;
        created >= self.reader.history.floor()
            || self.reader.old_version(record.key(), created).is_some()
    }

    /// Works like [`record`](Self::record), and takes a hidden value for one that is not known.
    fn shown(
        &self,
        key: &[u8],
        at: Index,
        horizons: Horizons<'_>,
    ) -> Result<Option<&'a Record>, ()> {
        let record = self.record(key, at)?;
        let horizon = horizons.of(key);
        let version = |record: Option<&Record>| record.map(Record::version);
        let is_hidden = at < horizon
            && record.is_some()
            && version(record) != version(self.record(key, horizon)?);
        if is_hidden { Err(()) } else { Ok(record) }
    }

    /// Returns the record of a key at an index, or `Err` if that is not known.
    fn record(&self, key: &[u8], at: Index) -> Result<Option<&'a Record>, ()> {
        let reader = self.reader;
        let floor = self.reader.history.floor();
        let later = reader.record_at(key, at.max(floor));
        if at >= floor || later.is_some_and(|record| record.version() <= at) {
            return Ok(later);
        }
        let archived = || reader.history.archive.of(key);
        if let Some(old) = archived().find(|old| (old.record.version()..old.index).contains(&at)) {
            return Ok(Some(&old.record));
        }
        // It was absent if the next version that was removed, or that is left, began later.
        let removals = self.removals.as_ref().ok_or(())?.get(key).into_iter().flatten();
        let next = match removals.copied().find(|&index| index > at && index <= floor) {
            Some(removal) => Some(&archived().find(|old| old.index == removal).ok_or(())?.record),
            None => later,
        };
        next.is_none_or(|record| record.meta().created_index > at).then_some(None).ok_or(())
    }
}

impl HistoryReader<'_> {
    /// Returns the version of a key that was put at an index before the history's floor.
    pub(super) fn old_version(&self, key: &[u8], index: Index) -> Option<&Record> {
        let floor = Some(self.history.floor()).filter(|&floor| index < floor)?;
        let archived = self.history.archive.of(key).map(|old| &old.record);
        archived.chain(self.record_at(key, floor)).find(|record| record.version() == index)
    }

    /// Returns the index at which such a version has ended, if it has.
    pub(super) fn end_of_old_version(&self, key: &[u8], index: Index) -> Option<Index> {
        let archived = self.history.archive.of(key).find(|old| old.record.version() == index);
        archived
            .map(|old| old.index)
            .or_else(|| Some(self.history.log().next_change(key, index)?.index))
    }

    /// Returns `None` if a restore or an erasure has come after the index, or no versions are kept.
    fn archived_states_since<'a>(
        &'a self,
        range: &'a KeyRange,
        since: Index,
        needed: NeededRemovals,
        level: u32,
    ) -> Option<ArchivedStates<'a>> {
        let history = self.history;
        let first =
            history.began.max(history.extent.erased).max(history.extent.erasing.unwrap_or(0));
        if since < first || !Feature::Imports.is_in(level) || history.archive_budget(level) == 0 {
            return None;
        }
        let missing = history.archive.gaps.within(&range.span());
        let missing = if needed == NeededRemovals::All { missing.removal } else { missing.delete };
        let removals = match history.stores_gaps && missing <= since {
            true => Some(self.recorded_removals(range, since)),
            false => self.remembered_removals(range, since),
        };
        Some(ArchivedStates { reader: self, range, since, removals })
    }

    /// Returns the removals after an index that the archive and the history have. It also lists the
    /// other keys with old versions, since they may have expired.
    fn recorded_removals(&self, range: &KeyRange, since: Index) -> RemovalIndexes<'_> {
        let history = self.history;
        let mut removals = RemovalIndexes::new();
        for old in history.archive.all() {
            if old.index > since && range.contains(old.record.key()) {
                let indexes = removals.entry(old.record.key()).or_default();
                indexes.extend((old.kind != ChangeKind::Replaced).then_some(old.index));
            }
        }
        let span = range.span();
        let positions = history.log().position_after(since)..history.log().len();
        for change in history.log().candidates(&span, positions, false).map(|at| &history.log()[at])
        {
            if change.after.is_none() && range.contains(change.key()) {
                removals.entry(change.key()).or_default().push(change.index);
            }
        }
        removals
    }

    /// Returns the removals after an index, if they are among the latest of all keys.
    fn remembered_removals(&self, range: &KeyRange, since: Index) -> Option<RemovalIndexes<'_>> {
        let mut removals = RemovalIndexes::new();
        for (key, index) in
            self.keys.removals().after_index(since)?.filter(|(key, _)| range.contains(key))
        {
            removals.entry(key).or_default().push(index);
        }
        Some(removals)
    }

    /// Compares two states, of which one is older than the history.
    pub(in crate::history) fn old_diff(
        &self,
        query: &Diff,
        to: Index,
        level: u32,
        visible: &Visible<'_>,
        horizons: Horizons<'_>,
    ) -> Option<Answer> {
        let past = self.archived_states_since(
            &query.range,
            query.from.min(to),
            NeededRemovals::All,
            level,
        )?;
        let mut comparer = Comparer::new(self.values.resolver(), u64::MAX);
        let values = query.values.then_some(self.values.resolver());
        let mut differences = Vec::new();
        let mut bytes = 0;
        for (count, key) in (0..).zip(past.changed()?.filter(|key| visible.has(key))) {
            if count >= query.limit.clamp(1, ITEMS) || bytes + comparer.read >= PAGE_BYTES {
                return Some(Answer::Diff { differences, next: Some(key.into()) });
            }
            let shown = |at| past.shown(key, at, horizons).ok();
            let records = [shown(query.from)?, shown(to)?];
            if !comparer.is_same(records) {
                // A diff reaches as far as the list of a key's versions does.
                let [older, newer] =
                    if query.from < to { records } else { [records[1], records[0]] };
                if older.is_none() && !newer.is_some_and(|record| past.has_creation(record)) {
                    return None;
                }
                bytes += records.iter().flatten().map(|record| record.bytes()).sum::<u64>();
                let [from, to] = records.map(|record| record.map(|record| item(record, values)));
                differences.push(Difference { from, to });
            }
        }
        Some(Answer::Diff { differences, next: None })
    }

    /// Plans an undo of one index, or to one, that is older than the history.
    pub(in crate::history) fn reversals(&self, undo: &Undo, level: u32) -> Option<Vec<Reversal>> {
        let base = Some(base(&undo.scope)).filter(|&index| index < self.history.floor())?;
        let needed = if matches!(undo.scope, Scope::Index(_)) {
            NeededRemovals::Deletes
        } else {
            NeededRemovals::All
        };
        let past = self.archived_states_since(&undo.range, base, needed, level)?;
        let mut comparer = Comparer::new(self.values.resolver(), u64::MAX);
        let mut all = Vec::new();
        let mut bytes = 0;
        let horizons = self.history.horizons(Rights::ALL);
        for key in past.changed()? {
            let old = past.shown(key, base, horizons).ok()?;
            let current = self.keys.get(key);
            let changed = current.map_or_else(|| past.last_removal(key), Record::version);
            let (expected, seen) = match undo.scope {
                Scope::Index(index) | Scope::Revive(index) => {
                    let after = past.shown(key, index, horizons).ok()?;
                    let mut ended = self.history.archive.of(key).filter(|old| old.index == index);
                    if after.map(Record::version) == old.map(Record::version)
                        || ended.any(|old| old.kind == ChangeKind::Expired)
                    {
                        continue;
                    }
                    (after, index)
                }
                Scope::To { unchanged_since, .. } => (current, unchanged_since.unwrap_or(changed)),
                Scope::Indexes(_) | Scope::Unchanged(_) => return None,
            };
            let version = expected.map_or(0, Record::version);
            let conflict = (changed > seen).then_some(changed);
            let step = undo::step([old, expected], level, &mut comparer).map(|(step, _)| step);
            let Some(step) = step.or(conflict.map(|_| Step::Skip)) else { continue };
            let restored = old.filter(|_| step == Step::Restore);
            bytes += key.len() as u64 + restored.map_or(0, Record::bytes);
            if bytes > REVERTED {
                return None;
            }
            let item = restored.map(|record| self.values.item(record));
            all.push(Reversal { key: key.into(), step, item, version, conflict });
        }
        Some(all)
    }
}
