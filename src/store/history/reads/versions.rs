//! Lists of a key's versions, and the differences between two states.

use super::HistoryReader;
use crate::history::History;
use crate::history::archive::OldVersion;
use crate::history::entry::HistoryEntry;
use crate::history::horizons::{Horizons, NeededValues};
use crate::keys::list::{ITEMS, PAGE_BYTES};
use crate::keys::record::Record;
use crate::values::resolver::{Comparer, ValueResolver};
use crate::{ChangeKind, Item, KeyRange};
use copycat_engine::Index;
use copycat_protocol::access::Visible;
use copycat_protocol::format::Author;
use copycat_protocol::store::history::{Answer, Diff, Difference, Version, Versions};

/// The number of changed keys, within the compared indexes or after them, that end a page.
const EXAMINED: usize = 128 * 1024;

/// A touch makes no version, so the TTL that a version had is not known.
pub(in crate::history) fn item(record: &Record, values: Option<&ValueResolver>) -> Item {
    Item { ttl_ms: 0, ..record.item(values) }
}

fn size(item: &Item) -> u64 {
    (item.key.len() + item.value.len() + item.content_type.len()) as u64
}

/// Describes the put of a record, whose time is unknown.
fn put_of(record: &Record, values: Option<&ValueResolver>) -> Version {
    let item = item(record, values);
    let is_new = item.version == item.created_index;
    Version {
        index: item.version,
        time: None,
        kind: if is_new { ChangeKind::Created } else { ChangeKind::Replaced },
        author: record.author().map(String::from),
        size: record.value_len() as u64,
        item,
    }
}

/// A change from before the history's floor.
enum ArchivedChange<'a> {
    /// The put of a record, and the version before it.
    Put(&'a Record, Option<&'a OldVersion>),
    Removal(&'a OldVersion),
}

impl ArchivedChange<'_> {
    /// Returns the number of the change, or the least that it can have.
    fn number(&self) -> u64 {
        match self {
            Self::Put(_, None) => 0,
            Self::Put(_, Some(old)) => old.number + u64::from(old.kind != ChangeKind::Replaced),
            Self::Removal(old) => old.number,
        }
    }

    fn author(&self) -> Option<&str> {
        match self {
            Self::Put(record, _) => record.author(),
            Self::Removal(old) => old.remover.as_ref()?.name(),
        }
    }

    fn describe(&self, history: &History, values: Option<&ValueResolver>) -> Version {
        match *self {
            Self::Put(record, before) => {
                let replaced = before.filter(|old| old.index == record.version());
                let time = history.time_of_put(record).or(replaced.map(|old| old.wall_time));
                Version { time, ..put_of(record, values) }
            }
            Self::Removal(&OldVersion { ref record, index, kind, wall_time, .. }) => {
                let author = self.author().map(String::from);
                Version { index, time: Some(wall_time), kind, author, ..put_of(record, values) }
            }
        }
    }
}

