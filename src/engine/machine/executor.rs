//! Applies committed entries to a state machine, in order and exactly once.
//!
//! # Invariants
//! - `applied` increases by one with each entry, and log time never goes back.
//! - An idempotency key that has expired at an entry's time is dropped before the entry is applied.
//! - A timer fires at the first entry whose time is at or after its due time, after that entry's
//!   own operation.
//! - `live` contains exactly the indexes that the machine holds and has not released.
//! - Two executors that applied the same entries have the same digest, and are equal in everything
//!   that a snapshot contains.

use super::Notice;
use super::access::{changed_access, plain};
use super::commit::{Commit, Context, Later, Topic};
use super::held_entries::{HeldEntries, Origin};
use super::timers::TimerId;
use super::values::ValueReader;
use super::{Codec, CompactionMode, Decoded, StateMachine};
use crate::planted_here;
use crate::raft::Configuration;
use crate::sessions::{Answer, Keyed, Outcome, Session, Sessions, Tails};
use copycat_protocol::access::{ANONYMOUS, AccessChange, AccessError};
use copycat_protocol::entries::Register;
use copycat_protocol::format::Feature;
use copycat_protocol::format::fields;
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::{DecodeError, Kind, decode, encode};
use copycat_protocol::{Index, Payload, SessionId, Term};
use copycat_storage::EntryRef;
use imbl::OrdMap;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;
use thiserror::Error;

/// An error for an entry that this version cannot apply. The server must stop.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// The entry's kind, or one of its fields, belongs to a newer version.
    #[error(
        "entry {index} is of kind {kind}, which this version does not know: start a newer version"
    )]
    UnknownKind {
        /// The index of the entry.
        index: Index,
        /// The entry's kind.
        kind: u8,
    },
}

/// The result of applying one entry.
#[derive(Debug)]
pub struct Applied {
    /// The entry's index.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
    /// One answer per item of the entry. A repeat gets the original answer and its original index.
    pub answers: SmallVec<Answer, 1>,
    /// True if the machine holds this entry, so that it stays in the log. An entry that is not held
    /// is released at once.
    pub held: bool,
    /// Sessions that this entry ended because they had too many unacknowledged events.
    pub overflowed: Vec<SessionId>,
    /// Earlier entries that are no longer held: once each, in the order of their release.
    pub released: SmallVec<Index, 2>,
    /// True if the entry makes the state, or the held part of the log, smaller.
    pub frees: bool,
    /// Entries that the machine released without holding them, which has no effect. It has released
    /// the same [`Held`](super::Held) twice.
    pub unheld: Vec<Index>,
    /// The effort for the entry's events, as the number of bytes of entries that take as long.
    pub work: u64,
}

/// The effort of sending an event beside that for its bytes; see [`Applied::work`].
const EVENT_WORK: u64 = 1024;
/// Number of applied entries between two kept digests.
pub(crate) const DIGEST_EVERY: Index = 64;
/// Number of kept digests.
const DIGESTS: usize = 256;

/// A state machine with the replicated state that the engine keeps for it.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Executor<M: StateMachine> {
    pub(super) machine: M,
    /// Creates the replacement for a machine that cannot be cleared.
    pub(super) make: Option<Arc<dyn Fn() -> M + Send + Sync>>,
    pub(super) applied: Index,
    /// The term of the entry at `applied`.
    pub(super) term: Term,
    pub(super) time: u64,
    pub(super) live: HeldEntries,
    /// Sessions ended for too many unacknowledged events by the current entry.
    pub(super) overflowed: Vec<SessionId>,
    /// Entries that are no longer held due to the current entry.
    pub(super) released: SmallVec<Index, 2>,
    /// Entries that the current entry released without their being held.
    unheld: Vec<Index>,
    /// The circumstances in which the held entries were applied, if the machine is rebuilt from
    /// them.
    pub(super) origins: OrdMap<Index, Origin>,
    /// True if the machine is frozen for snapshots, and not rebuilt from held entries.
    pub(super) freezes: bool,
    /// See [`rules_changed`](Self::rules_changed).
    pub(super) rules_changed: Index,
    pub(super) digest: u32,
    pub(super) digests: VecDeque<(Index, u32)>,
    pub(super) context: Context<M::Event>,
}

impl<M: StateMachine> std::fmt::Debug for Executor<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let applied = self.applied;
        let live = self.live.len();
        f.debug_struct("Executor")
            .field("applied", &applied)
            .field("live", &live)
            .finish_non_exhaustive()
    }
}

