//! Ranges of keys: paginated lists in both directions, and counts.

use super::Keys;
use super::record::Record;
use super::tree::{RecordTree, Records};
use crate::values::resolver::ValueResolver;
use crate::{Answer, KeyRange, Listed, Listing, Scan};
use copycat_protocol::access::{Names, Visible};
use copycat_protocol::ranges::{Span, behind};

/// Maximum number of items in the answer to a query, whatever it asks for.
pub(crate) const ITEMS: u64 = 16 * 1024;
/// Maximum total size of the keys and values in a page, in bytes, unless a single key is larger.
pub(crate) const PAGE_BYTES: u64 = 4 * 1024 * 1024;
/// Maximum number of keys that one query counts, which takes some 10 ms. The answer then says where
/// to go on.
const COUNTED: u64 = 1_000_000;

/// Returns the records between two bounds.
pub(crate) fn between<'a>(keys: &'a RecordTree, span: &Span) -> Records<'a> {
    keys.between(&span.first, span.behind.as_deref())
}

/// Returns the records in a range, in order.
pub(crate) fn within<'a>(keys: &'a RecordTree, range: &KeyRange) -> Records<'a> {
    between(keys, &range.span())
}

/// Returns items from the first or from the last on.
pub(crate) fn directed<I: DoubleEndedIterator>(
    mut items: I,
    descending: bool,
) -> impl Iterator<Item = I::Item> {
    std::iter::from_fn(move || if descending { items.next_back() } else { items.next() })
}

pub(crate) fn scan_of(listing: Listing) -> Scan {
    let Listing { prefix, start, limit, max_bytes, separator, values } = listing;
    let range = KeyRange::of_prefix(prefix);
    Scan { range, from: start, descending: false, limit, max_bytes, separator, values }
}

/// Applies the limits that hold for all queries.
pub(crate) fn bounded(scan: Scan) -> Scan {
    Scan { limit: scan.limit.min(ITEMS), max_bytes: scan.max_bytes.min(PAGE_BYTES), ..scan }
}

/// Returns the bounds of a page and of all pages after it.
pub(crate) fn span_of(scan: &Scan) -> Span {
    let mut span = scan.range.span();
    match &scan.from {
        // The next key in the order of bytes. `from` itself belongs to the page.
        Some(from) if scan.descending => {
            let next = [from.as_slice(), &[0]].concat();
            span.behind = span.behind.into_iter().chain([next]).min();
        }
        Some(from) => span.first = span.first.max(from.clone()),
        None => {}
    }
    span
}

/// Returns a page of keys, and the key at which the next one begins. Transactions contain lists, so
/// no other bounds than those of `scan` apply here.
pub(crate) fn page(
    keys: &RecordTree,
    values: &ValueResolver,
    scan: &Scan,
    visible: &Visible<'_>,
) -> (Vec<Listed>, Option<Vec<u8>>) {
    page_of(|span| directed(between(keys, span), scan.descending), values, scan, visible)
}

/// Works like [`page`]. `open` returns the records between two bounds in the order of the scan.
pub(crate) fn page_of<'a, I: Iterator<Item = &'a Record>>(
    open: impl Fn(&Span) -> I,
    values: &ValueResolver,
    scan: &Scan,
    visible: &Visible<'_>,
) -> (Vec<Listed>, Option<Vec<u8>>) {
    let mut items = Vec::new();
    let (_, next) = walk(open, scan, visible, |record, folded| {
        items.push(folded.map_or_else(
            || Listed::Key(record.item(scan.values.then_some(values))),
            |prefix| Listed::Prefix(prefix.to_vec()),
        ));
    });
    (items, next.map(<[u8]>::to_vec))
}

/// The size of a page.
pub(crate) struct Measured {
    pub(crate) items: u64,
    pub(crate) bytes: u64,
    /// True if more items follow.
    pub(crate) is_cut: bool,
}

