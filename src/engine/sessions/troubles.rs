//! Recent troubles of sessions, for monitoring. No snapshot contains them, and no decision of the
//! state depends on them.

use super::{EndReason, Session, Sessions};
use copycat_protocol::{Index, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// The number of lost sessions that are remembered for each reason.
const LOST: usize = 8;

/// A session that ended although nobody closed it.
#[derive(Clone, Debug)]
pub struct Lost {
    /// The session's id.
    pub session: SessionId,
    /// The name given by the client.
    pub name: String,
    /// The reason of the end.
    pub reason: EndReason,
    /// The log time of the end.
    pub time: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Troubles {
    lost: [VecDeque<Lost>; 2],
    /// For each open session whose queue was condensed, the index of the last event before that.
    condensed: BTreeMap<SessionId, Index>,
}

impl Troubles {
    pub(super) fn end(&mut self, id: SessionId, session: &Session, reason: EndReason, time: u64) {
        self.condensed.remove(&id);
        if !matches!(reason, EndReason::Closed | EndReason::Revoked) {
            let lost = &mut self.lost[usize::from(reason == EndReason::QueueFull)];
            lost.truncate(LOST - 1);
            lost.push_front(Lost { session: id, name: session.name().into(), reason, time });
        }
    }

    pub(super) fn condense(&mut self, id: SessionId, session: &Session) {
        self.condensed.insert(id, session.events.last());
    }
}

impl Sessions {
    /// Returns the latest sessions that ended although nobody closed them.
    pub fn lost(&self) -> impl Iterator<Item = &Lost> {
        self.notes.lost.iter().flatten()
    }

    /// Returns the ids and names of the sessions that have not acknowledged a condensed queue.
    pub fn condensed(&self) -> impl Iterator<Item = (SessionId, &str)> {
        self.notes.condensed.iter().filter_map(|(&id, &before)| {
            let session = self.get(id)?;
            let is_unread = session.events.acknowledged() <= before && session.events.queued() > 0;
            is_unread.then(|| (id, session.name()))
        })
    }
}
