//! The table of a server that stops.

use super::pending::{Holder, Pending};
use super::{Caller, Refusal, RequestTable};
use std::time::Duration;

/// The longest wait for a leader, since clients must get an answer before the server ends.
const STOPPING_WAIT: Duration = Duration::from_secs(3);
/// Time that a stopping server waits for requests that are still on their way to it.
pub(super) const LINGER: Duration = Duration::from_millis(20);

impl<C: Caller> RequestTable<C> {
    /// Shortens the wait for a leader, because the server has begun to stop.
    pub fn hurry(&mut self) {
        self.longest_wait = STOPPING_WAIT;
    }

    /// Prepares the server for stopping. Existing requests are finished; new ones are refused once
    /// the server is not the leader.
    pub fn close(&mut self) {
        self.closing = true;
    }

    /// Returns whether a stopping server has finished. It must have had no request, and no reply to
    /// return, for 20 ms, so that servers which still take it for the leader learn that it is not.
    /// `alone` means that there is no other server, so requests that wait for a leader are not
    /// waited for.
    pub fn is_finished(&mut self, now: Duration, alone: bool) -> bool {
        if alone {
            return self.requests.held(|holder| holder != Holder::Parked).is_empty();
        }
        if !self.requests.is_empty() || !self.unreturned.is_empty() {
            self.idle_since = None;
            return false;
        }
        now >= *self.idle_since.get_or_insert(now.max(self.addressed_until)) + LINGER
    }

    /// Refuses all remaining requests, since the server has stopped.
    pub fn end(&mut self) {
        for id in self.requests.held(|_| true) {
            let unknown = self.requests.get(id).is_some_and(Pending::may_have_effect);
            self.finish(id, Err(if unknown { Refusal::LeaderLost } else { Refusal::ShuttingDown }));
        }
    }
}
