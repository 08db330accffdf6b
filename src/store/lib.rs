//! The product's state machine: keys and their values, watches and locks.
//!
//! # Invariants
//! - A key's version is the log index of its last change, so a version is never used twice.
//! - Each key with a value above 64 bytes holds the log entry of its last put, until it is
//!   inlined. The history takes that hold over. Large values have their own rules.
//! - A key that was put with a TTL has one timer, which removes it. A key without a TTL has none.
//! - The session of an ephemeral key is open, and its part has the same record as `keys`.
//! - A session without keys, watches, locks and a lock delay has no part, unless it has subscribed.

mod command;
mod cost;
mod defrag;
mod etcd;
mod history;
mod hooks;
mod keys;
pub mod large;
mod locks;
mod memory_limit;
mod old_values;
mod queries;
mod query_rights;
mod quotas;
mod removals;
pub mod salvage;
pub mod shipping;
mod snapshot;
mod values;
mod watches;
mod write;

pub use copycat_protocol::changes::{ChangeKind, Changes, Follow, KeyChange};
pub use copycat_protocol::locks::{
    DelayState, HolderState, LockHolder, LockMode, LockPlace, LockState, LockValue, LockView,
    LockWaiter, Permits, WaiterState,
};
pub use copycat_protocol::ranges::{KeyRange, Scan};
pub use copycat_protocol::store::quotas::{Exceeded, Limit as QuotaLimit, Quota};
pub use copycat_protocol::store::{
    Answer, Command, Condition, Event, Item, Listed, Listing, Operation, OperationOutput, Output,
    Predicate, Query, Target,
};
pub use etcd::EtcdView;
pub use history::feed::{Journal, Window};
pub use history::reads::changes::{ANY_KEY, CHANGES_BYTES};
pub use history::reads::states::RangeView;
pub use locks::wait_topic;
pub use old_values::OldValues;
pub use snapshot::keys as keys_in_snapshot;
pub use snapshot::thinning::Uses;
pub use snapshot::without_history::cut_history;

use command::entry::Entry;
use copycat_engine::SessionId;
use copycat_engine::machine::{
    Bincode, Commit, CompactionMode, Context, Frozen, HELD_BYTES, Hooks, QueryContext,
    SnapshotError, SnapshotReader, StateMachine, Task, Timer, TimerId, Upkeep, decode_operation,
    encode_operation,
};
use copycat_protocol::access::Rights;
use copycat_protocol::format::Feature;
use imbl::{OrdMap, OrdSet};
use keys::batches::Batches;
use keys::record::{Authors, Expiry, Meta, Record};
use keys::sizes::Sizes;
use keys::tree::Keys;
use locks::Lock;
use removals::{Local, Removed};
use serde::{Deserialize, Serialize};
use snapshot::FrozenStore;
use std::collections::BTreeMap;
use std::sync::Arc;
use watches::{Change, Watches};

/// Number of holders and waiters after which a page of locks ends, so that an answer has a bounded
/// size. The last lock of a page is complete.
const LISTED: usize = 4096;

/// Maximum size in bytes of a value that is written into each snapshot, which costs less than
/// keeping its log entry. A larger value stays in the log, and a snapshot refers to it there. Part
/// of the replicated state: never change it without a new feature level.
const INLINE: usize = 64;

/// The lifetime that a put gives its key.
#[derive(Clone, Copy)]
enum Life {
    /// A lifetime from now on, in milliseconds; 0 if the key does not expire.
    New(u64),
    /// What is left of the key's lifetime.
    Kept,
}

/// The arguments of a put.
#[derive(Clone, Copy)]
struct Value<'a> {
    value: &'a [u8],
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
    /// A lock session has left its lock.
    EndSession(SessionId),
}

/// Starts the lifetime of a key; 0 if it does not expire.
fn expiry(key: &[u8], ttl_ms: u64, context: &mut Context<Event>) -> Option<Expiry> {
    (ttl_ms > 0).then(|| {
        let due = context.time().saturating_add(ttl_ms);
        let data = encode_operation(&TimerData::Key(key.to_vec()));
        Expiry { ttl_ms, timer: context.schedule(due, data) }
    })
}

