//! Pages of events for watches.

use super::{FRAMING, key_value};
use crate::history::Kept;
use crate::keys::list;
use crate::{Record, Store};
use copycat_engine::Index;
use copycat_extension::etcd::{Error, Event, KeyValue, Response};
use copycat_protocol::ranges::Span;
use std::collections::BTreeMap;

/// The number of changes, in the range or not, after which a page ends.
const EXAMINED: usize = 32 * 1024;

/// The net change of a key in one revision.
struct Net<'a> {
    key: &'a [u8],
    before: Option<&'a Record>,
    after: Option<&'a Record>,
}

impl Net<'_> {
    fn bytes(&self) -> u64 {
        let own = self.after.map_or(self.key.len() as u64, Record::bytes);
        2 * FRAMING + own + self.before.map_or(0, Record::bytes)
    }

    fn event(&self, revision: Index) -> Event {
        let mod_revision = revision.cast_signed();
        let deletion = || KeyValue { key: self.key.to_vec(), mod_revision, ..KeyValue::default() };
        let [prev_kv, kv] = [self.before, self.after].map(|it| Some(key_value(it?, true)));
        Event { is_delete: kv.is_none(), kv: kv.unwrap_or_else(deletion), prev_kv }
    }
}

/// Joins the changes of one revision, in the order of each key's first change.
fn net<'a>(changes: impl Iterator<Item = &'a Kept>, prev_kv: bool) -> Vec<Net<'a>> {
    let (mut all, mut places) = (Vec::new(), BTreeMap::new());
    for change in changes {
        let at = *places.entry(change.key()).or_insert(all.len());
        if at == all.len() {
            all.push(Net { key: change.key(), before: change.before.as_ref(), after: None });
        }
        all[at].after = change.after.as_ref();
    }
    all.retain(|net| net.before.or(net.after).is_some());
    for net in &mut all {
        // A key that was deleted and created again has no previous value.
        let is_new = |record: &Record| record.meta().created_index == record.version();
        net.before = net.before.filter(|_| prev_kv && !net.after.is_some_and(is_new));
    }
    all
}

impl Store {
    /// Returns the first revision at which a watch can start.
    fn oldest_start(&self) -> i64 {
        let revisions = self.history.revisions();
        let lost = revisions.lost;
        let is_derivable = lost == revisions.latest && self.removed.since(lost).is_some();
        self.compacted().max(lost.cast_signed() + i64::from(!is_derivable))
    }

    pub(super) fn compacted_error(&self) -> Error {
        Error::Compacted { oldest: self.oldest_start() }
    }

    /// Derives the changes of the latest revision from the keys, since clients watch from a
    /// header's revision whatever the history keeps.
    fn latest_changes(&self, span: &Span, latest: Index) -> Vec<Net<'_>> {
        let gone = self.removed.since(latest).into_iter().flatten().filter(|it| span.contains(it));
        let mut all: BTreeMap<_, _> = gone.map(|key| (key, None)).collect();
        let put = list::between(&self.keys, span).filter(|record| record.version() == latest);
        all.extend(put.map(|record| (record.key(), Some(record))));
        all.into_iter().map(|(key, after)| Net { key, before: None, after }).collect()
    }

    /// Reads whole revisions until the page has `wanted` bytes. It never has more than `room`.
    pub(super) fn events(
        &self,
        span: &Span,
        start: i64,
        prev_kv: bool,
        (wanted, room): (u64, u64),
    ) -> Result<Response, Error> {
        let start = if start == 0 { i64::MAX } else { start.max(1) };
        if start < self.oldest_start() {
            return Err(self.compacted_error());
        }
        let (start, revisions) = (start.cast_unsigned(), self.history.revisions());
        let derived =
            (start == revisions.lost).then(|| (start, self.latest_changes(span, start), 0));
        let mut rest = self.history.after(start - 1).peekable();
        let kept = std::iter::from_fn(|| {
            let (revision, mut count) = (rest.peek()?.index, 0);
            let own = std::iter::from_fn(|| rest.next_if(|change| change.index == revision));
            let own = own.inspect(|_| count += 1).filter(|change| span.contains(change.key()));
            // The state before a compaction's revision is not readable.
            let changes = net(own, prev_kv && Some(revision) != revisions.compacted);
            Some((revision, changes, count))
        });
        let (mut events, mut through) = (Vec::new(), start - 1);
        let (mut bytes, mut examined) = (0, 0);
        for (revision, changes, count) in derived.into_iter().chain(kept) {
            bytes += changes.iter().map(Net::bytes).sum::<u64>();
            examined += count;
            if bytes <= room {
                events.extend(changes.iter().map(|change| change.event(revision)));
                through = revision;
            } else if events.is_empty() {
                return Err(Error::ResponseTooLarge);
            }
            if bytes > wanted.min(room) || examined >= EXAMINED {
                return Ok(Response::Events { events, through: through.cast_signed() });
            }
        }
        Ok(Response::Events { events, through: self.revision() })
    }
}