impl<M: StateMachine> Executor<M> {
    /// Creates an executor that has applied no entries, and follows the newest rules.
    pub fn new(machine: M) -> Self {
        let mut executor = Self::of_log(machine);
        executor.raise_level(crate::LEVEL);
        executor
    }

    /// Creates an executor for a stored log, whose configurations say which rules it follows.
    pub fn of_log(machine: M) -> Self {
        Self {
            freezes: machine.freeze().is_some(),
            machine,
            make: None,
            applied: 0,
            term: 0,
            time: 0,
            live: HeldEntries::default(),
            overflowed: Vec::new(),
            released: SmallVec::new(),
            unheld: Vec::new(),
            origins: OrdMap::new(),
            rules_changed: 0,
            digest: 0,
            digests: VecDeque::new(),
            context: Context::new(M::Codec::encode),
        }
    }

    /// Returns the state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the state machine, to fill it before its cluster begins.
    pub fn machine_to_fill(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Returns the index of the last applied entry.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Returns log time in milliseconds.
    pub fn time(&self) -> u64 {
        self.time
    }

    /// Returns the number of entries that the machine holds.
    pub fn live(&self) -> usize {
        self.live.len()
    }

    /// Returns the number of held entries from `first` to `last`, inclusive.
    pub fn live_between(&self, first: Index, last: Index) -> usize {
        self.live.between(first, last)
    }

    /// Returns the set of entries that the machine holds.
    pub(crate) fn held(&self) -> &HeldEntries {
        &self.live
    }

    /// Returns whether the machine is frozen for snapshots, rather than rebuilt from its held
    /// entries.
    pub fn freezes(&self) -> bool {
        self.freezes
    }

    /// Returns whether the machine holds this entry.
    pub fn is_live(&self, index: Index) -> bool {
        self.live.has(index)
    }

    /// Returns the indexes of the held entries, in order. After a start or an install, all other
    /// entries up to the applied index are released.
    pub fn live_indexes(&self) -> impl Iterator<Item = Index> + '_ {
        self.live.indexes()
    }

    /// Starts or stops recording the topics that are touched.
    pub fn listen(&mut self, listening: bool) {
        self.context.listen(listening);
    }

    /// Returns whether touched topics are recorded.
    pub fn is_listening(&self) -> bool {
        self.context.is_listening()
    }

    /// Takes the topics that were touched since the last call, in order.
    pub fn take_touched(&mut self) -> Vec<Topic> {
        self.context.take_touched()
    }

    /// Returns the client sessions.
    pub fn sessions(&self) -> &Sessions {
        &self.context.sessions
    }

    /// Returns the id of the token that registered a session; 0 if there is none.
    pub fn owner(&self, session: SessionId) -> u64 {
        self.context.principals.owner(session)
    }

    /// Returns the name of the person who registered a session, if that is known.
    pub fn person_of(&self, session: SessionId) -> Option<&str> {
        self.context.principals.person_of(session)
    }

    /// Returns the log time at which a timer fires, unless it has fired or was cancelled.
    pub fn due(&self, timer: TimerId) -> Option<u64> {
        self.context.timers.due_of(timer)
    }

    /// Returns a function that tells how many milliseconds a timer has left in the present state.
    pub fn times_left(&self) -> impl Fn(TimerId) -> u64 + Send + use<M> {
        let timers = self.context.timers.clone();
        let time = self.time();
        move |timer| timers.due_of(timer).map_or(0, |due| due.saturating_sub(time))
    }

    /// Returns a checksum over everything that was applied, answered, published, held, released and
    /// scheduled so far. It is equal on all servers at an equal index.
    pub fn digest(&self) -> u32 {
        self.digest
    }

    /// Returns the last kept digest with its index, or `(0, 0)` if there is none. All servers keep
    /// their digests at the same indexes.
    pub fn last_digest(&self) -> (Index, u32) {
        self.digests.back().copied().unwrap_or_default()
    }

    /// Returns the digest at an index, if it is kept.
    pub fn digest_at(&self, index: Index) -> Option<u32> {
        let at = self.digests.binary_search_by_key(&index, |&(at, _)| at).ok()?;
        self.digests.get(at).map(|&(_, digest)| digest)
    }

