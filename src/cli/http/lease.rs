//! A session held by this process: its registration, keep-alives, events and end.

use super::client::{Call, Client, Pauses};
use crate::cli::Failure;
use copycat_api::events::{Batch, Events};
use copycat_api::sessions::Begun;
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError::{Disconnected, Timeout};
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// The timeout of one attempt at a call that servers answer at once.
pub(in crate::cli) const ATTEMPT: Duration = Duration::from_secs(5);
/// The time that a cluster may take to elect a leader before a call is given up. A server also
/// waits for a leader before it reports that there is none.
pub(in crate::cli) const ELECTION_WAIT: Duration = Duration::from_secs(5);
/// The time for which the session is left to another client that polls it.
const SUPERSEDED: Duration = Duration::from_secs(1);
/// The maximum number of keep-alives that wait for their answers, at the usual pace.
const OVERLAPPING: u32 = 4;
/// The factor by which keep-alives become more frequent when two have failed.
const HURRY: u32 = 4;
/// The longest wait of one request.
pub(in crate::cli) const LONGEST_WAIT: Duration = Duration::from_secs(30);

pub(in crate::cli) struct Lease {
    pub(in crate::cli) client: Arc<Client>,
    pub(in crate::cli) session: u64,
    timeout: Duration,
    /// The servers let the session live at least until this time, in milliseconds of [`now`].
    alive_until: AtomicU64,
    ended: AtomicBool,
    /// The reason why the servers take no keep-alive any more.
    refusal: OnceLock<String>,
}

/// The result of a poll.
pub(in crate::cli) enum Polled {
    /// Batches of events, possibly none.
    Batches(Vec<Batch<'static>>),
    /// Another client of this session has acknowledged the next events, so they are lost here.
    Gap,
    /// The session has ended for this reason.
    Over(String),
    /// No server gave a usable answer.
    Nothing,
}

/// Returns the time of a clock that also runs while the machine sleeps, if there is one. Sessions
/// may end during that time.
pub(in crate::cli) fn now() -> Duration {
    let t = rustix::time::clock_gettime(crate::cli::platform::CLOCK);
    Duration::new(u64::try_from(t.tv_sec).unwrap_or(0), u32::try_from(t.tv_nsec).unwrap_or(0))
}

/// Formats a duration for the API.
pub(in crate::cli) fn text(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

/// Parses a session timeout, which is the time that the session lives without a keep-alive.
pub(in crate::cli) fn session_timeout(given: &str) -> Result<Duration, String> {
    let sane = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
    crate::cli::duration(given)
        .and_then(|t| if sane.contains(&t) { Ok(t) } else { Err("give 1s to 24h".into()) })
}

/// Returns the request that begins a session. Repeating it does not begin another one.
pub(in crate::cli) fn registration(
    client: &Client,
    timeout: Duration,
    name: &str,
    lock_delay: Option<Duration>,
) -> Result<Call<'static>, Failure> {
    let mut body = json!({ "timeout": text(timeout), "name": name });
    if let Some(delay) = lock_delay {
        body["lock_delay"] = text(delay).into();
    }
    client.keyed("/v1/sessions", &body)
}

impl Lease {
    pub(in crate::cli) fn begin(
        client: &Arc<Client>,
        timeout: Duration,
        name: &str,
        until: Instant,
    ) -> Result<Arc<Self>, Failure> {
        let call = registration(client, timeout, name, None)?;
        // Any of the attempts may have begun the session, but none did so before this time.
        let sent = now();
        let answer = client.send_until(&call, ATTEMPT, until)?.expect(&[201])?;
        Ok(Self::of(client, answer.parse::<Begun>()?.session, timeout, sent))
    }

    /// Takes over a session whose request was first sent at `sent`.
    pub(in crate::cli) fn of(
        client: &Arc<Client>,
        session: u64,
        timeout: Duration,
        sent: Duration,
    ) -> Arc<Self> {
        let client = Arc::clone(client);
        let lease = Self {
            client,
            session,
            timeout,
            alive_until: AtomicU64::new(0),
            ended: AtomicBool::new(false),
            refusal: OnceLock::new(),
        };
        lease.was_alive_at(sent);
        Arc::new(lease)
    }

    fn was_alive_at(&self, sent: Duration) {
        let until = u64::try_from((sent + self.timeout).as_millis()).unwrap_or(u64::MAX);
        self.alive_until.fetch_max(until, Ordering::Relaxed);
    }

