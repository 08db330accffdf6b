//! The client without sockets, threads and clocks: its session, command numbers, retries, and the
//! order in which answers and events reach the program.
//!
//! # Invariants
//! - A command gets its number when it is first sent, and is resent under that number until it is
//!   answered or the session is lost. Only a command that was never sent may move to another
//!   session.
//! - A number is reused only if it is certain that no server holds or has logged the first command.
//! - A query is sent once all commands before it are answered, with the highest index seen.
//! - At most `WINDOW` numbers are unacknowledged.

mod order;
mod send;
mod session;
#[cfg(test)]
mod tests;

use super::{Error, Lost, State};
use crate::engine::sessions::Batch;
use crate::engine::{Consistency, Index, SessionId};
use crate::wire::{Request, ToClient, ToServer};
pub use order::Ordinal;
use order::{Next, Order};
use session::Phase;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most unacknowledged numbers: half of what a session allows by default.
const WINDOW: u64 = 512;
/// The number of answers, or batches of events, that are acknowledged at once.
const ACKNOWLEDGE: u64 = 128;
/// The delay after which fewer are acknowledged.
const ACKNOWLEDGE_AFTER: Duration = Duration::from_secs(1);
/// The time that announced events may take to arrive before the client tries another server.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before the first retry of a refused request. It doubles with each further retry.
const RETRY_FIRST: Duration = Duration::from_millis(20);
/// The longest delay before a retry.
const RETRY_LAST: Duration = Duration::from_secs(1);

/// The reciprocal of the part of a timeout by which the cluster's clock may be ahead of this one.
const DRIFT: u32 = 10;

/// The settings of a client.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The session's timeout.
    pub timeout: Duration,
    pub name: String,
    /// If the session expires, its locks stay unavailable for this long.
    pub lock_delay: Duration,
    /// True if a lost session is replaced with a new one.
    pub recover: bool,
    /// Unique to this client: identifies its registrations.
    pub nonce: u128,
}

/// An operation submitted by the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Command { mode: u8, bytes: Vec<u8> },
    Query { consistency: Consistency, bytes: Vec<u8> },
}

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answered {
    /// The session of the request.
    pub(crate) session: SessionId,
    pub index: Index,
    /// The index of the session's last event before this command, or contained in the state that a
    /// query read.
    pub(crate) event_index: Option<Index>,
    pub output: Vec<u8>,
    /// The consistency with which a query was actually served.
    pub(crate) consistency: Option<Consistency>,
}

/// An action for the caller of the core.
#[derive(Debug, PartialEq)]
pub enum Effect {
    /// Send this frame on the connection.
    Send(ToServer),
    /// Hand the result of an operation to the program.
    Complete(Ordinal, Result<Answered, Error>),
    /// Hand these events to the program.
    Deliver(Batch),
    /// The client's state has changed.
    State(State),
    /// This session is lost.
    Lost(SessionId, Lost),
    /// Give the connection up and find another server. Frames of the old connection must be
    /// ignored.
    Reconnect,
}

#[derive(Debug)]
struct Payload {
    operation: Operation,
    /// The command's number, or 0 if it has none.
    sequence: u64,
    /// True if a server may hold the command and its outcome is unknown.
    uncertain: bool,
    in_flight: bool,
}

/// The purpose of a request.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Register { at: Duration },
    KeepAlive { at: Duration, sequence: u64, events: Index },
    Unregister,
    Abandon(SessionId),
    Operation(Ordinal),
}

/// The delay before refused requests are retried.
#[derive(Debug)]
struct Backoff {
    until: Duration,
    next: Duration,
}

impl Backoff {
    fn reset(&mut self) {
        self.next = RETRY_FIRST;
    }

    /// Extends the delay. Refusals during the current delay count as one.
    fn fail(&mut self, now: Duration) {
        if now >= self.until {
            self.until = now + self.next;
            self.next = (self.next * 2).min(RETRY_LAST);
        }
    }
}

/// The numbers of the session's commands.
#[derive(Debug, Default)]
struct Numbers {
    /// The last number assigned.
    last: u64,
    /// All commands up to this number are answered.
    answered: u64,
    /// Answered commands above it.
    above: BTreeSet<u64>,
    /// The servers know that all commands up to this number are answered.
    acknowledged: u64,
}

impl Numbers {
    fn answer(&mut self, sequence: u64) {
        self.above.insert(sequence);
        while self.above.remove(&(self.answered + 1)) {
            self.answered += 1;
        }
    }
}

#[derive(Debug)]
pub struct Core {
    settings: Settings,
    order: Order<Payload>,
    phase: Phase,
    state: State,
    /// The time of connection, if connected.
    connected: Option<Duration>,
    requests: BTreeMap<u64, Purpose>,
    next_request: u64,
    /// Commands without an answer.
    ///
    /// Of these, `commands` are to be sent. Those in `failing` are refused for good, and fail once
    /// it is certain that their numbers are free.
    unanswered: BTreeSet<Ordinal>,
    commands: BTreeSet<Ordinal>,
    failing: BTreeMap<Ordinal, Error>,
    /// Queries to send.
    queries: BTreeSet<Ordinal>,
    numbers: Numbers,
    /// The program has taken all events up to this index.
    taken: Index,
    /// The number of taken batches that are not acknowledged.
    taken_batches: u64,
    backoff: Backoff,
    /// The number of sessions registered, part of the key of the next registration.
    registrations: u64,
    /// Sessions that were given up, and may still be open.
    abandoned: BTreeSet<SessionId>,
    closing: bool,
    /// The time since which announced events are missing.
    lacking: Option<Duration>,
    /// The time of the last call of [`turn`](Self::turn).
    turned: Duration,
    effects: Vec<Effect>,
}

