//! The request path of all commands. It fails over, retries what is safe to retry, and returns only
//! answers of Copycat servers.

mod call;
mod connect;
mod endpoint_cache;
mod exchange;
mod idempotency;
mod long_exchange;
mod retry;
mod schedule;
#[cfg(test)]
pub(in crate::cli) mod tests;

use super::answer::{Answer, UNKNOWN};
use super::token::Source;
use crate::cli::{Endpoints, Failure};
pub(in crate::cli) use call::{Call, Query, encode, number, segment};
pub(in crate::cli) use connect::checked;
use exchange::{Cause, FailedAttempt, Limits, exchange};
use retry::Mode;
pub(in crate::cli) use schedule::Pauses;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The time for which a call is retried after a silence, a lost reply or a 429.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which a call is retried while the servers say that they are unavailable.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// The number of requests after which a load balancer has all but surely chosen each of its
/// servers.
const BALANCED: usize = 64;

pub(in crate::cli) struct Client {
    agent: ureq::Agent,
    endpoints: Vec<String>,
    /// Selects the endpoint for the next attempt, modulo their number: the last one that helped.
    at: AtomicUsize,
    /// True once the endpoints are known to lead to a cluster.
    was_answered: AtomicBool,
    timeout: Duration,
    retry_time: Duration,
    writer: Mutex<idempotency::Writer>,
    token_source: Option<Source>,
    /// True if an endpoint uses TLS only because of the token.
    guards_token: bool,
}

impl Client {
    pub(in crate::cli) fn new(cluster: &Endpoints) -> Self {
        let endpoints = cluster.urls();
        connect::prefetch(&endpoints);
        Self {
            agent: connect::agent(cluster),
            at: endpoint_cache::recall(&endpoints).unwrap_or(0).into(),
            endpoints,
            was_answered: false.into(),
            timeout: TIMEOUT,
            retry_time: RETRY_TIME,
            writer: Mutex::default(),
            token_source: cluster.token_source(),
            guards_token: cluster.endpoints.iter().any(|at| cluster.guards_token(at)),
        }
    }

    /// Returns the token that requests carry, if it comes from a file or a command.
    pub(in crate::cli) fn token_in_use(&self) -> Option<String> {
        self.token_source.as_ref()?.read().ok()
    }