    /// Switches on a bug that the simulator must find.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&mut self, bug: Option<crate::Bug>) {
        self.context.bug = bug;
    }

    /// Returns the log time at which the next timer is due.
    pub fn next_due(&self) -> Option<u64> {
        self.context.timers.next_due()
    }

    /// Returns whether a timer is due later than `after`, and no later than `through`, in log time.
    pub fn is_due(&self, after: u64, through: u64) -> bool {
        self.context.timers.is_due(after, through)
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// If this version does not know the entry's kind.
    ///
    /// # Panics
    /// If the entry is not the next one, or the machine panics.
    pub fn apply(&mut self, entry: EntryRef<'_>) -> Result<Applied, ApplyError> {
        assert_eq!(entry.index, self.applied + 1, "entries are applied one by one");
        let stored = entry.data;
        let caller = self.context.principals.caller_of(&entry);
        let entry = if caller.is_some() { plain(&entry) } else { entry };
        let kind = Kind::from_byte(entry.kind)
            .filter(|&kind| !self.has_unknown_field(kind, entry.data))
            .ok_or(ApplyError::UnknownKind { index: entry.index, kind: entry.kind })?;
        let time = self.time.max(entry.time);
        self.context.turn_to(entry.index, time);
        self.context.caller = caller.unwrap_or_else(|| ANONYMOUS.into());
        let is_new_term = std::mem::replace(&mut self.term, entry.term) != entry.term;
        // An unreadable entry changes nothing on any server, except that log time advances. If it
        // were an error, the server would fail at every start, and so would all others.
        let malformed =
            |_: DecodeError| SmallVec::from([Self::answer(&entry, None, Outcome::Malformed)]);
        self.context.sessions.keys.expire(time);
        let start_of = |operation: &[u8]| {
            u32::try_from(operation.as_ptr().addr().wrapping_sub(stored.as_ptr().addr()))
        };
        let answers = match kind {
            Kind::Command => {
                self.context.command_start = start_of(entry.data).unwrap_or(0);
                SmallVec::from([self.numbered(&entry, time)])
            }
            Kind::KeyedCommand => Keyed::fields(entry.data).map_or_else(malformed, |keyed| {
                let (key, operation, window_ms) = keyed;
                self.context.command_start = start_of(operation).unwrap_or(0);
                SmallVec::from([self.keyed(&entry, time, key, operation, window_ms)])
            }),
            Kind::Register => Register::decode(entry.data).map_or_else(malformed, |register| {
                SmallVec::from([self.register(&entry, time, register)])
            }),
            Kind::KeepAlive => decode::<Vec<_>>(entry.data)
                .map_or_else(malformed, |items| self.keep_alive(&entry, time, &items).into()),
            Kind::Unregister => decode::<Vec<_>>(entry.data)
                .map_or_else(malformed, |items| self.end(&entry, time, &items).into()),
            Kind::Initialize => {
                if !planted_here!(self.context, ElectionExpires) {
                    self.restart_timeouts(entry.index, time, is_new_term);
                }
                if let Ok(wall_ms) = decode(entry.data) {
                    self.notify(Notice::Clock(wall_ms));
                }
                SmallVec::new()
            }
            // The server that requested the configuration gets it as the answer.
            Kind::Configuration => {
                if let Ok(configuration) = decode::<Configuration>(entry.data) {
                    let rules = (configuration.settings, configuration.feature_level.used);
                    if rules != (self.context.settings, self.context.level) {
                        self.rules_changed = entry.index;
                    }
                    self.context.settings = configuration.settings;
                    self.context.sessions.offset =
                        Founding::of(configuration.cluster).session_offset;
                    self.raise_level(configuration.feature_level.used);
                    self.tell_members(&configuration);
                }
                SmallVec::from([Self::answer(&entry, None, Outcome::Output(entry.data.to_vec()))])
            }
            Kind::Access => {
                SmallVec::from([Self::answer(&entry, None, self.change_access(&entry, time))])
            }
            Kind::Tick => SmallVec::new(),
            // A well-formed one was taken apart above.
            Kind::ByJwt => SmallVec::from([Self::answer(&entry, None, Outcome::Malformed)]),
        };
        if time > self.time && self.access().next_end(self.time).is_some_and(|end| end <= time) {
            self.rules_changed = entry.index;
        }
        self.applied = entry.index;
        self.time = time;
        self.fire();
        self.publish(entry.index);
        self.extend_digest(&answers);
        let mut released = std::mem::take(&mut self.released);
        released.retain(|index| *index != entry.index);
        let held = self.live.has(entry.index);
        let overflowed = std::mem::take(&mut self.overflowed);
        let unheld = std::mem::take(&mut self.unheld);
        let EntryRef { index, term, mode, .. } = entry;
        let frees = !released.is_empty()
            || kind == Kind::Unregister
            || mode == CompactionMode::Tombstone as u8;
        let work = self.context.work;
        Ok(Applied { index, term, answers, held, overflowed, released, frees, unheld, work })
    }

    /// Makes this the index of the next entry, for a log that has lost some. No other server agrees
    /// with the state from then on.
    pub fn resume_at(&mut self, index: Index) {
        self.applied = index - 1;
    }

    /// Returns the reason why this process has too little memory to apply an entry, if it has.
    pub fn shortage(&self, entry: &EntryRef<'_>) -> Option<String> {
        M::hooks().shortage(&self.machine, &|| super::operation(entry))
    }

    /// Lets the machine leave its large values to a reader. Otherwise it keeps them in memory.
    pub fn read_from(&mut self, reader: ValueReader) {
        M::hooks().read_from(&mut self.machine, reader);
    }

    /// Works like [`apply`](Self::apply) for an entry whose data is in `payload`, which the machine
    /// may [share](Context::share).
    ///
    /// # Errors
    /// If this version does not know the entry's kind.
    pub fn apply_sharing(
        &mut self,
        entry: EntryRef<'_>,
        payload: &Payload,
    ) -> Result<Applied, ApplyError> {
        self.context.payload = Some(payload.clone());
        let applied = self.apply(entry);
        self.context.payload = None;
        applied
    }

    /// Returns whether an entry has a field of a later release, which other members would apply.
    fn has_unknown_field(&self, kind: Kind, data: &[u8]) -> bool {
        let error = match kind {
            _ if !Feature::NumberedFields.is_in(self.context.level) => None,
            Kind::Register => Register::decode(data).err(),
            Kind::Access => AccessChange::of_entry(data).err(),
            Kind::Configuration => decode::<Configuration>(data).err(),
            _ => None,
        };
        error.as_ref().is_some_and(fields::is_unknown)
    }

    pub(super) fn answer(
        entry: &EntryRef<'_>,
        event_index: Option<Index>,
        outcome: Outcome,
    ) -> Answer {
        Answer { index: entry.index, term: entry.term, event_index, outcome }
    }

    fn change_access(&mut self, entry: &EntryRef<'_>, time: u64) -> Outcome {
        let access = &mut self.context.principals.access;
        let before = match changed_access(access, entry, time) {
            Some(Ok(changed)) => std::mem::replace(access, changed.into()),
            Some(Err(error)) => return Outcome::Denied(error),
            None => return Outcome::Malformed,
        };
        let after = access.clone();
        if !after.has_same_rules(&before) {
            self.rules_changed = entry.index;
        }
        self.notify(Notice::Access([&before, &after]));
        Outcome::Output(Vec::new())
    }

    fn tell_members(&mut self, configuration: &Configuration) {
        let members = configuration.members.keys();
        let members: Vec<_> = members.map(|&id| (id, configuration.is_available(id))).collect();
        self.notify(Notice::Members(&members));
    }

    pub(super) fn notify(&mut self, notice: Notice<'_>) {
        M::hooks().notify(&mut self.machine, notice, &mut self.context);
        self.settle();
    }

    /// Checks the rights of the caller of the entry being applied. The leader has checked them too,
    /// but without the entries that it had not applied yet.
    fn authorize_logged(
        &mut self,
        session: SessionId,
        command: &dyn Decoded<M>,
    ) -> Result<(), AccessError> {
        let context = &self.context;
        if !context.principals.access.is_enabled() {
            return Ok(());
        }
        let caller = context.principal(&context.caller, context.time())?;
        if session != 0 {
            caller.check_own(session)?;
        }
        command.authorize(&self.machine, &caller)?;
        self.context.caller.token =
            caller.granting_token(|alone| command.authorize(&self.machine, alone).is_ok());
        if session != 0 && self.context.caller.jwt.is_some() {
            self.widen(session);
        }
        Ok(())
    }

    /// Lets a session get events and grants by the tokens of the current caller, too.
    fn widen(&mut self, session: SessionId) {
        let Context { principals, caller, .. } = &mut self.context;
        let Some(before) = principals.add_tokens(session, caller.tokens()) else { return };
        let access = principals.access.clone();
        let time = self.context.time();
        let before = access.rights_of(&before, time).ok();
        if let Ok(after) = access.rights_of(self.context.tokens_of(session), time) {
            self.notify(Notice::Widened { session, before, after });
        }
    }

    /// Applies an operation of the state machine.
    pub(super) fn operate(&mut self, session: SessionId, time: u64, operation: &[u8]) -> Outcome {
        let index = self.context.index();
        let next_timer = self.context.next_timer;
        let Some(command) = M::hooks().decode(operation) else { return Outcome::Malformed };
        if let Err(error) = self.authorize_logged(session, &*command) {
            return Outcome::Denied(error);
        }
        let commit = Commit { index, time, session, operation };
        let output = command.apply(&mut self.machine, commit, &mut self.context);
        if !self.freezes && !self.context.held.is_empty() {
            self.origins.insert(index, Origin { time, session, next_timer });
        }
        self.settle();
        let output = M::Codec::encode(&output);
        match super::values::withhold() {
            Some(key) => {
                let bytes = output.len() as u64;
                let checksum = crc32c::crc32c(&output);
                Outcome::ValueLost { key, bytes, checksum }
            }
            None => Outcome::Output(output),
        }
    }

    /// Puts a feature level in use, as the entry of a configuration does.
    pub fn raise_level(&mut self, level: u32) {
        if level > self.context.level {
            self.context.level = level;
            self.notify(Notice::Upgraded);
        }
    }

    /// Queues the events of this entry as one batch per session.
    fn publish(&mut self, index: Index) {
        let mut tails = Tails::default();
        for (session, events) in self.context.take_published() {
            self.context.work += events.count() * EVENT_WORK;
            for chunk in events.chunks() {
                self.digest = crc32c::crc32c_append(self.digest, chunk);
                self.context.work += chunk.len() as u64;
            }
            if self.context.sessions.publish(session, index, &events, &mut tails) {
                self.context.touch_session(session);
            }
        }
    }

    /// Fires the timers that are due. A timer that is scheduled by one of them for now or earlier
    /// fires as well, so their number is bounded only by the machine.
    fn fire(&mut self) {
        while let Some(timer) = self.context.timers.take_due(self.time) {
            self.machine.timer(timer, &mut self.context);
            self.settle();
        }
    }

    /// Carries out the operations that the machine requested through its context.
    pub(super) fn settle(&mut self) {
        let at = self.context.index();
        let Context {
            timers,
            held,
            released,
            retained,
            let_go,
            scheduled,
            cancelled,
            answers,
            sessions,
            ..
        } = &mut self.context;
        let mut digest = self.digest;
        let mut note = |tag: u8, number: u64| {
            let mut what = [tag; 9];
            what[1..].copy_from_slice(&number.to_le_bytes());
            digest = crc32c::crc32c_append(digest, &what);
        };
        for index in held.drain(..) {
            note(b'h', index);
            self.live.hold(index);
            let known = self.freezes || self.origins.contains_key(&index);
            assert!(known, "a machine that cannot be frozen held entry {index} outside of `apply`");
        }
        for index in retained.drain(..) {
            assert!(index == at || self.live.has(index), "entry {index} may be dropped already");
            self.live.hold(index);
        }
        released.iter().for_each(|&index| note(b'r', index));
        for index in released.drain(..).chain(let_go.drain(..)) {
            match self.live.release(index) {
                Some(0) => {
                    self.released.push(index);
                    self.origins.remove(&index);
                }
                Some(_) => {}
                None => self.unheld.push(index),
            }
        }
        for timer in scheduled.drain(..) {
            note(b's', timer.due);
            timers.insert(timer.id, timer.due, &timer.data);
        }
        for id in cancelled.drain(..) {
            note(b'c', id);
            timers.cancel(id);
        }
        for (Later { session, index, name }, output) in answers.drain(..) {
            digest = crc32c::crc32c_append(digest, &output);
            let event_index = sessions.get(session).map(Session::event_index);
            let outcome = Outcome::Output(output);
            let answer = Answer { index: at, term: self.term, event_index, outcome };
            sessions.answer_again(session, index, &name, answer);
        }
        self.digest = digest;
    }

    fn extend_digest(&mut self, answers: &[Answer]) {
        let mut place = [0; 16];
        place[..8].copy_from_slice(&self.applied.to_le_bytes());
        place[8..].copy_from_slice(&self.time.to_le_bytes());
        self.digest = crc32c::crc32c_append(self.digest, &place);
        for answer in answers {
            self.digest = match &answer.outcome {
                Outcome::Output(bytes) => crc32c::crc32c_append(self.digest, bytes),
                &Outcome::ValueLost { bytes, checksum, .. } => {
                    let bytes = usize::try_from(bytes).expect("it was the size of an output");
                    crc32c::crc32c_combine(self.digest, checksum, bytes)
                }
                other => crc32c::crc32c_append(self.digest, &encode(other)),
            };
        }
        if self.applied.is_multiple_of(DIGEST_EVERY) {
            self.digests.push_back((self.applied, self.digest));
            if self.digests.len() > DIGESTS {
                self.digests.pop_front();
            }
        }
    }
}