    /// Returns whether this process has ended the session.
    pub(in crate::cli) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed)
    }

    /// Returns true if the servers take no keep-alive any more.
    pub(in crate::cli) fn is_refused(&self) -> bool {
        self.refusal.get().is_some()
    }

    /// Returns the time until which the session is certain to live, on the clock of [`now`].
    pub(in crate::cli) fn alive_until(&self) -> Duration {
        Duration::from_millis(self.alive_until.load(Ordering::Relaxed))
    }

    /// Returns how much longer the session is certain to live.
    pub(in crate::cli) fn left(&self) -> Duration {
        self.alive_until().saturating_sub(now())
    }

    /// Returns how long a server may hold a request.
    pub(in crate::cli) fn longest_wait(&self) -> Duration {
        LONGEST_WAIT.min(self.timeout / 2)
    }

    /// Keeps the session alive from a thread, once per interval, and calls `alive` after each
    /// success. When the session has ended, calls `over` with the reason and ends the thread.
    pub(in crate::cli) fn keep(
        self: &Arc<Self>,
        interval: Duration,
        alive: impl Fn() + Clone + Send + 'static,
        over: impl FnOnce(String) + Send + 'static,
    ) {
        let lease = Arc::clone(self);
        thread::spawn(move || {
            if let Some(why) = lease.keep_on(interval, &alive) {
                over(why);
            }
        });
    }

    /// A server that is late may be dead or only slow. So the next one is asked, while the late
    /// answer still counts.
    fn keep_on(
        self: &Arc<Self>,
        interval: Duration,
        alive: &(impl Fn() + Clone + Send + 'static),
    ) -> Option<String> {
        let until_due = || self.left().saturating_sub(self.timeout.saturating_sub(interval));
        let mut pause = until_due();
        let attempt_timeout = interval.min(ATTEMPT);
        let mut pauses = Pauses::new(&self.client);
        while self.refusal.get().is_none() {
            thread::sleep(pause);
            if self.has_ended() {
                return None;
            }
            let lease = Arc::clone(self);
            let alive = alive.clone();
            let at = self.client.position();
            let (sender, outcome) = channel();
            // If there is no thread to be had, the attempt counts as failed.
            let attempt =
                move || sender.send(lease.renew(attempt_timeout * OVERLAPPING).then(alive));
            let _ = thread::Builder::new().spawn(attempt);
            // Neither silent servers nor a long `Retry-After` may use up the rest of the time.
            let is_urgent = self.left() + interval * 5 / 2 < self.timeout && !self.left().is_zero();
            match outcome.recv_timeout(if is_urgent {
                attempt_timeout / HURRY
            } else {
                attempt_timeout
            }) {
                Ok(Some(())) => {
                    pause = until_due();
                    pauses = Pauses::new(&self.client);
                }
                Ok(None) | Err(Disconnected) => pause = pauses.next().min(interval / 2),
                Err(Timeout) => {
                    self.client.leave(at);
                    pause = until_due();
                }
            }
        }
        self.refusal.get().cloned()
    }

    /// Sends a keep-alive. Returns whether it was taken.
    fn renew(&self, time: Duration) -> bool {
        let path = format!("/v1/sessions/{}/keep-alive", self.session);
        let sent = now();
        let at = self.client.position();
        let Ok(answer) = self.client.attempt(&Call::new("POST", &path), time) else { return false };
        let status = answer.status;
        match status {
            200 => self.was_alive_at(sent),
            401 | 403 | 404 | 410 => drop(self.refusal.set(answer.failure().text)),
            _ => self.client.leave(at),
        }
        status == 200
    }

    /// Polls for events, and acknowledges those up to `after`.
    pub(in crate::cli) fn poll(&self, after: Option<u64>) -> Polled {
        let wait = self.longest_wait();
        let mut query = vec![("wait", text(wait).into_bytes())];
        query.extend(after.map(|after| ("after", after.to_string().into_bytes())));
        let path = format!("/v1/sessions/{}/events", self.session);
        let call = Call { query, ..Call::new("GET", &path) };
        let Ok(answer) = self.client.attempt(&call, wait + ATTEMPT) else { return Polled::Nothing };
        match (answer.status, answer.code().as_str()) {
            (200, _) => match answer.parse::<Events<'_>>() {
                Ok(page) => Polled::Batches(page.batches),
                Err(_) => Polled::Nothing,
            },
            (409, "events_gap") => Polled::Gap,
            (401 | 403 | 404 | 410, _) => Polled::Over(answer.failure().text),
            (409, _) => {
                thread::sleep(SUPERSEDED);
                Polled::Batches(Vec::new())
            }
            _ => Polled::Nothing,
        }
    }

    /// Records that the session has ended. Returns whether that was known.
    pub(in crate::cli) fn mark_ended(&self) -> bool {
        self.ended.swap(true, Ordering::Relaxed)
    }

    /// Ends the session and everything that it holds. If no server can be told in time, the session
    /// ends after its timeout.
    pub(in crate::cli) fn end(&self, time: Duration) -> Result<(), Failure> {
        if self.mark_ended() {
            return Ok(());
        }
        let path = format!("/v1/sessions/{}", self.session);
        let answer = self.client.send_until(
            &Call::new("DELETE", &path),
            ATTEMPT.min(time),
            Instant::now() + time,
        )?;
        // The threads of the session keep the client from being dropped.
        self.client.acknowledge();
        // A session that has already ended is fine. An earlier attempt whose answer was lost may
        // have ended it.
        answer.expect(&[200, 410]).map(drop)
    }
}
