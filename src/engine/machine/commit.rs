//! The input of a state machine's callbacks, and the operations that they may use.

use super::access::{Principal, Principals};
use super::timers::{REPEATS, Timer, TimerId, Timers};
use crate::sessions::{CommandName, Published, Sessions};
use copycat_protocol::access::{ANONYMOUS, AccessError, ForwardedCaller, Right, Space, TokenId};
use copycat_protocol::{Index, Payload, SessionId, Settings};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The highest feature level that snapshots do not record. Up to it, the effect of a command never
/// depends on the level.
pub(super) const UNRECORDED_LEVEL: u32 = copycat_protocol::format::Feature::Extension.level() - 1;

/// A committed operation.
#[derive(Debug)]
pub struct Commit<C> {
    /// The index of the operation's entry.
    pub index: Index,
    /// Log time in milliseconds since the Unix epoch. It is the same on every server.
    pub time: u64,
    /// The session that submitted the operation; 0 for none.
    pub session: SessionId,
    /// The operation.
    pub operation: C,
}

/// A handle to a held log entry, which stays in the log until the handle is released. Dropping the
/// handle, for example at shutdown, releases nothing; only [`Context::release`] does.
///
/// It can be cloned together with the state, for example for a persistent map that shares its data
/// with a frozen copy. A clone stands for the same hold, not for another one, and only one of them
/// may be released.
#[derive(Debug, PartialEq, Eq, Clone)]
#[must_use = "a commit stays held until it is given to `Context::release`"]
pub struct Held {
    pub(super) index: Index,
}

impl Held {
    /// Returns the handle to a held entry again, for a machine that keeps only its
    /// [`index`](Self::index). Like a clone, this does not hold the entry.
    pub fn at(index: Index) -> Self {
        Self { index }
    }

    /// Returns the index of the entry.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }
}

/// A handle to a command whose outcome is known only after its entry. [`Context::answer`] uses it
/// to replace the command's answer. The handle can be kept in the state and in snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Later {
    pub(super) session: SessionId,
    /// The index of the command's entry. It tells the command from a later one with the same
    /// sequence number or key.
    pub(super) index: Index,
    pub(super) name: CommandName,
}

/// A subject of change notifications on this server. It is not part of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Topic {
    /// A topic of the state machine, under a name that it chooses.
    Machine(Vec<u8>),
    /// A session: its events, its polls and its end.
    Session(SessionId),
}

/// The operations available to a state machine while it applies an entry. They affect nothing
/// outside of the replicated state.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Context<E> {
    index: Index,
    time: u64,
    pub(super) next_timer: TimerId,
    pub(super) held: Vec<Index>,
    pub(super) released: Vec<Index>,
    /// See [`retain`](Self::retain) and [`let_go`](Self::let_go).
    pub(super) retained: Vec<Index>,
    pub(super) let_go: Vec<Index>,
    /// See [`command_start`](Self::command_start).
    pub(super) command_start: u32,
    /// The timers, without what the entry being applied has scheduled or cancelled.
    pub(super) timers: Timers,
    pub(super) scheduled: Vec<Timer>,
    pub(super) cancelled: Vec<TimerId>,
    /// The events of the entry being applied, by session.
    published: BTreeMap<SessionId, Published>,
    /// The total size of these events.
    event_bytes: u64,
    /// See [`Applied::work`](super::Applied::work).
    pub(super) work: u64,
    encode: fn(&E) -> Vec<u8>,
    pub(super) sessions: Sessions,
    pub(super) principals: Principals,
    /// The caller of the entry being applied. Its `token` is the one that has granted the entry.
    pub(super) caller: ForwardedCaller,
    /// See [`settings`](Self::settings).
    pub(super) settings: Option<Settings>,
    /// See [`level`](Self::level).
    pub(super) level: u32,
    /// The session of the command being applied, and the identity by which its repeats are
    /// recognised. `None` if they are not recognised.
    pub(super) repeatable: Option<(SessionId, CommandName)>,
    pub(super) answers: Vec<(Later, Vec<u8>)>,
    /// See [`lock_delay_ms`](Self::lock_delay_ms).
    pub(super) lock_delay_ms: u64,
    /// The buffer of the entry being applied, if it has one of its own.
    pub(super) payload: Option<Payload>,
    listening: bool,
    touched: Vec<Topic>,
    #[cfg(feature = "planted-bugs")]
    pub(super) bug: Option<crate::Bug>,
}

