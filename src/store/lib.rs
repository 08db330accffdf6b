//! The product's state machine: keys and their values, watches and locks.
//!
//! # Invariants
//! - A key's version is the log index of its last change, so a version is never used twice.
//! - Each key with a large value holds the log entry of its last put, until it is inlined. The
//!   history takes that hold over. No other entry is held.
//! - A key that was put with a TTL has one timer, which removes it. A key without a TTL has none.
//! - The session of an ephemeral key is open, and its part has the same record as `keys`.
//! - A session without keys, watches, locks and a lock delay has no part, unless it has subscribed.

mod access;
mod bounds;
mod commands;
mod coordination;
mod effort;
mod etcd;
mod extension;
mod history;
mod keys;
pub mod large;
mod locks;
mod quotas;
mod rehearsal;
mod snapshot;
mod watches;

pub use copycat_protocol::changes::{ChangeKind, Changes, Follow, KeyChange};
pub use copycat_protocol::keys::{
    Answer, Command, Condition, Event, Item, Listed, Listing, Operation, OperationOutput, Output,
    Predicate, Query, Target,
};
pub use copycat_protocol::locks::{
    DelayState, HolderState, LockHolder, LockMode, LockPlace, LockState, LockValue, LockView,
    LockWaiter, Permits, WaiterState,
};
pub use copycat_protocol::ranges::{KeyRange, Scan};
#[doc(hidden)]
pub use etcd::EtcdView;
pub use history::changes::{ANY_KEY, CHANGES_BYTES};
#[doc(hidden)]
pub use history::past::RangeView;
pub use locks::wait_topic;
pub use snapshot::keys as keys_in_snapshot;

use copycat_engine::SessionId;
use copycat_engine::machine::{
    Bincode, Commit, CompactionMode, Context, Extension, Frozen, HELD_BYTES, Sessions,
    SnapshotError, SnapshotReader, StateMachine, Task, Timer, TimerId, Upkeep, decode_operation,
    encode_operation,
};
use copycat_extension::quotas::Exceeded;
use copycat_protocol::access::{AccessError, Need, Right, Rights, Visible};
use history::removed::{Local, Removed};
use imbl::{OrdMap, OrdSet};
use keys::batches::Batches;
use keys::puts;
use keys::record::{Authors, Expiry, Meta, Record};
use keys::sizes::Sizes;
use keys::tree::Keys;
use locks::Lock;
use serde::{Deserialize, Serialize};
use snapshot::FrozenStore;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use watches::{Change, Watches};

/// Maximum size in bytes of a value that is written into each snapshot, which costs less than
/// keeping its log entry. A larger value stays in the log, and a snapshot refers to it there. Part
/// of the replicated state: never change it without a new feature level.
const INLINE: usize = 64;

/// Number of holders and waiters after which a page of locks ends, so that an answer has a bounded
/// size. The last lock of a page is complete.
const LISTED: usize = 4096;

/// The lifetime that a put gives its key.
enum Life {
    /// A lifetime from now on, in milliseconds; 0 if the key does not expire.
    New(u64),
    /// What is left of the key's lifetime.
    Kept,
}

/// The arguments of a put.
struct Value<'a> {
    value: Cow<'a, [u8]>,
    content_type: &'a str,
    life: Life,
    /// 0 if there is none.
    session: SessionId,
    /// Number of this put among the puts of its entry.
    place: u32,
}

/// The keys, locks and watches of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Part {
    keys: Keys,
    locks: OrdSet<Arc<[u8]>>,
    /// Target of each watch by its number, and whether its events carry values.
    watches: OrdMap<u64, (Target, bool)>,
    /// If the session expires, its locks are given to nobody for this long.
    lock_delay_ms: u64,
    /// True once the session has subscribed: see [`resync`].
    resyncs: bool,
}

impl Part {
    fn is_empty(&self) -> bool {
        let Self { keys, locks, watches, lock_delay_ms, resyncs } = self;
        keys.len() + locks.len() + watches.len() == 0 && *lock_delay_ms == 0 && !resyncs
    }
}

