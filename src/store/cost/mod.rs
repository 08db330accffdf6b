//! Estimates of the keys that a command, a query or a timer changes or reads, and of the events
//! that it sends. The engine bounds the work that it admits by them.
//!
//! They read most parts, change none, and decide the outcome of no entry.

mod commands;
mod etcd;
mod history;
pub(crate) mod replies;

use crate::command::entry::LONG;
use crate::etcd::leases::Leases;
use crate::history::History;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::keys::{Keys, list};
use crate::locks::Locks;
use crate::timers::TimerData;
use crate::values::Values;
use crate::watches::Watches;
use crate::{KeyRange, Query, query_rights};
use copycat_engine::SessionId;
use copycat_engine::machine::{GREAT_EFFORT, decode_operation, total_effort};
use copycat_protocol::access::Rights;
use copycat_protocol::format::tags::{GET, IMPORT};
use imbl::OrdSet;

/// The number of keys from which a range is taken to have as many as its query allows.
const FEW: u64 = 32;
/// The number of keys, holders or waiters that are counted in a step.
const COUNTED: u64 = 64;
/// The number of holders, waiters or changes that are listed or searched in a step.
pub(super) const LISTED: u64 = 8;

/// Returns the cost of copying a record into an answer.
pub(super) fn read_cost(record: &Record) -> u64 {
    1 + record.value_len() as u64 / 1024
}

/// Estimates costs by the current state.
pub(crate) struct CostEstimator<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) history: &'a History,
    pub(crate) locks: &'a Locks,
    pub(crate) watches: &'a Watches,
    pub(crate) values: &'a Values,
    pub(crate) leases: &'a Leases,
    /// The number of records that defragmentation may copy for each change.
    pub(crate) copies_per_change: u64,
}

impl CostEstimator<'_> {
    /// Returns the number of a session's keys, if it has any key, lock, lock delay or watch.
    fn key_count(&self, session: SessionId) -> Option<usize> {
        let has_others = || self.locks.has_session(session) || self.watches.has_session(session);
        self.keys.of_session(session).map(RecordTree::len).or_else(|| has_others().then_some(0))
    }

    /// Returns the cost of removing each key of a session.
    fn owned_key_costs(&self, session: SessionId) -> impl Iterator<Item = u64> {
        let records = self.keys.of_session(session).into_iter().flat_map(RecordTree::iter);
        records.map(|record| self.key_cost(record.key()))
    }

    /// Estimates the cost of the ephemeral keys that may end with a release of this lock.
    pub(crate) fn lock_sessions_cost(&self, name: &[u8]) -> u64 {
        let ending = self.locks.ending_with_release(name);
        total_effort(ending.flat_map(|session| self.owned_key_costs(session)))
    }

    pub(super) fn close_cost(&self, session: SessionId) -> u64 {
        let names = self.locks.of_session(session).into_iter().flatten();
        let locks = total_effort(names.map(|name| self.release_cost(name)));
        total_effort(self.owned_key_costs(session).chain([locks + self.watches.count_of(session)]))
    }

    pub(super) fn timer_cost(&self, data: &[u8]) -> u64 {
        decode_operation(data).map_or(1, |timer| match timer {
            TimerData::Key(key) => self.key_cost(&key),
            TimerData::EndSession(session) => self.close_cost(session),
            TimerData::GiveUp { lock, .. } | TimerData::EndDelay { lock, .. } => {
                self.release_cost(&lock)
            }
        })
    }

    pub(super) fn encoded_query_cost(&self, query: &[u8], rights: Rights<'_>) -> u64 {
        if let [GET, ..] = query {
            return 1;
        }
        if query.len() >= LONG && query[0] == IMPORT {
            return query.len() as u64 * GREAT_EFFORT / LONG as u64;
        }
        let Some(query) = decode_operation(query) else { return 0 };
        let Ok(visible) = query_rights::visible(&query, rights) else { return 0 };
        let hidden = match &query {
            // Each change is looked up among the gaps. Lists seek past each gap.
            Query::Changes(follow) if visible.gaps() > 0 => {
                follow.after.map_or(0, |after| self.history.count_after(after) / LISTED)
            }
            Query::Holdings { .. } => query_rights::visible_names(rights)
                .iter()
                .flatten()
                .map(|visible| visible.gaps() as u64)
                .sum(),
            _ => visible.gaps() as u64,
        };
        self.query_cost(query).saturating_add(hidden)
    }

    pub(super) fn query_cost(&self, query: Query) -> u64 {
        let of_list = |range: &KeyRange, limit: u64, from: Option<Vec<u8>>| {
            let first = (0..limit.min(FEW)).zip(list::within(self.keys, range));
            let cost = total_effort(first.map(|(_, record)| read_cost(record)));
            // A later page may have larger values.
            if cost < FEW && from.is_none() { cost } else { cost.max(limit).max(FEW) }
        };
        match query {
            Query::List(listing) => {
                of_list(&KeyRange::of_prefix(listing.prefix), listing.limit, listing.start)
            }
            Query::Scan(scan) => of_list(&scan.range, scan.limit, scan.from),
            Query::Count { range, .. } => {
                let is_long = (0..FEW).zip(list::within(self.keys, &range)).count() as u64 == FEW;
                if is_long { self.keys.len() as u64 / COUNTED } else { 1 }
            }
            Query::Locks { limit, .. } | Query::LockStates { limit, .. } => {
                limit.min(self.locks.len() as u64) + self.locks.waiter_count() as u64 / LISTED
            }
            Query::LockState { lock, most } => self.locks.get(&lock).map_or(1, |lock| {
                let steps = if most > 1 { self.locks.search_steps(lock, false) } else { 0 };
                (most.min(lock.claims()) + steps) / LISTED + 1
            }),
            Query::Changes(follow) => follow.after.map_or(1, |after| {
                let count = self.history.count_after(after);
                count.min(follow.limit) + count / COUNTED
            }),
            Query::Holdings { session, limit } => {
                let locks = self.locks.of_session(session).map_or(0, OrdSet::len);
                self.key_count(session).map_or(1, |keys| limit.min((keys + locks) as u64))
            }
            Query::Import(import) => self.import_cost(&import),
            Query::History(query) => self.history_query_cost(query),
            Query::Etcd(query) => self.etcd_query_cost(&query),
            _ => 1,
        }
    }

    /// Returns the cost of finding a session at a lock.
    pub(super) fn lock_cost(&self, name: &[u8]) -> u64 {
        1 + self.locks.get(name).map_or(0, |lock| lock.claims() / COUNTED)
    }

    pub(super) fn release_cost(&self, name: &[u8]) -> u64 {
        let grants = self.locks.get(name).map(|lock| total_effort(lock.sharing_next().map(|_| 1)));
        self.lock_cost(name) + grants.unwrap_or(0)
    }

    pub(super) fn key_cost(&self, key: &[u8]) -> u64 {
        1 + self.watches.cost(key) + self.copies_per_change
    }

    pub(super) fn range_cost(&self, range: &KeyRange, limit: u64) -> u64 {
        let records = (0..limit).zip(list::within(self.keys, range));
        1 + total_effort(records.map(|(_, record)| self.key_cost(record.key())))
    }
}
