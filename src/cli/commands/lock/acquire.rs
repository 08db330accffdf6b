//! Requests for a lock, repeated until it is granted or the time is over.

use super::timing::Timing;
use super::{MainEvent, NOT_OBTAINED, UNAVAILABLE, listen};
use crate::cli::Failure;
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client, segment};
use crate::cli::http::lease::{self, ATTEMPT, ELECTION_WAIT, Lease};
use copycat_api::locks::{self, Holder, Queued};
use copycat_protocol::format::legacy;
use std::env::var;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The time after the end of a wait within which its answer must come.
const GRACE: Duration = Duration::from_secs(5);

const PAUSE: Duration = Duration::from_millis(100);

/// The number of sessions that are tried even if there is no time left to wait.
const SESSIONS: u64 = 3;

/// A time that is never reached, for waits without an end.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// What is requested of a lock.
#[derive(Clone)]
pub(in crate::cli) struct Terms {
    /// The subcommand, by which people recognise the session.
    pub(in crate::cli) what: &'static str,
    pub(in crate::cli) shared: bool,
    /// The limit of a semaphore, and the number of permits.
    pub(in crate::cli) permits: Option<(u64, u64)>,
    pub(in crate::cli) value: Option<Vec<u8>>,
}

/// How long to wait for a lock.
#[derive(Clone, Copy)]
pub(in crate::cli) enum WaitLimit {
    /// The first refusal is final.
    Try,
    Until(Instant),
    /// Without an end. Only the first contact with the cluster must succeed soon.
    Forever,
}

impl WaitLimit {
    pub(in crate::cli) fn of(wait: Option<Duration>) -> Self {
        wait.map_or(Self::Try, |wait| Self::Until(Instant::now() + wait))
    }
}

pub(super) struct Acquirer {
    pub(super) client: Arc<Client>,
    pub(super) name: Vec<u8>,
    pub(super) ttl: Duration,
    pub(super) wait_limit: WaitLimit,
    pub(super) terms: Terms,
    /// The current session, shared with the main thread so that it can end it.
    pub(super) session: Arc<Mutex<Option<Arc<Lease>>>>,
    pub(super) sender: Sender<MainEvent>,
}

/// A lock, and the session that holds it.
pub(super) struct Held {
    pub(super) lease: Arc<Lease>,
    pub(super) token: u64,
    /// True if the session ends with the lock.
    pub(super) ends_session: bool,
}

fn unavailable(failure: Failure) -> Failure {
    Failure { code: UNAVAILABLE, ..failure }
}

