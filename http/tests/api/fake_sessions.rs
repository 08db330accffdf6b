//! The sessions of the in-memory backend: sequence numbers, idempotency keys, watches and events.

use crate::state::State;
use copycat_http::{
    Batch, Caller, Command, EndReason, Event, EventPage, Feed, KeptAlive, LockOutput, LockRequest,
    Output, Poll, Refusal, Registered, Reply, SessionError, SessionInfo, SessionPage, SessionView,
    Target, Told,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of unacknowledged replies, and of watches, per session.
const ANSWERS: usize = 4;
const WATCHES: usize = 3;
/// Maximum number of batches in a page.
const BATCHES: usize = 3;

/// A request whose repeats are recognised.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request {
    Command(Command),
    Lock(LockRequest),
    Register((Duration, Duration), String),
}

#[derive(Clone, Debug)]
pub(crate) enum Kept {
    Command(Reply<Output>),
    Lock(Reply<LockOutput>),
    Register(Reply<Registered>),
}

#[derive(Clone, Debug)]
pub(crate) struct Done(Request, Kept);

/// The poll or stream that currently receives a session's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Poller {
    Nobody,
    Poll(usize),
    Stream(u64),
}

pub(crate) struct Session {
    pub(crate) name: String,
    timeout: Duration,
    lock_delay: Duration,
    ended: Option<EndReason>,
    sequence: u64,
    acknowledged_sequence: u64,
    answers: BTreeMap<u64, Done>,
    pub(crate) watches: BTreeMap<u64, (Target, bool)>,
    events: Vec<Batch<Told<Event>>>,
    pub(crate) event_index: u64,
    pub(crate) acknowledged_index: u64,
    poller: Poller,
    streams: BTreeSet<u64>,
    pub(crate) keep_alives: u64,
}

impl Session {
    fn acknowledge(&mut self, index: u64) {
        self.acknowledged_index = self.acknowledged_index.max(index);
        self.events.retain(|batch| batch.index > index);
    }
}

fn is_of(target: &Target, key: &[u8]) -> bool {
    match target {
        Target::Key(watched) => watched == key,
        Target::Prefix(prefix) => key.starts_with(prefix),
    }
}

impl State {
    pub(crate) fn answer<T>(&self, output: T) -> Reply<T> {
        Reply {
            output,
            index: self.index,
            term: 3,
            event_index: None,
            served_by: if self.serves_all { 1 } else { 2 },
            consistency: None,
        }
    }

    /// Returns a session that has not ended.
    pub(crate) fn alive(&mut self, session: u64) -> Result<&mut Session, Refusal> {
        let session =
            self.sessions.get_mut(&session).ok_or(Refusal::Session(SessionError::NotFound))?;
        match session.ended {
            Some(why) => Err(Refusal::Session(SessionError::Ended(why))),
            None => Ok(session),
        }
    }

    /// Returns the first reply to a request that is a repeat.
    pub(crate) fn known(
        &mut self,
        caller: &Caller,
        request: &Request,
    ) -> Result<Option<Kept>, Refusal> {
        if let Some(key) = &caller.idempotency_key {
            return match self.done.get(key) {
                Some(Done(first, _)) if first != request => {
                    Err(Refusal::Session(SessionError::IdempotencyMismatch))
                }
                found => Ok(found.map(|Done(_, reply)| reply.clone())),
            };
        }
        let Some(id) = caller.session else { return Ok(None) };
        let session = self.alive(id)?;
        let Some(number) = caller.sequence else { return Ok(None) };
        if number <= session.acknowledged_sequence {
            return Err(Refusal::Session(SessionError::SequenceAcknowledged {
                acknowledged: session.acknowledged_sequence,
            }));
        }
        match session.answers.get(&number) {
            Some(Done(first, _)) if first != request => {
                Err(Refusal::Session(SessionError::SequenceMismatch))
            }
            Some(Done(_, reply)) => Ok(Some(reply.clone())),
            None if number != session.sequence + 1 => {
                Err(Refusal::Session(SessionError::SequenceGap { expected: session.sequence + 1 }))
            }
            None if session.answers.len() >= ANSWERS => Err(Refusal::SessionBusy(None)),
            None => Ok(None),
        }
    }

    pub(crate) fn keep(&mut self, caller: &Caller, request: Request, reply: Kept) {
        let done = Done(request, reply);
        if let Some(key) = &caller.idempotency_key {
            self.done.insert(key.clone(), done);
        } else if let (Some(session), Some(number)) = (caller.session, caller.sequence) {
            let session = self.sessions.get_mut(&session).expect("it lives");
            session.sequence = number;
            session.answers.insert(number, done);
        }
    }