/// The purpose of a timer. Part of the log's state: only ever add variants at the end.
#[derive(Debug, Serialize, Deserialize)]
enum TimerData {
    /// A key's TTL has run out.
    Key(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A wait for a lock has timed out.
    GiveUp {
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        session: SessionId,
    },
    /// What an expired session had of a lock can be given to others.
    EndDelay {
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        token: u64,
    },
}

/// Starts the lifetime of a key; 0 if it does not expire.
fn expiry(key: &[u8], ttl_ms: u64, context: &mut Context<Event>) -> Option<Expiry> {
    (ttl_ms > 0).then(|| {
        let due = context.time().saturating_add(ttl_ms);
        let data = encode_operation(&TimerData::Key(key.to_vec()));
        Expiry { ttl_ms, timer: context.schedule(due, data) }
    })
}

/// Declines the command being applied. Nobody sees the returned output.
fn decline(why: &Exceeded, context: &mut Context<Event>) -> Output {
    context.decline(why.encode());
    Output::Done
}

/// All keys, watches and locks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    keys: Keys,
    authors: Local<Authors>,
    batches: Batches,
    removed: Removed,
    history: history::History,
    defrag: Local<keys::defrag::Defrag>,
    locks: OrdMap<Vec<u8>, Lock>,
    /// The locks that nobody has any more.
    freed: Local<Removed>,
    watches: Watches,
    parts: OrdMap<SessionId, Part>,
    last_token: u64,
    last_watch: u64,
    /// The sizes of the values, and the places in the queues of locks. Both follow from the rest.
    sizes: Sizes,
    waiting: OrdSet<(SessionId, Arc<[u8]>)>,
    nesting: locks::nesting::Nesting,
    /// The memory of all holders, waiters and delays in bytes. It follows from `locks`.
    claim_bytes: u64,
    /// The index of the last configuration in which each member was unavailable.
    absences: BTreeMap<u64, u64>,
    /// True once feature level 5 is in use.
    is_extended: bool,
    quotas: quotas::Quotas,
    leases: etcd::Leases,
    alarms: etcd::Alarms,
}

impl Store {
    /// Returns the timer that ends a key, if the key has this version and a TTL.
    #[must_use]
    pub fn timer_of(&self, key: &[u8], version: u64) -> Option<TimerId> {
        Some(self.keys.get(key).filter(|record| record.version() == version)?.meta().expiry?.timer)
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns whether the store has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn version(&self, key: &[u8]) -> Option<u64> {
        self.keys.get(key).map(Record::version)
    }

    fn part(&mut self, session: SessionId) -> &mut Part {
        self.parts.entry(session).or_default()
    }

    fn forget_empty_part(&mut self, session: SessionId) {
        if self.parts.get(&session).is_some_and(Part::is_empty) {
            self.parts.remove(&session);
        }
    }

    fn list_locks(&self, after: Option<&[u8]>, limit: u64, visible: &Visible<'_>) -> Answer {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut rest = self.visible_locks(after, visible);
        let (mut locks, mut listed) = (Vec::<LockView>::new(), 0);
        while locks.len() < limit
            && listed < LISTED
            && let Some((name, lock)) = rest.next()
        {
            let view = lock.view(name);
            listed += view.holders.len() + view.queue.len();
            locks.push(view);
        }
        let next = rest.next().and_then(|_| locks.last().map(|view| view.lock.clone()));
        Answer::Locks { locks, next }
    }

    /// Returns the first visible keys of a session, and the first visible locks that it holds.
    fn holdings(&self, session: SessionId, limit: u64, visible: access::Both<'_>) -> Answer {
        let limit = usize::try_from(limit.min(keys::list::ITEMS)).unwrap_or(usize::MAX);
        let [keys, locks] = visible.map(|visible| self.parts.get(&session).zip(visible));
        let keys = keys.map(|(part, visible)| {
            let onward = |start: &[u8]| part.keys.between(start, None);
            let keys = access::only_visible(onward(&[]), onward, |record| record.key(), visible);
            keys.take(limit).map(|record| record.key().to_vec()).collect()
        });
        let locks = locks.map(|(part, visible)| {
            let onward = |start: &[u8]| part.locks.range(Arc::<[u8]>::from(start)..);
            let names = access::only_visible(onward(&[]), onward, |name| name, visible);
            let holds =
                |name: &Vec<u8>| self.locks.get(name).is_some_and(|it| it.token(session).is_some());
            names.map(|name| name.to_vec()).filter(holds).take(limit).collect()
        });
        Answer::Holdings { locks: locks.unwrap_or_default(), keys: keys.unwrap_or_default() }
    }
}

impl StateMachine for Store {
    type Codec = Bincode;
    type Command = Command;
    type Query = Query;
    type Output = Output;
    type Answer = Answer;
    type Event = Event;