impl Acquirer {
    pub(super) fn obtain(&self) -> Result<Held, Failure> {
        let mut until = match self.wait_limit {
            WaitLimit::Forever => Instant::now() + ELECTION_WAIT,
            _ => self.retry_deadline(),
        };
        let mut sessions = 0;
        let mut at_once = self.at_once(until)?;
        loop {
            let (lease, granted) = at_once.take().unzip();
            let begin = || Lease::begin(&self.client, self.ttl, &self.own_name(), until);
            let lease = lease.map_or_else(begin, Ok).map_err(unavailable)?;
            until = self.retry_deadline();
            let owner = self.client.token_in_use();
            *self.session.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&lease));
            let sender = self.sender.clone();
            let session = lease.session;
            let to_main = sender.clone();
            let alive = move || drop(to_main.send(MainEvent::Alive));
            lease.keep(Timing::of(self.ttl).interval(), alive, move |why| {
                let _ = sender.send(MainEvent::Lost(session, why));
            });
            sessions += 1;
            let may_retry =
                || !lease.has_ended() && (sessions < SESSIONS || !self.left().is_zero());
            match granted.map_or_else(|| self.ask(&lease), |token| Ok(Ok(token)))? {
                Ok(token) if self.confirm(&lease)? => {
                    let held = Held { lease, token, ends_session: granted.is_some() };
                    listen(&self.name, &held, &self.sender);
                    return Ok(held);
                }
                // The session has expired on the way, or while there was no contact. The job has
                // not begun, so a new session can ask again.
                Ok(_) if may_retry() => {}
                Err(answer) if answer.status == 410 && may_retry() => {}
                // The session belongs to a token that was replaced.
                Err(_) if self.client.token_in_use() != owner && may_retry() => {}
                Ok(_) => {
                    let text = "the session ended before the command could begin";
                    return Err(Failure::with_code(text, UNAVAILABLE));
                }
                Err(answer) if matches!(answer.status, 202 | 409) => {
                    return Err(self.held_by_others(&answer));
                }
                // The lock has another limit.
                Err(answer) if answer.status == 422 => {
                    return Err(Failure { code: NOT_OBTAINED, ..answer.failure() });
                }
                Err(answer) => return Err(unavailable(answer.failure())),
            }
        }
    }

    /// Takes a free lock and its session in one request. A wait needs a session beforehand,
    /// to keep its place from one request to the next.
    fn at_once(&self, until: Instant) -> Result<Option<(Arc<Lease>, u64)>, Failure> {
        let path = format!("/v1/locks/{}", segment(&self.name));
        let mut call = Client::with_plain_key(self.request(&path))?;
        call.query.push(("ttl", lease::text(self.ttl).into_bytes()));
        call.query.push(("session_name", self.own_name().into_bytes()));
        // After a signal, the main thread waits for this guard, and then ends the session.
        let mut session = self.session.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = lease::now();
        match self.client.send_until(&call, ATTEMPT, Instant::now()) {
            Ok(answer) if answer.status == 200 => {
                let locks::Held { session: id, token, .. } = answer.parse()?;
                let lease = session.insert(Lease::of(&self.client, id, self.ttl, sent));
                Ok(Some((lease.clone(), token)))
            }
            Ok(answer) if answer.code() == "lock_held" && self.left().is_zero() => {
                Err(self.held_by_others(&answer))
            }
            Err(failure) if Instant::now() >= until => Err(unavailable(failure)),
            _ => Ok(None),
        }
    }

    fn request<'a>(&self, path: &'a str) -> Call<'a> {
        let mut query = Vec::from_iter(self.terms.shared.then(|| ("mode", b"shared".to_vec())));
        if let Some((limit, permits)) = self.terms.permits {
            query.push(("limit", limit.to_string().into_bytes()));
            query.push(("permits", permits.to_string().into_bytes()));
        }
        Call { query, body: self.terms.value.clone(), ..Call::new("PUT", path) }
    }

    /// Waits until the session is certain to live long enough for a job to begin, which it is not
    /// after a slow registration or an outage. Returns false if it has ended.
    fn confirm(&self, lease: &Lease) -> Result<bool, Failure> {
        let timing = Timing::of(self.ttl);
        let until = self.retry_deadline();
        while !lease.is_refused() {
            if timing.may_begin(lease.left()) {
                return Ok(true);
            }
            if Instant::now() >= until {
                let text = "no server acknowledged a keep-alive in time, so the command was not \
                            run; on a slow connection, raise --ttl";
                return Err(Failure::with_code(text, UNAVAILABLE));
            }
            thread::sleep(PAUSE / 10);
        }
        Ok(false)
    }

    fn left(&self) -> Duration {
        match self.wait_limit {
            WaitLimit::Try => Duration::ZERO,
            WaitLimit::Until(until) => until.saturating_duration_since(Instant::now()),
            WaitLimit::Forever => FOREVER,
        }
    }

    /// Returns the deadline of a call, which leaves time for an election: that alone must not fail
    /// the command.
    fn retry_deadline(&self) -> Instant {
        let least = Instant::now() + ELECTION_WAIT;
        match self.wait_limit {
            WaitLimit::Try => least,
            WaitLimit::Until(until) => until.max(least),
            WaitLimit::Forever => least + FOREVER,
        }
    }

    /// Requests the lock. Returns its token, or the last answer.
    ///
    /// A server holds a request for at most half the session's timeout, and a request that ends
    /// without the lock gives up its place in the queue. With `queue`, the place is kept until the
    /// next request, and at most until the end of the session.
    fn ask(&self, lease: &Lease) -> Result<Result<u64, Answer>, Failure> {
        let path = format!("/v1/locks/{}", segment(&self.name));
        loop {
            let wait = self.left().min(lease.longest_wait());
            let mut call = self.request(&path);
            call.query.push(("session", lease.session.to_string().into_bytes()));
            if wait.as_millis() > 0 {
                call.query.extend([
                    ("wait", lease::text(wait).into_bytes()),
                    ("queue", b"true".to_vec()),
                ]);
            }
            let answer = self
                .client
                .send_until(&call, wait + GRACE, self.retry_deadline())
                .map_err(unavailable)?;
            match answer.status {
                200 => {
                    return Ok(Ok(answer.parse::<locks::Held<'_>>().map_err(unavailable)?.token));
                }
                202 if !self.left().is_zero() => {}
                409 if answer.code() == "waiter_removed" => {
                    let name = String::from_utf8_lossy(&self.name);
                    let text = format!(
                        "the lock {name} was not obtained: an operator has removed this request \
                         from its queue"
                    );
                    return Err(Failure::with_code(text, NOT_OBTAINED));
                }
                // The session has ended in the meantime, as the next answer will tell.
                409 if wait.as_millis() > 0 && !self.left().is_zero() => thread::sleep(PAUSE),
                _ => return Ok(Err(answer)),
            }
        }
    }

    fn held_by_others(&self, answer: &Answer) -> Failure {
        let (holders, is_delayed) = match answer.problem() {
            Some(problem) => (problem.holders, problem.delays.is_some()),
            None => (answer.parse::<Queued<'_>>().ok().map(|queued| queued.holders), false),
        };
        let holders: Vec<String> = holders.iter().flatten().map(holder).collect();
        let name = String::from_utf8_lossy(&self.name).into_owned();
        let text = match holders.as_slice() {
            [] if is_delayed => format!(
                "the lock {name} was not obtained: a session that held it has expired, and its \
                 lock delay is not over"
            ),
            [] => format!(
                "the lock {name} was not obtained: others came first, or a lock delay is not over"
            ),
            _ => format!("the lock {name} was not obtained: it is held by {}", holders.join(", ")),
        };
        Failure::with_code(text, NOT_OBTAINED)
    }

    /// Returns the name under which people find this session in the list of sessions.
    fn own_name(&self) -> String {
        let what = self.terms.what;
        let process = std::process::id();
        // A job that waits for a lock keeps its own, so the servers can report a deadlock.
        let outer = var("COPYCAT_LOCK_TOKEN").and(var("COPYCAT_SESSION")).ok();
        let within = outer.and_then(|id| id.parse().ok()).map(legacy::within);
        format!("copycat {what}, process {process} on {}{}", host(), within.unwrap_or_default())
    }
}

/// Describes a holder, with the name of its session if it has one.
fn holder(holder: &Holder<'_>) -> String {
    let Holder { session, token, name, .. } = holder;
    match name {
        Some(name) => format!("session {session} ({name}), token {token}"),
        None => format!("session {session}, token {token}"),
    }
}

/// Returns the name of this machine.
pub(in crate::cli) fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
