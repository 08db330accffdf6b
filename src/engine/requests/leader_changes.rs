//! The requests whose holder has lost its leadership or its connection.

use super::pending::Holder;
use super::{Caller, Request, RequestTable, WAIT_TIMEOUTS};
use crate::{Engine, Fatal, Now, RequestId, Role, ServerId};

impl<C: Caller> RequestTable<C> {
    /// Processes a change of leadership. Repeatable requests held by a former leader go to the new
    /// one. For all others, the former leader has an election timeout to reply, since it may be
    /// paused or gone.
    ///
    /// # Errors
    /// If the engine must stop.
    pub fn follow_leader(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        let leads = engine.role() == Role::Leader;
        let led = std::mem::replace(&mut self.leads, leads);
        let leader = engine.leader();
        let news = leader.is_some() && leader != self.leader;
        if led && !leads {
            // A server that has just started hears of the successor only once that has dialed it.
            self.addressed_until = now.monotonic + engine.election_timeout() / 4;
            // The next leader may or may not commit the requests submitted here. The engine replies
            // to queries by itself.
            let until = now.monotonic + engine.election_timeout() * WAIT_TIMEOUTS;
            for id in self.requests.held(|holder| holder == Holder::Engine) {
                match self.requests.get(id).map(|pending| &pending.request) {
                    None | Some(Request::Query { .. }) => {}
                    Some(request) if request.is_repeatable() => self.lose(engine, now, id),
                    // The engine will know the outcome once there is a leader.
                    Some(_) => self.requests.doubt(id, Some(until)),
                }
            }
        }
        if news {
            if std::mem::replace(&mut self.leader, leader).is_none() {
                for id in self.requests.held(|holder| holder == Holder::Parked) {
                    self.restart_wait(now, id);
                }
            }
            let former =
                |holder| matches!(holder, Holder::Member(member) if Some(member) != leader);
            for id in self.requests.held(former) {
                self.lose(engine, now, id);
            }
        }
        if news || led != leads {
            self.retry(engine, now)?;
        }
        Ok(())
    }

    /// Handles the possible loss of a request's holder, and of the outcome with it. A repeatable
    /// request is submitted again. Any other ends as "unknown" unless a reply arrives within an
    /// election timeout.
    pub(super) fn lose(&mut self, engine: &Engine, now: Now, id: RequestId) {
        let Some(pending) = self.requests.get_mut(id) else { return };
        if pending.request.is_repeatable() {
            pending.uncertain = true;
            pending.waits_since = now.monotonic;
            self.park(now, id);
        } else if pending.doubted_until.is_none() {
            self.requests.doubt(id, Some(now.monotonic + engine.election_timeout()));
        }
    }

    /// Reports that the connection to or from a member broke, or was replaced by a new one.
    /// Requests or replies on the old connection may be lost.
    pub fn disconnected(&mut self, engine: &Engine, now: Now, server: ServerId) {
        self.admission.disconnected(server);
        for id in self.requests.held(|holder| holder == Holder::Member(server)) {
            self.lose(engine, now, id);
        }
    }

    /// Reports that a new connection to a member was refused or reset. Its last replies get only a
    /// moment to arrive, so that their callers are free again before the next leader is elected.
    pub fn connection_refused(&mut self, engine: &mut Engine, now: Now, to: ServerId) {
        engine.connection_refused(to);
        let soon = now.monotonic + engine.heartbeat_interval();
        for id in self.requests.held(|holder| holder == Holder::Member(to)) {
            let until = self.requests.get(id).and_then(|pending| pending.doubted_until);
            self.requests.doubt(id, until.map(|until| until.min(soon)));
        }
    }
}