    fn accepts(command: &Command) -> bool {
        bounds::accept(command)
    }

    /// Returns the compaction mode of a command. A put is live as long as its value is in the log;
    /// a small value never makes it live. A command with several operations gets the mode of the
    /// one that is dropped last: the modes that the store uses rise in that order.
    fn mode(command: &Command) -> CompactionMode {
        let one = |operation: &Operation| match operation {
            Operation::Put { ttl_ms, .. } | Operation::PutEphemeral { ttl_ms, .. } => {
                puts::mode(*ttl_ms)
            }
            Operation::Add { .. } | Operation::Get { .. } | Operation::List(_) => {
                CompactionMode::Release
            }
            Operation::Delete { .. } | Operation::DeleteRange { .. } => CompactionMode::Tombstone,
        };
        let last =
            |modes: &mut dyn Iterator<Item = CompactionMode>| modes.max_by_key(|&mode| mode as u8);
        match command {
            Command::Put { ttl_ms, .. }
            | Command::Add { ttl_ms, .. }
            | Command::Create { ttl_ms, .. } => puts::mode(*ttl_ms),
            // All servers must have a removal before it is dropped.
            Command::Delete { .. } | Command::DeletePrefix { .. } | Command::DeleteRange { .. } => {
                CompactionMode::Tombstone
            }
            Command::Transaction { then, otherwise, .. } => {
                last(&mut then.iter().chain(otherwise).map(one)).unwrap_or(CompactionMode::Release)
            }
            Command::Batch(commands) => {
                last(&mut commands.iter().map(Self::mode)).unwrap_or(CompactionMode::Release)
            }
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                Self::mode(command)
            }
            // The next snapshot contains their whole effect.
            Command::Watch { .. }
            | Command::Unwatch { .. }
            | Command::Lock { .. }
            | Command::Unlock { .. }
            | Command::Revoke { .. }
            | Command::Acquire { .. }
            | Command::Dismiss { .. }
            | Command::Touch { .. }
            | Command::Subscribe { .. }
            | Command::Downgrade { .. }
            | Command::Claim { .. }
            | Command::SetLockValue { .. }
            | Command::Inline { .. }
            | Command::Resync { .. }
            | Command::BoundEvents { .. } => CompactionMode::Snapshot,
        }
    }

    fn level(command: &Command) -> u32 {
        command.level()
    }

