//! A server's questions to its own store, outside of commands and queries. Each method hands the
//! question to the parts that know the answer.

use crate::cost::replies;
use crate::etcd::EtcdView;
use crate::history::feed::Journal;
use crate::history::reads::states::RangeView;
use crate::keys::sizes;
use crate::old_values::OldValues;
use crate::quotas::Weight;
use crate::{Command, KeyRange, Store};
use copycat_engine::machine::{Executor, TimerId};
use copycat_engine::{Index, SessionId};
use copycat_protocol::access::{AccessError, Rights};
use copycat_protocol::limits;
use copycat_protocol::store::etcd::{self, Export, Found, Reply, Row};
use copycat_protocol::store::history::Error;

/// The size in bytes from which a value no longer fits into one packet with its reply.
const LONG: usize = 1024;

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
        self.keys.disk_bytes()
    }

    /// Returns a copy of a key's value, if the key has this version. It may read the log, so the
    /// caller makes an [attempt](copycat_engine::machine::values::attempt).
    #[must_use]
    pub fn value_of(&self, key: &[u8], version: u64) -> Option<Vec<u8>> {
        let record = self.keys.get(key).filter(|record| record.version() == version)?;
        Some(self.values.resolver().value(record).into_owned())
    }

    /// Returns whether a key's value is worth keeping off the link from the leader to a follower.
    #[must_use]
    pub fn has_long_value(&self, key: &[u8]) -> bool {
        self.keys.get(key).is_some_and(|record| record.value_len() >= LONG)
    }

    /// Returns whether a key has a value of 32 KiB or more. If no key has one, this costs nothing.
    #[must_use]
    pub fn has_large_value(&self, key: &[u8]) -> bool {
        self.keys.sizes().large > 0 && self.keys.get(key).is_some_and(sizes::is_large)
    }

    /// Returns a function that finds the session with the most watches, in a frozen copy.
    pub fn watch_limit(&self) -> impl FnOnce() -> limits::Usage + Send + use<> {
        let watches = self.watches.freeze();
        move || limits::Limit::SessionWatches.fixed(watches.most_of_a_session())
    }

    /// Returns the changes since the last call, and records further ones if there is a bound for
    /// their memory. Returns `None` if they were not recorded or have exceeded that, or if a
    /// snapshot has replaced the state.
    pub fn take_journal(&mut self, most_memory: Option<u64>) -> Option<Journal> {
        self.feed.take(most_memory, self.values.resolver())
    }

    /// Returns the number of kept changes after an index, which a [view](Self::view) may revert.
    #[must_use]
    pub fn changes_after(&self, at: Index) -> u64 {
        self.history.count_after(at)
    }

    /// Returns a view of a range at an index. `latest` is the last applied index, at which this
    /// needs no history.
    ///
    /// # Errors
    /// If the state at that index is not kept, or a part of it is hidden from the caller.
    pub fn view(
        &self,
        range: &KeyRange,
        at: Index,
        latest: Index,
        rights: Rights<'_>,
    ) -> Result<RangeView, Error> {
        self.history_reader().view(range, at, latest, rights)
    }

    /// Answers a query of keys or events without copying them, or returns a view if that would take
    /// long. Events are for a running watch, which a compaction does not end.
    ///
    /// # Errors
    /// Returns the right that the caller lacks.
    pub fn read_etcd(
        &self,
        query: &etcd::Query,
        rights: Rights<'_>,
    ) -> Result<Result<Reply<Found>, EtcdView>, AccessError> {
        self.etcd_reader()
            .read_or_view(query, rights, |operation| self.costs().etcd_operation_cost(operation))
    }

    /// Returns the revision for the header of an etcd response.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.etcd_reader().revision()
    }

    /// Returns the bytes of the memory quota that a key of etcd takes.
    #[must_use]
    pub fn memory_of(row: Row<'_>) -> u64 {
        Weight::new(row.key, row.value.len(), "").memory_without_large_values
    }

    /// Adds a new key with etcd's revisions to the state of a cluster that has not begun. If its
    /// lease was not granted, it never expires, as in etcd.
    pub fn import_etcd(&mut self, row: Row<'_>) {
        crate::etcd::migration::import(&mut self.keys, self.etcd.leases(), row);
    }

    /// Returns a function that lists all keys and leases of a frozen copy. The native session of an
    /// ephemeral key counts as a lease, and so does a TTL, or the key would stay in etcd for ever.
    pub fn export_etcd(state: &Executor<Self>) -> impl FnOnce() -> Export + Send + use<> {
        let reader = state.machine().etcd_reader();
        reader.export(state.times_left(), state.sessions().timeouts())
    }

    /// Estimates the bytes of the keys and values that a command would return, without its limits.
    #[must_use]
    pub fn reply_bytes(&self, command: &Command) -> u64 {
        replies::of_command(&self.keys, command)
    }

    /// Does the same for an operation of the etcd API.
    #[must_use]
    pub fn etcd_reply_bytes(&self, operation: &etcd::Operation) -> u64 {
        replies::of_etcd_operation(&self.keys, operation)
    }

    /// Returns the values that a compact of a key at an index erases.
    #[must_use]
    pub fn old_values(&self, key: &[u8], before: Index) -> OldValues {
        OldValues::new(key, before, self.keys.version(key))
    }

    /// Returns a search for up to `most` deadlocks, each a cycle of sessions from its lowest id
    /// on. The search works on a cheap copy, so it need not hold up the state machine.
    pub fn deadlocks(&self, most: usize) -> impl FnOnce() -> Vec<Vec<SessionId>> + use<> {
        self.locks.deadlocks(most)
    }
}
