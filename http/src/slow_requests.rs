//! The latest requests that were slow, failed or refused. Other requests cost nothing here.

use crate::json::SlowRequest;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Number of requests that each list keeps. Each takes a few kilobytes at most.
pub(crate) const KEPT: usize = 1000;

/// Returns true if a response with this status refuses the caller.
pub(crate) fn is_refusal(status: u16) -> bool {
    matches!(status, 401 | 403)
}

/// Lists of requests, in the order of their responses.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// The time from which on a request is slow.
    limit: Duration,
    /// This server.
    id: u64,
    /// Refusals and the requests of other servers have lists of their own, so that they cannot
    /// displace the slow requests of this one.
    kept: [[Mutex<VecDeque<SlowRequest>>; 2]; 2],
}

impl SlowLog {
    pub(crate) fn new(limit: Duration, id: u64) -> Self {
        Self { limit, id, kept: Default::default() }
    }

    fn lock(&self, refused: bool, foreign: bool) -> MutexGuard<'_, VecDeque<SlowRequest>> {
        let list = &self.kept[usize::from(refused)][usize::from(foreign)];
        list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if a request that took this long is slow.
    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        took >= self.limit
    }

    pub(crate) fn add(&self, request: SlowRequest) {
        let mut kept = self.lock(is_refusal(request.status), request.server != self.id);
        if kept.len() >= KEPT {
            kept.pop_front();
        }
        kept.push_back(request);
    }

    /// Returns the latest slow or refused requests, latest first; with `all`, of all servers.
    pub(crate) fn latest(&self, limit: usize, refused: bool, all: bool) -> Vec<SlowRequest> {
        let mut found: Vec<_> =
            self.lock(refused, false).iter().rev().take(limit).cloned().collect();
        if all {
            found.extend(self.lock(refused, true).iter().cloned());
            found.sort_by_key(|request| Reverse(request.time_ms));
            found.truncate(limit);
        }
        found
    }
}