    fn needs(command: &Command, need: &mut dyn FnMut(Need<'_>)) {
        command.needs(need);
    }

    fn frees(command: &Command) -> bool {
        match command {
            Command::Delete { .. }
            | Command::DeletePrefix { .. }
            | Command::DeleteRange { .. }
            | Command::Unwatch { .. }
            | Command::Unlock { .. }
            | Command::Revoke { .. }
            | Command::Dismiss { .. }
            | Command::Inline { .. }
            | Command::Resync { .. }
            | Command::BoundEvents { .. } => true,
            Command::Transaction { then, otherwise, .. } => {
                let deletes = |one: &Operation| {
                    matches!(one, Operation::Delete { .. } | Operation::DeleteRange { .. })
                };
                let reads =
                    |one: &Operation| matches!(one, Operation::Get { .. } | Operation::List(_));
                let mut all = then.iter().chain(otherwise);
                all.clone().any(deletes) && all.all(|one| deletes(one) || reads(one))
            }
            Command::Batch(commands) => !commands.is_empty() && commands.iter().all(Self::frees),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                Self::frees(command)
            }
            Command::Put { .. }
            | Command::Add { .. }
            | Command::Create { .. }
            | Command::Touch { .. }
            | Command::Watch { .. }
            | Command::Lock { .. }
            | Command::Acquire { .. }
            | Command::Subscribe { .. }
            | Command::Downgrade { .. }
            | Command::Claim { .. }
            | Command::SetLockValue { .. } => false,
        }
    }

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Event>) -> Output {
        if let Err(why) = self.check_command(&commit.operation, commit.index, self.quotas.memory) {
            return decline(&why, context);
        }
        self.batches.begin(commit.index, puts::load(&commit.operation));
        let output = self.command(commit.operation, commit.session, &mut 0, context);
        self.batches.end(commit.index);
        self.defragment();
        output
    }

    fn apply_encoded(
        &mut self,
        commit: Commit<&[u8]>,
        context: &mut Context<Event>,
    ) -> Option<Output> {
        let (guard, put) = puts::borrowed(commit.operation)?;
        let stale = guard.and_then(|(lock, token)| self.fenced(lock, token, context));
        Some(stale.unwrap_or_else(|| match self.check_put(&put) {
            Ok(()) => self.apply_put(put, (commit.session, 0), context),
            Err(why) => decline(&why, context),
        }))
    }

    fn accept_encoded(command: &[u8]) -> Option<(CompactionMode, u32)> {
        if copycat_extension::is_extended(command) {
            return extension::accept(command);
        }
        let Some((_, put)) = puts::borrowed(command) else {
            let command = bounds::decode(command).filter(Self::accepts)?;
            return Some((Self::mode(&command), command.level()));
        };
        bounds::is_put_small(put.key, put.content_type).then_some((puts::mode(put.ttl_ms), 1))
    }

    fn needs_encoded(command: &[u8], need: &mut dyn FnMut(Need<'_>)) -> bool {
        let Some((guard, put)) = puts::borrowed(command) else { return false };
        if let Some((lock, _)) = guard {
            need(Need::Lock(lock, Right::Read));
        }
        need(Need::Key(put.key, Right::Write));
        true
    }

    fn effort(&self, task: Task<'_>) -> u64 {
        self.estimate(task)
    }

    fn effort_as(&self, query: &[u8], rights: Rights<'_>) -> u64 {
        self.estimate_as(query, rights)
    }

    fn upkeep(&self, upkeep: &Upkeep<'_>) -> Vec<Command> {
        if upkeep.level < copycat_protocol::UPKEEP {
            return Vec::new();
        }
        let freeing = [self.wanted_resyncs(upkeep), self.wanted_inlines(upkeep)].concat();
        self.wanted_bound(upkeep).into_iter().chain(freeing).collect()
    }

    fn register(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.nesting.register(session, context);
        if context.lock_delay_ms() > 0 {
            self.part(session).lock_delay_ms = context.lock_delay_ms();
        }
    }

    fn expire(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.delay_locks(session, context);
    }

    /// Removes everything that the session had. Its watches go first, so that it gets no events
    /// about the rest.
    fn close(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.leases.forget(session);
        self.nesting.forget(session);
        let Some(Part { keys, locks, watches, .. }) = self.parts.remove(&session) else { return };
        self.unwatch_all(session, watches.values().map(|(target, _)| target));
        self.remove_owned(keys, context);
        self.release_all(session, &locks, context);
        self.defragment();
    }

    /// Every change of a key cancels the key's timer, so the one that fires is its latest.
    fn timer(&mut self, timer: Timer, context: &mut Context<Event>) {
        match decode_operation(&timer.data) {
            Some(TimerData::Key(key)) => {
                if let Some(record) = self.keys.get(key.as_slice())
                    && record.meta().expiry.is_some_and(|e| e.timer == timer.id)
                {
                    let version = record.version();
                    self.remove_telling(&key, &Change::Expire { version }, context);
                    self.defragment();
                }
            }
            Some(TimerData::GiveUp { lock, session }) => {
                self.give_up(&lock, session, timer.id, context);
            }
            Some(TimerData::EndDelay { lock, token }) => {
                self.end_delay(&lock, token, timer.id, context);
            }
            None => {}
        }
    }

    fn extension() -> Option<&'static dyn Extension<Self>> {
        Some(&extension::Extended)
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let counts = [
            ("keys", self.keys.len() as u64),
            ("value_bytes", self.sizes.all),
            (HELD_BYTES, self.sizes.held + self.history.held_bytes()),
            ("locks", self.locks.len() as u64),
            ("lock_waiters", self.waiting.len() as u64),
        ];
        counts.into_iter().chain(self.quota_figures()).chain(self.history.figures()).collect()
    }

    fn snapshot_size(&self) -> u64 {
        self.sizes.in_snapshot() + self.history.snapshot_size()
    }

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(FrozenStore::of(self)))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let history = self.history.restarted(reader.index());
        // The memory need not have room for two states.
        *self = Self::default();
        *self = snapshot::read(reader, history)?;
        Ok(())
    }

    fn query(&self, query: Query) -> Answer {
        self.answer(query, &Visible::ALL)
    }

    fn query_with(&self, query: Query, sessions: &Sessions) -> Answer {
        let mut answer = self.query(query);
        locks::add_names(&mut answer, sessions);
        answer
    }

    fn query_as(
        &self,
        query: Query,
        sessions: &Sessions,
        rights: Rights<'_>,
    ) -> Result<Answer, AccessError> {
        let mut answer = self.answer_as(query, rights)?;
        locks::add_names(&mut answer, sessions);
        Ok(answer)
    }
}

