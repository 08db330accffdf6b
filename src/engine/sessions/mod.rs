//! The replicated state of client sessions: the open sessions with their deadlines, the replies to
//! numbered commands, the unacknowledged events, and the replies to commands with an idempotency
//! key.
//!
//! Only applied entries change this state, so it is equal on all servers at an equal index. Each
//! snapshot contains all of it. Additional state of a leader, about entries that are not applied
//! yet, is in `sequencing`.
//!
//! # Invariants
//! - The id of a session follows from the index of the entry that registered it (see `ids`). An
//!   ended session never comes back.
//! - Only an entry ends a session. A *timed out* entry is void if the session was kept alive after
//!   the decision, or is not overdue in log time.
//! - Replies are kept exactly for the sequence numbers in `acknowledged + 1 ..= sequence`.
//! - Event batches have increasing indexes, and each refers to the one before. No batch is dropped
//!   before it is acknowledged, except in a session that is about to be ended for its full queue,
//!   or if the state machine withdraws its events.

mod ended;
mod erasure;
mod event_sharing;
mod events;
mod idempotency;
pub mod ids;
pub(crate) mod key_shares;
pub(crate) mod memory;
mod published;
mod queue_sizes;
pub(crate) mod sequencing;
mod session;
mod troubles;
mod writers;

pub use copycat_protocol::Submit;
pub use copycat_protocol::entries::{
    DEFAULT_WINDOW_MS, KeepAlive, Keyed, Limits, Register, Unregister,
};
pub use copycat_protocol::sessions::{
    Answer, Batch, EndReason, EventPage, Outcome, SessionError, SessionInfo,
};
pub(crate) use event_sharing::Tails;
pub(crate) use published::Published;
pub use queue_sizes::Depth;
pub(crate) use session::{RetryCheck, Session};
pub use troubles::Lost;
pub(crate) use writers::Writers;

use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::format::skim::Skimmer;
use copycat_protocol::limits::{Limit, Usage};
use copycat_protocol::{Index, SessionId, Settings};
use ended::Ended;
pub(crate) use idempotency::Pool;
pub use idempotency::RecentKeys;
use idempotency::{FrozenKeys, IdempotencyKeys};
use imbl::OrdMap;
use queue_sizes::QueueSizes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The identity of a command, by which its repeats are recognised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CommandName {
    /// The command's sequence number in its session.
    Number(u64),
    /// The command's idempotency key.
    Key(String),
}

/// All client sessions.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Sessions {
    open: OrdMap<SessionId, Arc<Session>>,
    by_deadline: BTreeSet<(u64, SessionId)>,
    /// Sessions with too many unacknowledged events.
    full: BTreeSet<SessionId>,
    ended: Ended,
    pub(crate) keys: IdempotencyKeys,
    depths: QueueSizes,
    /// The sum of [`Session::answer_weight`].
    pub(crate) answer_weight: u64,
    /// The number of sessions that ended here for each [`EndReason`], for monitoring. No snapshot
    /// contains it.
    tally: [u64; 5],
    notes: troubles::Troubles,
    /// The index of the last command that opened or renewed a session. No snapshot contains it.
    pub(crate) renewed_by: Index,
    /// The difference between the id of a session and the index of its registration.
    pub(crate) offset: u64,
    /// The index of the last entry that restarted or resumed the timeouts; 0 below feature level 7.
    pub(crate) resumed_by: Index,
}

/// Returns a hash that tells a repeat of a command from a different command.
pub(crate) fn hash(session: SessionId, operation: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(operation, session)
}

/// Returns a hash that tells a repeat of a registration from a different one.
pub(crate) fn hash_of(register: &Register) -> u64 {
    let plain = hash(register.timeout_ms, register.name.as_bytes());
    match register.lock_delay_ms {
        0 => plain,
        delay => hash(plain, &delay.to_le_bytes()),
    }
}

impl Sessions {
    /// Returns the number of open sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns whether no session is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns whether this session is open.
    #[must_use]
    pub fn is_open(&self, id: SessionId) -> bool {
        self.open.contains_key(&id)
    }

    /// Returns the name that its client gave an open session.
    #[must_use]
    pub fn name(&self, id: SessionId) -> Option<&str> {
        self.get(id).map(Session::name)
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        self.open.get(&id).map(AsRef::as_ref)
    }

    fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.open.get_mut(&id).map(Arc::make_mut)
    }

    /// Returns the reason why this session is not open. `applied` is the index up to which this
    /// server has applied the log.
    #[must_use]
    pub fn missing(&self, id: SessionId, applied: Index) -> SessionError {
        if id <= self.offset || id - self.offset > applied {
            return SessionError::NotFound;
        }
        SessionError::Ended(self.ended.reason(id))
    }

    /// Returns the number of events in the longest queue of a session.
    #[must_use]
    pub fn longest_queue(&self) -> u64 {
        self.depths.longest()
    }

    /// Returns a function that finds the timeout of a session in milliseconds, in a frozen copy.
    pub fn timeouts(&self) -> impl Fn(SessionId) -> u64 + Send + use<> {
        let open = self.open.clone();
        move |id| open.get(&id).map_or(0, |session| session.timeout_ms)
    }

    /// Returns a function that finds the fullest session for each limit, in a frozen copy.
    pub(crate) fn limits(&self, settings: Settings) -> impl FnOnce() -> Vec<Usage> + use<> {
        let usage = move |(answers, bytes): (usize, u64), depth: Depth, most: Limits| {
            [
                Limit::SessionAnswers.at(answers, settings.session_answers),
                Limit::SessionAnswerBytes.at(bytes, settings.session_answer_bytes),
                Limit::SessionEvents.at(depth.events, most.events),
                Limit::SessionEventBytes.at(depth.bytes, most.event_bytes),
            ]
        };
        let open = self.open.clone();
        let new = usage((0, 0), Depth::default(), settings.session_limits);
        move || {
            let each =
                open.values().flat_map(|open| usage(open.kept(), open.events.depth(), open.limits));
            Usage::fullest(each.chain(new))
        }
    }

    /// Returns the sum of the [weights](Depth::weight) of all event queues, in bytes.
    #[must_use]
    pub fn queued_weight(&self) -> u64 {
        self.depths.weight
    }

    /// Returns the event queues that have grown since they were last
    /// [condensed](crate::machine::Context::condense). Servers may differ in this after a snapshot,
    /// so no command's effect may depend on it.
    pub fn grown_queues(&self) -> impl Iterator<Item = (SessionId, Depth)> {
        let grown = self.open.iter().filter(|(_, session)| session.events.has_grown());
        grown.map(|(&id, session)| (id, session.events.depth()))
    }

    /// Returns how many sessions have ended for this reason since this value was created or loaded.
    #[must_use]
    pub fn ended_for(&self, reason: EndReason) -> u64 {
        self.tally[reason as usize]
    }

    /// Returns the log time at which the next session becomes overdue.
    #[must_use]
    pub fn next_deadline(&self) -> Option<u64> {
        self.by_deadline.first().map(|&(at, _)| at)
    }

    /// Returns the sessions to end, at most `limit`: those whose event queue is full, and those
    /// that are overdue at this log time, each with the index of its last keep-alive.
    pub(crate) fn to_end(&self, time: u64, limit: usize) -> Vec<Unregister> {
        let full = self.full.iter().map(|&session| Unregister {
            session,
            reason: EndReason::QueueFull,
            last_keep_alive: 0,
        });
        let overdue =
            self.by_deadline.range(..=(time, SessionId::MAX)).filter_map(|&(_, session)| {
                let last_keep_alive = self.open.get(&session)?.kept_by;
                Some(Unregister { session, reason: EndReason::TimedOut, last_keep_alive })
            });
        full.chain(overdue).take(limit).collect()
    }

    /// Returns whether a session must be ended at once, whatever the time.
    pub(crate) fn has_full(&self) -> bool {
        !self.full.is_empty()
    }

    pub(crate) fn register(&mut self, index: Index, time: u64, register: Register) -> Outcome {
        let session = Session::new(index, time, register);
        let id = index + self.offset;
        let timeout_ms = session.timeout_ms;
        self.by_deadline.insert((session.deadline(), id));
        self.open.insert(id, Arc::new(session));
        Outcome::Registered { session: id, timeout_ms }
    }

    pub(crate) fn touch(&mut self, id: SessionId, index: Index, time: u64) {
        let Some(session) = self.open.get_mut(&id).map(Arc::make_mut) else { return };
        self.by_deadline.remove(&(session.deadline(), id));
        session.kept_at = time;
        session.kept_by = index;
        self.by_deadline.insert((session.deadline(), id));
    }

    pub(crate) fn set_timeout(&mut self, id: SessionId, timeout_ms: u64) {
        let Some(session) = self.open.get_mut(&id).map(Arc::make_mut) else { return };
        self.by_deadline.remove(&(session.deadline(), id));
        session.timeout_ms = timeout_ms;
        self.by_deadline.insert((session.deadline(), id));
    }

    /// Restarts the timeouts of all sessions. This happens at a new leader's first entry, so that
    /// an election expires no session.
    pub(crate) fn reset(&mut self, index: Index, time: u64) {
        let ids: Vec<SessionId> = self.open.keys().copied().collect();
        for id in ids {
            self.touch(id, index, time);
        }
    }

    /// Works like [`reset`](Self::reset), but only for sessions that were kept alive under the last
    /// leader. Otherwise, frequent elections would keep a dead client's session open for ever.
    ///
    /// The others get back the time since `served`, the log time until which that leader provably
    /// took keep-alives, and have at least `least_ms` left.
    pub(crate) fn resume(&mut self, index: Index, time: u64, served: u64, least_ms: u64) {
        for (id, session) in self.open.clone() {
            let used = served.saturating_sub(session.kept_at);
            let used = used.min(session.timeout_ms.saturating_sub(least_ms));
            self.touch(
                id,
                index,
                if session.kept_by == self.resumed_by { time - used } else { time },
            );
        }
    }

    /// Returns whether any session was not kept alive since the timeouts were resumed.
    pub(crate) fn has_unheard(&self) -> bool {
        self.resumed_by > 0 && self.open.values().any(|open| open.kept_by == self.resumed_by)
    }

    pub(crate) fn keep_alive(&mut self, index: Index, time: u64, item: &KeepAlive) -> Outcome {
        if !self.is_open(item.session) {
            return Outcome::Refused(self.missing(item.session, index));
        }
        if item.alive {
            self.touch(item.session, index, time);
        }
        self.change_answers(item.session, |session| session.acknowledge(item.sequence));
        let Some(session) = self.get_mut(item.session) else { unreachable!("it is open") };
        let queued = session.events.depth();
        session.events.acknowledge(item.event_index);
        let left = session.events.depth();
        if item.server != 0 {
            session.server = item.server;
        }
        if item.poll {
            session.poll = index;
        }
        let timeout_ms = session.timeout_ms;
        let event_index = session.events.last();
        self.depths.change(queued, left);
        Outcome::KeptAlive { timeout_ms, event_index }
    }

    /// Ends the session if this entry may do so, and returns whether it did. `is_old` is true for
    /// an entry of version 0.1.0.
    pub(crate) fn end(&mut self, time: u64, item: &Unregister, is_old: bool) -> bool {
        let Some(session) = self.open.get(&item.session) else { return false };
        let timed_out = session.kept_by == item.last_keep_alive && time >= session.deadline();
        if item.reason == EndReason::TimedOut && !timed_out {
            return false;
        }
        self.by_deadline.remove(&(session.deadline(), item.session));
        self.depths.change(session.events.depth(), Depth::default());
        self.answer_weight -= session.answer_weight();
        self.tally[item.reason as usize] += 1;
        self.notes.end(item.session, session, item.reason, time);
        self.full.remove(&item.session);
        self.open.remove(&item.session);
        self.ended.note(item.session, item.reason, is_old);
        true
    }

    /// Replaces the reply to an earlier command. Repeats of the command get the new reply.
    pub(crate) fn answer_again(
        &mut self,
        session: SessionId,
        index: Index,
        name: &CommandName,
        answer: Answer,
    ) {
        match name {
            CommandName::Number(sequence) => {
                self.change_answers(session, |open| open.answer_again(*sequence, index, answer));
            }
            CommandName::Key(key) => self.keys.answer_again(key, index, answer),
        }
    }

    /// Returns whether a session gets more events from an entry that has sent it `events`, with
    /// `bytes` in total. It gets none if it is not open, or will be ended for its full queue.
    pub(crate) fn takes(&self, id: SessionId, events: u64, bytes: u64) -> bool {
        let Some(session) = self.open.get(&id) else { return false };
        !self.full.contains(&id) && session.events.fit(events, bytes, session.limits)
    }

    /// Removes events from a session's queue, by the entry at `at`. Returns the weight that the
    /// queue had.
    pub(crate) fn withdraw(
        &mut self,
        id: SessionId,
        at: Index,
        unwanted: impl FnMut(&[u8]) -> bool,
    ) -> u64 {
        let Some(session) = self.open.get_mut(&id).map(Arc::make_mut) else { return 0 };
        let queued = session.events.depth();
        session.events.withdraw(at, unwanted);
        self.notes.condense(id, session);
        self.depths.change(queued, session.events.depth());
        queued.weight()
    }

    /// Queues a batch of events. Returns false if the session is not open or its queue is full.
    pub(crate) fn publish(
        &mut self,
        id: SessionId,
        index: Index,
        events: &Published,
        tails: &mut Tails,
    ) -> bool {
        let Some(session) = self.open.get_mut(&id).map(Arc::make_mut) else { return false };
        if self.full.contains(&id) {
            return false;
        }
        let queued = session.events.depth();
        if !session.events.push(index, events, session.limits, tails) {
            self.full.insert(id);
            return false;
        }
        self.depths.change(queued, session.events.depth());
        true
    }

    /// Returns a copy for a snapshot. It shares its data with the sessions until they change.
    pub(crate) fn freeze(&self) -> FrozenSessions {
        FrozenSessions {
            open: self.open.clone(),
            full: self.full.iter().copied().collect(),
            ended: self.ended.freeze(),
            keys: self.keys.freeze(),
        }
    }

    pub(crate) fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let count: u64 = from.take()?;
        let mut open = OrdMap::new();
        let mut tails = Tails::default();
        for _ in 0..count {
            open.insert(from.take()?, Arc::new(Session::load(from, &mut tails)?));
        }
        let full: BTreeSet<SessionId> = from.take_all(|id: SessionId| id)?;
        let ended = Ended::load(from)?;
        let keys = IdempotencyKeys::load(from)?;
        let by_deadline = open
            .iter()
            .map(|(&id, session): (_, &Arc<Session>)| (session.deadline(), id))
            .collect();
        let mut depths = QueueSizes::default();
        for session in open.values() {
            depths.change(Depth::default(), session.events.depth());
        }
        let answer_weight = open.values().map(|session| session.answer_weight()).sum();
        Ok(Self { open, by_deadline, full, ended, keys, depths, answer_weight, ..Self::default() })
    }

    /// Passes over what [`load`](Self::load) reads.
    pub(crate) fn pass(bytes: &mut Skimmer<'_>) -> Result<(), DecodeError> {
        for _ in 0..bytes.take::<u64>()? {
            bytes.take::<SessionId>()?;
            bytes.decode(|from| Session::load(from, &mut Tails::default()))?;
        }
        bytes.pass_all::<SessionId>()?;
        bytes.pass_all::<(SessionId, EndReason)>()?;
        IdempotencyKeys::pass(bytes)
    }

    /// Returns a description of an open session.
    #[must_use]
    pub fn info(&self, id: SessionId) -> Option<SessionInfo> {
        self.open.get(&id).map(|session| session.info(id))
    }

    /// Returns descriptions of up to `limit` sessions with ids above `after`, in order.
    #[must_use]
    pub fn list(&self, after: SessionId, limit: usize) -> Vec<SessionInfo> {
        let behind = self.open.range(after.saturating_add(1)..);
        behind.take(limit).map(|(&id, session)| session.info(id)).collect()
    }

    /// Returns the events of a session after an index, or after the acknowledged index if `after`
    /// is `None`. The page has at most `bytes` of events, but at least one batch unless that is 0.
    ///
    /// # Errors
    /// If the session is not open on this server, or has already acknowledged the requested events.
    pub fn events(
        &self,
        id: SessionId,
        after: Option<Index>,
        bytes: usize,
        applied: Index,
    ) -> Result<EventPage, SessionError> {
        let session = self.open.get(&id).ok_or_else(|| self.missing(id, applied))?;
        let acknowledged = session.events.acknowledged();
        let after = after.unwrap_or(acknowledged);
        if after < acknowledged {
            return Err(SessionError::EventsGap { acknowledged });
        }
        Ok(EventPage {
            batches: if bytes == 0 { Vec::new() } else { session.events.behind(after, bytes) },
            event_index: session.events.last(),
            timeout_ms: session.timeout_ms,
            poll: session.poll,
        })
    }
}

/// The state of all sessions at the time of a snapshot.
#[derive(Debug)]
pub(crate) struct FrozenSessions {
    open: OrdMap<SessionId, Arc<Session>>,
    full: Vec<SessionId>,
    ended: Vec<(SessionId, EndReason)>,
    keys: FrozenKeys,
}

impl FrozenSessions {
    pub(crate) fn save(&self, to: &mut Encoder) {
        to.put(&(self.open.len() as u64));
        for (id, session) in &self.open {
            to.put(id);
            session.save(to);
        }
        to.put_all(self.full.iter());
        to.put_all(self.ended.iter());
        self.keys.save(to);
    }
}
