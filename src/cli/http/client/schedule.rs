//! The policy of retries: the server, time and limits of the next attempt. It does no I/O.

use super::Client;
use super::exchange::{Cause, FailedAttempt, Limits};
use std::time::{Duration, Instant};

/// The silence after which the next server is asked. It doubles each time, since a server may only
/// be slow.
const SILENCE: Duration = Duration::from_secs(5);
/// The same for a single endpoint. A running server reports a timeout after 10 s.
const LONE_SILENCE: Duration = Duration::from_secs(12);
/// The same after the wait of a long poll, whose caller is blind until it moves on.
const POLL_SILENCE: Duration = Duration::from_secs(2);
/// The first and the longest pause between two attempts at a call.
pub(super) const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

#[derive(Clone)]
struct Server {
    not_before: Instant,
    silence: Duration,
    pause: Duration,
    last: Option<Cause>,
}

/// The attempts at one call.
pub(super) struct Schedule {
    servers: Vec<Server>,
    begun: Instant,
    timeout: Duration,
    pub(super) until: Instant,
}

impl Schedule {
    /// Plans attempts of at most `timeout`: one at each server, and more up to `until`.
    pub(super) fn new(count: usize, now: Instant, timeout: Duration, until: Instant) -> Self {
        let silence = if count > 1 { SILENCE } else { LONE_SILENCE }.min(timeout);
        let server = Server { not_before: now, silence, pause: PAUSES.0, last: None };
        Self { servers: vec![server; count], begun: now, timeout, until }
    }

    /// Leaves a silent server sooner, if there is another.
    pub(super) fn hurry(&mut self) {
        if self.servers.len() > 1 {
            self.servers.iter_mut().for_each(|it| it.silence = it.silence.min(POLL_SILENCE));
        }
    }

    /// Allows retries for at least the whole timeout.
    pub(super) fn extend(&mut self) {
        self.until = self.until.max(self.begun + self.timeout);
    }

    /// Returns the next server, counting from `first`, and the pause before it is asked.
    pub(super) fn next(&self, first: usize, now: Instant) -> Option<(usize, Duration)> {
        let count = self.servers.len();
        let order = (first..first + count).map(|at| at % count);
        let due = order.map(|at| (at, self.servers[at].not_before.max(now)));
        let is_untried = |at: usize| self.servers[at].last.is_none();
        due.filter(|&(at, due)| due < self.until || due == now && is_untried(at))
            .min_by_key(|&(_, due)| due)
            .map(|(at, due)| (at, due - now))
    }

    pub(super) fn limits(&self, at: usize, now: Instant) -> Limits {
        let server = &self.servers[at];
        let left = self.until.saturating_duration_since(now).max(SILENCE);
        let silence = if server.last.is_some() { server.silence.min(left) } else { server.silence };
        Limits { silence, total: self.timeout }
    }

    /// Records a failed attempt. Returns true if the next one should go to another server.
    pub(super) fn record(&mut self, at: usize, fault: &FailedAttempt, now: Instant) -> bool {
        let server = &mut self.servers[at];
        let due = now + server.pause.max(fault.retry_after);
        let before = server.last.replace(fault.cause);
        server.not_before = due;
        server.pause = (server.pause * 2).min(PAUSES.1);
        match fault.cause {
            Cause::Silent => {
                // Servers that answer, perhaps during an election, go first for a while.
                let rest = server.silence.min(SILENCE);
                server.silence = (server.silence * 2).min(self.timeout);
                if self.servers.len() > 1 {
                    self.servers[at].not_before = now + rest;
                }
            }
            // The limit is the caller's, so no other server is asked in the meantime.
            Cause::Throttled => {
                self.servers.iter_mut().for_each(|it| it.not_before = it.not_before.max(due));
            }
            _ => return true,
        }
        self.extend();
        fault.cause == Cause::Silent || before == Some(Cause::Throttled)
    }

    /// Returns true if the last attempt at every server failed for one of these causes.
    pub(super) fn all_failed(&self, causes: &[Cause]) -> bool {
        self.servers.iter().all(|server| server.last.is_some_and(|cause| causes.contains(&cause)))
    }
}

/// The pauses between attempts. The other servers are tried at once, and then the pauses grow.
pub(in crate::cli) struct Pauses {
    at_once: usize,
    next: Duration,
}

impl Pauses {
    pub(in crate::cli) fn new(client: &Client) -> Self {
        Self { at_once: client.endpoints.len() - 1, next: PAUSES.0 }
    }

    pub(in crate::cli) fn next(&mut self) -> Duration {
        if self.at_once > 0 {
            self.at_once -= 1;
            return Duration::ZERO;
        }
        let pause = self.next;
        self.next = (pause * 2).min(PAUSES.1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_hurries_only_if_there_is_another_server() {
        let silence = |count| {
            let now = Instant::now();
            let mut schedule = Schedule::new(count, now, Duration::from_secs(60), now);
            schedule.hurry();
            schedule.limits(0, now).silence
        };
        assert_eq!([1, 3].map(silence), [LONE_SILENCE, POLL_SILENCE]);
    }
}