    pub(crate) fn event_index(&self, caller: &Caller) -> Option<u64> {
        caller.session.map(|session| self.sessions[&session].event_index)
    }

    pub(crate) fn command(
        &mut self,
        command: Command,
        caller: &Caller,
    ) -> Result<Reply<Output>, Refusal> {
        let request = Request::Command(command.clone());
        if let Some(id) = caller.session {
            self.alive(id)?;
        }
        if let Some(Kept::Command(first)) = self.known(caller, &request)? {
            return Ok(first);
        }
        let event_index = self.event_index(caller);
        let output = self.commit(command, caller.session);
        let answer = Reply { event_index, ..self.answer(output) };
        self.keep(caller, request, Kept::Command(answer.clone()));
        Ok(answer)
    }

    pub(crate) fn register(
        &mut self,
        (timeout, lock_delay): (Duration, Duration),
        name: String,
        idempotency_key: Option<String>,
    ) -> Result<Reply<Registered>, Refusal> {
        let caller = Caller { idempotency_key, ..Caller::default() };
        let request = Request::Register((timeout, lock_delay), name.clone());
        if let Some(Kept::Register(first)) = self.known(&caller, &request)? {
            return Ok(first);
        }
        self.index += 1;
        let session = Session {
            name,
            timeout,
            lock_delay,
            ended: None,
            sequence: 0,
            acknowledged_sequence: 0,
            answers: BTreeMap::new(),
            watches: BTreeMap::new(),
            events: Vec::new(),
            event_index: 0,
            acknowledged_index: 0,
            poller: Poller::Nobody,
            streams: BTreeSet::new(),
            keep_alives: 0,
        };
        self.sessions.insert(self.index, session);
        let timeout_ms = u64::try_from(timeout.as_millis()).expect("a short time");
        let answer = self.answer(Registered { session: self.index, timeout_ms });
        self.keep(&caller, request, Kept::Register(answer.clone()));
        Ok(answer)
    }

    pub(crate) fn keep_alive(
        &mut self,
        id: u64,
        sequence: Option<u64>,
        event_index: Option<u64>,
    ) -> Result<Reply<KeptAlive>, Refusal> {
        let session = self.alive(id)?;
        session.keep_alives += 1;
        if let Some(number) = sequence {
            session.acknowledged_sequence = session.acknowledged_sequence.max(number);
            session.answers.retain(|n, _| *n > number);
        }
        if let Some(index) = event_index {
            session.acknowledge(index);
        }
        let timeout_ms = u64::try_from(session.timeout.as_millis()).expect("a short time");
        let alive = KeptAlive { timeout_ms, event_index: session.event_index };
        self.index += 1;
        Ok(self.answer(alive))
    }

    pub(crate) fn unregister(&mut self, id: u64) -> Result<Reply<()>, Refusal> {
        self.alive(id)?;
        self.end(id, EndReason::Closed);
        Ok(self.answer(()))
    }

    /// Ends a session. Deletes its ephemeral keys and releases its locks.
    pub(crate) fn end(&mut self, id: u64, why: EndReason) {
        self.index += 1;
        self.sessions.get_mut(&id).expect("it lives").ended = Some(why);
        self.delete_ephemeral(id);
        self.leave_locks(id);
    }

    pub(crate) fn session_view(&mut self, id: u64) -> Result<SessionView, Refusal> {
        let (locks, ephemeral_keys) = (self.locks.of(id), self.ephemeral(id));
        self.alive(id)?;
        let lock_delay = self.sessions[&id].lock_delay;
        let lock_delay_ms = u64::try_from(lock_delay.as_millis()).expect("a short time");
        Ok(SessionView { locks, ephemeral_keys, lock_delay_ms, ..self.short_view(id) })
    }

    fn short_view(&self, id: u64) -> SessionView {
        let session = &self.sessions[&id];
        let info = SessionInfo {
            session: id,
            name: session.name.clone(),
            timeout_ms: u64::try_from(session.timeout.as_millis()).expect("a short time"),
            kept_at: 1_700_000_000_000,
            kept_by: 0,
            sequence: session.sequence,
            acknowledged: session.acknowledged_sequence,
            event_index: session.event_index,
            event_acknowledged: session.acknowledged_index,
            queued: session.events.iter().map(|batch| batch.events.len() as u64).sum(),
            server: if session.keep_alives > 0 { 2 } else { 0 },
        };
        let (locks, ephemeral_keys) = (Vec::new(), Vec::new());
        SessionView {
            info,
            keep_alive_age_ms: self.session_age_ms,
            locks,
            ephemeral_keys,
            lock_delay_ms: 0,
            own_lock: None,
        }
    }