impl Store {
    /// Answers a query. Lists contain only the visible names.
    fn answer(&self, query: Query, visible: &Visible<'_>) -> Answer {
        match query {
            Query::Get { key } => match self.keys.get(key.as_slice()) {
                Some(record) => {
                    Answer::Value { item: Some(record.item(true)), changed: record.version() }
                }
                None => Answer::Value { item: None, changed: self.removed.last(&key) },
            },
            Query::Meta { key } => {
                let record = self.keys.get(key.as_slice());
                let changed_by = record.and_then(Record::author).map(String::from);
                Answer::Meta { item: record.map(|record| record.item(true)), changed_by }
            }
            Query::List(listing) => self.scan(keys::list::scan_of(listing), visible),
            Query::Changes(follow) => Answer::Changes(self.history.page(&follow, visible)),
            Query::Scan(scan) => self.scan(scan, visible),
            Query::Count { range, from } => self.count(&range, from, visible),
            Query::Lock { lock } => {
                Answer::Lock(self.locks.get(&lock).map(|found| found.view(&lock)))
            }
            Query::Locks { after, limit } => {
                self.list_locks(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::Holdings { session, limit } => {
                self.holdings(session, limit, [Some(Visible::ALL); 2])
            }
            Query::Stays { lock, session } => Answer::Stays(
                self.locks.get(&lock).is_some_and(|lock| lock.keeps_place_of(session)),
            ),
            Query::Place { lock, session, mode, view } => {
                Answer::Place(self.place(&lock, session, mode, view))
            }
            Query::LockState { lock, most } => self.lock_state(&lock, most),
            Query::LockStates { after, limit } => {
                self.list_lock_states(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::LockDelay { session } => {
                Answer::LockDelay(self.parts.get(&session).map_or(0, |part| part.lock_delay_ms))
            }
        }
    }
}

#[cfg(test)]
mod tests;
