//! Sessions that were opened within others, for the report of deadlocks.
//!
//! A client with one session for each lock names the sessions of its outer locks when it opens
//! another. They then count as waiting whenever that one waits. No command depends on this.

use crate::Event;
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_protocol::format::Feature;
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeSet;

/// The maximum number of outer sessions of one session. Part of the replicated state.
const DEPTH: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nesting {
    outer: OrdMap<SessionId, Vec<SessionId>>,
    /// The same relation, as pairs of an outer and an inner session.
    inner: OrdSet<(SessionId, SessionId)>,
}

impl Nesting {
    /// Records the outer sessions that a new session names, and theirs.
    pub(crate) fn register(
        &mut self,
        session: SessionId,
        named: &[SessionId],
        context: &Context<Event>,
    ) {
        if named.is_empty() || !Feature::Nesting.is_in(context.level()) {
            return;
        }
        let further = named.iter().filter_map(|outer| self.outer.get(outer)).flatten();
        let all: BTreeSet<SessionId> = named.iter().chain(further).copied().collect();
        let open =
            all.into_iter().rev().filter(|&outer| outer != session && context.is_open(outer));
        self.insert(session, open.take(DEPTH).collect());
    }

    fn insert(&mut self, session: SessionId, outer: Vec<SessionId>) {
        self.inner.extend(outer.iter().map(|&outer| (outer, session)));
        self.outer.insert(session, outer);
    }

    pub(crate) fn forget(&mut self, session: SessionId) {
        for outer in self.outer.remove(&session).unwrap_or_default() {
            self.inner.remove(&(outer, session));
        }
    }

    /// Returns the sessions that were opened within one.
    pub(super) fn within(&self, session: SessionId) -> impl Iterator<Item = SessionId> {
        self.inner.range((session, 0)..=(session, SessionId::MAX)).map(|&(_, inner)| inner)
    }

    /// Returns the number of sessions that were opened within others.
    pub(crate) fn len(&self) -> usize {
        self.outer.len()
    }

    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&(self.len() as u64));
        self.outer.iter().for_each(|entry| writer.write(&entry));
    }

    pub(crate) fn read(reader: &mut SnapshotReader<'_>) -> Result<Self, SnapshotError> {
        let mut nesting = Self::default();
        for _ in 0..reader.read::<u64>()? {
            let (session, outer) = reader.read()?;
            nesting.insert(session, outer);
        }
        Ok(nesting)
    }
}
