//! Reads of this server's own log. They need no leader, and check no rights.

use super::Node;
use crate::inbox::{Event, Segment};
use copycat_api::server::SegmentView;
use copycat_protocol::Refusal;
use copycat_storage::{Entry, Storage};
use std::time::Duration;

/// The timeout for reading the log, which has to wait while the driver is busy.
const LOOK: Duration = Duration::from_secs(10);

/// The maximum numbers of indexes, entries and bytes that the driver reads in one step.
const INDEXES: u64 = 16 * 1024;
const ENTRIES: usize = 1000;
const BYTES: usize = 1024 * 1024;

/// Returns the highest index below `end` that has an entry. A restore leaves a billion without.
fn entry_below(storage: &Storage, mut end: u64) -> Option<u64> {
    let mut found = storage.next_entry(1).filter(|&first| first < end)?;
    while found + 1 < end {
        let middle = found.midpoint(end);
        match storage.next_entry(middle).filter(|&next| next < end) {
            Some(next) => found = next,
            None => end = middle,
        }
    }
    Some(found)
}

/// Returns the view of a log segment.
pub(super) fn segment(segment: &Segment) -> SegmentView {
    let Segment { info, live, pinned_by } = segment;
    SegmentView {
        file: info.file_name(),
        first_index: info.first,
        last_index: info.last,
        bytes: u64::from(info.bytes),
        sealed: info.sealed,
        live: *live as u64,
        released: info.released,
        tombstones: info.tombstones,
        holes: info.holes,
        generation: u64::from(info.version),
        pinned_by: pinned_by.map(String::from),
    }
}

impl Node {
    /// Returns up to `limit` entries of this server's own log, from index `from` on, including
    /// uncommitted ones. The first entry is always returned, further ones only up to `max_bytes` in
    /// total. The future is dropped when the request's time is over.
    pub async fn entries(
        &self,
        from: u64,
        limit: u64,
        max_bytes: u64,
    ) -> Result<Vec<Entry>, Refusal> {
        let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let (from, limit, bytes) = (self.index_of(from), size(limit), size(max_bytes));
        let entries = self.hear(LOOK, |reply| Event::Entries { from, limit, bytes, reply }).await;
        entries?.map_err(|e| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })
    }

    /// Returns some entries of this server's own log from index `from` downwards, and the index to
    /// continue at, if there may be more.
    pub async fn entries_down(&self, from: u64) -> Result<(Vec<Entry>, Option<u64>), Refusal> {
        let from = self.index_of(from);
        let read = self.in_engine(Event::Inspect, LOOK, move |engine| {
            let storage = engine.storage();
            let first = storage.next_entry(1).unwrap_or(u64::MAX);
            let (mut at, mut found, mut bytes) = (from.min(storage.last_index()), Vec::new(), 0);
            let lowest = at.saturating_sub(INDEXES).max(first);
            while at >= lowest && found.len() < ENTRIES && bytes < BYTES {
                if let Some(entry) = storage.get(at).map_err(|e| e.to_string())? {
                    bytes += entry.data.len();
                    found.push(entry.to_owned());
                }
                at -= 1;
            }
            Ok((found, entry_below(storage, at + 1)))
        });
        read.await?.map_err(|e: String| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })
    }

    /// Returns the files of this server's log. The future is dropped when the request's time is
    /// over.
    pub async fn segments(&self) -> Result<Vec<SegmentView>, Refusal> {
        let segments = self.hear(LOOK, |reply| Event::Segments { reply }).await?;
        Ok(segments.iter().map(segment).collect())
    }
}