impl<E> Context<E> {
    /// Creates a context whose events are encoded by `encode`.
    pub(super) fn new(encode: fn(&E) -> Vec<u8>) -> Self {
        Self {
            index: 0,
            time: 0,
            next_timer: 1,
            held: Vec::new(),
            released: Vec::new(),
            retained: Vec::new(),
            let_go: Vec::new(),
            command_start: 0,
            timers: Timers::default(),
            scheduled: Vec::new(),
            cancelled: Vec::new(),
            published: BTreeMap::new(),
            event_bytes: 0,
            work: 0,
            encode,
            sessions: Sessions::default(),
            principals: Principals::default(),
            caller: ANONYMOUS.into(),
            settings: Some(Settings::default()),
            level: UNRECORDED_LEVEL,
            repeatable: None,
            answers: Vec::new(),
            lock_delay_ms: 0,
            payload: None,
            listening: false,
            touched: Vec::new(),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Sets the current entry. One context serves all entries, so that its lists are not allocated
    /// for each of them.
    pub(super) fn turn_to(&mut self, index: Index, time: u64) {
        self.index = index;
        self.time = time;
        self.work = 0;
        self.command_start = 0;
    }

    /// Returns bytes for the machine to keep. If they are nearly all of the bytes of the command
    /// being applied, they may stay in the buffer in which that arrived. Otherwise they are copied.
    #[must_use]
    pub fn share(&self, bytes: &[u8]) -> Payload {
        self.payload.as_ref().map_or_else(|| Payload::copied(bytes), |whole| whole.part(bytes))
    }

    /// Discards everything that the machine did through this context.
    pub(super) fn forget(&mut self) {
        self.held.clear();
        self.released.clear();
        self.retained.clear();
        self.let_go.clear();
        self.scheduled.clear();
        self.cancelled.clear();
        self.answers.clear();
        self.take_published();
    }

    /// Takes the events of the entry being applied, which is complete.
    pub(super) fn take_published(&mut self) -> BTreeMap<SessionId, Published> {
        self.event_bytes = 0;
        std::mem::take(&mut self.published)
    }

    pub(super) fn listen(&mut self, listening: bool) {
        self.listening = listening;
        if !listening {
            self.touched = Vec::new();
        }
    }

    pub(super) fn is_listening(&self) -> bool {
        self.listening
    }

    /// Returns the index of the entry being applied.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns log time in milliseconds since the Unix epoch.
    #[must_use]
    pub fn time(&self) -> u64 {
        self.time
    }

    /// Returns the cluster's settings at this entry. Returns `None` for an entry that version 0.1.0
    /// logged, which must keep its effect whatever has changed since.
    #[must_use]
    pub fn settings(&self) -> Option<&Settings> {
        self.settings.as_ref()
    }

    /// Returns the feature level that is in use at this entry, but at least 4. It is the same on
    /// every server, so the effect of a command may depend on it.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level
    }

    /// Keeps the entry being applied in the log until it is released.
    pub fn hold(&mut self) -> Held {
        self.held.push(self.index);
        Held { index: self.index }
    }

    /// Releases a held entry, so that the log may drop it.
    ///
    /// Releasing an entry that is not held, or not any more, is a bug of the state machine. It has
    /// no effect, on any server, but [`testing`](super::testing) panics.
    #[allow(clippy::needless_pass_by_value)] // consumes the handle on purpose
    pub fn release(&mut self, held: Held) {
        self.released.push(held.index);
    }

    /// Holds the entry being applied, or one that was held before it, once more. Unlike a
    /// [`hold`](Self::hold), this is not in the digest, so servers may differ in it.
    pub fn retain(&mut self, index: Index) {
        if !crate::planted_here!(self, ValueOutlivesSegment) {
            self.retained.push(index);
        }
    }

    /// Takes back one call of [`retain`](Self::retain).
    pub fn let_go(&mut self, index: Index) {
        if !crate::planted_here!(self, ValueOutlivesSegment) {
            self.let_go.push(index);
        }
    }

    /// Returns the offset of the command being applied in the data of its entry.
    #[must_use]
    pub fn command_start(&self) -> u32 {
        self.command_start
    }

    /// Schedules a timer. [`StateMachine::timer`](super::StateMachine::timer) is called with `data`
    /// when log time reaches `due` (in milliseconds), after the entry that advanced log time to it.
    pub fn schedule(&mut self, due: u64, data: Vec<u8>) -> TimerId {
        let id = self.next_timer;
        self.next_timer += 1;
        self.scheduled.push(Timer { id, due, data });
        id
    }

    /// Schedules a timer that is due at `first`, and then every `interval` milliseconds (at least
    /// one) until it is cancelled. It keeps its id. If an entry advances log time by several
    /// intervals, the timer fires once. In an idle cluster, each firing takes a log entry.
    pub fn schedule_every(&mut self, first: u64, interval: u64, mut data: Vec<u8>) -> TimerId {
        let id = self.next_timer | REPEATS;
        self.next_timer += 1;
        data.splice(..0, interval.to_le_bytes());
        self.scheduled.push(Timer { id, due: first, data });
        id
    }

    /// Returns the log time at which a timer fires next, unless it has fired or was cancelled.
    #[must_use]
    pub fn due(&self, timer: TimerId) -> Option<u64> {
        let scheduled = || self.scheduled.iter().rev().find(|new| new.id == timer);
        let due = self.timers.due_of(timer).or_else(|| Some(scheduled()?.due))?;
        (!self.cancelled.contains(&timer)).then_some(due)
    }

    /// Cancels a timer. Does nothing if it has fired or never existed.
    pub fn cancel(&mut self, timer: TimerId) {
        self.cancelled.push(timer);
    }

    /// Returns a handle to replace the answer to the command being applied once its outcome is
    /// known. Returns `None` if repeats of the command are not recognised, since then nobody would
    /// get the new answer. Also returns `None` for a machine without
    /// [`freeze`](super::StateMachine::freeze), which could not restore the handle.
    #[must_use]
    pub fn later(&self) -> Option<Later> {
        let (session, name) = self.repeatable.clone()?;
        Some(Later { session, index: self.index, name })
    }

    /// Runs `work`, which carries out a part of the command being applied. It gets no handles from
    /// [`later`](Self::later), since an answer to a part must not replace that to the whole.
    pub fn in_part<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let whole = self.repeatable.take();
        let done = work(self);
        self.repeatable = whole;
        done
    }

