//! The client's session: registration, keep-alives, loss, replacement and closing.

use super::super::{Error, Lost, State};
use super::{ACKNOWLEDGE, ACKNOWLEDGE_AFTER, Core, EVENTS_TIMEOUT, Effect, Numbers, Purpose};
use crate::engine::machine::Outcome;
use crate::engine::sessions::SessionError;
use crate::engine::{Index, SessionId};
use crate::wire::{Request, ToServer};
use copycat_protocol::{Refusal, Reply};
use std::time::Duration;

/// The number of keep-alives per timeout.
const SIGNS: u32 = 4;
/// The client leaves a server if no keep-alive succeeds for one part in this many of the timeout.
const LEAVE_DIVISOR: u32 = 2;

#[derive(Debug)]
pub(super) enum Phase {
    /// There is no session. `asked` is true if a registration is in progress.
    Absent {
        asked: bool,
    },
    Open(Open),
    /// The session is lost and will not be replaced.
    Lost(Lost),
    /// The client has ended.
    Closed(Error),
}

#[derive(Debug)]
pub(super) struct Open {
    pub(super) id: SessionId,
    pub(super) timeout: Duration,
    /// The sending time of the last keep-alive that was answered.
    pub(super) confirmed: Duration,
    /// The sending time of the last keep-alive.
    sent: Duration,
    /// The sending time of the keep-alive in flight, if any.
    pub(super) alive_at: Option<Duration>,
    /// True if the next keep-alive is due at once.
    hurry: bool,
    /// True if the end of the session was requested.
    pub(super) closing: bool,
    /// The servers know that the program has taken all events up to this index.
    acknowledged: Index,
}

impl Phase {
    /// Returns the error for new operations if none are accepted any more.
    pub(super) fn refusal(&self) -> Option<Error> {
        match self {
            Self::Lost(lost) => Some(Error::SessionLost(*lost)),
            Self::Closed(error) => Some(error.clone()),
            Self::Absent { .. } | Self::Open(_) => None,
        }
    }
}

impl Core {
    /// Does what is due for the session: registers it, keeps it alive, acknowledges answers and
    /// events, or ends it.
    pub(super) fn keep_session(&mut self, now: Duration) {
        if self.closing && self.order.is_empty() && !matches!(self.phase, Phase::Open(_)) {
            self.end(Error::Closed);
        }
        self.lacking = self.order.lacks_events().then(|| self.lacking.unwrap_or(now));
        let Some(connected) = self.connected else { return };
        let Some(deadline) = self.session_deadline(connected) else { return };
        if now < deadline {
            return;
        }
        match &mut self.phase {
            Phase::Absent { asked } => {
                *asked = true;
                let key = format!("{:032x}.{}", self.settings.nonce, self.registrations);
                let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                let timeout_ms = ms(self.settings.timeout);
                let name = self.settings.name.clone();
                let lock_delay_ms = ms(self.settings.lock_delay);
                let request = Request::Register { timeout_ms, name, key, lock_delay_ms };
                self.request(Purpose::Register { at: now }, request);
            }
            Phase::Open(open) => {
                let session = open.id;
                if now >= open.confirmed.max(connected) + open.timeout / LEAVE_DIVISOR
                    || self.lacking.is_some_and(|since| now >= since + EVENTS_TIMEOUT)
                {
                    self.lacking = None;
                    return self.reconnect();
                }
                if self.closing && self.order.is_empty() && !open.closing {
                    open.closing = true;
                    // Its locks pass on before the answer arrives.
                    self.effects.push(Effect::Lost(session, Lost::GivenUp));
                    return self.request(Purpose::Unregister, Request::Unregister { session });
                }
                if open.alive_at.is_some() {
                    return;
                }
                open.sent = now;
                open.alive_at = Some(now);
                open.hurry = false;
                let sequence = self.numbers.answered;
                let events = self.taken.min(self.order.received());
                self.taken_batches = 0;
                let request = Request::KeepAlive { session, sequence, event_index: events };
                self.request(Purpose::KeepAlive { at: now, sequence, events }, request);
                self.end_abandoned();
            }
            Phase::Lost(_) | Phase::Closed(_) => {}
        }
    }

