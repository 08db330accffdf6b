//! Reads of past states.
//!
//! The state at an index consists of the current records up to that version, and of the records up
//! to that version which later changes have replaced. No key is among both.

use crate::keys::list;
use crate::{Answer, KeyRange, Keys, Query, Record, Scan, Store};
use copycat_engine::Index;
use copycat_extension::history::Error;
use copycat_protocol::access::{AccessError, Rights, Space, Visible};
use copycat_protocol::ranges::Span;

/// A range of keys as it was at one index. It stays readable whatever the store does later, and
/// keeps all replaced records in memory for that long.
#[derive(Debug)]
pub struct RangeView {
    keys: Keys,
    at: Index,
    /// Sorted by key.
    replaced: Vec<Record>,
}

impl RangeView {
    /// Returns the records between two bounds in one of the two orders.
    pub(crate) fn records(
        &self,
        span: &Span,
        descending: bool,
    ) -> impl Iterator<Item = &Record> + use<'_> {
        let rest = &self.replaced[self.replaced.partition_point(|it| *it.key() < *span.first)..];
        let replaced = &rest[..rest.partition_point(|it| span.contains(it.key()))];
        let mut replaced = list::directed(replaced.iter(), descending).peekable();
        let current = list::directed(list::between(&self.keys, span), descending);
        let mut current = current.filter(|it| it.version() <= self.at).peekable();
        std::iter::from_fn(move || match (replaced.peek(), current.peek()) {
            (Some(old), Some(kept)) if (old.key() < kept.key()) != descending => replaced.next(),
            (_, Some(_)) => current.next(),
            (_, None) => replaced.next(),
        })
    }

    /// Returns a page, as for [`Query::Scan`]. Its range must lie within that of the view.
    ///
    /// # Errors
    /// Returns the right that the caller lacks.
    pub fn scan(&self, scan: Scan, rights: Rights<'_>) -> Result<Answer, AccessError> {
        let visible = rights.visible(Space::Keys, &scan.range)?;
        Ok(self.page(&list::bounded(scan), &visible))
    }

    fn page(&self, scan: &Scan, visible: &Visible<'_>) -> Answer {
        let (items, next) =
            list::page_of(|span| self.records(span, scan.descending), scan, visible);
        Answer::Page { items, next }
    }
}

impl Store {
    /// Returns a view of a range at an index. `latest` is the last applied index, at which this
    /// needs no history.
    ///
    /// # Errors
    /// If the state at that index is not kept.
    #[doc(hidden)]
    pub fn view(&self, range: &KeyRange, at: Index, latest: Index) -> Result<RangeView, Error> {
        if at < latest && !self.history.is_replicated {
            return Err(Error::NotFinalized);
        }
        self.history.check(at, latest)?;
        Ok(self.view_of_first(&range.span(), at, (u64::MAX, false)))
    }

    /// Returns a view that is right for at least the first `limit + 1` keys in one order. That
    /// spares a page the sorting of all replaced records.
    pub(crate) fn view_of_first(
        &self,
        span: &Span,
        at: Index,
        (limit, descending): (u64, bool),
    ) -> RangeView {
        let later = self.history.after(at).filter(|change| change.replaced <= at);
        let replaced = later.filter_map(|change| change.before.as_ref()).map(|it| (it.key(), it));
        let mut found: Vec<_> = replaced.filter(|(key, _)| span.contains(key)).collect();
        if let Some(last) = usize::try_from(limit).ok().filter(|&last| last < found.len()) {
            found.select_nth_unstable_by(last, |(a, _), (b, _)| match descending {
                true => b.cmp(a),
                false => a.cmp(b),
            });
            found.truncate(last + 1);
        }
        found.sort_unstable_by_key(|&(key, _)| key);
        let replaced = found.into_iter().map(|(_, record)| record.clone()).collect();
        RangeView { keys: self.keys.clone(), at, replaced }
    }

    /// Returns the record that a key had at a readable index.
    pub(crate) fn record_at(&self, key: &[u8], at: Index) -> Option<&Record> {
        let current = self.keys.get(key).filter(|record| record.version() <= at);
        current.or_else(|| self.history.next_change(key, at)?.before.as_ref())
    }

    /// Returns how many more visible keys were between two bounds at an index than at present.
    pub(crate) fn surplus_at(&self, span: &Span, at: Index, visible: &Visible<'_>) -> i64 {
        let counted = self.history.after(at).filter(|change| {
            change.before.is_some() != change.after.is_some()
                && span.contains(change.key())
                && visible.has(change.key())
        });
        counted.map(|change| if change.before.is_some() { 1 } else { -1 }).sum()
    }

    /// Answers a query at a readable index. Returns `None` unless it is a query of keys.
    pub(super) fn past(&self, query: Query, at: Index, visible: &Visible<'_>) -> Option<Answer> {
        Some(match query {
            Query::Get { key } => {
                let item = self.record_at(&key, at).map(|record| record.item(true));
                Answer::Value { changed: item.as_ref().map_or(at, |it| it.version), item }
            }
            Query::Meta { key } => {
                let record = self.record_at(&key, at);
                let changed_by = record.and_then(Record::author).map(String::from);
                Answer::Meta { item: record.map(|record| record.item(true)), changed_by }
            }
            Query::List(listing) => self.past(Query::Scan(list::scan_of(listing)), at, visible)?,
            Query::Scan(scan) => {
                let scan = list::bounded(scan);
                let skips_keys = scan.separator.is_some() || visible.gaps() > 0;
                let first = (if skips_keys { u64::MAX } else { scan.limit }, scan.descending);
                self.view_of_first(&list::span_of(&scan), at, first).page(&scan, visible)
            }
            Query::Count { range, from } => {
                let Span { first, behind } = range.span();
                let first = first.max(from.clone().unwrap_or_default());
                let Answer::Count { count, next } = self.count(&range, from, visible) else {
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
