//! Pages of changes, for clients that follow them.

use super::HistoryReader;
use crate::history::entry::{HistoryEntry, OVERHEAD};
use crate::history::horizons::NeededValues;
use crate::history::recent::log::ChangeLog;
use crate::values::resolver::ValueResolver;
use crate::{Changes, Follow, KeyChange};
use copycat_engine::Index;
use copycat_protocol::access::{Rights, Visible};

/// The least default size of the history in bytes. The default rises with the memory of the voters.
pub const CHANGES_BYTES: u64 = 64 * 1024 * 1024;

/// The name of the topic that each entry touches which changes a key.
pub const ANY_KEY: &[u8] = b"c";

/// Size in bytes after which a page ends.
const PAGE_BYTES: u64 = 1024 * 1024;
/// Maximum size of a page in bytes, so that it fits into a message between servers. An index with
/// more changes in the range counts as trimmed.
const LARGEST_PAGE: u64 = 16 * 1024 * 1024;
/// Number of changes, in the range or not, after which a page ends. They take about a millisecond.
const EXAMINED: usize = 32 * 1024;

impl HistoryEntry {
    fn bytes(&self, values: bool) -> u64 {
        let record = self.after.as_ref().filter(|_| values);
        let value = record.map_or(0, |record| record.value_len() + record.content_type().len());
        OVERHEAD + (self.key().len() + value) as u64
    }

    fn change(&self, values: Option<&ValueResolver>) -> KeyChange {
        let Self { index, kind, replaced, .. } = *self;
        let version = if self.after.is_some() { index } else { replaced };
        let value = self.after.as_ref().zip(values).map(|(record, values)| {
            (values.value(record).into_owned().into(), record.content_type().to_string())
        });
        KeyChange { index, kind, key: self.key().to_vec(), version, value }
    }
}

impl ChangeLog {
    /// Returns a page of the changes after one index, up to another.
    pub(in crate::history) fn page(
        &self,
        follow: &Follow,
        after: Index,
        end: Index,
        visible: &Visible<'_>,
        values: &ValueResolver,
    ) -> Changes {
        let span = follow.range.span();
        let among = self.position_after(after)..self.position_after(end);
        let mut changes = Vec::<&HistoryEntry>::new();
        let mut bytes = 0;
        let mut last = after;
        let page = |changes: Vec<&HistoryEntry>, through| {
            let changes =
                changes.iter().map(|change| change.change(follow.values.then_some(values)));
            Changes::Page { changes: changes.collect(), through }
        };
        for (examined, entry) in
            self.candidates(&span, among, false).map(|at| &self[at]).enumerate()
        {
            let is_full = changes.len() as u64 >= follow.limit.max(1)
                || bytes >= PAGE_BYTES
                || examined >= EXAMINED;
            if is_full && entry.index > last {
                return page(changes, Some(last));
            }
            last = entry.index;
            if !follow.range.contains(entry.key()) || !visible.has(entry.key()) {
                continue;
            }
            bytes += entry.bytes(follow.values);
            if bytes > LARGEST_PAGE {
                changes.retain(|change| change.index < last);
                return match changes.is_empty() {
                    true => Changes::Trimmed { oldest: last },
                    false => page(changes, Some(last - 1)),
                };
            }
            changes.push(entry);
        }
        page(changes, None)
    }
}

impl HistoryReader<'_> {
    /// Answers a query of changes, unless one of them has a value that is hidden from the caller.
    pub(crate) fn changes_for(
        &self,
        follow: &Follow,
        visible: &Visible<'_>,
        rights: Rights<'_>,
    ) -> Changes {
        let horizons = self.history.horizons(rights);
        let span = follow.range.span();
        match follow
            .after
            .and_then(|after| horizons.hides(&span, visible, after, NeededValues::Puts))
        {
            Some(oldest) => Changes::Trimmed { oldest },
            None => self.changes(follow, visible),
        }
    }

    /// Returns a page of the changes that the history has.
    pub(crate) fn changes(&self, follow: &Follow, visible: &Visible<'_>) -> Changes {
        let after = follow.after.unwrap_or(Index::MAX);
        let oldest = self.history.floor();
        // With gaps, the answer would tell whether hidden keys have changed.
        let is_quiet =
            || visible.gaps() == 0 && self.unchanged_until(&follow.range.span(), after).is_some();
        if after < oldest && !is_quiet() {
            return Changes::Trimmed { oldest };
        }
        self.history.log().page(
            follow,
            after.max(oldest),
            Index::MAX,
            visible,
            self.values.resolver(),
        )
    }
}
