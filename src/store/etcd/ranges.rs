//! Ranges and comparisons, within the budget of their request.

use super::{EtcdReader, FRAMING, read_rows, row, sorting};
use crate::keys::list::directed;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::values::resolver::ValueResolver;
use copycat_engine::Index;
use copycat_protocol::access::Visible;
use copycat_protocol::store::etcd::{
    Compare, Error, Keys, List, MissingValues, Range, Relation, Row, Rows, SortOrder, SortTarget,
    Target, Unread,
};
use std::cmp::Ordering;

/// A request may examine all keys and changes this many times, and [`EXAMINED`] more. Both decide
/// outcomes, so a change needs a new feature level.
const PASSES: u64 = 4;
const EXAMINED: u64 = 4_000_000;

/// The keys that a range returns, whether it has more, and its count.
pub(super) type Page = (List, bool, i64);

/// The records of a response.
pub(super) struct SelectedRecords {
    pub(super) records: Vec<Record>,
    pub(super) has_values: bool,
    pub(super) bytes: usize,
    /// The resolver of the values that the records lack, if any do.
    pub(super) values: Option<ValueResolver>,
    /// The lease of each record in place of its own, or nothing.
    pub(super) leases: Vec<i64>,
}

impl Rows for SelectedRecords {
    fn count(&self) -> usize {
        self.records.len()
    }

    fn row(&self, at: usize) -> Row<'_> {
        let own = row(&self.records[at], self.has_values);
        Row { lease: self.leases.get(at).copied().unwrap_or(own.lease), ..own }
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn lacks_values(&self) -> bool {
        self.values.is_some()
    }

    fn lacking(&self, at: usize) -> MissingValues {
        let value = self.values.as_ref().map(|values| values.lacking(&self.records[at]));
        [value.unwrap_or_default(), Vec::new()]
    }

    fn read(
        &self,
        rows: std::ops::Range<usize>,
        waits: bool,
    ) -> Result<Vec<MissingValues>, Unread> {
        read_rows(self, rows, waits)
    }

    fn is_shared(&self) -> bool {
        true
    }
}

/// Returns the records of some keys.
pub(crate) fn select<'a>(
    tree: &'a RecordTree,
    Keys { key, range_end }: &Keys,
) -> impl DoubleEndedIterator<Item = &'a Record> + use<'a> {
    let (one, many) = match &range_end[..] {
        [] => (tree.get(key), None),
        [0] => (None, Some(tree.between(key, None))),
        end => (None, Some(tree.between(key, Some(end)))),
    };
    one.into_iter().chain(many.into_iter().flatten())
}

fn is_filtered(range: &Range) -> bool {
    [range.min_mod_revision, range.max_mod_revision] != [0; 2]
        || [range.min_create_revision, range.max_create_revision] != [0; 2]
}

/// Returns whether a range may read records beyond its limit. Given a sort target but no order and
/// no filter, etcd sorts only the first `limit + 1` keys.
pub(crate) fn reads_all(range: &Range) -> bool {
    is_filtered(range)
        || range.sort_target != SortTarget::Key && range.sort_order != SortOrder::None
}

pub(crate) fn is_backwards(range: &Range) -> bool {
    (range.sort_target, range.sort_order) == (SortTarget::Key, SortOrder::Descend)
}

fn passes(range: &Range, record: &Record) -> bool {
    let is_within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    let Row { mod_revision, create_revision, .. } = row(record, false);
    is_within(mod_revision, range.min_mod_revision, range.max_mod_revision)
        && is_within(create_revision, range.min_create_revision, range.max_create_revision)
}

/// A record with the rank of its value, if some of the values are in the log.
type Ranked<'a> = (&'a Record, Option<usize>);