    /// Replaces the answer to an earlier command. From now on, repeats of it get this output, with
    /// the index of the entry being applied. The output must be encoded by the machine's codec.
    /// Does nothing if the first answer is no longer kept.
    pub fn answer(&mut self, command: Later, output: Vec<u8>) {
        self.answers.push((command, output));
    }

    /// Reports a change of a topic, whose name is the concatenation of `topic`. Requests that wait
    /// for it on *this* server check the state again. This does not affect the replicated state.
    pub fn touch(&mut self, topic: &[&[u8]]) {
        if self.listening {
            self.touched.push(Topic::Machine(topic.concat()));
        }
    }

    pub(super) fn touch_session(&mut self, session: SessionId) {
        if self.listening {
            self.touched.push(Topic::Session(session));
        }
    }

    pub(super) fn take_touched(&mut self) -> Vec<Topic> {
        std::mem::take(&mut self.touched)
    }

    /// Returns a caller with its rights at a log time.
    pub(super) fn principal<'a>(
        &'a self,
        caller: &'a ForwardedCaller,
        time: u64,
    ) -> Result<Principal<'a>, AccessError> {
        self.principals.get(&self.sessions, caller, time)
    }

    /// Returns the name of the token that submitted the command being applied, if it has one.
    #[must_use]
    pub fn author(&self) -> Option<&Arc<String>> {
        self.principals.access.token(self.caller.token).map(|token| &token.name)
    }

    /// Returns the name of the person who submitted it, if their JWT's issuer has a name claim.
    #[must_use]
    pub fn person(&self) -> Option<&str> {
        self.caller.jwt.as_ref()?.person.as_deref()
    }

    /// Returns whether the owner of a session has a right now. Rights change, so a later event or
    /// grant needs this check even if the command that asked for it was allowed.
    #[must_use]
    pub fn may(&self, session: SessionId, right: Right, space: Space, name: &[u8]) -> bool {
        let rights = self.principals.access.rights_of(self.tokens_of(session), self.time);
        rights.and_then(|rights| rights.check(space, name, right)).is_ok()
    }

    /// Returns the tokens by which a session gets events and grants.
    #[must_use]
    pub fn tokens_of(&self, session: SessionId) -> &[TokenId] {
        self.principals.tokens_of(session)
    }

    /// Returns whether the command being applied has an idempotency key.
    #[must_use]
    pub fn is_keyed(&self) -> bool {
        matches!(self.repeatable, Some((_, CommandName::Key(_))))
    }

    /// Returns whether a session has `most` unacknowledged events, or half of what its queue holds.
    #[must_use]
    pub fn has_backlog(&self, session: SessionId, most: u64) -> bool {
        let sent = self.published.get(&session).map_or((0, 0), Published::counted);
        let (events, bytes) = sent;
        self.sessions.get(session).is_some_and(|open| open.has_backlog(events, bytes, most))
    }

    /// Returns whether a session is open.
    #[must_use]
    pub fn is_open(&self, session: SessionId) -> bool {
        self.sessions.is_open(session)
    }

    /// In [`StateMachine::register`](super::StateMachine::register), returns for how long the
    /// session's client wants its locks to be given to nobody if the session expires, in
    /// milliseconds. It is up to the machine what that means.
    #[must_use]
    pub fn lock_delay_ms(&self) -> u64 {
        self.lock_delay_ms
    }

    /// Returns whether a bug is switched on, which the simulator must find.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub fn planted(&self, bug: crate::Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Sends an event to a session. Does nothing if the session is not open.
    pub fn publish(&mut self, session: SessionId, event: E) {
        self.publish_with(session, || event);
    }

    /// Sends an event to a session, but creates it only if the session gets it. A session that has
    /// more events than its queue holds is ended, and gets no others.
    pub fn publish_with(&mut self, session: SessionId, event: impl FnOnce() -> E) {
        let sent = self.published.get(&session);
        let (events, bytes) = sent.map_or((0, 0), Published::counted);
        // The digest of an entry of version 0.1.0 covers the events that were dropped, too.
        let gets = match self.settings {
            Some(_) => self.sessions.takes(session, events, bytes),
            None => self.sessions.is_open(session),
        };
        if gets {
            self.push(session, (self.encode)(&event()));
        }
    }

    fn push(&mut self, session: SessionId, event: Vec<u8>) {
        self.event_bytes += event.len() as u64;
        self.published.entry(session).or_default().push(event);
    }

    /// Sends an event only if the session is open and its queue has room for it. Returns whether it
    /// did. Unlike [`publish`](Self::publish), this never ends a session.
    pub fn try_publish(&mut self, session: SessionId, event: &E) -> bool {
        let event = (self.encode)(event);
        let fits = self.has_room(session, 1, event.len() as u64);
        if fits {
            self.push(session, event);
        }
        fits
    }

    /// Returns whether a session is open and has room for further events, with `bytes` in total.
    #[must_use]
    pub fn has_room(&self, session: SessionId, events: u64, bytes: u64) -> bool {
        let sent = self.published.get(&session).map_or((0, 0), Published::counted);
        self.sessions.takes(session, sent.0 + events, sent.1 + bytes)
    }

    /// Sends encoded events to a session that [has room](Self::has_room), and returns their number.
    /// Each tail whose key the session may read follows each of the heads in turn.
    pub fn publish_joined(
        &mut self,
        session: SessionId,
        heads: &[Vec<u8>],
        tails: &[(&[u8], Vec<u8>)],
    ) -> u64 {
        let tokens = self.principals.tokens_of(session);
        let Ok(rights) = self.principals.access.rights_of(tokens, self.time) else {
            return 0;
        };
        let sent = self.published.entry(session).or_default();
        let before = sent.count();
        for (key, tail) in tails {
            if rights.check(Space::Keys, key, Right::Read).is_ok() {
                for head in heads {
                    self.event_bytes += (head.len() + tail.len()) as u64;
                    sent.push_joined(head, tail);
                }
            }
        }
        let after = sent.count();
        if after == 0 {
            self.published.remove(&session);
        }
        after - before
    }

    /// Replaces a session's unacknowledged events, including those of this entry, by one summary
    /// per subject, such as "read this again". `subject` gets each encoded event, and returns
    /// `None` for those that stay. `also` is a further subject to sum up.
    ///
    /// The summaries are sent even if they do not fit into the queue. So the number of subjects
    /// must be bounded, and each summary must have its subject, so that the next call replaces it.
    /// If any event is replaced, this entry must send the session at least one: its client waits
    /// for the last event that an answer names, or a later one.
    pub fn condense<S: Ord>(
        &mut self,
        session: SessionId,
        also: Option<S>,
        subject: impl Fn(&[u8]) -> Option<S>,
        summary: impl FnMut(S) -> Option<E>,
    ) {
        if !self.is_open(session) {
            return;
        }
        let mut subjects = BTreeSet::from_iter(also);
        let mut unwanted = |event: &[u8]| subject(event).map(|s| subjects.insert(s)).is_some();
        self.work += self.sessions.withdraw(session, self.index, &mut unwanted);
        let sent = self.published.remove(&session).unwrap_or_default();
        let mut sent: Published =
            sent.iter().filter(|event| !unwanted(event)).map(Vec::from).collect();
        for event in subjects.into_iter().filter_map(summary) {
            let event = (self.encode)(&event);
            self.event_bytes += event.len() as u64;
            sent.push_exempt(event);
        }
        if sent.count() > 0 {
            self.published.insert(session, sent);
        }
    }

    /// Returns the total size of the events that this entry has sent so far, in bytes.
    #[must_use]
    pub fn event_bytes(&self) -> u64 {
        self.event_bytes
    }
}
