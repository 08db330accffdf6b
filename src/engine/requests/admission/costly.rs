//! A leader's queue of commands that take long to apply, such as puts with many watchers.
//!
//! A keep-alive is answered only after all entries before it are applied. So the log gets a bounded
//! effort at a time. Further costly commands wait here, where all other requests overtake them,
//! but for the later numbers and the ends of their sessions.

use crate::requests::pending::Holder;
use crate::sessions::Submit;
use crate::{Index, RequestId, SessionId};
use copycat_protocol::Request;
use std::collections::{BTreeMap, VecDeque};

/// The effort in the log above which commands wait, as a multiple of the least costly one.
const BACKLOG: u64 = 4096;
/// The factor for a command that got no entry. Repeats copy their answers all in one turn.
const REPEAT: u64 = 16;

/// Invariant: `effort` is the sum over `logged`.
#[derive(Debug, Default)]
pub(super) struct CostlyQueue {
    /// Requests that arrived after those in `waiting`, while the state was lent. Their efforts are
    /// not known yet.
    pub(super) unrated: VecDeque<RequestId>,
    /// The requests, some of which may have ended, and their sessions.
    waiting: VecDeque<(RequestId, SessionId)>,
    /// The last waiting request of each of those sessions.
    last: BTreeMap<SessionId, RequestId>,
    /// The efforts of entries that are not applied. They count even if their requests have ended.
    logged: VecDeque<(Index, u64)>,
    effort: u64,
}

impl CostlyQueue {
    pub(super) fn has_capacity(&self, least: u64) -> bool {
        self.effort <= least.saturating_mul(BACKLOG)
    }

    /// Queues a request if it must wait, and returns its place then. `effort` is `None` while the
    /// state is lent. One that `is_held` waits however cheap it is.
    pub(super) fn takes(
        &mut self,
        id: RequestId,
        request: &Request,
        effort: Option<u64>,
        least: u64,
        is_held: bool,
    ) -> Option<Holder> {
        let Request::Submit(submit) = request else { return None };
        let (session, is_ordered) = match *submit.inner() {
            Submit::Command { session, sequence, .. } => (session, sequence > 0),
            Submit::Unregister { session } => (session, true),
            _ => return None,
        };
        if !is_held
            && self.unrated.is_empty()
            && self.waiting.is_empty()
            && self.has_capacity(least)
        {
            return None;
        }
        let Some(effort) = effort.filter(|_| self.unrated.is_empty()) else {
            self.unrated.push_back(id);
            return Some(Holder::Unrated);
        };
        if !is_held && effort < least && !(is_ordered && self.last.contains_key(&session)) {
            return None;
        }
        self.waiting.push_back((id, session));
        self.last.insert(session, id);
        Some(Holder::Costly)
    }

    /// Counts the effort of a command by which the log grew from `before` to `index`.
    pub(super) fn count(&mut self, before: Index, index: Index, effort: u64) {
        let effort = if index == before { effort * REPEAT } else { effort };
        self.logged.push_back((index, effort));
        self.effort += effort;
    }

    pub(super) fn applied(&mut self, index: Index) {
        while let Some((_, effort)) = self.logged.pop_front_if(|&mut (at, _)| at <= index) {
            self.effort -= effort;
        }
    }

    pub(super) fn pop(&mut self) -> Option<RequestId> {
        let (id, session) = self.waiting.pop_front()?;
        if self.last.get(&session) == Some(&id) {
            self.last.remove(&session);
        }
        Some(id)
    }
}
