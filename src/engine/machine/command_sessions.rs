//! Sessions that a command opens, renews and ends. They expire like any other. Only the store has
//! such commands, so this interface is internal.

use super::Context;
use crate::sessions::{EndReason, Register, Unregister};
use copycat_protocol::SessionId;

impl<E> Context<E> {
    /// Returns the id of a session that the current entry opens.
    #[must_use]
    pub fn next_session(&self) -> SessionId {
        self.index() + self.sessions.offset
    }

    /// Returns the number of open sessions of the current command's token.
    #[must_use]
    pub fn own_sessions(&self) -> u64 {
        self.principals.open_sessions(self.caller.token, &self.sessions)
    }

    /// Returns whether [`open_session`](Self::open_session) would succeed.
    #[must_use]
    pub fn may_open_session(&self) -> bool {
        (self.sessions.len() as u64) < self.settings.unwrap_or_default().sessions
            && !self.is_open(self.next_session())
    }

    /// Opens a session for the current command's token, without a callback. Returns `None` if the
    /// cluster has reached its limit, or this entry has already opened one.
    pub fn open_session(&mut self, name: String, timeout_ms: u64) -> Option<SessionId> {
        let session = self.next_session();
        let settings = self.settings.unwrap_or_default();
        if !self.may_open_session() {
            return None;
        }
        let limits = settings.session_limits;
        let register = Register {
            timeout_ms,
            name,
            key: None,
            limits,
            window_ms: 0,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        self.principals.add_session(session, &self.caller);
        self.sessions.register(self.index(), self.time(), register);
        self.sessions.renewed_by = self.index();
        self.touch_session(session);
        Some(session)
    }

    /// Restarts the timeout of a session.
    pub fn renew_session(&mut self, session: SessionId) {
        self.sessions.touch(session, self.index(), self.time());
        self.sessions.renewed_by = self.index();
    }

    /// Gives a session another timeout, which starts now.
    pub fn restart_session(&mut self, session: SessionId, timeout_ms: u64) {
        self.sessions.set_timeout(session, timeout_ms);
        self.renew_session(session);
    }

    /// Ends a session without a callback. The machine must drop what the session had.
    pub fn end_session(&mut self, session: SessionId, reason: EndReason) {
        let item = Unregister { session, reason, last_keep_alive: 0 };
        if self.sessions.end(self.time(), &item, false) {
            self.principals.remove_session(session);
            self.touch_session(session);
        }
    }
}