impl HistoryReader<'_> {
    /// Returns the changes of a key that the archive has, and the put of its version at the floor.
    fn earlier_of(&self, key: &[u8], horizons: Horizons<'_>) -> Vec<ArchivedChange<'_>> {
        let mut all = Vec::new();
        let mut before = None;
        let floor = self.history.floor();
        for old in self.history.archive.of(key) {
            let put = ArchivedChange::Put(&old.record, before.replace(old));
            if old.index > horizons.of(key) {
                all.push(put);
                all.extend(
                    (old.kind != ChangeKind::Replaced).then_some(ArchivedChange::Removal(old)),
                );
            }
        }
        let at_floor = self.record_at(key, floor);
        let at_floor =
            at_floor.filter(|_| horizons.hides_key(key, floor, NeededValues::State).is_none());
        all.extend(at_floor.map(|record| ArchivedChange::Put(record, before)));
        all
    }

    /// Returns the archive's removals of keys that are still absent, in order.
    fn earlier_removals(
        &self,
        range: &KeyRange,
        visible: &Visible<'_>,
        horizons: Horizons<'_>,
    ) -> Vec<ArchivedChange<'_>> {
        let removals = self.history.archive.all().filter(|old| {
            let key = old.record.key();
            old.kind != ChangeKind::Replaced
                && range.contains(key)
                && visible.has(key)
                && !self.keys.contains_key(key)
                && old.index > horizons.of(key)
        });
        let mut all = Vec::from_iter(removals.map(ArchivedChange::Removal));
        all.sort_unstable_by_key(ArchivedChange::number);
        all
    }

    /// Lists changes. With an `author`, only those by a token or a person of that name count.
    pub(in crate::history) fn versions(
        &self,
        query: &Versions,
        author: Option<&str>,
        visible: &Visible<'_>,
        horizons: Horizons<'_>,
    ) -> Answer {
        let is_by_author = |stored: Option<&str>| {
            author.is_none_or(|name| stored.is_some_and(|it| Author::decode(it).is_called(name)))
        };
        let &Versions { ref range, cursor, limit, values, only_deleted } = query;
        let history = self.history;
        let values = values.then_some(self.values.resolver());
        let oldest = history.floor();
        let dropped = history.extent.dropped + history.recent.stubs().count;
        let end = cursor.and_then(|cursor| usize::try_from(cursor.saturating_sub(dropped)).ok());
        let end = end.unwrap_or(usize::MAX).min(history.log().len());
        let key = Some(&range.prefix).filter(|&key| *range == KeyRange::of_key(key.clone()));
        let span = range.span();
        let start = history.log().position_after(oldest);
        let positions = history.log().candidates(&span, start..end, true);
        let changes = positions.filter_map(|at| {
            let change = &history.log()[at];
            let is_gone = || change.after.is_none() && !self.keys.contains_key(change.key());
            let is_wanted = (!only_deleted || is_gone())
                && range.contains(change.key())
                && visible.has(change.key())
                && is_by_author(change.author())
                && !horizons.hides_change(at);
            is_wanted.then(|| {
                let time = history.time_of(change);
                let author = change.author().map(String::from);
                let HistoryEntry { index, kind, .. } = change;
                let put = put_of(change.record(), values);
                (
                    dropped + at as u64 + 1,
                    Version { index: *index, time: Some(time), kind: *kind, author, ..put },
                )
            })
        });
        let earlier = std::iter::once_with(|| match key {
            _ if only_deleted => self.earlier_removals(range, visible, horizons),
            Some(key) => self.earlier_of(key, horizons),
            None => Vec::new(),
        });
        let earlier = earlier.flatten().rev().filter(|change| {
            change.number() <= cursor.unwrap_or(u64::MAX) && is_by_author(change.author())
        });
        let mut versions = Vec::new();
        let mut bytes = 0;
        for (number, version) in
            changes.chain(earlier.map(|change| (change.number(), change.describe(history, values))))
        {
            if versions.len() as u64 >= limit.clamp(1, ITEMS) || bytes >= PAGE_BYTES {
                return Answer::Versions { versions, next: Some(number), oldest };
            }
            bytes += size(&version.item);
            versions.push(version);
        }
        Answer::Versions { versions, next: None, oldest }
    }

    /// Compares the states at two readable indexes.
    pub(in crate::history) fn diff(
        &self,
        query: &Diff,
        to: Index,
        visible: &Visible<'_>,
    ) -> Answer {
        let from = query.from;
        let limit = query.limit.clamp(1, ITEMS);
        let changes = self.history.log().next_changes(&query.range.span(), from.min(to));
        let mut differences = Vec::new();
        let mut bytes = 0;
        let mut count = 0;
        let mut comparer = Comparer::new(self.values.resolver(), u64::MAX);
        let values = query.values.then_some(self.values.resolver());
        for (examined, change) in changes.filter(|change| visible.has(change.key())).enumerate() {
            let is_within = change.index <= from.max(to);
            if is_within && (count >= limit || bytes + comparer.read >= PAGE_BYTES)
                || examined >= EXAMINED
            {
                return Answer::Diff { differences, next: Some(change.key().to_vec()) };
            }
            if !is_within {
                continue;
            }
            count += 1;
            let mut records = [change.before.as_ref(), self.record_at(change.key(), from.max(to))];
            if comparer.is_same(records) {
                continue;
            }
            if to < from {
                records.reverse();
            }
            let [from, to] = records.map(|record| record.map(|record| item(record, values)));
            bytes += from.iter().chain(&to).map(size).sum::<u64>();
            differences.push(Difference { from, to });
        }
        Answer::Diff { differences, next: None }
    }
}
