//! Acquiring locks, and waiting for them.
//!
//! The log decides the outcome. The wait is a timer of the state machine, and this server only
//! watches for the result.

use super::Keys;
use super::connected_wait::{AGAIN, Wait};
use super::{LockOutput, LockRequest};
use crate::clock;
use crate::engine::machine::{Ask, Outcome, Topic};
use crate::engine::sessions::{EndReason, SessionError};
use crate::node::Typed;
use crate::store::{self, Answer, LockMode, LockPosition, Query, Store};
use crate::waiters::Waiter;
use copycat_protocol::access::{Right, Rights, Space};
use copycat_protocol::{Caller, Consistency, Read, Refusal, Reply};
use copycat_runtime as runtime;
use futures_lite::future::{or, poll_once, zip};
use std::time::Duration;

/// The time after the expected end of a wait before the leader is asked for its outcome.
const SLACK: Duration = Duration::from_millis(250);
/// The time before the end of a wait at which its position is read for the reply. A waiter is not
/// woken when others leave the queue.
const LAST_LOOK: Duration = Duration::from_millis(50);
/// The time for which the log may report a wait as pending after this server has seen its end.
const UNSETTLED: Duration = Duration::from_secs(2);

impl Keys {
    /// Requests a lock, and waits for it as long as the request allows. `timeout` applies to each
    /// step. The caller must have a session.
    pub async fn lock(
        &self,
        request: LockRequest,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<LockOutput>, Refusal> {
        let session = caller.session.ok_or(Refusal::Internal)?;
        let LockRequest { lock, mode, wait, queue, permits, .. } = request.clone();
        // Permits are always shared.
        let mode = if permits.is_some() { LockMode::Shared } else { mode };
        let Some(wait) = wait else { return self.try_lock(request, caller, timeout).await };
        // A single keep-alive, so that the half-open connection of a lost client does not keep its
        // session alive. It shares a flush with the command if the session's timeout is known here.
        let keep_alive = || self.node.keep_alive(session, 0, 0, timeout);
        let bounded = |timeout_ms: u64| wait.min(Duration::from_millis(timeout_ms / 2));
        let (asked, owes_keep_alive) = match self.timeout_ms(session).map(bounded) {
            Some(wait) if !wait.is_zero() => (wait, true),
            _ => (bounded(keep_alive().await?.output.timeout_ms), false),
        };
        let window = self.window_of(&caller, timeout).await?;
        let wait = asked.min(window / 2);
        if wait.is_zero() {
            return self.try_lock(request, caller, timeout).await;
        }
        // The store applies the window itself.
        let command = request.command(u64::try_from(asked.as_millis()).unwrap_or(u64::MAX));
        let waiter = self.node.wait(Topic::Machine(store::wait_topic(&lock, session)))?;
        let begin = clock::monotonic();
        let end = begin + wait;
        let known_until = begin.saturating_add(window);
        // A client whose repeat is recognised may go on with its wait at any server.
        let known = caller.sequence.is_some() || caller.idempotency_key.is_some();
        let mut begun = Wait::new(&self.node, &lock, Some(session));
        let is_bound = !known && !queue;
        if is_bound {
            begun.bind()?;
        }
        begun.submit(&command, caller.clone(), None, timeout)?;
        let kept = async { if owes_keep_alive { keep_alive().await.err() } else { None } };
        let (answer, unkept) = zip(begun.answer(), kept).await;
        let (reply, output) = Typed::<Store>::output(answer?)?;
        match unkept {
            None => {}
            Some(ended @ Refusal::Session(_)) => return Err(ended),
            // The client would take a reply for a keep-alive, and the command is in the log.
            Some(_) => return Err(Refusal::Timeout { maybe_applied: true }),
        }
        if let Some(output) = outcome(output, wait)? {
            begun.end();
            return Ok(reply.with(output));
        }
        let waiting = Waiting {
            lock,
            session,
            mode,
            queue,
            is_bound,
            ends_session: false,
            index: reply.index,
            wait,
            end,
            known_until,
            timeout,
        };
        let seen = or(self.until_over(&waiting, &waiter, &reply), begun.withdraw_at_stop()).await;
        let reply_with = match seen {
            Ok(seen) if known => self.outcome_from_log(&command, caller, &waiting, seen).await,
            seen => seen,
        };
        if !reply_with.as_ref().is_err_and(Refusal::is_uncertain) {
            begun.end();
        } else if known && clock::monotonic() >= end {
            // Nothing is left of it to go on with, although log time may have stood still.
            let _ = begun.bind();
        }
        reply_with
    }

    async fn try_lock(
        &self,
        request: LockRequest,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<LockOutput>, Refusal> {
        let (output, reply) = self.node.execute(request.command(0), caller, timeout).await?.split();
        Ok(reply.with(outcome(output, Duration::ZERO)?.ok_or(Refusal::Internal)?))
    }

    /// Returns the time for which a repeat by this caller is recognised. A later repeat would be a
    /// new request for the lock.
    pub(super) async fn window_of(
        &self,
        caller: &Caller,
        timeout: Duration,
    ) -> Result<Duration, Refusal> {
        let end = clock::monotonic() + timeout;
        // A server learns it with the cluster's id.
        let view = loop {
            match self.node.view() {
                view if view.configuration.cluster != 0 => break view,
                _ if clock::monotonic() < end => {}
                _ => return Err(Refusal::Timeout { maybe_applied: false }),
            }
            runtime::sleep(AGAIN).await;
        };
        let window = caller.idempotency_key.as_ref().map(|_| view.settings.idempotency_window);
        Ok(window.unwrap_or(Duration::MAX))
    }

    /// Returns the timeout of a session, if this server can tell it without waiting.
    fn timeout_ms(&self, session: u64) -> Option<u64> {
        match self.node.query_at_once(Consistency::Sequential, 0, &Ask::Session(session))?.output {
            Outcome::Sessions(found) => Some(found.first()?.timeout_ms),
            _ => None,
        }
    }

    /// Waits until the session has the lock or has stopped waiting. Returns the state that this
    /// server sees then.
    pub(super) async fn until_over(
        &self,
        waiting: &Waiting,
        waiter: &Waiter,
        reply: &Reply,
    ) -> Result<Reply<LockOutput>, Refusal> {
        let Waiting { ref lock, session, queue, is_bound, wait, end, timeout, .. } = *waiting;
        let local = Read { consistency: Consistency::Sequential, index: reply.index, timeout };
        let mut read = local;
        let mut position = 1;
        loop {
            let now = clock::monotonic();
            if now >= end + timeout || self.node.has_ended() {
                return Err(Refusal::Timeout { maybe_applied: true });
            }
            // The command is in the log. A failed query says nothing about its outcome.
            let looked = self.read_wait(waiting, now >= end, read).await;
            if let Err(Refusal::Access(_)) = looked {
                return Err(Refusal::Timeout { maybe_applied: true });
            }
            let Ok((seen, place, was_absent)) = looked else {
                // A member that lags or has no state never reaches the pause below in an outage.
                let is_out = poll_once(self.node.views().outage()).await.is_some();
                if is_out && clock::monotonic() < end {
                    return Err(Refusal::LeaderLost);
                }
                runtime::sleep(AGAIN).await;
                continue;
            };
            let event_index = reply.event_index;
            let reply_with = |output| Reply { event_index, ..seen.clone().with(output) };
            match place {
                LockPosition::Holds { token, mode } => {
                    return Ok(reply_with(LockOutput::Granted { token, mode }));
                }
                LockPosition::Waits { position, view: Some(view) } => {
                    return Ok(reply_with(LockOutput::Queued { position, view, wait }));
                }
                LockPosition::Waits { position: at, .. } => position = at,
                LockPosition::Removed => return Ok(reply_with(LockOutput::Removed)),
                LockPosition::Neither { view } => {
                    // The session gave up or has ended.
                    let read = Read { index: seen.index, ..local };
                    match self.node.query(Ask::Session(session), read).await {
                        Err(Refusal::Session(SessionError::Ended(EndReason::Revoked)))
                            if waiting.ends_session =>
                        {
                            return Ok(reply_with(LockOutput::Removed));
                        }
                        Err(ended @ Refusal::Session(_)) if !waiting.ends_session => {
                            return Err(ended);
                        }
                        _ => {}
                    }
                    // The wait was cut short for this server's sake, so another may serve it.
                    if is_bound && now < end && self.node.stop().has_begun() {
                        return Err(Refusal::ShuttingDown);
                    }
                    if is_bound && now < end && was_absent {
                        return Err(Refusal::NoLeader);
                    }
                    return Ok(reply_with(LockOutput::Held { position, view, wait }));
                }
            }
            let until = match queue {
                true if now < end => end,
                false if now + LAST_LOOK < end => end - LAST_LOOK,
                _ => end.max(now) + SLACK,
            };
            let sleep = runtime::timeout(until.saturating_sub(now), waiter.woken());
            let may = |rights: Rights<'_>| rights.check(Space::Locks, lock, Right::Read);
            let woken = self.node.pause(Consistency::Linearizable, seen.index, may, sleep).await;
            let woken = woken.map_err(|refusal| match refusal {
                Refusal::NoLeader => Refusal::LeaderLost,
                _ => Refusal::Timeout { maybe_applied: true },
            })?;
            read = match woken {
                // An entry that this server applies late may be older than the state that was seen.
                Ok(index) => Read { index: index.max(seen.index), ..local },
                Err(_) if until < end => Read { index: seen.index, ..local },
                // The state of this server may be stale.
                Err(_) => Read { consistency: Consistency::Linearizable, ..local },
            };
        }
    }

    /// Reads the state of a wait, with the fields of [`Answer::Wait`].
    async fn read_wait(
        &self,
        waiting: &Waiting,
        is_due: bool,
        read: Read,
    ) -> Result<(Reply<()>, LockPosition, bool), Refusal> {
        let Waiting { session, mode, index, .. } = *waiting;
        let lock = waiting.lock.clone();
        let server = self.node.id();
        let query = Query::Wait { lock, session, mode, index, server, is_due };
        let (answer, seen) = self.node.read(&query, read).await?.split();
        let Answer::Wait { place, was_absent } = answer else { return Err(Refusal::Internal) };
        Ok((seen, place, was_absent))
    }

    /// Returns the outcome of a wait as the log records it. It repeats the command, because that
    /// gives the same reply that a client gets for a repeat. Returns `seen`, the outcome that this
    /// server saw, if the log does not tell.
    async fn outcome_from_log(
        &self,
        command: &store::Command,
        caller: Caller,
        waiting: &Waiting,
        seen: Reply<LockOutput>,
    ) -> Result<Reply<LockOutput>, Refusal> {
        let since = clock::monotonic();
        loop {
            let now = clock::monotonic();
            let left = waiting.known_until.saturating_sub(now);
            if left.is_zero() {
                return Ok(seen);
            }
            let timeout = waiting.timeout.min(left);
            match self.node.operate(command.clone(), caller.clone(), timeout).await {
                Ok((reply, output)) => match outcome(output, waiting.wait)? {
                    Some(output) => return Ok(reply.with(output)),
                    // The leader may lag behind this server for a moment.
                    None if now >= since + UNSETTLED => return Ok(seen),
                    None => {}
                },
                Err(ended @ Refusal::Session(SessionError::Ended(_) | SessionError::NotFound)) => {
                    return Err(ended);
                }
                // The client has already acknowledged the reply.
                Err(Refusal::Session(SessionError::SequenceAcknowledged { .. })) => {
                    return Ok(seen);
                }
                Err(_)
                    if now >= waiting.end.max(since) + waiting.timeout || self.node.has_ended() =>
                {
                    return Err(Refusal::Timeout { maybe_applied: true });
                }
                Err(_) => {}
            }
            runtime::sleep(AGAIN).await;
        }
    }
}

/// A session that waits for a lock.
pub(super) struct Waiting {
    pub(super) lock: Vec<u8>,
    pub(super) session: u64,
    pub(super) mode: store::LockMode,
    pub(super) queue: bool,
    /// True if the wait ends with its connection.
    pub(super) is_bound: bool,
    /// True if the session ends with the wait, unless it gets the lock.
    pub(super) ends_session: bool,
    /// The index of the request, by which the store tells a session's waits apart.
    pub(super) index: u64,
    pub(super) wait: Duration,
    pub(super) end: Duration,
    /// The time until which a repeat of the command is recognised.
    pub(super) known_until: Duration,
    pub(super) timeout: Duration,
}

/// Converts the reply to a lock command. Returns `None` if the session waits.
pub(super) fn outcome(
    output: store::Output,
    wait: Duration,
) -> Result<Option<LockOutput>, Refusal> {
    Ok(Some(match output {
        store::Output::Granted { token, mode } => LockOutput::Granted { token, mode },
        store::Output::Queued { .. } if !wait.is_zero() => return Ok(None),
        store::Output::Queued { position, view } | store::Output::Stays { position, view } => {
            LockOutput::Queued { position, view, wait }
        }
        store::Output::Held { position, view } => LockOutput::Held { position, view, wait },
        store::Output::WaiterRemoved => LockOutput::Removed,
        store::Output::WouldDeadlock { view } => LockOutput::WouldDeadlock { view },
        store::Output::LimitMismatch { limit, permits } => {
            LockOutput::LimitMismatch { limit, permits }
        }
        _ => return Err(Refusal::Internal),
    }))
}