/// Returns the size of a page without copying it.
pub(crate) fn measure(keys: &RecordTree, scan: &Scan) -> Measured {
    let open = |span: &Span| directed(between(keys, span), scan.descending);
    let mut items = 0;
    let (bytes, next) = walk(open, scan, &Visible::ALL, |_, _| items += 1);
    Measured { items, bytes, is_cut: next.is_some() }
}

/// Visits the records of a page, each with the prefix into which it is folded. Returns the page's
/// size in bytes, and the key at which the next one begins.
fn walk<'a, I: Iterator<Item = &'a Record>>(
    open: impl Fn(&Span) -> I,
    scan: &Scan,
    visible: &Visible<'_>,
    mut visit: impl FnMut(&Record, Option<&[u8]>),
) -> (u64, Option<&'a [u8]>) {
    let Scan { range, descending, separator, values, .. } = scan;
    let mut count = 0;
    let mut bytes = 0;
    let mut span = span_of(scan);
    let mut rest = open(&span);
    while let Some(record) = rest.next() {
        let key = record.key();
        if let Some(hidden) = visible.hides(key) {
            match hidden.behind {
                _ if *descending => span.behind = Some(hidden.first.to_vec()),
                Some(next) => next.clone_into(&mut span.first),
                None => break,
            }
            rest = open(&span);
            continue;
        }
        let folded = separator.as_ref().filter(|s| !s.is_empty()).and_then(|separator| {
            let level = range.prefix.len();
            let found = key[level..].windows(separator.len()).position(|w| w == separator)?;
            Some(&key[..level + found + separator.len()])
        });
        let size = match folded {
            Some(folded) => folded.len(),
            None => key.len() + if *values { record.value_len() } else { 0 },
        } as u64;
        if count >= scan.limit || (count > 0 && bytes + size > scan.max_bytes) {
            return (bytes, Some(key));
        }
        count += 1;
        bytes += size;
        visit(record, folded);
        let Some(folded) = folded else { continue };
        match behind(folded) {
            _ if *descending => span.behind = Some(folded.to_vec()),
            Some(next) => span.first = next,
            None => break,
        }
        rest = open(&span);
    }
    (bytes, None)
}

impl Keys {
    /// Answers a query for the keys in a range.
    pub(crate) fn scan(&self, scan: Scan, values: &ValueResolver, visible: &Visible<'_>) -> Answer {
        let (items, next) = page(self, values, &bounded(scan), visible);
        Answer::Page { items, next }
    }

    /// Counts the keys in a range from this one on.
    pub(crate) fn count_visible(
        &self,
        range: &KeyRange,
        from: Option<Vec<u8>>,
        visible: &Visible<'_>,
    ) -> Answer {
        if *range == KeyRange::default() && from.is_none() && visible.gaps() == 0 {
            return Answer::Count { count: self.len() as u64, next: None };
        }
        let mut span = range.span();
        span.first = span.first.max(from.unwrap_or_default());
        let mut count = 0;
        while let Some(key) = between(self, &span).next().map(Record::key) {
            let (is_visible, Names { behind, .. }) = visible.around(key);
            if is_visible {
                let end = behind.into_iter().chain(span.behind.as_deref()).min();
                let mut rest = self.between(key, end);
                // This reads no record, which would be a cache miss each.
                count += (count..COUNTED).zip(&mut rest).count() as u64;
                if let Some(next) = rest.next() {
                    return Answer::Count { count, next: Some(next.key().to_vec()) };
                }
            }
            let Some(next) = behind else { break };
            next.clone_into(&mut span.first);
        }
        Answer::Count { count, next: None }
    }
}

#[cfg(test)]
mod tests {
    use super::behind;

    #[test]
    fn first_key_after_prefix() {
        assert_eq!(behind(b"a/"), Some(b"a0".to_vec()));
        assert_eq!(behind(b"a\xff\xff"), Some(b"b".to_vec()));
        assert_eq!(behind(b"\xff"), None);
        assert_eq!(behind(b""), None);
    }
}
