//! Pages of changes, for clients that follow them.

use super::{History, Kept, OVERHEAD};
use crate::{Changes, Follow, KeyChange, Store};
use copycat_protocol::access::Visible;

/// The default size of the history in bytes.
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

impl Kept {
    fn bytes(&self, values: bool) -> u64 {
        let record = self.after.as_ref().filter(|_| values);
        let value = record.map_or(0, |record| record.value().len() + record.content_type().len());
        OVERHEAD + (self.key().len() + value) as u64
    }

    fn change(&self, values: bool) -> KeyChange {
        let Self { index, kind, replaced, .. } = *self;
        let version = if self.after.is_some() { index } else { replaced };
        let record = self.after.as_ref().filter(|_| values);
        let value = record
            .map(|record| (record.value().to_vec().into(), record.content_type().to_string()));
        KeyChange { index, kind, key: self.key().to_vec(), version, value }
    }
}

impl History {
    /// Answers a query.
    pub(crate) fn page(&self, follow: &Follow, visible: &Visible<'_>) -> Changes {
        let after = follow.after.unwrap_or(u64::MAX);
        if after < self.extent.floor {
            return Changes::Trimmed { oldest: self.extent.floor };
        }
        let (mut changes, mut bytes, mut last) = (Vec::<KeyChange>::new(), 0, after);
        for (examined, kept) in self.after(after).enumerate() {
            let is_full = changes.len() as u64 >= follow.limit.max(1)
                || bytes >= PAGE_BYTES
                || examined >= EXAMINED;
            if is_full && kept.index > last {
                return Changes::Page { changes, through: Some(last) };
            }
            last = kept.index;
            if !follow.range.contains(kept.key()) || !visible.has(kept.key()) {
                continue;
            }
            bytes += kept.bytes(follow.values);
            if bytes > LARGEST_PAGE {
                changes.retain(|change| change.index < last);
                return match changes.is_empty() {
                    true => Changes::Trimmed { oldest: last },
                    false => Changes::Page { changes, through: Some(last - 1) },
                };
            }
            changes.push(kept.change(follow.values));
        }
        Changes::Page { changes, through: None }
    }
}

impl Store {
    /// Creates an empty store that keeps up to `bytes` of history, instead of [`CHANGES_BYTES`].
    /// The leader's value applies to all servers, unless an operator has set one for the cluster.
    #[must_use]
    pub fn with_changes(bytes: u64) -> Self {
        Self { history: History::local(bytes, 0), ..Self::default() }
    }
}