    /// Returns the next time at which [`keep_session`](Self::keep_session) has something to do, on
    /// a connection established at `connected`.
    fn session_deadline(&self, connected: Duration) -> Option<Duration> {
        match &self.phase {
            Phase::Absent { asked } => (!asked).then_some(self.backoff.until),
            Phase::Open(open) => {
                let mut at = open.confirmed.max(connected) + open.timeout / LEAVE_DIVISOR;
                at = self.lacking.map_or(at, |since| at.min(since + EVENTS_TIMEOUT));
                if self.closing && self.order.is_empty() && !open.closing {
                    at = at.min(self.backoff.until);
                }
                if open.alive_at.is_some() {
                    return Some(at);
                }
                let unacknowledged = self.numbers.answered - self.numbers.acknowledged;
                let due = if open.hurry || unacknowledged.max(self.taken_batches) >= ACKNOWLEDGE {
                    Duration::ZERO
                } else if unacknowledged > 0 || self.taken_here() > open.acknowledged {
                    open.sent + ACKNOWLEDGE_AFTER.min(open.timeout / SIGNS)
                } else {
                    open.sent + open.timeout / SIGNS
                };
                Some(at.min(due.max(self.backoff.until)))
            }
            Phase::Lost(_) | Phase::Closed(_) => None,
        }
    }

    /// Returns the index up to which the program has taken this session's events.
    fn taken_here(&self) -> Index {
        self.taken.min(self.order.received())
    }

    /// Returns the latest time for the next call of [`turn`](Self::turn).
    pub fn deadline(&self) -> Option<Duration> {
        let connected = self.connected?;
        let waits = !self.commands.is_empty() || !self.queries.is_empty();
        // Operations that could have been sent in the last turn, and were not, do not wait for
        // time.
        let again = (waits && self.backoff.until > self.turned).then_some(self.backoff.until);
        self.session_deadline(connected).into_iter().chain(again).min()
    }

    /// Asks the server for the session's events and sends a keep-alive at once.
    pub(super) fn follow(&mut self) {
        let after = self.order.received();
        let Phase::Open(open) = &mut self.phase else { return };
        open.hurry = true;
        open.alive_at = None;
        let session = open.id;
        self.effects.push(Effect::Send(ToServer::Follow { session, after }));
    }

    /// Makes the next keep-alive due at once.
    pub(super) fn hurry(&mut self) {
        if let Phase::Open(open) = &mut self.phase {
            open.hurry = true;
        }
    }

    /// Handles the reply to a request of the session itself.
    pub(super) fn session_replied(
        &mut self,
        now: Duration,
        purpose: Purpose,
        result: Result<Reply, Refusal>,
    ) {
        match (purpose, result) {
            (
                Purpose::Register { at },
                Ok(Reply { output: Outcome::Registered { session, timeout_ms }, .. }),
            ) => {
                // A registration may wait for an election. That says nothing against the server.
                self.connected = self.connected.map(|_| now);
                self.open(session, Duration::from_millis(timeout_ms), at);
            }
            (
                Purpose::KeepAlive { at, sequence, events },
                Ok(Reply { output: Outcome::KeptAlive { .. }, .. }),
            ) => {
                let Phase::Open(open) = &mut self.phase else { return };
                open.confirmed = open.confirmed.max(at);
                open.alive_at = None;
                open.acknowledged = open.acknowledged.max(events);
                self.numbers.acknowledged = self.numbers.acknowledged.max(sequence);
                self.backoff.reset();
                self.turn_to(State::Connected);
            }
            (Purpose::Abandon(session), Ok(_) | Err(Refusal::Session(_) | Refusal::Access(_))) => {
                self.abandoned.remove(&session);
            }
            (Purpose::Abandon(_), Err(_)) => {}
            (Purpose::Unregister, Ok(_) | Err(Refusal::Session(_))) => self.end(Error::Closed),
            (Purpose::KeepAlive { .. }, Err(Refusal::Session(error))) => self.lose(error.into()),
            (_, Err(Refusal::Access(error))) if !error.is_passing() => {
                self.end(Error::Access(error));
            }
            (_, Err(Refusal::Configuration(error))) => self.end(Error::Configuration(error)),
            // A program that connects learns of a quota. One that replaces its session waits.
            (Purpose::Register { .. }, Err(full @ (Refusal::StorageFull | Refusal::Quota(_))))
                if self.registrations == 0 =>
            {
                self.end(full.into());
            }
            (_, refused) => {
                match &mut self.phase {
                    Phase::Absent { asked } => *asked = false,
                    Phase::Open(open) if matches!(purpose, Purpose::Unregister) => {
                        open.closing = false;
                    }
                    Phase::Open(open) => {
                        open.alive_at = None;
                        open.hurry = true;
                    }
                    _ => {}
                }
                if let Err(Refusal::Session(SessionError::IdempotencyMismatch)) = refused {
                    self.registrations += 1;
                }
                self.backoff.fail(now);
                if refused == Err(Refusal::NoLeader) {
                    self.reconnect();
                }
            }
        }
    }

