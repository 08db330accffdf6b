//! Estimates of the costs of etcd's operations.

use super::{CostEstimator, read_cost};
use crate::etcd::ranges::{reads_all, select};
use copycat_engine::machine::{GREAT_EFFORT, total_effort};
use copycat_protocol::store::etcd::{Command, Keys, Operation, Query, Range};

/// The number of changes that are searched in a step.
const SEARCHED: u64 = 32;

impl CostEstimator<'_> {
    pub(crate) fn etcd_cost(&self, command: &Command) -> u64 {
        let after = |index| self.history.count_after(index);
        1 + match command {
            Command::Kv(operation) => self.etcd_operation_cost(operation),
            Command::Compact(at) => (after(0) - after(at.cast_unsigned())) / 8,
            Command::Revoke(id) => {
                self.leases.session_of(*id).map_or(0, |session| self.close_cost(session))
            }
            Command::Grant { .. } | Command::KeepAlive(_) | Command::Alarm { .. } => 0,
            // A costly command waits behind others, which a renewal must not.
            Command::KeepAlives(ids) => ids.len() as u64 / 64,
        }
    }

    pub(super) fn etcd_query_cost(&self, query: &Query) -> u64 {
        match query {
            Query::Kv(operation) => self.etcd_operation_cost(operation),
            Query::Events { start: 0, .. }
            | Query::Events { bytes: 0, .. }
            | Query::TimeToLive { keys: false, .. }
            | Query::Status => 1,
            Query::Events { keys, start, .. } => match (*start).max(1).cast_unsigned() {
                start if start == self.history.revisions().lost => {
                    self.etcd_keys_cost(keys, u64::MAX)
                }
                start => 1 + self.history.count_after(start - 1) / 4,
            },
            Query::TimeToLive { id, .. } => {
                let keys = self.leases.session(*id).and_then(|session| self.key_count(session));
                keys.map_or(1, |keys| keys as u64)
            }
            Query::Leases => 1 + self.leases.count(),
        }
    }

    /// Returns the cost of reading up to `limit` of some keys.
    fn etcd_keys_cost(&self, keys: &Keys, limit: u64) -> u64 {
        total_effort((0..limit).zip(select(self.keys, keys)).map(|(_, record)| read_cost(record)))
            .max(1)
    }

    fn etcd_range_cost(&self, range: &Range) -> u64 {
        let limit = match range.limit {
            _ if range.count_only => 0,
            1.. if !reads_all(range) => range.limit.cast_unsigned(),
            _ => u64::MAX,
        };
        let later = match range.revision {
            at @ 1.. => self.history.count_after(at.cast_unsigned()),
            _ => 0,
        };
        let restored = if range.keys.range_end.is_empty() { 0 } else { later.min(limit) };
        self.etcd_keys_cost(&range.keys, limit) + later / SEARCHED + restored
    }

    pub(crate) fn etcd_operation_cost(&self, operation: &Operation) -> u64 {
        // A range may also return all that the transaction has put before it.
        let mut sum = 0;
        let mut written = 0;
        operation.visit(&mut |part| {
            sum += match part {
                _ if sum >= GREAT_EFFORT => 0,
                Operation::Range(range) => self.etcd_range_cost(range) + written,
                Operation::Put(put) => {
                    written += 1 + put.value.len() as u64 / 1024;
                    let previous = put.prev_kv.then(|| self.keys.get(&put.key)).flatten();
                    self.key_cost(&put.key) + previous.map_or(0, read_cost)
                }
                Operation::Delete { keys, prev_kv } => {
                    let read = if *prev_kv { self.etcd_keys_cost(keys, u64::MAX) } else { 0 };
                    read + self.range_cost(&keys.range(), u64::MAX)
                }
                Operation::Txn { compare, .. } => total_effort(
                    compare.iter().map(|check| self.etcd_keys_cost(&check.keys, u64::MAX)),
                )
                .max(1),
            };
        });
        sum
    }
}