/// Orders two records. Equal ones are in the order of their keys.
fn order(range: &Range, a: Ranked<'_>, b: Ranked<'_>) -> Ordering {
    let ((x, of_x), (y, of_y)) =
        if range.sort_order == SortOrder::Descend { (b, a) } else { (a, b) };
    let by_target = match range.sort_target {
        SortTarget::Key => x.key().cmp(y.key()),
        SortTarget::Version => x.meta().rewrites.cmp(&y.meta().rewrites),
        SortTarget::Create => x.meta().created_index.cmp(&y.meta().created_index),
        SortTarget::Mod => x.version().cmp(&y.version()),
        SortTarget::Value if of_x.is_some() => of_x.cmp(&of_y),
        SortTarget::Value => x.resident().cmp(&y.resident()),
    };
    let [first, second] = [a, b].map(|(record, _)| record);
    by_target.then_with(|| first.key().cmp(second.key()))
}

/// Compares one key. A missing one has zero for all numbers, and fails any comparison of values.
fn satisfies(compare: &Compare, record: Option<&Record>, values: &ValueResolver) -> bool {
    let found = record.map(|record| row(record, false)).unwrap_or_default();
    let ordering = match (&compare.target, record) {
        (Target::Version(version), _) => found.version.cmp(version),
        (Target::Create(revision), _) => found.create_revision.cmp(revision),
        (Target::Mod(revision), _) => found.mod_revision.cmp(revision),
        (Target::Lease(id), _) => found.lease.cmp(id),
        (Target::Value(value), Some(record)) => match compare.result {
            Relation::Equal | Relation::NotEqual => values.equals(record, value).cmp(&true),
            Relation::Greater | Relation::Less => values.decisive(record)[..].cmp(value),
        },
        (Target::Value(_), None) => return false,
    };
    match compare.result {
        Relation::Equal => ordering.is_eq(),
        Relation::Greater => ordering.is_gt(),
        Relation::Less => ordering.is_lt(),
        Relation::NotEqual => ordering.is_ne(),
    }
}

/// Reads for one request, and bounds its work and its response.
pub(super) struct RangeReader<'a> {
    state: &'a EtcdReader<'a>,
    /// The bytes that are left for the response.
    bytes_left: u64,
    examined: u64,
    /// The bytes of the log that may still be compared.
    comparable: u64,
}

impl<'a> RangeReader<'a> {
    pub(super) fn new(state: &'a EtcdReader<'a>, max_bytes: u64, comparable: u64) -> Self {
        Self { state, bytes_left: max_bytes, examined: 0, comparable }
    }

    fn examine(&mut self, count: u64) -> Result<(), Error> {
        self.examined += count;
        let all = || self.state.keys.len() as u64 + self.state.history.count_after(0);
        match self.examined.checked_sub(EXAMINED) {
            Some(more) if more > PASSES * all() => Err(Error::TooManyKeys),
            _ => Ok(()),
        }
    }

    /// Takes records into the response, if they all fit.
    pub(super) fn share(&mut self, all: &[&Record], values: bool) -> Result<List, Error> {
        let before = self.bytes_left;
        for record in all {
            let bytes = if values { record.bytes() } else { record.key().len() as u64 };
            self.bytes_left =
                self.bytes_left.checked_sub(FRAMING + bytes).ok_or(Error::ResponseTooLarge)?;
        }
        let records = all.iter().copied().cloned().collect();
        let bytes = before - self.bytes_left;
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let lacks = values && self.state.values.any_only_in_log();
        let resolver = lacks.then(|| self.state.values.resolver().pinned());
        Ok(Box::new(SelectedRecords {
            records,
            has_values: values,
            bytes,
            values: resolver,
            leases: Vec::new(),
        }))
    }

    /// Counts a value that is compared. Commands have no such bound, but a short read must leave
    /// much of the log to a view.
    fn compare(&mut self, record: &Record) -> Result<(), Error> {
        let bytes = record.location().map_or(0, |at| at.length.into());
        self.comparable = self.comparable.checked_sub(bytes).ok_or(Error::ResponseTooLarge)?;
        Ok(())
    }