/// All keys, watches and locks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    keys: Keys,
    authors: Local<Authors>,
    own_memory: Local<memory_limit::OwnMemory>,
    batches: Batches,
    values: values::Values,
    removed: Removed,
    unversioned: shipping::Unversioned,
    history: history::History,
    journal: Local<Option<Journal>>,
    defrag: Local<defrag::Defrag>,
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
    lock_sessions: OrdMap<SessionId, locks::lock_sessions::LockSession>,
    removals: locks::dismissals::Removals,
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

    /// Estimates the bytes that the keys take in the snapshot and in the log.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.sizes.in_snapshot() + self.sizes.held
    }

    /// Creates an empty store for a process with so many bytes of memory.
    #[must_use]
    pub fn within(bytes: u64) -> Self {
        Self { own_memory: Local(memory_limit::OwnMemory(bytes)), ..Self::default() }
    }

    fn snapshot_size(&self) -> u64 {
        self.sizes.in_snapshot() + self.history.snapshot_size()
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
}

impl StateMachine for Store {
    type Codec = Bincode;
    type Command = Command;
    type Query = Query;
    type Output = Output;
    type Answer = Answer;
    type Event = Event;

    fn accepts(command: &Command) -> bool {
        command::validity::is_valid(command)
    }

    fn mode(command: &Command) -> CompactionMode {
        command::space::mode(command)
    }

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Event>) -> Output {
        let bytes = encode_operation(&commit.operation);
        Entry::Other(commit.operation).run(self, (commit.session, &bytes), context)
    }

    fn effort(&self, task: Task<'_>) -> u64 {
        match task {
            Task::Command(bytes) => self.encoded_cost(bytes),
            Task::Query(bytes) => self.estimate_as(bytes, Rights::ALL),
            Task::Close(session) => self.close_cost(session),
            Task::Timer(timer) => self.timer_cost(&timer.data),
        }
    }

    fn upkeep(&self, upkeep: &Upkeep<'_>) -> Vec<Command> {
        if !Feature::OldVersions.is_in(upkeep.level) {
            return Vec::from_iter(self.history.pinned_budget().map(Command::History));
        }
        let history = self.wanted_history(upkeep).into_iter().chain(self.history.upkeep(upkeep));
        let mut all =
            Vec::from_iter(history.map(Command::History).chain(self.wanted_memory(upkeep)));
        all.extend(self.wanted_values(upkeep).into_iter().map(Command::Values));
        all.extend(self.wanted_bound(upkeep));
        all.extend([self.wanted_resyncs(upkeep), self.wanted_inlines(upkeep)].concat());
        all
    }

    fn register(&mut self, session: SessionId, context: &mut Context<Event>) {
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
        self.forget_lock_session(session, context);
        self.removals.forget(session);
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
            Some(TimerData::EndSession(session)) => self.end_if_left(session, context),
            None => {}
        }
    }

    fn hooks() -> &'static dyn Hooks<Self> {
        &hooks::StoreHooks
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let counts = [
            ("keys", self.keys.len() as u64),
            ("value_bytes", self.sizes.all),
            (HELD_BYTES, self.sizes.held + self.history.held_bytes()),
            ("locks", self.locks.len() as u64),
            ("lock_waiters", self.waiting.len() as u64),
        ];
        counts
            .into_iter()
            .chain(self.quota_figures())
            .chain(self.history.figures(self.values.is_on))
            .collect()
    }

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(FrozenStore::of(self)))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let (history, own_memory) =
            (self.history.restarted(reader.index()), self.own_memory.clone());
        let values = self.values.restarted();
        // The memory need not have room for two states.
        *self = Self::default();
        *self = snapshot::read(reader, Self { history, own_memory, values, ..Self::default() })?;
        Ok(())
    }

    fn query(&self, query: Query) -> Answer {
        let index = self.history.revisions().latest;
        let answer =
            QueryContext::detached(index, Rights::ALL, |context| self.answer(query, context));
        answer.ok().flatten().expect("the query is valid")
    }
}

#[cfg(test)]
mod tests;
