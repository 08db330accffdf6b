//! The sequential queries that named an index beyond the commit index.
//!
//! Such an index may never come, for example if it is of another cluster. These queries then wait
//! until their deadlines, even if their callers leave. So they get only a part of the table, and
//! the highest indexes give way when it is full.

use crate::requests::{REQUESTS, Request};
use crate::{Consistency, Index, RequestId};
use copycat_protocol::limits::Limit;
use std::collections::BTreeMap;

/// The maximum size of the queries in bytes.
const BYTES: usize = Limit::AheadBytes.row().default;
/// The least size that a query counts as, so that they take at most half of the table.
const LEAST: usize = BYTES / (REQUESTS / 2);

/// Invariant: `bytes` is the sum of `sizes`.
#[derive(Debug, Default)]
pub(super) struct FutureReads {
    sizes: BTreeMap<(Index, RequestId), usize>,
    pub(super) bytes: usize,
}

impl FutureReads {
    /// Adds a request, if it is such a query.
    pub(super) fn add(&mut self, id: RequestId, request: &Request, commit: Index) {
        if let Request::Query { consistency: Consistency::Sequential, index, ask } = request
            && *index > commit
        {
            let size = ask.query().map_or(0, <[u8]>::len).max(LEAST);
            self.bytes += size;
            self.sizes.insert((*index, id), size);
        }
    }

    pub(super) fn remove(&mut self, id: RequestId, request: &Request) {
        if let Request::Query { index, .. } = *request {
            self.bytes -= self.sizes.remove(&(index, id)).unwrap_or(0);
        }
    }

    /// Returns the query that must give way, if there are too many.
    pub(super) fn excess(&self) -> Option<RequestId> {
        self.sizes.last_key_value().filter(|_| self.bytes > BYTES).map(|(&(_, id), _)| id)
    }
}
