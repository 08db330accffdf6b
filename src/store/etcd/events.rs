//! Pages of events for watches.

use super::{EtcdReader, FRAMING, read_rows, row};
use crate::history::recent::log::ChangeLog;
use crate::keys::record::Record;
use crate::values::resolver::ValueResolver;
use copycat_engine::Index;
use copycat_protocol::ranges::Span;
use copycat_protocol::store::etcd::{Error, Found, MissingValues, Row, Rows, Unread};
use std::collections::BTreeMap;

/// The number of changes, in the range or not, after which a page ends.
const EXAMINED: usize = 32 * 1024;

/// The net change of a key in one revision.
struct NetChange {
    revision: Index,
    /// The new record, or any with the deleted key.
    record: Record,
    is_delete: bool,
    previous: Option<Record>,
}

#[derive(Default)]
struct Events {
    all: Vec<NetChange>,
    bytes: u64,
    /// The resolver of the values that the records lack, if any do.
    values: Option<ValueResolver>,
}

impl Events {
    fn push(&mut self, net: NetChange, values: &ValueResolver) {
        if net.previous.iter().chain([&net.record]).any(|record| record.resident().is_none()) {
            self.values.get_or_insert_with(|| values.pinned());
        }
        let own = if net.is_delete { net.record.key().len() as u64 } else { net.record.bytes() };
        self.bytes += 2 * FRAMING + own + net.previous.as_ref().map_or(0, Record::bytes);
        self.all.push(net);
    }

    fn through(self, revision: Index) -> Found {
        Found::Events { events: Box::new(self), through: revision.cast_signed() }
    }
}

impl Rows for Events {
    fn count(&self) -> usize {
        self.all.len()
    }

    fn row(&self, at: usize) -> Row<'_> {
        let NetChange { revision, record, is_delete, .. } = &self.all[at];
        match is_delete {
            true => {
                Row { key: record.key(), mod_revision: revision.cast_signed(), ..Row::default() }
            }
            false => row(record, true),
        }
    }

    fn previous(&self, at: usize) -> Option<Row<'_>> {
        Some(row(self.all[at].previous.as_ref()?, true))
    }

    fn bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(usize::MAX)
    }

    fn lacks_values(&self) -> bool {
        self.values.is_some()
    }

    fn lacking(&self, at: usize) -> MissingValues {
        let NetChange { record, is_delete, previous, .. } = &self.all[at];
        let lacking = |record: Option<&Record>| Some(self.values.as_ref()?.lacking(record?));
        [(!is_delete).then_some(record), previous.as_ref()]
            .map(|record| lacking(record).unwrap_or_default())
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

/// The parameters of a page.
pub(crate) struct PageRequest<'a> {
    pub(crate) span: &'a Span,
    pub(crate) after: Index,
    pub(crate) last: Index,
    /// Only later revisions come with previous values.
    pub(crate) prev_kv_after: Index,
    /// The size after which the page ends, and the one that it never exceeds.
    pub(crate) bytes: u64,
    pub(crate) max_bytes: u64,
}

/// Returns the positions of each key's first and last change among those of one revision, in the
/// order of the first. Returns `None` if there are more keys than `most`.
fn join(
    log: &ChangeLog,
    changes: impl Iterator<Item = usize>,
    most: u64,
) -> Option<Vec<[usize; 2]>> {
    let mut all = Vec::<[usize; 2]>::new();
    for at in changes {
        let first = log.rewind(at, all.first().map_or(at, |ends| ends[0]));
        if first < at {
            let position = all.partition_point(|ends| ends[0] < first);
            all[position][1] = at;
        } else if all.len() as u64 >= most {
            return None;
        } else {
            all.push([at, at]);
        }
    }
    Some(all)
}