    /// Sets the time that a server has to answer a [`call`](Self::call), which then reports an
    /// unavailable cluster without waiting for it.
    pub(in crate::cli) fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self.retry_time = Duration::ZERO;
        self
    }

    /// Makes a call. A write to the store gets an idempotency key. Any other change is retried only
    /// while it is certain to have had no effect.
    pub(in crate::cli) fn call(&self, call: &Call<'_>) -> Result<Answer, Failure> {
        if !call.needs_key() {
            return self.send(call, self.retry_time);
        }
        let answer = self.send(&self.with_key(call.clone())?, self.retry_time)?;
        // The table of idempotency keys takes no large reply, and may be full.
        match answer.code().as_str() {
            _ if answer.is_in_doubt => Ok(answer),
            "body_too_large" => self.send(call, self.retry_time),
            "overloaded" if answer.retry_after() < self.retry_time => {
                std::thread::sleep(answer.retry_after());
                self.send(call, Duration::ZERO)
            }
            _ => Ok(answer),
        }
    }

    /// Calls for a snapshot or a compaction, with the longest timeout that the server allows.
    pub(in crate::cli) fn maintain(&self, call: &Call<'_>) -> Result<Answer, Failure> {
        let mut call = call.clone();
        call.query.push(("timeout", "15m".into()));
        self.call(&call)
    }

    fn send(&self, call: &Call<'_>, retry_time: Duration) -> Result<Answer, Failure> {
        let mode = if call.has_key() || call.is_harmless() { Mode::Retry } else { Mode::Once };
        let tried = self.retry(call, mode, self.timeout, Instant::now() + retry_time);
        tried.or_else(|fault| match fault.answer {
            Some(answer) => Ok(Answer { is_in_doubt: fault.is_in_doubt, ..*answer }),
            None => Err(fault.failure(call)),
        })
    }

    /// Repeats an idempotent call until it is answered, or the time is over and each server was
    /// tried. An attempt takes at most `each`. If any may have had an effect, the failure says so.
    pub(in crate::cli) fn send_until(
        &self,
        call: &Call<'_>,
        each: Duration,
        until: Instant,
    ) -> Result<Answer, Failure> {
        let timeout = each.saturating_sub(call.held());
        self.retry(call, Mode::Insist, timeout, until).map_err(|fault| fault.failure(call))
    }

    /// Attempts an idempotent call once, at one server. If that does not help, the next attempt
    /// goes to the next server. After a 429 it waits as told, within its time.
    pub(in crate::cli) fn attempt(
        &self,
        call: &Call<'_>,
        time: Duration,
    ) -> Result<Answer, Failure> {
        let at = self.position();
        let begun = Instant::now();
        let total = time.saturating_sub(call.held());
        let endpoint = &self.endpoints[at % self.endpoints.len()];
        exchange(&self.agent, endpoint, call, Limits { silence: total, total }).map_err(|fault| {
            self.leave(at);
            if fault.cause == Cause::Throttled {
                std::thread::sleep(fault.retry_after.min(time.saturating_sub(begun.elapsed())));
            }
            let fault = self.explained(fault);
            Failure::with_code(fault.text, if fault.is_in_doubt { UNKNOWN } else { 1 })
        })
    }

    /// Returns the body of a GET as a stream, which fails if it stalls. It comes from the first
    /// server that has it at the index `least` or above.
    pub(in crate::cli) fn download(
        &self,
        path: &str,
        least: u64,
    ) -> Result<impl std::io::Read + use<>, Failure> {
        let call = Call { headers: vec![("Accept", "*/*".into())], ..Call::new("GET", path) };
        let mut tries = self.endpoints.len() * if least > 0 { BALANCED } else { 1 };
        let until = Instant::now() + self.timeout;
        loop {
            let mut answer = self.call(&call)?;
            let failure = match (answer.status, answer.stream.take()) {
                (200 | 404, _) if answer.index().unwrap_or(0) < least => {
                    let endpoint = &self.endpoints[self.position() % self.endpoints.len()];
                    Failure::new(format!("{endpoint} has an older snapshot: name a single server"))
                }
                (_, Some(body)) => return Ok(body.into_reader()),
                (404, _) => answer.failure(),
                _ => return Err(answer.failure()),
            };
            tries -= 1;
            if tries == 0 || Instant::now() > until {
                return Err(failure);
            }
            self.leave(self.position());
        }
    }

    /// Adds to a failed connection why it used TLS, if the user has not asked for that.
    fn explained(&self, mut fault: FailedAttempt) -> FailedAttempt {
        if self.guards_token && !fault.has_reply() && !self.was_answered.load(Ordering::Relaxed) {
            fault.text += " (a token goes to another machine over https: name the CA with --ca, \
                           or write http:// in --endpoint to send it in clear text)";
        }
        fault
    }

    /// Moves on to the next server.
    pub(in crate::cli) fn rotate(&mut self) {
        *self.at.get_mut() += 1;
    }

    /// Returns the position of the server that gets the next attempt.
    pub(in crate::cli) fn position(&self) -> usize {
        self.at.load(Ordering::Relaxed)
    }

    /// Moves on to the server after a position. Several threads may find the same server down, but
    /// only the first one has an effect.
    pub(in crate::cli) fn leave(&self, at: usize) {
        let _ = self.at.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Makes later calls begin at a server. If finding it was costly, later commands do so too.
    fn settle(&self, server: usize, was_costly: bool) {
        let at = self.position();
        let count = self.endpoints.len();
        self.at.store(at + (server + count - at % count) % count, Ordering::Relaxed);
        if was_costly {
            endpoint_cache::remember(&self.endpoints, server);
        }
    }
}
