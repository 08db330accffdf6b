//! The product's state machine: keys and their values, their history, watches and locks.
//!
//! [`Store`] only owns its parts, and connects them. Each part has its state to itself, and no part
//! knows the store.
//!
//! | Part | State |
//! |---|---|
//! | `keys` | the current records, and the latest removals |
//! | `history` | the recent changes and the old versions, for past reads and undo |
//! | `values` | the locations of the large values, which stay in the log |
//! | `locks` | holders, queues, lock delays and lock sessions |
//! | `watches` | the watches of each session, and the bounds on their events |
//! | `quotas` | the limits, and the usage of each prefix |
//! | `etcd` | leases and alarms |
//!
//! An operation that spans parts has a small struct which borrows just those, such as `KeyWriter`
//! in `write`. Commands are dispatched in `command`, queries in `queries`, and the engine's other
//! calls in `machine` and `hooks`.
//!
//! # Invariants
//! - The state, the outputs and the events follow from the entries alone. The store reads no clock
//!   and no file itself: the engine hands it the time, and a reader of the log.
//! - What may differ between servers decides no outcome.
//! - A logged entry keeps its effect. A rule changes only with a new feature level.
//! - No part has anything of a session that has ended, except for a running lock delay.

mod command;
mod cost;
mod defrag;
mod etcd;
mod history;
mod hooks;
mod keys;
mod local;
mod local_access;
mod locks;
mod machine;
mod memory_limit;
mod old_values;
mod queries;
mod query_rights;
mod quotas;
mod removals;
pub mod salvage;
pub mod shipping;
mod snapshot;
pub mod split_reads;
mod timers;
mod values;
mod watches;
mod write;

pub use copycat_protocol::changes::{ChangeKind, Changes, Follow, KeyChange};
pub use copycat_protocol::locks::{
    DelayState, HolderState, LockHolder, LockMode, LockPosition, LockState, LockValue, LockView,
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
pub use snapshot::thinning::LiveValues;
pub use snapshot::without_history::cut_history;

use command::predicates::PredicateCheck;
use cost::CostEstimator;
use defrag::{Defrag, Defragmenter};
use etcd::writes::EtcdWriter;
use etcd::{EtcdReader, EtcdState};
use history::History;
use history::feed::Feed;
use history::reads::HistoryReader;
use history::undo::UndoPlanner;
use keys::Keys;
use local::Local;
use locks::{LockWriter, Locks};
use memory_limit::MemoryLimit;
use quotas::{QuotaMeter, Quotas};
use shipping::unversioned::UnversionedChanges;
use values::Values;
use values::relocation::Relocator;
use watches::Watches;
use write::KeyWriter;

/// All keys, watches and locks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    keys: Keys,
    history: History,
    values: Values,
    locks: Locks,
    watches: Watches,
    quotas: Quotas,
    etcd: EtcdState,
    /// The changes for this server's change feed, and those for its continuous backups.
    feed: Feed,
    unversioned: UnversionedChanges,
    defrag: Local<Defrag>,
    memory_limit: Local<MemoryLimit>,
    /// True once feature level 5 is in use.
    is_extended: bool,
}

impl Store {
    /// Creates an empty store for a process with so many bytes of memory.
    #[must_use]
    pub fn within(bytes: u64) -> Self {
        Self { memory_limit: Local(MemoryLimit::new(bytes)), ..Self::default() }
    }

    /// Creates an empty store that keeps up to `bytes` of history, instead of the default.
    /// The leader's value applies to all servers, unless an operator has set one for the cluster.
    #[must_use]
    pub fn with_changes(bytes: u64) -> Self {
        Self { history: History::local(Some(bytes), 0), ..Self::default() }
    }

    fn snapshot_size(&self) -> u64 {
        self.keys.sizes().in_snapshot() + self.history.snapshot_size()
    }

    /// Estimates the memory of all locks and watches in bytes.
    fn coordination_bytes(&self) -> u64 {
        self.locks.bytes() + self.watches.bytes()
    }

    fn key_writer(&mut self) -> KeyWriter<'_> {
        self.etcd_writer().writer
    }

    fn etcd_writer(&mut self) -> EtcdWriter<'_> {
        let writer = KeyWriter {
            coordination_bytes: self.coordination_bytes(),
            keys: &mut self.keys,
            history: &mut self.history,
            feed: &mut self.feed,
            values: &mut self.values,
            watches: &mut self.watches,
            quotas: &mut self.quotas,
            leases: self.etcd.leases(),
            memory_limit: *self.memory_limit,
            is_extended: self.is_extended,
        };
        EtcdWriter { writer, state: &self.etcd }
    }

    fn lock_writer(&mut self) -> LockWriter<'_> {
        LockWriter::new(&mut self.locks, &mut self.watches, &mut self.unversioned, self.is_extended)
    }

    fn relocator(&mut self) -> Relocator<'_> {
        Relocator { keys: &mut self.keys, history: &mut self.history, values: &mut self.values }
    }

    fn defragment(&mut self) {
        Defragmenter {
            progress: &mut self.defrag,
            keys: &mut self.keys,
            history: &mut self.history,
        }
        .defragment();
    }

    fn history_reader(&self) -> HistoryReader<'_> {
        HistoryReader::new(&self.keys, &self.history, &self.values)
    }

    fn etcd_reader(&self) -> EtcdReader<'_> {
        EtcdReader::new(&self.keys, &self.history, &self.values, &self.etcd)
    }

    fn undo_planner(&self) -> UndoPlanner<'_> {
        UndoPlanner::new(&self.history, &self.keys, &self.values, self.meter())
    }

    fn predicates(&self) -> PredicateCheck<'_> {
        PredicateCheck { keys: &self.keys, values: &self.values, locks: &self.locks }
    }

    fn meter(&self) -> QuotaMeter<'_> {
        QuotaMeter::new(&self.quotas, &self.keys, &self.values, self.coordination_bytes())
    }

    fn costs(&self) -> CostEstimator<'_> {
        CostEstimator {
            keys: &self.keys,
            history: &self.history,
            locks: &self.locks,
            watches: &self.watches,
            values: &self.values,
            leases: self.etcd.leases(),
            copies_per_change: self.defrag.copies_per_change(&self.keys, &self.history),
        }
    }
}

#[cfg(test)]
mod tests;
