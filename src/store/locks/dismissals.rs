//! The sessions that an operator has removed from the queue of a lock.
//!
//! A client keeps its place through a series of requests with `queue` and a wait. The removal may
//! fall between two of them, and the next one would join the queue again. So those are refused
//! until the session releases the lock, or asks for it in another way.

use super::LockRequest;
use crate::Event;
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use copycat_protocol::format::Feature;
use imbl::OrdSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Dismissals {
    /// Each session with the name of the lock.
    pub(super) waits: OrdSet<(SessionId, Vec<u8>)>,
}

impl Dismissals {
    pub(super) fn add(&mut self, name: &[u8], session: SessionId, context: &Context<Event>) {
        if Feature::Interventions.is_in(context.level()) {
            self.waits.insert((session, name.to_vec()));
        }
    }

    pub(super) fn has(&self, name: &[u8], session: SessionId) -> bool {
        !self.waits.is_empty() && self.waits.contains(&(session, name.to_vec()))
    }

    /// Forgets a removal, and returns whether there was one.
    pub(super) fn take(&mut self, name: &[u8], session: SessionId) -> bool {
        !self.waits.is_empty() && self.waits.remove(&(session, name.to_vec())).is_some()
    }

    pub(super) fn forget(&mut self, session: SessionId) {
        while let Some(own) =
            self.waits.get_next(&(session, Vec::new())).filter(|(of, _)| *of == session).cloned()
        {
            self.waits.remove(&own);
        }
    }

    /// Returns whether a request would continue a wait that an operator has ended.
    pub(super) fn was_dismissed(
        &mut self,
        name: &[u8],
        session: SessionId,
        of: &LockRequest,
    ) -> bool {
        if !of.queue || of.wait_ms == 0 {
            self.take(name, session);
        }
        self.has(name, session)
    }
}