impl Core {
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            order: Order::default(),
            phase: Phase::Absent { asked: false },
            state: State::Suspended,
            connected: None,
            requests: BTreeMap::new(),
            next_request: 0,
            unanswered: BTreeSet::new(),
            commands: BTreeSet::new(),
            failing: BTreeMap::new(),
            queries: BTreeSet::new(),
            numbers: Numbers::default(),
            taken: 0,
            taken_batches: 0,
            backoff: Backoff { until: Duration::ZERO, next: RETRY_FIRST },
            registrations: 0,
            abandoned: BTreeSet::new(),
            closing: false,
            lacking: None,
            turned: Duration::ZERO,
            effects: Vec::new(),
        }
    }

    /// Returns the number of incomplete operations.
    pub fn outstanding(&self) -> usize {
        self.order.len()
    }

    #[cfg(test)]
    fn state(&self) -> State {
        self.state
    }

    /// Returns the session, if one is open as far as the client knows.
    pub fn session(&self) -> Option<SessionId> {
        if let Phase::Open(open) = &self.phase { Some(open.id) } else { None }
    }

    /// Returns the time until which the session is certain to live, if clocks drift no more than
    /// [`DRIFT`] allows. There is none once its end may have been requested.
    pub(crate) fn valid_until(&self) -> Option<Duration> {
        if let Phase::Open(open) = &self.phase
            && !(self.closing && self.order.is_empty())
        {
            Some(open.confirmed + open.timeout - open.timeout / DRIFT)
        } else {
            None
        }
    }

    /// Accepts an operation from the program.
    pub fn submit(&mut self, operation: Operation) -> Ordinal {
        let command = matches!(operation, Operation::Command { .. });
        let ordinal = self
            .order
            .push(command, Payload { operation, sequence: 0, uncertain: false, in_flight: false });
        if let Some(error) = self.phase.refusal().or_else(|| self.closing.then_some(Error::Closed))
        {
            self.order.answer(ordinal, Err(error));
        } else if command {
            self.unanswered.insert(ordinal);
            self.commands.insert(ordinal);
        } else {
            self.queries.insert(ordinal);
        }
        ordinal
    }

    /// Records that the program has taken all events up to this index.
    pub fn taken(&mut self, through: Index) {
        if through > self.taken {
            self.taken = through;
            self.taken_batches += 1;
        }
    }

    /// Records a new connection.
    pub fn connect(&mut self, now: Duration) {
        self.connected = Some(now);
        self.lacking = None;
        self.backoff.until = now;
        self.end_abandoned();
        self.follow();
    }

    /// Records the loss of the connection. Requests sent on it may be lost.
    pub fn disconnect(&mut self) {
        self.connected = None;
        if let Phase::Absent { asked } = &mut self.phase {
            *asked = false;
        }
        if let Phase::Open(open) = &mut self.phase {
            open.alive_at = None;
            open.closing = false;
            self.turn_to(State::Suspended);
        }
        self.forget_requests();
    }

    /// Marks all requests in flight for sending again.
    fn forget_requests(&mut self) {
        for (_, purpose) in std::mem::take(&mut self.requests) {
            let Purpose::Operation(ordinal) = purpose else { continue };
            let Some(payload) = self.order.get_mut(ordinal) else { continue };
            payload.in_flight = false;
            if let Operation::Command { .. } = payload.operation {
                payload.uncertain = true;
                self.commands.insert(ordinal);
            } else {
                self.order.unsent(ordinal);
                self.queries.insert(ordinal);
            }
        }
    }

    /// Gives up the connection, if there is one.
    fn reconnect(&mut self) {
        if self.connected.is_some() {
            self.disconnect();
            self.effects.push(Effect::Reconnect);
        }
    }

    fn turn_to(&mut self, state: State) {
        if self.state != state {
            self.state = state;
            self.effects.push(Effect::State(state));
        }
    }

    fn request(&mut self, purpose: Purpose, request: Request) {
        self.next_request += 1;
        let id = self.next_request;
        self.requests.insert(id, purpose);
        self.effects.push(Effect::Send(ToServer::Request { id, request }));
    }

    /// Handles a frame from the server.
    pub fn receive(&mut self, now: Duration, frame: ToClient) {
        match frame {
            ToClient::Reply { id, result } => match self.requests.remove(&id) {
                Some(Purpose::Operation(ordinal)) => self.replied(now, ordinal, result),
                Some(purpose) => self.session_replied(now, purpose, result),
                None => {}
            },
            ToClient::Events { session, batches } => {
                if self.session() == Some(session) && self.order.events(batches).is_err() {
                    self.reconnect();
                }
            }
            ToClient::Ended { session, error } => {
                if self.session() == Some(session) {
                    self.lose(error.into());
                }
            }
            ToClient::Cluster(_) | ToClient::Pong => {}
        }
    }

    /// Does everything that is due and returns the resulting effects. To be called after every
    /// other call and at [`deadline`](Self::deadline).
    pub fn turn(&mut self, now: Duration) -> Vec<Effect> {
        self.settle_failing(now);
        self.turned = now;
        while let Some(next) = self.order.next() {
            match next {
                Next::Complete(ordinal, result) => {
                    self.effects.push(Effect::Complete(ordinal, result));
                }
                Next::Deliver(batch) => self.effects.push(Effect::Deliver(batch)),
                Next::Again(ordinal) => {
                    self.queries.insert(ordinal);
                }
            }
        }
        self.keep_session(now);
        self.send(now);
        std::mem::take(&mut self.effects)
    }
}
