//! The engine's limits, and their usage. Nothing here decides an outcome.

use super::Engine;
use crate::commands::key_limits;
use crate::machine::Capacity;
use crate::sessions::Pool;
use copycat_protocol::limits::{Limit, Usage};

impl Engine {
    /// Returns the lowest known memory limit of the voters, in bytes.
    pub fn least_memory(&self) -> Option<u64> {
        self.resources.least_memory(&self.raft)
    }

    /// Returns this server's memory limit in bytes, if it has no vote and so lowers no quota.
    pub fn passive_memory(&self) -> Option<u64> {
        let id = self.raft.id();
        self.resources.memory_of(id).filter(|_| !self.configuration().is_voter(id))
    }

    /// Returns the sizes that bound the data, if any voter has reported its memory. A minority of
    /// small disks does not limit the cluster.
    pub fn capacity(&self) -> Option<Capacity> {
        self.resources.capacity(&self.raft)
    }

    /// Returns the free space of the disk in bytes as of the last heartbeat interval, if the system
    /// reports it.
    pub fn free_space(&self) -> Option<u64> {
        self.raft.log.free_space()
    }

    /// Returns the bytes per second that this leader may log, if compaction is behind here or at a
    /// majority.
    pub(crate) fn write_rate(&self) -> Option<u64> {
        self.raft.as_leader()?;
        let own = self.snapshots.write_rate(&self.raft, &self.applier);
        own.into_iter().chain(self.resources.write_rate_of_majority(&self.raft)).min()
    }

    pub(crate) fn queue_limits(&self) -> [Usage; 2] {
        let deferred = self.commands.deferred_count().max(self.commands.keep_alive_count());
        let options = self.options();
        [
            Limit::Uncommitted.at(self.raft.uncommitted_entries(), options.uncommitted_entries),
            Limit::Deferred.at(self.queries.len().max(deferred), options.waiting_queries),
        ]
    }

    /// Returns a function that finds the usage of the limits on sessions and idempotency keys, or
    /// `None` while the state is lent out. It walks over a frozen copy of the sessions.
    pub fn session_limits(&self) -> Option<impl FnOnce() -> Vec<Usage> + Send + use<>> {
        let Self { raft, resources, .. } = self;
        let sessions = self.sessions()?;
        let settings = *raft.settings();
        let keys = &sessions.keys;
        let event_bytes = resources.within_memory(raft, raft.options().event_bytes);
        let shared = settings.key_bytes.saturating_sub(keys.bytes_of(Pool::Registrations));
        let mut all = vec![
            Limit::Sessions.at(sessions.len(), settings.sessions),
            Limit::EventBytes.at(sessions.queued_weight(), event_bytes),
            Limit::LargeKeyBytes.at(keys.bytes_of(Pool::Commands), shared / 8 * 7),
            keys.writers.usage(),
        ];
        if let Some(most) = resources.answer_bytes(raft) {
            all.push(Limit::AnswerBytes.at(sessions.answer_weight, most));
        }
        for pool in [Pool::Commands, Pool::Registrations] {
            let [by_count, by_bytes] = pool.limits();
            let most = key_limits(raft, resources, sessions, pool);
            all.push(by_count.at(keys.count_of(pool), most.keys));
            all.push(by_bytes.at(keys.bytes_of(pool), most.bytes));
        }
        let of_each = sessions.limits(settings);
        Some(move || [all, of_each()].concat())
    }
}
