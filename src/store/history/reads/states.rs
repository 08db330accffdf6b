//! Reads of past states.
//!
//! At an index, a key had the record that its next change has replaced, or else its current one.

use super::HistoryReader;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::keys::{folders, list};
use crate::values::resolver::ValueResolver;
use crate::{Answer, KeyRange, Query, Scan};
use copycat_engine::Index;
use copycat_protocol::access::{AccessError, Rights, Space, Visible};
use copycat_protocol::ranges::Span;
use copycat_protocol::store::history::Error;
use copycat_protocol::traffic::FolderSize;

/// A range of keys as it was at one index. It keeps all replaced records in memory, and
/// their values in the log for a while.
#[derive(Debug)]
pub struct RangeView {
    keys: RecordTree,
    values: ValueResolver,
}

impl RangeView {
    /// Returns a page, as for [`Query::Scan`]. Its range must lie within that of the view. It may
    /// read the log, so the caller makes an [attempt](copycat_engine::machine::values::attempt).
    ///
    /// # Errors
    /// Returns the right that the caller lacks.
    pub fn scan(&self, scan: Scan, rights: Rights<'_>) -> Result<Answer, AccessError> {
        let visible = rights.visible(Space::Keys, &scan.range)?;
        let (items, next) = list::page(&self.keys, &self.values, &list::bounded(scan), &visible);
        Ok(Answer::Page { items, next })
    }

    /// Returns the largest folders of a view of all keys, by the keys that the caller may read.
    #[must_use]
    pub fn largest(&self, limit: usize, rights: Rights<'_>) -> Vec<FolderSize> {
        let Ok(visible) = rights.visible(Space::Keys, &KeyRange::default()) else {
            return Vec::new();
        };
        folders::largest(self.keys.iter().filter(|record| visible.has(record.key())), limit)
    }
}

impl<'a> HistoryReader<'a> {
    /// See [`Store::view`](crate::Store::view).
    pub(crate) fn view(
        &self,
        range: &KeyRange,
        at: Index,
        latest: Index,
        rights: Rights<'_>,
    ) -> Result<RangeView, Error> {
        if at < latest && !self.history.is_replicated {
            return Err(Error::NotFinalized);
        }
        self.history.check(at, latest)?;
        let visible = rights.visible(Space::Keys, range).unwrap_or(Visible::ALL);
        if let Some(oldest) = self.history.horizons(rights).hides_state(range, at, &visible) {
            return Err(Error::Trimmed { oldest });
        }
        let mut keys = self.keys.records().clone();
        for change in self.history.log().next_changes(&range.span(), at) {
            match &change.before {
                Some(record) => keys.insert(record.clone()),
                None => keys.remove(change.key()),
            };
        }
        Ok(RangeView { keys, values: self.values.resolver().pinned() })
    }

    /// Returns the records that a span had at a readable index, in one of the two orders.
    pub(crate) fn records_at(
        &self,
        span: &Span,
        at: Index,
        descending: bool,
    ) -> impl Iterator<Item = &'a Record> + use<'a> {
        let changes = self.history.log().next_changes(span, at);
        let mut changes = list::directed(changes, descending).peekable();
        let mut current = list::directed(list::between(self.keys, span), descending).peekable();
        let keys = std::iter::from_fn(move || {
            let Some(changed) = changes.peek().map(|change| change.key()) else {
                return current.next().map(Some);
            };
            let is_first = |record: &&Record| {
                if descending { record.key() > changed } else { record.key() < changed }
            };
            current.next_if(is_first).map(Some).or_else(|| {
                current.next_if(|record| record.key() == changed);
                Some(changes.next()?.before.as_ref())
            })
        });
        keys.flatten()
    }

    /// Returns the record that a key had at a readable index.
    pub(crate) fn record_at(&self, key: &[u8], at: Index) -> Option<&'a Record> {
        let current = self.keys.get(key).filter(|record| record.version() <= at);
        current.or_else(|| self.history.log().next_change(key, at)?.before.as_ref())
    }

    /// Returns how many more visible keys were between two bounds at an index than at present.
    pub(crate) fn surplus_at(&self, span: &Span, at: Index, visible: &Visible<'_>) -> i64 {
        let counted = self
            .history
            .log()
            .created_or_removed(span, at)
            .filter(|[first, _]| visible.has(first.key()));
        counted
            .map(|[first, last]| {
                i64::from(first.before.is_some()) - i64::from(last.after.is_some())
            })
            .sum()
    }

    /// Answers a query at a readable index, or for an [old version](Self::old_version). Returns
    /// `None` unless it is a query of keys.
    pub(in crate::history) fn past(
        &self,
        query: Query,
        at: Index,
        visible: &Visible<'_>,
    ) -> Option<Answer> {
        let record = |key: &[u8]| self.old_version(key, at).or_else(|| self.record_at(key, at));
        Some(match query {
            Query::Get { key } => {
                let item = record(&key).map(|record| self.values.item(record));
                Answer::Value { changed: item.as_ref().map_or(at, |item| item.version), item }
            }
            Query::Meta { key } => {
                let record = record(&key);
                let changed_by = record.and_then(Record::author).map(String::from);
                Answer::Meta { item: record.map(|record| self.values.item(record)), changed_by }
            }
            Query::Details { key, value } => self.details(record(&key), value),
            Query::List(listing) => self.past(Query::Scan(list::scan_of(listing)), at, visible)?,
            Query::Scan(scan) => {
                let scan = list::bounded(scan);
                let open = |span: &Span| self.records_at(span, at, scan.descending);
                let (items, next) = list::page_of(open, self.values.resolver(), &scan, visible);
                Answer::Page { items, next }
            }
            Query::Count { range, from } => {
                let Span { first, behind } = range.span();
                let first = first.max(from.clone().unwrap_or_default());
                let Answer::Count { count, next } = self.keys.count_visible(&range, from, visible)
                else {
                    return None;
                };
                let counted = Span { first, behind: next.clone().or(behind) };
                let count = count.saturating_add_signed(self.surplus_at(&counted, at, visible));
                Answer::Count { count, next }
            }
            _ => return None,
        })
    }
}