    pub(crate) fn session_page(&self, after: u64, limit: u64) -> SessionPage {
        let alive =
            self.sessions.iter().filter(|(id, session)| **id > after && session.ended.is_none());
        let mut ids: Vec<_> = alive.map(|(id, _)| *id).collect();
        let limit = usize::try_from(limit).expect("a small number");
        let next = (ids.len() > limit).then(|| ids[limit - 1]);
        ids.truncate(limit);
        SessionPage { sessions: ids.into_iter().map(|id| self.short_view(id)).collect(), next }
    }

    pub(crate) fn watch(&mut self, id: u64, target: Target, values: bool) -> Output {
        let index = self.index;
        let session = self.sessions.get_mut(&id).expect("it lives");
        if let Some((watch, there)) = session.watches.iter_mut().find(|(_, (of, _))| *of == target)
        {
            there.1 = values;
            return Output::Watching { watch: *watch, created: false };
        }
        if session.watches.len() >= WATCHES {
            return Output::TooManyWatches;
        }
        session.watches.insert(index, (target, values));
        Output::Watching { watch: index, created: true }
    }

    /// Notifies the sessions that watch this key.
    pub(crate) fn tell(&mut self, key: &[u8], event: impl Fn(u64, bool) -> Event) {
        let mut told = Vec::new();
        for (id, session) in self.sessions.iter().filter(|(_, session)| session.ended.is_none()) {
            let of_key = session.watches.iter().filter(|(_, (target, _))| is_of(target, key));
            told.extend(of_key.map(|(watch, (_, values))| (*id, event(*watch, *values))));
        }
        for (id, event) in told {
            self.tell_session(id, event);
        }
    }

    pub(crate) fn tell_session(&mut self, id: u64, event: Event) {
        let index = self.index;
        let session = self.sessions.get_mut(&id).expect("it was there");
        match session.events.last_mut() {
            Some(batch) if batch.index == index => batch.events.push(Told::Keys(event)),
            _ => session.events.push(Batch {
                index,
                previous: session.event_index,
                events: vec![Told::Keys(event)],
            }),
        }
        session.event_index = index;
    }

    /// Starts a poll. It supersedes the previous one, unless it continues the same stream. Returns
    /// the poller and its maximum wait.
    pub(crate) fn arrive(&mut self, poll: &Poll) -> Result<(Poller, Duration), Refusal> {
        self.polls.push(poll.clone());
        let me = poll.stream.map_or(Poller::Poll(self.polls.len()), Poller::Stream);
        let session = self.alive(poll.session)?;
        session.keep_alives += u64::from(poll.keep_alive);
        let goes_on = poll.stream.is_some_and(|stream| !session.streams.insert(stream));
        if !goes_on {
            session.poller = me;
        }
        if let Some(index) = poll.acknowledge {
            session.acknowledge(index);
        }
        let wait =
            if poll.stream.is_some() { poll.wait } else { poll.wait.min(session.timeout / 2) };
        Ok((me, wait))
    }

    pub(crate) fn look_for_events(
        &mut self,
        poll: &Poll,
        me: Poller,
        wait: Duration,
    ) -> Result<EventPage, Refusal> {
        let session = self.alive(poll.session)?;
        let acknowledged = session.acknowledged_index;
        if session.poller != me {
            return Err(Refusal::Superseded);
        }
        let after = poll.after.unwrap_or(acknowledged);
        if after < acknowledged {
            return Err(Refusal::Session(SessionError::EventsGap { acknowledged }));
        }
        let batches = session
            .events
            .iter()
            .filter(|batch| batch.index > after)
            .take(BATCHES)
            .cloned()
            .collect();
        Ok(EventPage { batches, event_index: session.event_index, wait })
    }

    pub(crate) fn feed(&self, after: Option<u64>) -> Feed {
        let (first, last) =
            (self.feed.first().map_or(1, |e| e.id), self.feed.last().map_or(0, |e| e.id));
        match after {
            Some(after) if after + 1 < first => Feed::Trimmed { resume: first - 1 },
            Some(after) if after > last => Feed::Trimmed { resume: last },
            _ => {
                let behind = self.feed.iter().filter(|event| event.id > after.unwrap_or(0));
                Feed::Events { events: behind.take(BATCHES).cloned().collect(), last }
            }
        }
    }
}