/// Reads whole revisions.
pub(crate) fn page(
    log: &ChangeLog,
    values: &ValueResolver,
    wanted: &PageRequest<'_>,
) -> Result<Found, Error> {
    let &PageRequest { span, after, last, prev_kv_after, bytes, max_bytes } = wanted;
    let among = log.position_after(after)..log.position_after(last);
    let mut rest = log.candidates(span, among, false).peekable();
    let mut events = Events::default();
    let mut through = after;
    let mut examined = 0;
    while let Some(revision) = rest.peek().map(|&at| log[at].index) {
        if events.bytes > bytes || examined >= EXAMINED {
            return Ok(events.through(through));
        }
        let own = std::iter::from_fn(|| rest.next_if(|&at| log[at].index == revision));
        let own = own.inspect(|_| examined += 1).filter(|&at| span.contains(log[at].key()));
        let joined = join(log, own, max_bytes / FRAMING);
        let count_before = events.all.len();
        let bytes_before = events.bytes;
        for [first, last] in joined.iter().flatten().map(|ends| ends.map(|at| &log[at])) {
            let Some(record) = last.after.as_ref().or(first.before.as_ref()) else { continue };
            let is_delete = last.after.is_none();
            // A key that was deleted and created again has no previous value.
            let has_previous =
                revision > prev_kv_after && (is_delete || record.meta().created_index != revision);
            let previous = first.before.as_ref().filter(|_| has_previous).cloned();
            events
                .push(NetChange { revision, record: record.clone(), is_delete, previous }, values);
        }
        if joined.is_none() || events.bytes > max_bytes {
            events.all.truncate(count_before);
            events.bytes = bytes_before;
            return if count_before == 0 {
                Err(Error::ResponseTooLarge)
            } else {
                Ok(events.through(through))
            };
        }
        through = revision;
    }
    Ok(events.through(last))
}

impl EtcdReader<'_> {
    /// Returns whether a compaction hides events from `start` on. Revisions have gaps, so the one
    /// after a client's last event may lie below a compaction that has spared its next event.
    pub(super) fn misses_compacted(&self, start: i64) -> bool {
        let after = start.cast_unsigned() - 1;
        let compacted = self.compacted();
        let next = || self.history.after(after).next().map(|change| change.index.cast_signed());
        start < compacted
            && (after < self.history.revisions().lost.max(1) || next() < Some(compacted))
    }

    /// Returns the error for a command or a read. It is the same on all servers.
    pub(super) fn compacted_error(&self) -> Error {
        self.compacted_after(self.history.replicated_revisions().lost)
    }

    /// Returns the error for a watch, which names a revision that this server can continue from.
    pub(super) fn compacted_events(&self) -> Error {
        self.compacted_after(self.history.revisions().lost)
    }

    fn compacted_after(&self, lost: Index) -> Error {
        Error::Compacted { oldest: self.compacted().max(self.oldest_events(lost).cast_signed()) }
    }

    /// Returns the first revision whose events are known, if the changes up to `lost` are not.
    fn oldest_events(&self, lost: Index) -> Index {
        let is_derivable =
            lost == self.history.revisions().latest && self.keys.removals().since(lost).is_some();
        lost + u64::from(!is_derivable)
    }

    /// Derives the changes of the latest revision from the keys, since clients watch from a
    /// header's revision whatever the history keeps.
    fn latest_changes(&self, span: &Span, revision: Index) -> Events {
        let gone = self
            .keys
            .removals()
            .since(revision)
            .into_iter()
            .flatten()
            .filter(|key| span.contains(key));
        let mut all: BTreeMap<_, _> = gone.map(|key| (key, None)).collect();
        all.extend(self.keys.stamped(span, 0, revision).map(|record| (record.key(), Some(record))));
        let mut events = Events::default();
        for (key, put) in all {
            let record = put.cloned().unwrap_or_else(|| Record::bare(key, &[]));
            events.push(
                NetChange { revision, record, is_delete: put.is_none(), previous: None },
                self.values.resolver(),
            );
        }
        events
    }

    /// Reads whole revisions until the page has `bytes`. It never has more than `max_bytes`.
    pub(super) fn events(
        &self,
        span: &Span,
        start: i64,
        prev_kv: bool,
        bytes: u64,
        max_bytes: u64,
    ) -> Result<Found, Error> {
        let revisions = self.history.revisions();
        let last = self.revision().cast_unsigned();
        let mut after = if start == 0 { last } else { start.max(1).cast_unsigned() - 1 };
        if after + 1 < self.oldest_events(revisions.lost) {
            after =
                self.past().unchanged_until(span, after).ok_or_else(|| self.compacted_events())?;
        }
        if bytes == 0 {
            return Ok(Events::default().through(after.min(last)));
        }
        if after < revisions.lost {
            let events = self.latest_changes(span, last);
            return if events.bytes > max_bytes {
                Err(Error::ResponseTooLarge)
            } else {
                Ok(events.through(last))
            };
        }
        // The state before a compaction's revision is not readable.
        let prev_kv_after = match prev_kv {
            true => revisions.compacted.filter(|&at| at == after + 1).unwrap_or(0),
            false => Index::MAX,
        };
        page(
            self.history.log(),
            self.values.resolver(),
            &PageRequest { span, after, last, prev_kv_after, bytes, max_bytes },
        )
    }
}