    /// Returns whether all comparisons hold in the state before the request.
    pub(super) fn holds(&mut self, all: &[Compare]) -> Result<bool, Error> {
        for compare in all {
            let mut count = 0;
            let mut holds = true;
            let values = self.state.values.resolver();
            let mut records = select(self.state.keys.records(), &compare.keys);
            while holds && let Some(record) = records.next() {
                if let Target::Value(_) = compare.target {
                    self.compare(record)?;
                }
                count += 1;
                holds = satisfies(compare, Some(record), values);
            }
            self.examine(count)?;
            if !holds || count == 0 && !satisfies(compare, None, values) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads a range from these keys.
    pub(super) fn current(&mut self, range: &Range, tree: &RecordTree) -> Result<Page, Error> {
        if range.keys.range_end.is_empty() {
            return self.single(range, tree.get(&range.keys.key));
        }
        let count = tree.count(&range.keys.range().span()) as u64;
        self.examine(count)?;
        let records = directed(select(tree, &range.keys), is_backwards(range));
        self.page(range, records, count.cast_signed())
    }

    /// Reads a range at a revision that is kept.
    pub(super) fn past(&mut self, range: &Range, at: Index) -> Result<Page, Error> {
        let state = self.state;
        let later = self.state.history.count_after(at);
        if range.keys.range_end.is_empty() {
            self.examine(later / 64)?;
            return self.single(range, state.past().record_at(&range.keys.key, at));
        }
        let span = range.keys.range().span();
        let backwards = is_backwards(range);
        let present = state.keys.count(&span) as u64;
        self.examine(present + later)?;
        let count = present.cast_signed() + state.past().surplus_at(&span, at, &Visible::ALL);
        self.page(range, state.past().records_at(&span, at, backwards), count)
    }

    fn single(&mut self, range: &Range, record: Option<&Record>) -> Result<Page, Error> {
        self.page(range, record.into_iter(), record.is_some().into())
    }

    /// Filters, sorts and limits records, which are in order if the sort target is the key.
    fn page<'r>(
        &mut self,
        range: &Range,
        records: impl Iterator<Item = &'r Record>,
        count: i64,
    ) -> Result<Page, Error> {
        if range.count_only {
            return Ok((self.share(&[], false)?, false, count));
        }
        let limit = if range.limit > 0 { range.limit.cast_unsigned() } else { u64::MAX };
        // One key more than can fit is enough for a refusal.
        let limit = usize::try_from(limit.min(self.bytes_left / FRAMING + 1)).unwrap_or(usize::MAX);
        let sorts = range.sort_target != SortTarget::Key;
        let filters = is_filtered(range);
        let taken = if sorts && reads_all(range) { usize::MAX } else { limit.saturating_add(1) };
        let mut found: Vec<_> =
            records.filter(|record| !filters || passes(range, record)).take(taken).collect();
        let more = found.len() > limit;
        if sorts {
            found = self.first_of(range, found, limit)?;
        }
        found.truncate(limit);
        Ok((self.share(&found, !range.keys_only)?, more, count))
    }

    /// Returns the first records in the order of a range.
    fn first_of<'r>(
        &mut self,
        range: &Range,
        records: Vec<&'r Record>,
        limit: usize,
    ) -> Result<Vec<&'r Record>, Error> {
        let mut ranks = Vec::new().into_iter();
        if range.sort_target == SortTarget::Value
            && records.iter().any(|record| record.location().is_some())
        {
            records.iter().try_for_each(|record| self.compare(record))?;
            ranks = sorting::ranks(&records, self.state.values.resolver()).into_iter();
        }
        let mut all: Vec<_> = records.into_iter().map(|record| (record, ranks.next())).collect();
        if all.len() > limit {
            all.select_nth_unstable_by(limit, |&a, &b| order(range, a, b));
        }
        all.truncate(limit);
        all.sort_unstable_by(|&a, &b| order(range, a, b));
        Ok(all.into_iter().map(|(record, _)| record).collect())
    }
}