    fn open(&mut self, id: SessionId, timeout: Duration, at: Duration) {
        let open = Open {
            id,
            timeout,
            confirmed: at,
            sent: at,
            alive_at: None,
            hurry: false,
            closing: false,
            acknowledged: 0,
        };
        self.phase = Phase::Open(open);
        self.numbers = Numbers::default();
        self.registrations += 1;
        self.backoff.reset();
        self.follow();
        self.turn_to(State::Connected);
    }

    /// Handles the loss of the session. Commands sent in it have an unknown outcome. Those that
    /// were never sent wait for the next session, if there will be one.
    pub(super) fn lose(&mut self, lost: Lost) {
        if lost == Lost::Broken {
            self.abandon(lost);
        } else {
            self.leave_session(lost);
        }
        if self.settings.recover && !self.closing {
            self.phase = Phase::Absent { asked: false };
            return self.turn_to(State::Suspended);
        }
        self.fail_all(&Error::SessionLost(lost));
        self.phase = Phase::Lost(lost);
        self.turn_to(State::Closed);
    }

    /// Leaves a session that is still open, and ends it, so that its locks pass on.
    fn abandon(&mut self, lost: Lost) {
        self.abandoned.extend(self.session());
        self.leave_session(lost);
        self.end_abandoned();
    }

    /// Requests the end of the abandoned sessions. That is repeated with each keep-alive and each
    /// connection until it is answered.
    pub(super) fn end_abandoned(&mut self) {
        if self.connected.is_some() {
            for session in self.abandoned.clone() {
                self.request(Purpose::Abandon(session), Request::Unregister { session });
            }
        }
    }

    fn leave_session(&mut self, lost: Lost) {
        if let Some(session) = self.session() {
            self.effects.push(Effect::Lost(session, lost));
        }
        self.forget_requests();
        for (ordinal, error) in std::mem::take(&mut self.failing) {
            self.fail(ordinal, error);
        }
        for ordinal in self.unanswered.clone() {
            if self.order.get_mut(ordinal).is_some_and(|payload| payload.sequence != 0) {
                self.fail(ordinal, Error::Unknown);
            }
        }
        self.order.end_session();
        self.lacking = None;
    }

    fn fail(&mut self, ordinal: super::Ordinal, error: Error) {
        self.unanswered.remove(&ordinal);
        self.commands.remove(&ordinal);
        self.queries.remove(&ordinal);
        self.order.answer(ordinal, Err(error));
    }

    fn fail_all(&mut self, error: &Error) {
        let all: Vec<_> = self.unanswered.iter().chain(&self.queries).copied().collect();
        for ordinal in all {
            self.fail(ordinal, error.clone());
        }
    }

    /// Gives up the session and registers a new one.
    pub(crate) fn recover(&mut self) {
        match self.phase {
            Phase::Open(_) => self.abandon(Lost::GivenUp),
            Phase::Lost(_) => {}
            Phase::Absent { .. } | Phase::Closed(_) => return,
        }
        self.phase = Phase::Absent { asked: false };
        self.turn_to(State::Suspended);
    }

    /// Ends the session once all submitted operations are complete. No further ones are accepted.
    pub fn close(&mut self) {
        self.closing = true;
    }

    /// Returns the reason for which the client has ended, if it has.
    pub(crate) fn end_reason(&self) -> Option<Error> {
        if let Phase::Closed(error) = &self.phase { Some(error.clone()) } else { None }
    }

    /// Ends the client at once, with operations in progress or not.
    pub(crate) fn end(&mut self, error: Error) {
        if matches!(self.phase, Phase::Closed(_)) {
            return;
        }
        self.leave_session(match error {
            Error::Access(error) => Lost::Access(error),
            Error::SessionLost(lost) => lost,
            _ => Lost::GivenUp,
        });
        self.fail_all(&error);
        self.phase = Phase::Closed(error);
        self.turn_to(State::Closed);
    }
}
