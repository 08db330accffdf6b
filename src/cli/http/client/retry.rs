//! The loop through which every call goes, and the outcome of a call that fails.

use super::exchange::{Cause, FailedAttempt, Limits, exchange};
use super::long_exchange::watched;
use super::schedule::Schedule;
use super::{Call, Client};
use crate::cli::Failure;
use crate::cli::http::answer::{Answer, UNKNOWN};
use crate::cli::http::token::Source;
use crate::cli::output::out;
use copycat_api::cluster::SettingsView;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The time after which a call that keeps failing is reported, if it will go on for [`LONG`].
const OUTAGE: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_secs(65);
/// The shortest and the default time for which a cluster keeps an idempotency key.
const WINDOWS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// The delay by failed attempts from which later commands are told of the working server.
const COSTLY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The call ends with the first attempt that may have had an effect.
    Once,
    /// The call is retried, unless no server runs or the storage is full.
    Retry,
    /// The call also waits for a server to start, and for free space.
    Insist,
}

impl FailedAttempt {
    pub(super) fn failure(&self, call: &Call<'_>) -> Failure {
        let why = &self.text;
        if self.cause == Cause::Invalid {
            return Failure::with_code(format!("{why}; nothing was sent"), 2);
        }
        if self.is_in_doubt {
            let text = format!("{why}; whether the command was carried out is unknown");
            return Failure::with_code(text, UNKNOWN);
        }
        let outcome = if call.is_write() { "; the request had no effect" } else { "" };
        Failure::new(match self.has_reply() {
            true => format!("no server could handle the request: {why}{outcome}"),
            false => format!(
                "no server answers: {why}{outcome}; is the cluster running, and --endpoint right?"
            ),
        })
    }

    /// Combines two failures. A server's reason is more useful than a connection error.
    fn then(self, later: Self) -> Self {
        let is_in_doubt = self.is_in_doubt || later.is_in_doubt;
        let rank =
            |it: &Self| (it.answer.is_some(), it.has_reply(), it.cause != Cause::Unreachable);
        Self { is_in_doubt, ..if rank(&self) > rank(&later) { self } else { later } }
    }
}

impl Client {
    /// Attempts a call until it is answered, or another attempt is late, useless or unsafe.
    pub(super) fn retry(
        &self,
        call: &Call<'_>,
        mode: Mode,
        timeout: Duration,
        until: Instant,
    ) -> Result<Answer, FailedAttempt> {
        let begun = Instant::now();
        let count = self.endpoints.len();
        let mut schedule = Schedule::new(count, begun, timeout, until);
        if !call.is_write() && call.duration("wait").is_some_and(|it| !it.is_zero()) {
            schedule.hurry();
        }
        let mut failed = None::<FailedAttempt>;
        let mut doubted_since = None;
        let mut is_reported = false;
        let first = self.position() % count;
        let mut at = first;
        loop {
            let sent = Instant::now();
            let position = self.position();
            let limits = schedule.limits(at, sent);
            let cleared = self.clear(at, call, mode, limits, doubted_since);
            if let Some(failed) = failed.take_if(|_| matches!(cleared, Ok(false))) {
                return Err(failed);
            }
            let total = limits.total;
            let limits = if mode == Mode::Once { Limits { silence: total, total } } else { limits };
            let endpoint = &self.endpoints[at];
            let fault = match cleared.and_then(|_| watched(&self.agent, endpoint, call, limits)) {
                // Idempotency keys belong to a token, so another one could repeat a write in doubt.
                Ok(answer)
                    if answer.status == 401
                        && (doubted_since.is_none() || !call.has_key() || call.is_harmless())
                        && self.token_source.as_ref().is_some_and(Source::reload) =>
                {
                    continue;
                }
                Ok(answer) => {
                    self.was_answered.store(true, Relaxed);
                    if failed.is_some() {
                        self.settle(at, at != first && sent - begun >= COSTLY);
                    }
                    // A refusal with an index is kept under the key, and so covers all attempts.
                    let is_kept = call.has_key() && answer.index().is_some();
                    self.writer().has_saved |= is_kept;
                    return Ok(Answer {
                        is_in_doubt: doubted_since.is_some() && !is_kept,
                        ..answer
                    });
                }
                Err(fault) => fault,
            };
            let now = Instant::now();
            if schedule.record(at, &fault, now) && position % count == at {
                self.leave(position);
            }
            if fault.is_in_doubt {
                doubted_since.get_or_insert(sent);
                if call.has_key() {
                    schedule.extend();
                }
            }
            let is_full = fault.answer.as_ref().is_some_and(|answer| answer.status == 507);
            let fault = failed.into_iter().fold(fault, |later, earlier| earlier.then(later));
            let is_wrong_endpoint = schedule.all_failed(&[Cause::Foreign]);
            let is_deserted = schedule.all_failed(&[Cause::Foreign, Cause::Unreachable]);
            let ends = match mode {
                _ if fault.cause == Cause::Invalid => true,
                Mode::Once => fault.is_in_doubt || is_deserted || is_full,
                // Only a server that comes back can resolve the doubt.
                Mode::Retry => is_wrong_endpoint || is_full || is_deserted && !fault.is_in_doubt,
                Mode::Insist => is_wrong_endpoint && !self.was_answered.load(Relaxed),
            };
            let Some((next, pause)) = schedule.next(self.position(), now).filter(|_| !ends) else {
                return Err(self.explained(fault));
            };
            let is_outage = now + pause >= begun + call.held() + OUTAGE && begun + LONG < until;
            if is_outage && !std::mem::replace(&mut is_reported, true) {
                out::note(format_args!("warning: still trying: {}", fault.text));
            }
            std::thread::sleep(pause);
            at = next;
            failed = Some(fault);
        }
    }

    /// Makes the checks that precede an attempt. Returns false if the cluster may have forgotten
    /// the idempotency key of an earlier one.
    fn clear(
        &self,
        at: usize,
        call: &Call<'_>,
        mode: Mode,
        limits: Limits,
        doubted_since: Option<Instant>,
    ) -> Result<bool, FailedAttempt> {
        let endpoint = &self.endpoints[at];
        let get = |path| match exchange(&self.agent, endpoint, &Call::new("GET", path), limits) {
            Err(fault) if !fault.has_reply() => Err(fault),
            reply => Ok(reply.ok()),
        };
        // A frozen server must not get a request that cannot be repeated, or that may take long.
        if mode == Mode::Once && self.endpoints.len() > 1 || call.duration("timeout").is_some() {
            get("/livez")?;
        }
        // The other half of the window is left for the retry to arrive.
        let fits =
            |window: Duration| doubted_since.is_none_or(|since| since.elapsed() < window / 2);
        if !call.has_key() || call.is_harmless() || fits(WINDOWS.0) {
            return Ok(true);
        }
        let window = get("/v1/cluster/settings")?
            .and_then(|answer| Some(answer.parse::<SettingsView>().ok()?.idempotency_window));
        Ok(fits(window.unwrap_or(WINDOWS.1)))
    }
}
